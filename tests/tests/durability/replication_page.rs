//! Runs the commands of `eagle-server/docs/replication.md` as written there, except that ports and folders are replaced.

use eagledb_tests::pages::{Page, Reader};
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Client, preset, wait_until};

const PAGE: Page = Page("replication.md");

#[test]
fn a_replica_swaps_roles_and_takes_over() {
    let primary = preset::eagledb()
        .option("repl-diskless-sync-delay", "0")
        .start();
    let mut reader = Reader::new(&["6380"], &["/var/lib/eagledb"]);
    reader.replace("6379", primary.port());
    let second = || Client::connect(reader.ports[0].number()).unwrap();
    let count = |mut client: Client| client.call(&["INCR", "writes"]).int();

    assert_eq!(count(primary.client()), 1);
    reader.follow(&PAGE.block("add a replica"));
    reader.follow(&PAGE.block("swap the roles"));
    assert_eq!(count(second()), 2);
    reader.follow(&PAGE.block("swap back"));
    assert_eq!(count(primary.client()), 3);
    wait_until("the replica to have the last write", LONG, || {
        second().call(&["GET", "writes"]).text() == "3"
    });

    drop(primary);
    reader.follow(&PAGE.block("promote a replica"));
    assert_eq!(count(second()), 4);
}
