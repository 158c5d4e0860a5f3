//! A primary is killed, and started again at once with an empty directory, as a container without a volume is.

use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::{Cluster, Launch, Server, wait_until};

/// A key of the second node.
const KEY: &str = "world";

const STAND: [&str; 4] = ["CONFIG", "SET", "cluster-replica-no-failover", "no"];

/// Three primaries, and the index of the second one's replica, which has `KEY` and has refused the node at its primary's address.
fn cluster_with_stranger() -> (Cluster, usize) {
    let launch = || Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let mut cluster = Cluster::create(vec![launch(), launch(), launch()]).detecting_failures();
    cluster.nodes[1]
        .client()
        .call(&["SET", KEY, "value"])
        .assert_ok();
    let replica = launch()
        .option("busy-reply-threshold", "10")
        .option("cluster-allow-reads-when-down", "yes")
        .option("cluster-replica-validity-factor", "0")
        .option("cluster-replica-no-failover", "yes");
    let replica = cluster.add_replica(replica, 1);
    wait_linked(&cluster.nodes[replica]);

    let pool = cluster.nodes[1].pool_path().expect("a pool");
    cluster.nodes[1].kill9();
    std::fs::remove_file(pool).unwrap();
    std::fs::remove_file(cluster.nodes[1].dir().join("nodes.conf")).unwrap();
    cluster.nodes[1].start();
    wait_until("the replica to refuse the new node", LONG, || {
        cluster.nodes[replica]
            .log()
            .contains("another node answers")
    });
    (cluster, replica)
}

fn takes_over_with_the_key(replica: &Server) {
    let mut client = replica.client();
    wait_until("the replica to take over", LONG, || {
        client.info("role") == "master"
    });
    assert_eq!(client.call(&["DBSIZE"]).int(), 1);
}

#[test]
fn the_replica_keeps_its_keys_and_takes_over() {
    let (cluster, replica) = cluster_with_stranger();
    cluster.nodes[replica].client().call(&STAND).assert_ok();
    takes_over_with_the_key(&cluster.nodes[replica]);
}

/// A script holds a slot, so the elected replica cannot end its link yet.
#[test]
fn an_elected_replica_loads_no_snapshot() {
    let (cluster, replica) = cluster_with_stranger();
    let replica = &cluster.nodes[replica];
    let mut holder = replica.client();
    holder.call(&["READONLY"]).assert_ok();
    holder.send(&STAND).unwrap();
    holder
        .send(&["EVAL_RO", "while true do end", "1", KEY])
        .unwrap();
    holder.flush().unwrap();
    let mut stranger = cluster.nodes[1].client();
    wait_until("the elected replica to connect again", LONG, || {
        assert_eq!(stranger.info("sync_full"), "0");
        replica.log().contains("this node has become a primary")
    });
    replica.client().call(&["SCRIPT", "KILL"]).assert_ok();
    holder.receive().unwrap().assert_ok();
    assert!(
        holder
            .receive()
            .unwrap()
            .expect_error()
            .contains("SCRIPT KILL")
    );
    takes_over_with_the_key(replica);
}
