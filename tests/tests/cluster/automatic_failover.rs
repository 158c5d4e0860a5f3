//! The default, `cluster-lossless auto`. `lossless.rs` has the rules that it shares with `yes`.

use crate::lossless::{force_election, sent, served, state};
use eagledb_tests::disk::Disk;
use eagledb_tests::preset::Preset;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Cluster, Launch, Server, wait_until};
use rustix::process::Signal;
use std::time::{Duration, Instant};

/// The primary of the key `bar`.
const PRIMARY: usize = 0;
const REPLICA: usize = 3;

fn launch() -> Launch {
    (Preset::None.launch()).option("repl-diskless-sync-delay", "0")
}

/// Three primaries. The first has a synchronous replica.
fn cluster() -> Cluster {
    let mut cluster = Cluster::create(vec![launch(); 3]);
    cluster.add_replica(launch(), PRIMARY);
    wait_synchronous(&cluster, PRIMARY, REPLICA);
    served(&cluster.nodes[PRIMARY], &["SET", "bar", "first"]).assert_ok();
    cluster
}

fn info(node: &Server, field: &str) -> String {
    let text = node.client().call(&["CLUSTER", "INFO"]).text();
    let value = |line: &str| Some(line.strip_prefix(field)?.strip_prefix(':')?.to_owned());
    text.lines().find_map(value).unwrap_or_default()
}

fn wait_state(node: &Server, wanted: &str) {
    wait_until(&format!("the lossless state {wanted:?}"), LONG, || {
        info(node, "cluster_lossless_state") == wanted
    });
}

fn wait_synchronous(cluster: &Cluster, primary: usize, replica: usize) {
    wait_state(&cluster.nodes[replica], "synchronous");
    wait_until("the voters to have the record", LONG, || {
        info(&cluster.nodes[primary], "cluster_lossless_voters") == "settled"
    });
}

/// Repeats CLUSTER FAILOVER. Each command restarts the failover, so the next one comes only after the last has timed out.
fn hand_over_to(replica: &Server) {
    let mut due_at = Instant::now();
    wait_until("the replica to take over", LONG, || {
        let mut client = replica.client();
        if Instant::now() >= due_at && client.call(&["CLUSTER", "FAILOVER"]).error().is_none() {
            due_at = Instant::now() + Duration::from_secs(6);
        }
        client.info("role") == "master"
    });
}

#[test]
fn a_primary_that_is_cut_off_acknowledges_no_write() {
    let mut cluster = cluster();
    for node in &cluster.nodes[1..] {
        node.signal(Signal::STOP);
    }
    let mut writer = sent(&cluster.nodes[PRIMARY], &["SET", "bar", "alone"]);
    wait_state(&cluster.nodes[PRIMARY], "refusing");
    assert_eq!(info(&cluster.nodes[PRIMARY], "cluster_state"), "fail");
    cluster.nodes[PRIMARY].kill9();
    assert!(!writer.receive().is_ok_and(|reply| reply.error().is_none()));
    for node in &cluster.nodes[1..] {
        node.signal(Signal::CONT);
    }
}

#[test]
fn it_is_off_while_redis_is_a_replica_or_a_voter() {
    let mut cluster = cluster();
    let redis = Launch::redis().option("repl-diskless-sync-delay", "0");
    let redis = cluster.add_replica(redis, 1);
    assert_eq!(info(&cluster.nodes[1], "cluster_lossless_state"), "");
    wait_state(&cluster.nodes[PRIMARY], "serving");

    hand_over_to(&cluster.nodes[redis]);
    for node in [PRIMARY, REPLICA] {
        wait_state(&cluster.nodes[node], "");
    }
    served(&cluster.nodes[PRIMARY], &["SET", "bar", "second"]).assert_ok();

    hand_over_to(&cluster.nodes[1]);
    wait_synchronous(&cluster, PRIMARY, REPLICA);
    cluster.nodes[PRIMARY].kill9();
    let cluster_timeout = ["CONFIG", "SET", "cluster-node-timeout", "3000"];
    for node in &cluster.nodes[1..] {
        node.client().call(&cluster_timeout).assert_ok();
    }
    let replica = &cluster.nodes[REPLICA];
    assert_eq!(served(replica, &["GET", "bar"]).text(), "second");
}

#[test]
fn a_replica_of_redis_can_take_over_in_a_shard_that_was_lossless() {
    let mut cluster = cluster();
    let redis = cluster.add_replica(Launch::redis(), PRIMARY);
    wait_state(&cluster.nodes[PRIMARY], "");
    cluster.nodes[REPLICA].kill9();
    cluster.nodes[PRIMARY].kill9();
    force_election(&cluster.nodes[redis]);
    let value = served(&cluster.nodes[redis], &["GET", "bar"]);
    assert_eq!(value.text(), "first");
}

#[test]
fn no_reply_waits_for_a_replica_that_may_not_take_over_unless_it_asks_to() {
    let cluster = cluster();
    let (primary, replica) = (&cluster.nodes[PRIMARY], &cluster.nodes[REPLICA]);
    let set = |node: &Server, name, value| node.client().call(&["CONFIG", "SET", name, value]);
    set(primary, "cluster-lossless-timeout", "600000").assert_ok();
    set(replica, "cluster-replica-no-failover", "yes").assert_ok();
    wait_state(replica, "exempt");
    replica.signal(Signal::STOP);
    served(primary, &["SET", "bar", "second"]).assert_ok();
    replica.signal(Signal::CONT);
    hand_over_to(replica);
    assert_eq!(served(replica, &["GET", "bar"]).text(), "second");
}

#[test]
fn a_replica_that_has_missed_writes_serves_in_the_end_and_the_old_primary_saves_them() {
    let mut cluster = cluster().detecting_failures();
    let replica = &mut cluster.nodes[REPLICA];
    // As in Redis, a restarted replica would otherwise count as too old.
    replica.set_option("cluster-replica-validity-factor", "0");
    replica.kill9();
    served(&cluster.nodes[PRIMARY], &["SET", "bar", "alone"]).assert_ok();
    cluster.nodes[PRIMARY].kill9();
    cluster.nodes[REPLICA].start();
    let value = served(&cluster.nodes[REPLICA], &["GET", "bar"]);
    assert_eq!(value.text(), "first");

    cluster.nodes[PRIMARY].start();
    wait_until("the old primary to keep a copy", LONG, || {
        let health = cluster.nodes[PRIMARY].client().call(&["INFO", "health"]);
        health.text().contains("copy_kept")
    });
}

/// A rolling restart that waits only for `state=online`, as scripts for Redis do.
#[test]
fn a_primary_that_shuts_down_first_makes_its_returned_replica_synchronous() {
    let mut cluster = cluster();
    cluster.nodes[REPLICA].stop();
    served(&cluster.nodes[PRIMARY], &["SET", "bar", "second"]).assert_ok();
    cluster.nodes[REPLICA].start();
    let mut client = cluster.nodes[PRIMARY].client();
    wait_until("the replica to be online", LONG, || {
        client
            .call(&["INFO", "replication"])
            .text()
            .contains("state=online")
    });
    cluster.nodes[PRIMARY].stop();
    let replica = &cluster.nodes[REPLICA];
    assert_eq!(served(replica, &["GET", "bar"]).text(), "second");
    assert!(!replica.log().contains("may lack acknowledged writes"));
}

/// Takes a snapshot of the primary, and then overwrites `bar`.
fn snapshot_and_overwrite(primary: &Server) -> Vec<u8> {
    primary.client().call(&["SAVE"]).assert_ok();
    let snapshot = std::fs::read(primary.dir().join("dump.rdb")).unwrap();
    served(primary, &["SET", "bar", "unwanted"]).assert_ok();
    snapshot
}

#[test]
fn a_snapshot_that_is_brought_to_a_primary_replaces_the_data_of_its_shard() {
    let mut cluster = cluster();
    let snapshot = snapshot_and_overwrite(&cluster.nodes[PRIMARY]);
    for node in &cluster.nodes {
        node.signal(Signal::STOP);
    }
    cluster.nodes.iter_mut().for_each(Server::kill9);
    std::fs::write(cluster.nodes[PRIMARY].dir().join("dump.rdb"), snapshot).unwrap();
    cluster.nodes.iter_mut().for_each(Server::start);
    assert_eq!(
        served(&cluster.nodes[PRIMARY], &["GET", "bar"]).text(),
        "first"
    );
    wait_until("the replica to have the restored value", LONG, || {
        let replies = cluster.nodes[REPLICA]
            .client()
            .pipeline(&[vec!["READONLY"], vec!["GET", "bar"]]);
        replies[1].bytes() == Some(b"first")
    });
}

#[test]
fn a_restored_primary_that_was_replaced_meanwhile_keeps_a_copy() {
    let mut cluster = cluster();
    let snapshot = snapshot_and_overwrite(&cluster.nodes[PRIMARY]);
    cluster.nodes[PRIMARY].stop();
    served(&cluster.nodes[REPLICA], &["SET", "bar", "later"]).assert_ok();
    std::fs::write(cluster.nodes[PRIMARY].dir().join("dump.rdb"), snapshot).unwrap();
    cluster.nodes[PRIMARY].start();
    wait_synchronous(&cluster, REPLICA, PRIMARY);
    assert_eq!(
        served(&cluster.nodes[REPLICA], &["GET", "bar"]).text(),
        "later"
    );
    wait_until("health to report the copy", LONG, || {
        let health = cluster.nodes[PRIMARY].client().call(&["INFO", "health"]);
        health.text().contains("copy_kept")
    });
}

#[test]
fn a_shard_goes_on_after_most_of_its_keepers_were_replaced_by_force() {
    let mut cluster = cluster();
    let heirs = [1, 2].map(|primary| (primary, cluster.add_replica(launch(), primary)));
    for (primary, heir) in heirs {
        wait_synchronous(&cluster, primary, heir);
    }
    let mut cluster = cluster.detecting_failures();
    for (primary, _) in heirs {
        cluster.nodes[primary].signal(Signal::STOP);
    }
    for (primary, heir) in heirs {
        cluster.nodes[primary].kill9();
        let mut client = cluster.nodes[heir].client();
        client
            .call(&["CLUSTER", "FAILOVER", "TAKEOVER"])
            .assert_ok();
    }
    cluster.nodes[REPLICA].kill9();
    let value = served(&cluster.nodes[PRIMARY], &["SET", "bar", "second", "GET"]);
    // An attempt whose connection was closed may have run.
    assert!(["first", "second"].contains(&&*value.text()));
}

#[test]
fn a_shard_keeps_the_mode_yes_under_a_primary_without_the_directive() {
    let cluster = cluster();
    let (primary, replica) = (&cluster.nodes[PRIMARY], &cluster.nodes[REPLICA]);
    let set_mode = |node: &Server, mode| {
        let request = ["CONFIG", "SET", "cluster-lossless", mode];
        node.client().call(&request).assert_ok();
    };
    let wait_automatic = |node: &Server, wanted: &str| {
        wait_until("the mode to change", LONG, || {
            info(node, "cluster_lossless_automatic") == wanted
                && ["serving", "synchronous"].contains(&&*info(node, "cluster_lossless_state"))
        });
    };
    wait_automatic(replica, "yes");
    set_mode(primary, "yes");
    wait_automatic(replica, "");
    hand_over_to(replica);
    wait_synchronous(&cluster, REPLICA, PRIMARY);
    assert_eq!(state(replica), "serving");
    wait_automatic(replica, "");

    set_mode(replica, "yes");
    set_mode(replica, "auto");
    wait_automatic(replica, "yes");
}

#[test]
fn a_replica_on_the_same_machine_is_no_protection_from_its_loss() {
    let mut cluster = Cluster::create(vec![launch(); 3]);
    cluster.add_replica(launch().option("bind", "127.0.0.1 127.0.0.2"), PRIMARY);
    wait_synchronous(&cluster, PRIMARY, REPLICA);
    for (address, loss) in [("127.0.0.2", "nothing"), ("127.0.0.1", "everything")] {
        let request = ["CONFIG", "SET", "cluster-announce-ip", address];
        cluster.nodes[REPLICA].client().call(&request).assert_ok();
        wait_until(&format!("the loss of {loss}"), LONG, || {
            let health = cluster.nodes[PRIMARY].client().call(&["INFO", "health"]);
            health.text().contains(&format!("lost_machine:{loss}"))
        });
    }
}

#[test]
fn a_primary_can_be_flushed_and_reset_after_all_other_nodes() {
    for way in ["SOFT", "HARD"] {
        let cluster = cluster();
        for index in [1, 2, REPLICA, PRIMARY] {
            let mut client = cluster.nodes[index].client();
            if index != REPLICA {
                client.call(&["FLUSHALL"]).assert_ok();
            }
            client.call(&["CLUSTER", "RESET", way]).assert_ok();
        }
    }
}

#[test]
fn a_primary_that_returns_empty_waits_for_a_replica_that_it_had_dropped() {
    let mut cluster = cluster();
    cluster.nodes[REPLICA].kill9();
    let primary = &mut cluster.nodes[PRIMARY];
    wait_until("the replica to be dropped", LONG, || {
        info(primary, "cluster_lossless_copies") == "1"
    });
    primary.kill9();
    std::fs::remove_file(primary.dir().join("eagle.pool")).unwrap();
    std::fs::remove_dir_all(primary.dir().join("appendonlydir")).unwrap();
    primary.start();
    wait_until("the short wait to be over", LONG, || {
        assert!(primary.client().call(&["GET", "bar"]).error().is_some());
        primary.client().info_number("server", "uptime_in_seconds") > Some(5)
    });
    cluster.nodes[REPLICA].start();
    let value = served(&cluster.nodes[REPLICA], &["GET", "bar"]);
    assert_eq!(value.text(), "first");
}

#[test]
fn a_primary_that_is_cut_off_serves_reads_if_the_operator_allows_them() {
    let mut cluster = cluster();
    let request = ["CONFIG", "SET", "cluster-allow-reads-when-down", "yes"];
    cluster.nodes[PRIMARY].client().call(&request).assert_ok();
    for node in &cluster.nodes[1..] {
        node.signal(Signal::STOP);
    }
    cluster.nodes[1..].iter_mut().for_each(Server::kill9);
    wait_state(&cluster.nodes[PRIMARY], "refusing");
    let mut client = cluster.nodes[PRIMARY].client();
    assert_eq!(client.call(&["GET", "bar"]).text(), "first");
    let refusal = client.call(&["SET", "bar", "second"]);
    assert!(refusal.expect_error().starts_with("CLUSTERDOWN"));
}

#[test]
fn a_primary_with_a_full_disk_hands_over() {
    let Some(disk) = Disk::mount("64m") else {
        return;
    };
    let small = launch().option("dir", &disk.dir().display().to_string());
    let mut cluster = Cluster::create(vec![small, launch(), launch()]);
    cluster.add_replica(launch(), PRIMARY);
    wait_synchronous(&cluster, PRIMARY, REPLICA);
    disk.fill();
    let value = "x".repeat(20_000);
    wait_until("the replica to take over", LONG, || {
        let _ = (cluster.nodes[PRIMARY].client()).try_call(&["SET", "bar", &value]);
        cluster.nodes[REPLICA].client().info("role") == "master"
    });
    served(&cluster.nodes[REPLICA], &["SET", "bar", "second"]).assert_ok();
}
