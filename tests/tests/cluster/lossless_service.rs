//! A lossless shard that has its data and a majority serves: after its voters have changed, and after odd failures.

use crate::lossless::{
    NEVER_MS, PRIMARY, REPLICA, WITNESS, has_full_record, sent, serve, served, shard_of,
    shard_with_witness, state, wait_synchronous,
};
use crate::lost_data::cluster;
use eagledb_tests::line::Line;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Launch, Server, admin, wait_until};
use std::time::Duration;

fn reshape(seed: &Server, line: &str) {
    let line = format!("cluster {line} --port {} --yes", seed.port());
    admin::run(&line.split(' ').collect::<Vec<_>>()).success();
}

fn addresses(nodes: &[Server]) -> String {
    nodes
        .iter()
        .map(Server::address)
        .collect::<Vec<_>>()
        .join(" ")
}

/// A restart needs a new term, and so the voters.
fn assert_serves_after_restart(node: &mut Server, key: &str) {
    node.kill9();
    node.start();
    assert_eq!(served(node, &["SET", key, "kept", "GET"]).text(), "kept");
}

#[test]
fn all_nodes_can_be_replaced_and_then_all_but_one_removed() {
    let old = shard_with_witness("yes");
    serve(&old[PRIMARY], &["SET", "key", "kept"]);
    let launch = Launch::eagledb().cluster_node(NEVER_MS);
    let mut new = ["cluster-lossless", "cluster-lossless", "cluster-witness"]
        .map(|name| launch.clone().option(name, "yes").start());
    reshape(
        &old[PRIMARY],
        &format!("replace {} --with {}", addresses(&old), addresses(&new)),
    );
    drop(old);
    wait_synchronous(&new, REPLICA);
    reshape(
        &new[PRIMARY],
        &format!("remove {}", addresses(&new[REPLICA..])),
    );
    assert_serves_after_restart(&mut new[PRIMARY], "key");
}

#[test]
fn the_last_primary_of_a_lost_site_names_the_missing_voters_and_serves_when_they_are_forgotten() {
    let mut nodes = cluster(Launch::eagledb().option("cluster-lossless", "yes"), 3, 1);
    wait_until("the replicas to be synchronous", LONG, || {
        nodes[3..].iter().all(|node| state(node) == "synchronous")
    });
    let owns = |node: &Server| {
        node.client()
            .call(&["SET", "bar", "kept"])
            .error()
            .is_none()
    };
    let mut survivor = nodes.remove(nodes.iter().position(owns).unwrap());
    let port = survivor.port().to_string();
    let is_lost = |node: &Server| {
        let mut client = node.client();
        client.info("role") == "master" || client.info("master_port") == port
    };
    let (lost, heirs): (Vec<Server>, Vec<Server>) = nodes.into_iter().partition(is_lost);
    let ids: Vec<String> = lost
        .iter()
        .map(|node| served(node, &["CLUSTER", "MYID"]).text())
        .collect();
    drop(lost);
    for heir in &heirs {
        serve(heir, &["CLUSTER", "FAILOVER", "TAKEOVER"]);
    }
    wait_until("the status to name the voters", LONG, || {
        let said = admin::run(&["cluster", "status", "-p", &port]).text;
        said.contains("CLUSTER FORGET") && ids.iter().all(|id| said.contains(id))
    });
    for id in &ids {
        for node in heirs.iter().chain([&survivor]) {
            serve(node, &["CLUSTER", "FORGET", id]);
        }
    }
    assert_serves_after_restart(&mut survivor, "bar");
}

#[test]
fn the_replica_is_elected_after_an_endless_script() {
    let mut nodes = shard_of("yes", |_, launch| {
        (launch.option("cluster-lossless-timeout", "1000"))
            .option("repl-ping-replica-period", "1")
            .option("busy-reply-threshold", "3500")
            .option("worker-threads", "1")
    });
    serve(&nodes[PRIMARY], &["SET", "key", "kept"]);
    let script = "redis.call('set', KEYS[1], 'undone') while true do end";
    let _client = sent(&nodes[PRIMARY], &["EVAL", script, "1", "key"]);
    wait_until("the script to be slow", LONG, || {
        nodes[PRIMARY].log().contains("Slow script detected")
    });
    let _other = sent(&nodes[PRIMARY], &["SHUTDOWN", "NOSAVE", "NOW"]);
    nodes[PRIMARY].wait_exit();
    assert_eq!(served(&nodes[REPLICA], &["GET", "key"]).text(), "kept");
}

#[test]
fn a_primary_that_hears_nobody_does_not_drop_its_replica() {
    let mut nodes = shard_of("yes", |_, launch| {
        launch.option("cluster-lossless-timeout", "1000")
    });
    serve(&nodes[PRIMARY], &["SET", "key", "kept"]);
    serve(
        &nodes[PRIMARY],
        &["DEBUG", "DROP-CLUSTER-PACKET-FILTER", "-2"],
    );
    wait_until("the primary to refuse", LONG, || {
        state(&nodes[PRIMARY]) == "refusing"
    });
    assert!(has_full_record(&nodes[WITNESS]));
    nodes[PRIMARY].kill9();
    assert_eq!(served(&nodes[REPLICA], &["GET", "key"]).text(), "kept");
}

#[test]
fn a_distant_replica_becomes_synchronous_under_writes() {
    let mut nodes = shard_of("yes", |_, launch| {
        launch.option("cluster-lossless-timeout", "1000")
    });
    let line = Line::delayed(nodes[PRIMARY].port(), Duration::from_millis(65));
    let port = line.port().to_string();
    serve(
        &nodes[PRIMARY],
        &["CONFIG", "SET", "cluster-announce-port", &port],
    );
    wait_until("the replica to use the line", LONG, || {
        nodes[REPLICA].client().info("master_port") == port
    });
    serve(&nodes[REPLICA], &["CLUSTER", "SAVECONFIG"]);
    nodes[REPLICA].kill9();
    let mut client = nodes[PRIMARY].client();
    wait_until("the replica to be dropped", LONG, || {
        client.cluster_info("cluster_lossless_copies") == "1"
    });
    nodes[REPLICA].spawn();
    wait_until("the replica to be synchronous", LONG, || {
        let _ = client.call(&["INCR", "count"]);
        client.cluster_info("cluster_lossless_copies") == "2"
    });
}

#[test]
fn a_primary_does_not_hand_over_to_a_replica_that_waits_for_its_copy() {
    let mut nodes = shard_of("yes", |_, launch| {
        (launch.option("dialect", "valkey-9.1"))
            .option("min-replicas-to-write", "1")
            .option("cluster-lossless-timeout", "500")
    });
    serve(&nodes[PRIMARY], &["SET", "key", "kept"]);
    let id = served(&nodes[PRIMARY], &["CLUSTER", "MYID"]).text();
    let no_copy = ["CONFIG", "SET", "repl-diskless-sync-delay", "600"];
    serve(&nodes[PRIMARY], &no_copy);
    serve(&nodes[REPLICA], &["CLUSTER", "REPLICATE", "NO", "ONE"]);
    wait_until("the primary to refuse", LONG, || {
        state(&nodes[PRIMARY]) == "refusing"
    });
    serve(&nodes[REPLICA], &["CLUSTER", "REPLICATE", &id]);
    wait_until("the replica to ask for a copy", LONG, || {
        nodes[PRIMARY].client().info("connected_slaves") == "1"
    });
    nodes[PRIMARY].kill9();
    // The copy comes later than the time after which a primary that refuses requests looks for a successor.
    nodes[PRIMARY].set_option("repl-diskless-sync-delay", "6");
    nodes[PRIMARY].set_option("cluster-node-timeout", "2000");
    nodes[PRIMARY].start();
    wait_until("the replica to have its copy", LONG, || {
        assert!(!nodes[REPLICA].log().contains("Failover election won"));
        state(&nodes[REPLICA]) == "synchronous"
    });
    let old = served(&nodes[PRIMARY], &["SET", "key", "new", "GET"]);
    assert_eq!(old.text(), "kept");
}

/// A shard whose node timeout never passes, so that only `cluster-lossless-timeout` ends a wait.
fn shard_with_key(options: &[(&str, &str)]) -> Vec<Server> {
    let nodes = shard_of("yes", |_, launch| {
        (options.iter()).fold(launch, |launch, (name, value)| launch.option(name, value))
    });
    serve(&nodes[PRIMARY], &["SET", "key", "old"]);
    nodes
}

/// The primary acknowledges a write, and the voters know by then that the replica lacks it.
fn assert_goes_on_alone(nodes: &[Server]) {
    let timeout = ["CONFIG", "SET", "cluster-lossless-timeout", "1000"];
    serve(&nodes[PRIMARY], &timeout);
    let mut writer = nodes[PRIMARY].client();
    writer.call(&["SET", "key", "new"]).assert_ok();
    assert_eq!(writer.cluster_info("cluster_lossless_copies"), "1");
}

fn assert_replica_returns_with_the_write(nodes: &mut [Server]) {
    wait_synchronous(nodes, REPLICA);
    nodes[PRIMARY].kill9();
    assert_eq!(served(&nodes[REPLICA], &["GET", "key"]).text(), "new");
}

#[test]
fn writers_go_on_without_a_replica_that_runs_a_long_script() {
    let mut nodes = shard_with_key(&[("busy-reply-threshold", "100")]);
    let mut reader = nodes[REPLICA].client();
    reader.call(&["READONLY"]).assert_ok();
    let script = "redis.call('get', KEYS[1]) while true do end";
    reader.send(&["EVAL_RO", script, "1", "key"]).unwrap();
    reader.flush().unwrap();
    wait_until("the script to be slow", LONG, || {
        nodes[REPLICA].log().contains("Slow script detected")
    });
    assert_goes_on_alone(&nodes);
    serve(&nodes[REPLICA], &["SCRIPT", "KILL"]);
    assert!(reader.receive().unwrap().expect_error().contains("killed"));
    assert_replica_returns_with_the_write(&mut nodes);
}

#[test]
fn writers_go_on_without_a_replica_whose_disk_hangs() {
    let mut nodes = shard_with_key(&[("appendonly", "yes"), ("appendfsync", "always")]);
    wait_until("the replica to have its files", LONG, || {
        let mut client = nodes[REPLICA].client();
        client.info("aof_rewrite_in_progress") == "0" && client.info("aof_rewrite_scheduled") == "0"
    });
    serve(&nodes[REPLICA], &["DEBUG", "AOF-FLUSH-SLEEP", "600000000"]);
    assert_goes_on_alone(&nodes);
    nodes[REPLICA].kill9();
    nodes[REPLICA].start();
    assert_replica_returns_with_the_write(&mut nodes);
}

#[test]
fn writers_go_on_without_a_replica_that_cannot_log_in() {
    let mut nodes = shard_with_key(&[]);
    let log_in_as = |nodes: &[Server], user, password| {
        let login = ["CONFIG", "SET", "masteruser", user, "masterauth", password];
        serve(&nodes[REPLICA], &login);
    };
    log_in_as(&nodes, "unknown", "wrong");
    serve(&nodes[PRIMARY], &["CLIENT", "KILL", "TYPE", "replica"]);
    assert_goes_on_alone(&nodes);
    log_in_as(&nodes, "", "");
    assert_replica_returns_with_the_write(&mut nodes);
}

/// The line takes the whole value from the primary at once, so only the replica sees the progress.
#[test]
fn a_replica_stays_synchronous_while_a_large_value_arrives_slowly() {
    const BYTES_PER_SECOND: u32 = 500_000;
    let nodes = shard_with_key(&[]);
    let line = Line::narrow(nodes[PRIMARY].port(), BYTES_PER_SECOND);
    let port = line.port().to_string();
    let announce = ["CONFIG", "SET", "cluster-announce-port", &port];
    serve(&nodes[PRIMARY], &announce);
    wait_until("the replica to use the line", LONG, || {
        let mut client = nodes[REPLICA].client();
        client.info("master_port") == port && client.info("master_link_status") == "up"
    });
    serve(&nodes[PRIMARY], &["SET", "key", "new"]);
    let timeout = ["CONFIG", "SET", "cluster-lossless-timeout", "2000"];
    serve(&nodes[PRIMARY], &timeout);
    let value = "v".repeat(5 * BYTES_PER_SECOND as usize);
    let mut writer = sent(&nodes[PRIMARY], &["SET", "key", &value]);
    writer.receive().unwrap().assert_ok();
    assert!(has_full_record(&nodes[WITNESS]));
    let mut reader = nodes[REPLICA].client();
    reader.call(&["READONLY"]).assert_ok();
    assert_eq!(reader.call(&["STRLEN", "key"]).int(), value.len() as i64);
}
