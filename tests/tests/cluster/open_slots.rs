//! CLUSTER SETSLOT that goes to the replicas first: a move of a slot, key by key, outlives the failover of both ends.

use std::time::Duration;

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
