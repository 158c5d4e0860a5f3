//! CLUSTER SETSLOT that goes to the replicas first: a move of a slot, key by key, outlives the failover of both ends.

use std::time::Duration;

use crate::lossless::served;
use crate::lost_data::cut_power;
use eagledb_tests::replicas::wait_online;
use eagledb_tests::{Cluster, Kind, Launch, Reply, wait_until};
use rustix::process::Signal;

const PATIENCE: Duration = Duration::from_secs(60);
/// The slot of the tag `{b}`, which the first of three primaries has.
const SLOT: &str = "3300";

fn at(cluster: &Cluster, node: usize, line: &str) -> Reply {
    let words: Vec<&str> = line.split(' ').collect();
    cluster.nodes[node].client().call(&words)
}

/// What a node says of its open slots, in the words of CLUSTER NODES.
fn open_slots(cluster: &Cluster, node: usize) -> String {
    let nodes = at(cluster, node, "CLUSTER NODES").text();
    let words = nodes.split_whitespace();
    words.filter(|word| word.starts_with('[')).collect()
}

#[test]
fn a_move_goes_on_between_the_replicas_of_both_ends() {
    let mut cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let [source, target] = [0, 1].map(|primary| cluster.add_replica(Launch::eagledb(), primary));
    cluster.nodes[..2].iter().for_each(wait_online);
    let ids: Vec<String> = (0..5).map(|node| cluster.id(node)).collect();
    let set_slot = |cluster: &Cluster, node, action: &str, other: usize, timeout_ms: u32| {
        let line = format!(
            "CLUSTER SETSLOT {SLOT} {action} {} TIMEOUT {timeout_ms}",
            ids[other]
        );
        at(cluster, node, &line)
    };
    let migrate = |cluster: &Cluster, from, to: usize, key| {
        let port = cluster.nodes[to].port();
        at(
            cluster,
            from,
            &format!("MIGRATE 127.0.0.1 {port} {key} 0 30000"),
        )
        .assert_ok();
    };
    at(&cluster, 0, "MSET {b}gone 1 {b}left 2").assert_ok();

    cluster.nodes[target].signal(Signal::STOP);
    let refusal = set_slot(&cluster, 1, "IMPORTING", 0, 50).expect_error();
    assert!(refusal.starts_with("NOREPLICAS"), "{refusal}");
    assert_eq!(open_slots(&cluster, 1), "");
    cluster.nodes[target].signal(Signal::CONT);

    set_slot(&cluster, 1, "IMPORTING", 0, 0).assert_ok();
    migrate(&cluster, 0, 1, "{b}gone");
    // Its replicas have what came before it, too.
    set_slot(&cluster, 1, "IMPORTING", 0, 0).assert_ok();
    set_slot(&cluster, 0, "MIGRATING", 1, 0).assert_ok();
    assert_eq!(
        open_slots(&cluster, source),
        format!("[{SLOT}->-{}]", ids[1])
    );
    assert_eq!(
        open_slots(&cluster, target),
        format!("[{SLOT}-<-{}]", ids[0])
    );

    for (primary, replica) in [(0, source), (1, target)] {
        cluster.nodes[primary].kill9();
        at(&cluster, replica, "CLUSTER FAILOVER TAKEOVER").assert_ok();
        wait_until("the others to know of the takeover", PATIENCE, || {
            let knows = |node: &usize| cluster.flags(*node, &ids[replica]).contains("master");
            [2, source, target].iter().all(knows)
        });
    }
    let asked = format!("ASK {SLOT} {}", cluster.nodes[target].address());
    wait_until("the new source to ask the new target", PATIENCE, || {
        at(&cluster, source, "GET {b}gone").error().as_ref() == Some(&asked)
            && cluster.nodes[target].client().cluster_info("cluster_state") == "ok"
    });
    assert_eq!(at(&cluster, source, "GET {b}left").text(), "2");
    migrate(&cluster, source, target, "{b}left");
    set_slot(&cluster, target, "NODE", target, 0).assert_ok();
    set_slot(&cluster, source, "NODE", target, 0).assert_ok();
    let values = at(&cluster, target, "MGET {b}gone {b}left");
    assert_eq!(
        Vec::from_iter(values.items().iter().map(Reply::text)),
        ["1", "2"]
    );
    assert_eq!(
        [source, target].map(|node| open_slots(&cluster, node)),
        ["", ""]
    );
}

/// `redis-cli --cluster reshard` sends no TIMEOUT.
#[test]
fn with_lossless_failover_a_moved_key_stays_reachable_and_a_deleted_one_stays_deleted() {
    let launch = Launch::eagledb()
        .option("cluster-lossless", "yes")
        .option("repl-diskless-sync-delay", "0");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]);
    let [heir, absent] = [(); 2].map(|()| cluster.add_replica(launch.clone(), 0));
    let ids: Vec<String> = (0..5).map(|node| cluster.id(node)).collect();
    let set_slot = |cluster: &Cluster, node, action: &str, other: usize| {
        let line = format!("CLUSTER SETSLOT {SLOT} {action} {}", ids[other]);
        at(cluster, node, &line).assert_ok();
    };
    let wait_open = |cluster: &Cluster, node, open: &str| {
        wait_until("the replica to know the open slots", PATIENCE, || {
            open_slots(cluster, node) == open
        });
    };
    at(&cluster, 0, "MSET {b}kept 1 {b}deleted 2").assert_ok();
    set_slot(&cluster, 1, "IMPORTING", 0);
    set_slot(&cluster, 0, "MIGRATING", 1);
    let port = cluster.nodes[1].port();
    let migrate = format!("MIGRATE 127.0.0.1 {port}  0 30000 KEYS {{b}}kept {{b}}deleted");
    at(&cluster, 0, &migrate).assert_ok();
    for replica in [heir, absent] {
        wait_open(&cluster, replica, &format!("[{SLOT}->-{}]", ids[1]));
    }
    at(&cluster, heir, "CLUSTER FAILOVER").assert_ok();
    wait_until("all nodes to know of the failover", PATIENCE, || {
        (0..5).all(|node| cluster.flags(node, &ids[heir]).contains("master"))
            && cluster.nodes[heir].client().info("role") == "master"
    });
    let mut client = cluster.client();
    assert_eq!(client.call(&["GET", "{b}kept"]).unwrap().text(), "1");
    assert_eq!(client.call(&["DEL", "{b}deleted"]).unwrap().int(), 1);

    // A replica misses the end of the move, and returns without its data.
    let pool = cluster.nodes[absent].pool_path().unwrap();
    cluster.nodes[absent].kill9();
    std::fs::remove_file(pool).unwrap();
    let _ = std::fs::remove_file(cluster.nodes[absent].dir().join("dump.rdb"));
    for node in [1, heir] {
        set_slot(&cluster, node, "NODE", 1);
    }
    assert_eq!(at(&cluster, 1, "EXISTS {b}deleted").int(), 0);
    cluster.nodes[absent].start();
    for replica in [0, absent] {
        wait_open(&cluster, replica, "");
    }
}

/// With `cluster-lossless no`, and without a TIMEOUT.
#[test]
fn a_replica_redirects_reads_of_a_moved_key_however_it_has_synchronised() {
    let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let launch = launch.option("cluster-lossless", "no");
    let mut cluster = Cluster::create(vec![launch.clone(); 3]);
    let [linked, away, emptied] = [(); 3].map(|()| cluster.add_replica(launch.clone(), 0));
    at(&cluster, 0, "MSET {b}gone 1 {b}left 1").assert_ok();
    assert_eq!(at(&cluster, 0, "WAIT 3 0").int(), 3);
    cluster.nodes[away].kill9();
    cut_power(&mut cluster.nodes[emptied]);
    for (node, action, other) in [(1, "IMPORTING", 0), (0, "MIGRATING", 1)] {
        let line = format!("CLUSTER SETSLOT {SLOT} {action} {}", cluster.id(other));
        at(&cluster, node, &line).assert_ok();
    }
    let port = cluster.nodes[1].port();
    at(
        &cluster,
        0,
        &format!("MIGRATE 127.0.0.1 {port} {{b}}gone 0 30000"),
    )
    .assert_ok();
    let asked = format!("ASK {SLOT} {}", cluster.nodes[1].address());
    for replica in [linked, away, emptied] {
        if replica != linked {
            cluster.nodes[replica].start();
        }
        let mut client = cluster.nodes[replica].client();
        client.call(&["READONLY"]).assert_ok();
        wait_until("the redirection", PATIENCE, || {
            let replies = client.pipeline(&vec![vec!["GET", "{b}gone"]; 1000]);
            assert!(!replies.iter().any(Reply::is_nil), "node {replica}");
            replies[0].error().as_ref() == Some(&asked)
        });
    }
    cluster.nodes[0].kill9();
    at(&cluster, linked, "CLUSTER FAILOVER TAKEOVER").assert_ok();
    assert_eq!(
        served(&cluster.nodes[linked], &["GET", "{b}left"]).text(),
        "1"
    );
    assert_eq!(at(&cluster, linked, "GET {b}gone").error(), Some(asked));
}

#[test]
fn a_key_that_an_interrupted_migrate_has_left_at_both_nodes_does_not_return() {
    for failure in ["timeout", "restart", "failover"] {
        let launch = Launch::eagledb().option("repl-diskless-sync-delay", "0");
        let mut cluster = Cluster::create(vec![launch.clone(); 3]);
        let replica = cluster.add_replica(launch, 0);
        at(&cluster, 0, "MSET {b}twin 1 {b}other 1").assert_ok();
        for (node, action, other) in [(1, "IMPORTING", 0), (0, "MIGRATING", 1)] {
            let line = format!(
                "CLUSTER SETSLOT {SLOT} {action} {} TIMEOUT 0",
                cluster.id(other)
            );
            at(&cluster, node, &line).assert_ok();
        }
        assert_eq!(at(&cluster, 0, "DEL {b}other").int(), 1);

        // The target gets the key, but answers too late.
        let port = cluster.nodes[1].port();
        let migrate =
            |timeout_ms| format!("MIGRATE 127.0.0.1 {port} {{b}}twin 0 {timeout_ms} REPLACE");
        cluster.nodes[1].signal(Signal::STOP);
        assert!(
            at(&cluster, 0, &migrate(200))
                .expect_error()
                .starts_with("IOERR")
        );
        cluster.nodes[1].signal(Signal::CONT);
        let source = if failure == "failover" { replica } else { 0 };
        if failure != "timeout" {
            cluster.nodes[0].kill9();
        }
        match failure {
            "restart" => cluster.nodes[0].start(),
            "failover" => at(&cluster, replica, "CLUSTER FAILOVER TAKEOVER").assert_ok(),
            _ => {}
        }

        served(&cluster.nodes[source], &["SET", "{b}twin", "2"]).assert_ok();
        for line in ["DEL {b}twin", "PEXPIRE {b}twin 60000", "GETDEL {b}twin"] {
            let refusal = at(&cluster, source, line).expect_error();
            assert!(refusal.starts_with("TRYAGAIN"), "{failure}: {refusal}");
        }
        let transaction = [
            vec!["MULTI"],
            vec!["INCR", "{b}twin"],
            vec!["DEL", "{b}twin"],
            vec!["EXEC"],
        ];
        let replies = cluster.nodes[source].client().pipeline(&transaction);
        assert!(replies[3].error().is_some(), "{replies:?}");
        at(&cluster, source, &migrate(30_000)).assert_ok();
        let mut target = cluster.nodes[1].client();
        target.call(&["ASKING"]).assert_ok();
        assert_eq!(target.call(&["GETDEL", "{b}twin"]).text(), "2");
    }
}
