//! A primary is killed, and started again at once with an empty directory, as a container without a volume is.

use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::{Cluster, Launch, wait_until};

/// A key of the second node.
const KEY: &str = "world";

#[test]
fn the_replica_keeps_its_keys_and_takes_over() {
    let launch = || Launch::eagledb().option("repl-diskless-sync-delay", "0");
    let mut cluster = Cluster::create(vec![launch(), launch(), launch()]);
    cluster.nodes[1].client().call(&["SET", KEY, "value"]).ok();
    let replica = launch()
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

    let mut client = cluster.nodes[replica].client();
    let request = ["CONFIG", "SET", "cluster-replica-no-failover", "no"];
    client.call(&request).ok();
    wait_until("the replica to take over", LONG, || {
        client.info("role") == "master"
    });
    assert_eq!(client.call(&["DBSIZE"]).int(), 1);
}
