//! `eagledb move` keeps the data behind a password, and needs nothing but `requirepass` on both sides.

use crate::passwords::call;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Cluster, KEYS_OF_ALL, Launch, Server, admin, tool, wait_until};

fn at_once(launch: Launch) -> Launch {
    launch.option("repl-diskless-sync-delay", "0")
}

fn with_password(launch: Launch) -> Launch {
    at_once(launch).option("requirepass", "word")
}

fn run_move(from: &Server, to: &[Server], more: &[&str]) -> tool::Finished {
    let to = Vec::from_iter(to.iter().map(Server::address)).join(",");
    admin::run(
        &[
            &[
                "move",
                "-a",
                "word",
                "--yes",
                "--from",
                &from.address(),
                "--to",
                &to,
            ],
            more,
        ]
        .concat(),
    )
}

#[test]
fn a_move_to_a_server_without_a_password_is_refused() {
    let old = with_password(Launch::redis()).start();
    call(&old, "word", "SET key value").assert_ok();
    let new = [Launch::eagledb().start()];
    for more in [&[][..], &["--by-scan"]] {
        let said = run_move(&old, &new, more).failure();
        assert!(
            said.contains("has none") && said.contains("requirepass"),
            "{said}"
        );
        assert_eq!(new[0].client().info("role"), "master");
        assert!(
            !new[0]
                .client()
                .call(&["INFO", "keyspace"])
                .text()
                .contains("db0")
        );
    }
}

#[test]
fn a_server_moves_in_and_out() {
    let servers =
        [Launch::redis(), Launch::eagledb(), Launch::redis()].map(|it| with_password(it).start());
    call(&servers[0], "word", "SET key value").assert_ok();
    for at in [1, 2] {
        run_move(&servers[at - 1], &servers[at..=at], &[]).success();
        assert_eq!(call(&servers[at], "word", "GET key").text(), "value");
        call(&servers[at], "word", "SET other 1").assert_ok();
    }
}

fn cluster_moves(from: fn() -> Launch, to: fn() -> Launch) {
    let old = Cluster::create(vec![at_once(from()); 3]);
    for key in KEYS_OF_ALL {
        old.nodes[0].cli(&["-c", "SET", key, "value"]).success();
    }
    for node in &old.nodes {
        node.client()
            .call(&["CONFIG", "SET", "requirepass", "word"])
            .assert_ok();
    }
    // EagleDB's bus closes before the move.
    let is_closed = |node: &Server| {
        std::fs::read(node.dir().join("nodes.conf.secret")).is_ok_and(|stored| stored.len() == 64)
    };
    let is_eagledb = call(&old.nodes[0], "word", "CLUSTER INFO")
        .text()
        .contains("cluster_bus_links");
    wait_until("the bus to close", LONG, || {
        !is_eagledb || old.nodes.iter().all(is_closed)
    });
    let new = [(); 3].map(|()| with_password(to()).cluster_node(15_000).start());
    run_move(&old.nodes[0], &new, &[]).success();
    for node in &new {
        assert!(
            call(node, "word", "INFO replication")
                .text()
                .contains("role:master")
        );
    }
    for key in KEYS_OF_ALL {
        wait_until("the key", LONG, || {
            new[0]
                .cli(&["-a", "word", "-c", "GET", key])
                .text
                .lines()
                .any(|line| line == "value")
        });
    }
}

#[test]
fn a_cluster_moves_in() {
    cluster_moves(Launch::redis, Launch::eagledb);
}

#[test]
fn a_cluster_moves_out() {
    cluster_moves(Launch::eagledb, Launch::redis);
}
