//! SHUTDOWN SAFE and FAILOVER, and WAITAOF for writes that other nodes took.

use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::{Cluster, Kind, Launch, Peer, wait_for, wait_until};
use std::sync::atomic::{AtomicBool, Ordering};

/// A key of the first of three nodes, and one of the last.
const FIRST: &str = "bar";
const LAST: &str = "foo";

#[test]
fn a_primary_hands_its_slots_over_before_it_ends() {
    // The cluster would not notice the end by itself while the test lasts.
    let mut cluster = Cluster::of(&[Kind::EagleDb, Kind::Redis, Kind::EagleDb]);
    let heir = cluster.add_replica(Launch::redis(), 0);
    wait_linked(&cluster.nodes[heir]);
    let mut client = cluster.nodes[0].client();
    client.call(&["SET", FIRST, "kept"]).assert_ok();
    let refusal = client.call(&["SHUTDOWN", "SAFE"]).expect_error();
    assert_eq!(refusal, "ERR Errors trying to SHUTDOWN. Check logs.");
    client
        .call(&["CONFIG", "SET", "shutdown-on-sigterm", "failover"])
        .assert_ok();
    assert!(cluster.nodes[0].stop().success());
    let mut client = cluster.nodes[heir].client();
    wait_until("the replica to serve the slots", LONG, || {
        client.call(&["GET", FIRST]).error().is_none()
    });
    assert_eq!(client.call(&["GET", FIRST]).text(), "kept");
}

#[test]
fn with_two_shards_the_other_one_serves_throughout_a_handover() {
    let mut nodes = crate::lost_data::cluster(Launch::eagledb(), 2, 1);
    let owner = |key| {
        nodes
            .iter()
            .position(|node| node.client().call(&["SET", key, "kept"]).error().is_none())
    };
    let [leaving, other] = [FIRST, LAST].map(|key| owner(key).unwrap());
    let failover = ["CONFIG", "SET", "shutdown-on-sigterm", "failover"];
    nodes[leaving].client().call(&failover).assert_ok();
    assert!(nodes[leaving].stop().success());
    assert!(!nodes[other].log().contains("Cluster state changed: fail"));
    nodes.remove(leaving);
    assert_eq!(
        crate::lost_data::served_by_any(&nodes, &["GET", FIRST]).text(),
        "kept"
    );
}

#[test]
fn a_valkey_primary_hands_its_slots_to_the_replica_that_it_has_chosen() {
    let Some(valkey) = Peer::Valkey91.launch() else {
        return;
    };
    let launches = vec![valkey, Launch::eagledb(), Launch::eagledb()];
    let mut cluster = Cluster::create(launches);
    // On a slow machine, the spare replica would have time to move to a primary without one.
    let staying = || Launch::eagledb().option("cluster-allow-replica-migration", "no");
    let replicas = [(); 2].map(|()| cluster.add_replica(staying(), 0));
    cluster.wait_agreed();
    for replica in replicas {
        wait_linked(&cluster.nodes[replica]);
    }
    let mut client = cluster.nodes[0].client();
    client.call(&["SET", FIRST, "kept"]).assert_ok();
    assert_eq!(client.call(&["WAIT", "2", "0"]).int(), 2);
    client
        .call(&["CONFIG", "SET", "shutdown-on-sigterm", "failover"])
        .assert_ok();
    assert!(cluster.nodes[0].stop().success());
    let get = |node: &usize| cluster.nodes[*node].client().call(&["GET", FIRST]);
    let heir = wait_for("a replica to serve the slots", LONG, || {
        replicas.iter().find(|node| get(node).error().is_none())
    });
    assert_eq!(get(heir).text(), "kept");
    for replica in replicas {
        let mut client = cluster.nodes[replica].client();
        assert_eq!(client.info("unexpected_error_replies"), "0");
    }
}

#[test]
fn waitaof_asks_the_node_that_took_the_write() {
    let cluster = Cluster::forwarding();
    let (mut client, mut owner) = (cluster.nodes[0].client(), cluster.nodes[2].client());
    client.call(&["SET", LAST, "1"]).assert_ok();
    let refusal = client.call(&["WAITAOF", "1", "0", "0"]).expect_error();
    assert!(refusal.contains("appendonly is disabled"), "{refusal}");
    owner
        .call(&["CONFIG", "SET", "appendfsync", "no", "appendonly", "yes"])
        .assert_ok();
    let in_base = client.call(&["WAITAOF", "1", "0", "20000"]);
    assert_eq!(in_base.items()[0].int(), 1);
    client.call(&["INCR", LAST]).assert_no_error();
    let unsynced = client.call(&["WAITAOF", "1", "0", "50"]);
    assert_eq!(unsynced.items()[0].int(), 0);
    owner
        .call(&["CONFIG", "SET", "appendfsync", "everysec"])
        .assert_ok();
    // The owner's files never have all that it has written.
    let is_over = AtomicBool::new(false);
    let reply = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                owner.call(&["INCR", LAST]).assert_no_error();
            }
        });
        client.call(&["INCR", LAST]).assert_no_error();
        let reply = client.try_call(&["WAITAOF", "1", "0", "20000"]);
        is_over.store(true, Ordering::Relaxed);
        reply
    });
    assert_eq!(reply.unwrap().items()[0].int(), 1);
}
