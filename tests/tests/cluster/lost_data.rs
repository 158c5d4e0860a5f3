//! A primary that returns with less data does not overwrite a replica that has more.

use crate::lossless::{NEVER_MS, PRIMARY, REPLICA, served, shard_with_witness};
use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::{Cluster, Kind, Launch, Reply, Server, admin, wait_for, wait_until};

/// A cluster in which no node is ever marked as failed. The primaries come first.
pub fn cluster(launch: Launch, shards: usize, replicas: usize) -> Vec<Server> {
    let launch = launch
        .cluster_node(NEVER_MS)
        .option("repl-diskless-sync-delay", "0");
    let mut nodes: Vec<Server> = (0..shards * (1 + replicas))
        .map(|_| launch.clone().start())
        .collect();
    let addresses: Vec<String> = nodes.iter().map(Server::address).collect();
    let line = format!(
        "cluster create {} --replicas {replicas} --yes",
        addresses.join(" ")
    );
    admin::run(&line.split(' ').collect::<Vec<_>>()).success();
    wait_until("the cluster to be up", LONG, || {
        nodes
            .iter()
            .all(|node| node.client().cluster_info("cluster_state") == "ok")
    });
    nodes.sort_by_cached_key(|node| node.client().info("role"));
    nodes
}

/// The first reply of any node that is neither a redirection nor a refusal.
pub fn served_by_any(nodes: &[Server], command: &[&str]) -> Reply {
    wait_for("a node to serve", LONG, || {
        let mut replies = nodes
            .iter()
            .flat_map(|node| node.client().try_call(command));
        replies.find(|reply| reply.error().is_none())
    })
}

/// Sets `bar` at the primary and its replica.
fn write(primary: &Server, value: &str) {
    served(primary, &["GET", "bar"]);
    let mut client = primary.client();
    client.call(&["SET", "bar", value]).ok();
    assert_eq!(client.call(&["WAIT", "1", "0"]).int(), 1);
}

fn cut_power(node: &mut Server) {
    node.kill9();
    std::fs::remove_file(node.dir().join("eagle.pool")).unwrap();
}

fn value(nodes: &[Server]) -> String {
    served_by_any(nodes, &["GET", "bar"]).text()
}

#[test]
fn a_primary_hands_over_and_remembers_its_loss_through_a_restart() {
    let mut nodes = cluster(Launch::eagledb(), 1, 1);
    write(&nodes[PRIMARY], "kept");
    cut_power(&mut nodes[PRIMARY]);
    nodes[REPLICA].kill9();
    nodes[PRIMARY].start();
    nodes[PRIMARY].kill9();
    nodes.iter_mut().for_each(Server::start);
    assert_eq!(value(&nodes), "kept");
    wait_until("the primary to have the key again", LONG, || {
        nodes[PRIMARY].client().call(&["DBSIZE"]) == Reply::Int(1)
    });
}

#[test]
fn a_primary_whose_append_only_file_lacks_the_last_writes_hands_over() {
    let mut nodes = cluster(Launch::eagledb().option("appendonly", "yes"), 1, 1);
    write(&nodes[PRIMARY], "old");
    let file = nodes[PRIMARY]
        .dir()
        .join("appendonlydir/appendonly.aof.1.incr.aof");
    let synced = wait_for("the file to have the write", LONG, || {
        std::fs::read_to_string(&file)
            .ok()
            .filter(|text| text.contains("old"))
    });
    write(&nodes[PRIMARY], "new");
    cut_power(&mut nodes[PRIMARY]);
    std::fs::write(file, synced).unwrap();
    nodes[PRIMARY].start();
    assert_eq!(value(&nodes), "new");
}

#[test]
fn a_redis_replica_takes_over_too() {
    let mut cluster = Cluster::of(&[Kind::EagleDb; 3]).without_failures();
    let replica = cluster.add_replica(Launch::redis(), PRIMARY);
    wait_linked(&cluster.nodes[replica]);
    write(&cluster.nodes[PRIMARY], "kept");
    cut_power(&mut cluster.nodes[PRIMARY]);
    cluster.nodes[PRIMARY].start();
    assert_eq!(value(&cluster.nodes), "kept");
}

fn assert_later_snapshot_wins(mut nodes: Vec<Server>) {
    for (earlier, later) in [(REPLICA, PRIMARY), (PRIMARY, REPLICA)] {
        let new = format!("of node {later}");
        write(&nodes[PRIMARY], "old");
        served(&nodes[earlier], &["SAVE"]);
        write(&nodes[PRIMARY], &new);
        served(&nodes[later], &["SAVE"]);
        let is_known = |node: &Server| {
            !node
                .client()
                .call(&["CLUSTER", "INFO"])
                .text()
                .contains("copies:1")
        };
        wait_until("the replica to count", LONG, || nodes.iter().all(is_known));
        nodes[..2].iter_mut().for_each(cut_power);
        nodes[..2].iter_mut().for_each(Server::start);
        assert_eq!(value(&nodes), new);
    }
}

#[test]
fn after_a_power_cut_of_the_shard_the_later_snapshot_wins() {
    assert_later_snapshot_wins(cluster(Launch::eagledb(), 1, 1));
}

#[test]
fn after_a_power_cut_of_a_lossless_shard_the_later_snapshot_wins() {
    assert_later_snapshot_wins(shard_with_witness("yes"));
}

#[test]
fn a_primary_goes_on_if_its_replica_stays_away() {
    let mut nodes = cluster(Launch::eagledb(), 1, 1);
    nodes.iter_mut().for_each(cut_power);
    nodes[PRIMARY].set_option("cluster-node-timeout", "300");
    nodes[PRIMARY].start();
    assert!(served(&nodes[PRIMARY], &["GET", "bar"]).is_nil());
}

#[test]
fn a_snapshot_that_an_administrator_has_put_beside_the_pool_wins() {
    let mut nodes = cluster(Launch::eagledb(), 1, 1);
    write(&nodes[PRIMARY], "old");
    served(&nodes[REPLICA], &["SAVE"]);
    write(&nodes[PRIMARY], "mistake");
    nodes[PRIMARY].kill9();
    let [from, to] = [REPLICA, PRIMARY].map(|node| nodes[node].dir().join("dump.rdb"));
    std::fs::copy(from, to).unwrap();
    nodes[PRIMARY].start();
    assert_eq!(value(&nodes), "old");
}
