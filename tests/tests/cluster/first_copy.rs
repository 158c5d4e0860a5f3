//! A replica that has no copy of its primary's data does not say that keys are missing.

use crate::lossless::served;
use crate::move_pair::run;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::{LONG, follow, wait_linked};
use eagledb_tests::{Client, Cluster, Launch, Server, wait_until};

/// A primary with the key `bar`, which sends no snapshot until [`let_synchronise`].
fn slow_primary() -> Server {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "600");
    let primary = launch.start();
    run(&mut primary.client(), "SET bar 1").assert_ok();
    primary
}

fn let_synchronise(primary: &Server, replica: &Server) {
    let line = "CONFIG SET repl-diskless-sync-delay 0";
    run(&mut primary.client(), line).assert_ok();
    wait_linked(replica);
}

#[track_caller]
fn assert_refuses(client: &mut Client) {
    for line in ["GET bar", "EXISTS bar", "SCAN 0"] {
        let refusal = run(client, line).expect_error();
        assert!(refusal.starts_with("LOADING "), "{line}: {refusal}");
    }
    let script = ["EVAL", "return redis.call('get', KEYS[1])", "1", "bar"];
    assert!(client.call(&script).expect_error().starts_with("LOADING "));
    assert_eq!(run(client, "PING").text(), "PONG");
}

#[test]
fn a_new_replica_refuses_reads_until_it_has_a_copy() {
    for preset in Preset::ALL {
        let mut primary = slow_primary();
        let address = format!("replicaof 127.0.0.1 {}\n", primary.port());
        let mut replica = preset.launch().config_file(&address).start();
        assert_refuses(&mut replica.client());
        replica.kill9();
        replica.start();
        assert_refuses(&mut replica.client());
        let_synchronise(&primary, &replica);
        // An old copy is served, also after a restart. Only a cache's copy counts as outdated then.
        primary.kill9();
        replica.kill9();
        replica.start();
        match preset {
            Preset::Cache => assert_refuses(&mut replica.client()),
            _ => assert_eq!(run(&mut replica.client(), "GET bar").text(), "1"),
        }
    }
}

#[test]
fn keys_from_elsewhere_are_no_copy() {
    let (primary, replica) = (slow_primary(), Launch::eagledb().start());
    let client = &mut replica.client();
    let order = format!("REPLICAOF 127.0.0.1 {}", primary.port());
    run(client, "SET own 1").assert_ok();
    run(client, &order).assert_ok();
    assert_refuses(client);
    run(client, "CONFIG SET replica-serve-before-sync yes").assert_ok();
    assert_eq!(run(client, "GET own").text(), "1");
    run(client, "CONFIG SET replica-serve-before-sync no").assert_ok();
    run(client, "REPLICAOF NO ONE").assert_ok();
    assert_eq!(run(client, "GET own").text(), "1");

    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let other = launch.start();
    run(&mut other.client(), "SET other 1").assert_ok();
    follow(&replica, &other);
    run(client, &order).assert_ok();
    wait_until("the replica to meet its new primary", LONG, || {
        run(client, "GET bar").error().is_some()
    });
    assert_refuses(client);
    let_synchronise(&primary, &replica);
    assert_eq!(run(client, "GET bar").text(), "1");
}

#[test]
fn a_new_replica_in_a_cluster_refuses_reads_until_it_has_a_copy() {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "600");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]);
    let added = cluster.add_master(launch);
    let (primary, replica) = (&cluster.nodes[0], &cluster.nodes[added]);
    served(primary, &["SET", "bar", "1"]).assert_ok();
    served(replica, &["CLUSTER", "REPLICATE", &cluster.id(0)]).assert_ok();
    let client = &mut replica.client();
    run(client, "READONLY").assert_ok();
    assert_refuses(client);
    let redirection = run(&mut replica.client(), "GET bar").expect_error();
    assert!(redirection.starts_with("MOVED"), "{redirection}");
    let_synchronise(primary, replica);
    assert_eq!(run(client, "GET bar").text(), "1");
}
