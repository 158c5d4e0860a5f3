//! Several servers in one folder, as Redis allows if their files have different names. Its `utils/create-cluster` starts
//! six nodes so.

use std::path::Path;

use eagledb_tests::replicas::LONG;
use eagledb_tests::{Kind, Launch, Server, tool, wait_until};

/// A server that keeps its data in `folder`, with files that have `name` in their names.
fn launch(kind: Kind, folder: &Path, name: &str) -> Launch {
    Launch::of(kind)
        .option("dir", &folder.display().to_string())
        .option("save", "3600 1")
        .option("dbfilename", &format!("dump-{name}.rdb"))
        .option("appendfilename", &format!("appendonly-{name}.aof"))
        .option("cluster-config-file", &format!("nodes-{name}.conf"))
}

fn keys(server: &Server) -> i64 {
    server.client().call(&["DBSIZE"]).int()
}

fn set(server: &Server, key: &str) {
    server.client().call(&["SET", key, "value"]).assert_ok();
}

#[test]
fn each_server_has_its_own_keys() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let mut first = launch(kind, folder, "1").start();
        set(&first, "first");
        let mut second = launch(kind, folder, "2").start();
        assert_eq!(keys(&second), 0, "{kind:?}");
        set(&second, "second");
        set(&second, "another");
        for server in [&mut first, &mut second] {
            assert!(server.stop().success());
            server.start();
        }
        assert_eq!([&first, &second].map(keys), [1, 2], "{kind:?}");
        second.client().call(&["FLUSHALL"]).assert_ok();
        assert!(second.stop().success());
        first.kill9();
        // One with the default name is a third server.
        let folder = folder.display().to_string();
        let third = Launch::of(kind)
            .option("dir", &folder)
            .option("save", "3600 1");
        assert_eq!(keys(&third.start()), 0, "{kind:?}");
        first.start();
        second.start();
        assert_eq!([&first, &second].map(keys), [1, 0], "{kind:?}");
    }
}

#[test]
fn six_nodes_make_a_cluster_in_one_folder() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = ["a", "b", "c", "d", "e", "f"].map(|name| {
        let launch = launch(Kind::EagleDb, folder.path(), name).cluster_node(15_000);
        launch.option("appendonly", "yes").start()
    });
    let addresses = nodes.each_ref().map(Server::address);
    let mut line = vec!["--cluster", "create"];
    line.extend(addresses.iter().map(String::as_str));
    line.extend(["--cluster-replicas", "1", "--cluster-yes"]);
    tool::redis_cli(&line).success();
    wait_until("the cluster to be up", LONG, || {
        let mut nodes = nodes.iter().map(Server::client);
        nodes.all(|mut client| client.cluster_info("cluster_state") == "ok")
    });
}

/// Up to commit 8ddd1da the pool of each server was called `eagle.pool`.
#[test]
fn a_pool_with_the_old_name_goes_to_its_owner() {
    let folder = tempfile::tempdir().unwrap();
    let launch = |name: &str| launch(Kind::EagleDb, folder.path(), name);
    let mut old = launch("1").option("pool-path", "eagle.pool").start();
    set(&old, "key");
    old.kill9();
    let other = launch("2").start();
    assert_eq!(keys(&other), 0);
    let owner = launch("1").start();
    assert_eq!(keys(&owner), 1, "{}", owner.log());
    let pool = owner.pool_path().expect("it has one");
    assert!(folder.path().join(pool).ends_with("eagle-dump-1.rdb.pool"));
}

/// CONFIG SET dbfilename changes where the next snapshot goes, and not where the data are.
#[test]
fn another_name_for_snapshots_loses_no_data() {
    let launch = Launch::eagledb().config_file("enable-protected-configs yes\n");
    let mut server = launch.start();
    let mut client = server.client();
    client.call(&["SET", "a", "1"]).assert_ok();
    client
        .call(&["CONFIG", "SET", "dbfilename", "other.rdb"])
        .assert_ok();
    client.call(&["SAVE"]).assert_ok();
    client.call(&["SET", "b", "2"]).assert_ok();
    server.kill9();
    server.start();
    assert_eq!(keys(&server), 2, "as it was started before");
    let mut client = server.client();
    client
        .call(&["CONFIG", "SET", "dbfilename", "other.rdb"])
        .assert_ok();
    client.call(&["CONFIG", "REWRITE"]).assert_ok();
    client.call(&["SET", "c", "3"]).assert_ok();
    let pool = server.pool_path();
    server.kill9();
    server.start();
    let name = server.client().call(&["CONFIG", "GET", "dbfilename"]);
    assert_eq!(name.items()[1].text(), "other.rdb");
    assert_eq!((keys(&server), server.pool_path()), (3, pool));
}

#[test]
fn a_server_that_starts_empty_names_a_pool_that_no_server_uses() {
    let folder = tempfile::tempdir().unwrap();
    let launch = |name: &str| launch(Kind::EagleDb, folder.path(), name);
    let health = |server: &Server| server.client().call(&["INFO", "health"]).text();
    let is_quiet = |server: &Server| !health(server).contains("pool_unused");
    let mut first = launch("1").start();
    set(&first, "key");
    let mut second = launch("2").start();
    assert!(is_quiet(&second), "the first server runs");
    assert!(first.stop().success() && second.stop().success());
    second.start();
    assert!(is_quiet(&second), "its pool is not new");

    let renamed = launch("3").start();
    assert!(!is_quiet(&renamed));
    for said in [health(&renamed), renamed.log()] {
        let is_named = said.contains("eagle-dump-1.rdb.pool (of `dbfilename dump-1.rdb`)");
        assert!(is_named && !said.contains("dump-2"), "{said}");
    }
    first.start();
    assert_eq!(keys(&first), 1);
    wait_until("the finding to end", LONG, || is_quiet(&renamed));
}
