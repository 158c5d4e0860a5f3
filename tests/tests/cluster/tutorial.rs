//! Runs the commands of `eagle-server/docs/tutorial.md` as written there, except that the ports are replaced.

use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::preset::{Preset, Rotation};

const PAGE: Page = Page("tutorial.md");

const PORTS: [&str; 10] = [
    "6380", "6381", "7000", "7001", "7002", "7003", "7004", "7005", "7006", "7007",
];

#[test]
fn one_server_becomes_a_grown_cluster() {
    // Start with `durable`, the preset that the tutorial uses. If the test gets another preset, it passes that on the command line, which
    // overrides the file.
    Rotation::of_test().first(Preset::Durable).choose();
    let reader = Reader::new(&PORTS, &[]);
    reader.run(&PAGE.block("tutorial configuration").join("\n"));
    reader.follow(&PAGE.block("tutorial server"));
    reader.follow(&PAGE.block("tutorial crash"));
    // A killed process may close its port a moment before it unlocks its pool. No person types that fast.
    let first = reader.ports[0].number();
    reader.run(&format!("flock {first}/eagle.pool true"));
    reader.follow(&PAGE.block("tutorial restart"));
    reader.follow(&PAGE.block("tutorial replica"));
    reader.follow(&PAGE.block("tutorial failover"));
    reader.follow(&PAGE.block("tutorial cluster"));
    reader.follow(&PAGE.block("tutorial restore"));
    reader.follow(&PAGE.block("tutorial new nodes"));
    let status = reader.follow(&PAGE.block("tutorial new shard"));
    reader.follow(&PAGE.block("tutorial end"));

    let is_shard = |row: &&str| {
        row.split_whitespace()
            .skip(1)
            .take(2)
            .eq(["primary", "4096"])
    };
    assert_eq!(status.lines().filter(is_shard).count(), 4, "{status}");
}
