//! Time series and vector sets through backups, `eagledb move` and eviction.

use eagledb_tests::replicas::{LONG, digest};
use eagledb_tests::{Client, Reply, admin, preset, wait_until};

fn call(client: &mut Client, line: &str) -> Reply {
    let reply = client.call(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(reply.error(), None, "{line}");
    reply
}

#[test]
fn series_with_rules_and_vector_sets_are_restored_moved_and_evicted() {
    let launch = || preset::eagledb().option("repl-diskless-sync-delay", "0");
    let servers = [(); 3].map(|()| launch().start());
    let [old, restored, moved] = servers.each_ref().map(|server| server.port().to_string());
    let client = &mut servers[0].client();
    call(client, "TS.CREATE raw LABELS kind test").assert_no_error();
    call(client, "TS.CREATE sums LABELS kind test").assert_no_error();
    call(client, "TS.CREATERULE raw sums AGGREGATION sum 100").assert_no_error();
    for time in 0..150 {
        call(client, &format!("TS.ADD raw {time} 1")).assert_no_error();
        call(client, &format!("VADD vectors VALUES 2 1 {time} e{time}")).assert_no_error();
    }
    let (due, folder) = (digest(&servers[0]), tempfile::tempdir().expect("a folder"));
    let backup = folder.path().join("backup").display().to_string();
    admin::run(&["backup", "--port", &old, &backup]).success();
    admin::run(&["restore", "--port", &restored, &backup]).success();
    admin::run(&["move", "--from", &old, "--to", &moved, "--yes"]).success();
    for server in &servers[1..] {
        let client = &mut server.client();
        assert_eq!(digest(server), due);
        call(client, "TS.ADD raw 200 1").assert_no_error();
        assert_eq!(call(client, "TS.GET sums").items()[1].text(), "50");
        assert_eq!(call(client, "TS.QUERYINDEX kind=test").items().len(), 2);
        call(
            client,
            "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1",
        )
        .assert_no_error();
        wait_until("all keys are evicted", LONG, || {
            call(client, "DBSIZE").int() == 0
        });
        assert!(call(client, "TS.QUERYINDEX kind=test").items().is_empty());
    }
}
