//! `cluster-replica-validity-factor 0`: a replica takes over however old its data are, also if it was restarted after it
//! last heard from its primary.

use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::{Cluster, Kind, Launch, wait_until};

/// A key of the second node.
const KEY: &str = "world";

#[test]
fn a_restarted_replica_takes_over_if_any_age_will_do() {
    for kind in [Kind::EagleDb, Kind::Redis] {
        let launch = || Launch::of(kind).option("repl-diskless-sync-delay", "0");
        let mut cluster = Cluster::create(vec![launch(), launch(), launch()]).detecting_failures();
        cluster.nodes[1]
            .client()
            .call(&["SET", KEY, "value"])
            .assert_ok();
        let replica = launch().option("cluster-replica-validity-factor", "0");
        let replica = cluster.add_replica(replica, 1);
        wait_linked(&cluster.nodes[replica]);
        let failed = cluster.id(1);
        cluster.nodes[replica].kill9();
        cluster.nodes[1].kill9();
        wait_until("the failure to be noticed", LONG, || {
            cluster.flags(0, &failed).contains("master,fail")
                && !cluster.flags(0, &failed).contains("fail?")
        });
        cluster.nodes[replica].start();
        wait_until("the cluster to be up", LONG, || {
            let mut node = cluster.nodes[0].client();
            node.cluster_info("cluster_state") == "ok"
        });
        // It may hear of its election after the others.
        let mut client = cluster.nodes[replica].client();
        wait_until("the replica to be a primary", LONG, || {
            client.info("role") == "master"
        });
        // The tests start redis-server without any storage.
        if kind == Kind::EagleDb {
            assert_eq!(client.call(&["GET", KEY]).text(), "value");
        }
    }
}
