//! The replies to clients whose node changes its role, as of redis-server 7.0.15.

use std::time::Duration;

use eagledb_tests::damage::reboot;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::follow;
use eagledb_tests::{Client, Cluster, KEYS_OF_ALL, Kind, Launch, Server, wait_until};

const PATIENCE: Duration = Duration::from_secs(60);

fn send(client: &mut Client, words: &[&str]) {
    client.send(words).unwrap();
    client.flush().unwrap();
}

fn wait_blocked(server: &Server, count: usize) {
    let mut client = server.client();
    wait_until("clients to block", PATIENCE, || {
        client.info("blocked_clients") == count.to_string()
    });
}

#[test]
fn whoever_waits_is_told_that_the_node_is_a_replica_now() {
    let waits: [&[&str]; 8] = [
        &["WAIT", "1", "0"],
        &["WAIT", "1", "100000"],
        &["BLPOP", "list", "0"],
        &["BLMOVE", "list", "other", "LEFT", "LEFT", "0"],
        &["BZPOPMIN", "zset", "100"],
        &["XREAD", "BLOCK", "0", "STREAMS", "stream", "$"],
        &[
            "XREADGROUP",
            "GROUP",
            "g",
            "c",
            "BLOCK",
            "0",
            "STREAMS",
            "groups",
            ">",
        ],
        &["BLMPOP", "0", "1", "list", "LEFT"],
    ];
    for kind in [Kind::Redis, Kind::EagleDb] {
        let (server, primary) = (Launch::of(kind).start(), Launch::of(kind).start());
        let mut admin = server.client();
        admin
            .call(&["XGROUP", "CREATE", "groups", "g", "$", "MKSTREAM"])
            .assert_ok();
        let mut clients: Vec<Client> = waits.iter().map(|_| server.client()).collect();
        for (client, wait) in clients.iter_mut().zip(waits) {
            client.call(&["SET", "written", "1"]).assert_ok();
            client.send(wait).unwrap();
            // What was sent behind it is not run.
            send(client, &["INCR", "behind"]);
        }
        wait_blocked(&server, waits.len());
        let port = primary.port().to_string();
        admin.call(&["REPLICAOF", "127.0.0.1", &port]).assert_ok();
        for (client, wait) in clients.iter_mut().zip(waits) {
            let error = client.receive().unwrap().expect_error();
            assert!(
                error.starts_with("UNBLOCKED force unblock"),
                "{kind:?} {wait:?}: {error}"
            );
            assert!(
                client.receive().is_err(),
                "{kind:?} {wait:?}: the connection ends"
            );
        }
        wait_blocked(&server, 0);
        let errors = admin.call(&["INFO", "errorstats"]).text();
        assert!(
            errors.contains("errorstat_UNBLOCKED:count=8"),
            "{kind:?}: {errors}"
        );
        assert!(server.client().call(&["WAIT", "1", "0"]).error().is_some());
    }
}

#[test]
fn paused_writes_go_on_waiting_and_are_refused_then() {
    for kind in [Kind::Redis, Kind::EagleDb] {
        let (server, primary) = (Launch::of(kind).start(), Launch::of(kind).start());
        let mut admin = server.client();
        admin
            .call(&["CLIENT", "PAUSE", "1000000", "WRITE"])
            .assert_ok();
        let (mut writer, mut script) = (server.client(), server.client());
        send(&mut writer, &["SET", "key", "1"]);
        send(
            &mut script,
            &["EVAL", "return redis.call('SET', KEYS[1], 1)", "1", "key"],
        );
        wait_blocked(&server, 2);
        let port = primary.port().to_string();
        admin.call(&["REPLICAOF", "127.0.0.1", &port]).assert_ok();
        wait_blocked(&server, 2);
        admin.call(&["CLIENT", "UNPAUSE"]).assert_ok();
        for client in [&mut writer, &mut script] {
            let error = client.receive().unwrap().expect_error();
            assert!(error.contains("READONLY"), "{kind:?}: {error}");
            assert_eq!(client.call(&["PING"]).text(), "PONG");
        }
    }
}

#[test]
fn wait_for_replicas_of_other_nodes_can_be_ended() {
    let cluster = Cluster::forwarding();
    let mut client = cluster.nodes[0].client();
    let mut admin = cluster.nodes[0].client();
    let id = client.call(&["CLIENT", "ID"]).int().to_string();
    for how in ["TIMEOUT", "ERROR"] {
        for key in KEYS_OF_ALL {
            client.call(&["SET", key, "1"]).assert_ok();
        }
        send(&mut client, &["WAIT", "1", "0"]);
        wait_until("the client to be unblocked", PATIENCE, || {
            admin.call(&["CLIENT", "UNBLOCK", &id, how]).int() == 1
        });
        let reply = client.receive().unwrap();
        match how {
            "TIMEOUT" => assert_eq!(reply.int(), 0),
            _ => assert!(reply.expect_error().starts_with("UNBLOCKED")),
        }
        assert_eq!(client.call(&["PING"]).text(), "PONG");
    }
}

#[test]
fn scripts_of_a_replica_ignore_maxmemory_as_its_commands_do() {
    let writes = [
        vec!["SET", "key", "1"],
        vec!["EVAL", "return redis.call('SET', 'key', 1)", "0"],
        vec!["EVAL", "#!lua\nreturn redis.call('SET', 'key', 1)", "0"],
    ];
    for kind in [Kind::EagleDb, Kind::Redis] {
        let launch = Launch::of(kind).option("repl-diskless-sync-delay", "0");
        let primary = launch.clone().start();
        let replica = launch.option("replica-read-only", "no").start();
        follow(&replica, &primary);
        let mut client = replica.client();
        client
            .call(&["CONFIG", "SET", "maxmemory", "1"])
            .assert_ok();
        for reply in client.pipeline(&writes) {
            assert_eq!(reply.error(), None, "{kind:?}");
        }
        client.call(&["REPLICAOF", "NO", "ONE"]).assert_ok();
        for reply in client.pipeline(&writes) {
            assert!(
                reply.expect_error().starts_with("OOM"),
                "{kind:?}: {reply:?}"
            );
        }
    }
}

#[test]
fn a_promoted_replica_puts_its_own_clients_writes_into_its_files() {
    let launch = Preset::Durable
        .launch()
        .option("repl-diskless-sync-delay", "0");
    let primary = launch.clone().start();
    let mut replica = launch.option("replica-read-only", "no").start();
    follow(&replica, &primary);
    let mut client = replica.client();
    let wait_rewritten = |client: &mut Client| {
        wait_until("the rewrite", PATIENCE, || {
            let fields = ["aof_rewrite_scheduled", "aof_rewrite_in_progress"];
            fields.iter().all(|field| client.info(field) == "0")
        });
    };
    wait_rewritten(&mut client);
    client.call(&["BGREWRITEAOF"]).assert_no_error();
    wait_rewritten(&mut client);
    client.call(&["SET", "early", "1"]).assert_ok();
    client.call(&["REPLICAOF", "NO", "ONE"]).assert_ok();
    wait_rewritten(&mut client);
    let pool = replica.pool_path().unwrap();
    replica.kill9();
    reboot(&pool);
    replica.start();
    assert_eq!(replica.client().call(&["GET", "early"]).text(), "1");
}

#[test]
fn a_writable_replica_puts_its_own_clients_writes_into_its_files() {
    let launch = Launch::eagledb().option("appendonly", "yes");
    let launch = launch.option("repl-diskless-sync-delay", "0");
    let primary = launch.clone().start();
    let mut replica = launch.option("replica-read-only", "no").start();
    follow(&replica, &primary);
    let mut client = replica.client();
    let is_at_rest = |client: &mut Client| {
        let fields = ["aof_rewrite_scheduled", "aof_rewrite_in_progress"];
        fields.iter().all(|field| client.info(field) == "0")
    };
    wait_until("the first base", PATIENCE, || is_at_rest(&mut client));
    for key in ["first", "second"] {
        let rewrites = client.info("aof_rewrites");
        client.call(&["SET", key, "1"]).assert_ok();
        wait_until("a rewrite", PATIENCE, || {
            client.info("aof_rewrites") != rewrites && is_at_rest(&mut client)
        });
    }
    let pool = replica.pool_path().unwrap();
    replica.kill9();
    reboot(&pool);
    replica.start();
    let found = replica.client().call(&["EXISTS", "first", "second"]);
    assert_eq!(found.int(), 2);
}
