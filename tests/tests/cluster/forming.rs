//! `cluster-form`: nodes with the same line form one cluster, join it, and take their places again.

use crate::lossless::{force_election, has_full_record, served};
use eagledb_tests::cluster::NODE_TIMEOUT_MS;
use eagledb_tests::ledger::Ledger;
use eagledb_tests::port::Port;
use eagledb_tests::replicas::{LONG, wait_linked};
use eagledb_tests::{
    Certificates, Client, Cluster, KEYS_OF_ALL, Launch, Server, admin, preset, wait_until,
};

/// Nodes with the same line, not yet started. The first three are the seeds.
fn nodes(launch: Launch, shape: &str, count: usize) -> Vec<Server> {
    let launch = (launch.cluster_node(NODE_TIMEOUT_MS))
        .option("repl-diskless-sync-delay", "0")
        .option("cluster-replica-validity-factor", "0");
    let mut nodes: Vec<Server> = (0..count).map(|_| launch.clone().settle()).collect();
    let seeds = nodes
        .iter()
        .take(3)
        .map(|node| format!(" localhost:{}", node.port()));
    let line = shape.to_owned() + &seeds.collect::<String>();
    for (index, node) in nodes.iter_mut().enumerate() {
        node.set_option("cluster-form", &line);
        node.set_option("availability-zone", &format!("zone-{}", index % 3));
    }
    nodes
}

fn start_together(mut nodes: Vec<Server>) -> Cluster {
    nodes.iter_mut().for_each(Server::spawn);
    nodes.iter_mut().for_each(Server::wait_ready);
    let cluster = Cluster { nodes };
    cluster.wait_agreed();
    cluster
}

fn wait_reason(node: &Server, text: &str) {
    wait_until(text, LONG, || {
        node.client()
            .cluster_info("cluster_form_reason")
            .contains(text)
    });
    let info = node.client().call(&["CLUSTER", "INFO"]).text();
    let has_one_colon = |line: &str| line.matches(':').count() == 1;
    assert!(info.lines().all(has_one_colon), "{info}");
}

fn restart_empty(node: &mut Server) {
    let pool = node.pool_path().expect("a pool");
    node.kill9();
    std::fs::remove_file(pool).unwrap();
    std::fs::remove_file(node.dir().join("nodes.conf")).unwrap();
    node.start();
}

fn primary_of(nodes: &[Server], replica: &Server) -> Option<usize> {
    let port = replica.client().info("master_port");
    nodes
        .iter()
        .position(|node| node.port().to_string() == port)
}

fn is_replica(node: &Server) -> bool {
    node.client().info("role") == "slave"
}

#[test]
fn nodes_that_start_together_form_a_cluster_and_an_emptied_primary_returns_as_a_replica() {
    let mut cluster = start_together(nodes(Launch::eagledb(), "3 1", 6));
    let mut client = cluster.client();
    for key in KEYS_OF_ALL {
        client.call(&["SET", key, "value"]).unwrap().assert_ok();
    }
    let mut primaries = Vec::new();
    for (index, node) in cluster
        .nodes
        .iter()
        .enumerate()
        .filter(|(_, node)| is_replica(node))
    {
        wait_linked(node);
        wait_until("the key to be copied", LONG, || {
            node.client().call(&["DBSIZE"]).int() == 1
        });
        let primary = primary_of(&cluster.nodes, node).unwrap();
        assert_ne!(primary % 3, index % 3, "a replica is in its primary's zone");
        assert!(!primaries.contains(&primary));
        primaries.push(primary);
    }
    assert_eq!(primaries.len(), 3);

    restart_empty(&mut cluster.nodes[primaries[0]]);
    // Agreement includes that each node knows six nodes, and so has forgotten the old one.
    cluster.wait_agreed();
    let emptied = &cluster.nodes[primaries[0]];
    wait_linked(emptied);
    assert_eq!(emptied.client().call(&["DBSIZE"]).int(), 1);
}

#[test]
fn nodes_wait_for_each_other_survive_kills_and_admit_a_later_one_over_tls() {
    let certificates = Certificates::make();
    let launch = (Launch::eagledb().tls(&certificates))
        .option("tls-cluster", "yes")
        .option("tls-replication", "yes");
    let mut nodes = nodes(launch, "3 0", 4);
    let mut later = nodes.pop().unwrap();
    nodes[2].start();
    nodes[0].start();
    wait_reason(&nodes[0], &format!("seed localhost_{}", nodes[1].port()));
    nodes[1].start();
    // The first promise is saved shortly before the founder commits.
    wait_until("a promise", LONG, || {
        let files = nodes
            .iter()
            .filter_map(|node| std::fs::read_to_string(node.dir().join("nodes.conf")).ok());
        files
            .into_iter()
            .any(|text| text.contains("formPromise") || text.contains("-16383"))
    });
    nodes.iter_mut().for_each(Server::kill9);
    let mut cluster = start_together(nodes).without_failures();

    later.start();
    cluster.nodes.push(later);
    cluster.wait_agreed();
    wait_linked(&cluster.nodes[3]);
    let foundings = cluster
        .nodes
        .iter()
        .filter(|node| node.log().contains("founding a cluster"));
    assert!(foundings.count() <= 1);
}

#[test]
fn a_node_without_the_keys_serves_their_slots_only_by_order() {
    let mut cluster = start_together(nodes(Launch::eagledb(), "3 0", 3));
    restart_empty(&mut cluster.nodes[1]);
    wait_reason(&cluster.nodes[1], "this node has no copy");
    assert_eq!(cluster.slots_of(1), 0);
    force_election(&cluster.nodes[1]);
    cluster.wait_agreed();
}

#[test]
fn a_cluster_made_by_hand_admits_nodes_and_never_merges_with_another() {
    let mut cluster = Cluster::create(vec![Launch::eagledb(), Launch::eagledb(), Launch::redis()]);
    let line = format!("3 1 {}", cluster.nodes[0].address());
    cluster.nodes[0].kill9();
    cluster.nodes[0].set_option("cluster-form", &line);
    // The node returns at another bus address.
    let port = Port::claim();
    cluster.nodes[0].set_option("cluster-port", &port.number().to_string());
    cluster.nodes[0].start();
    let line = format!("{line}@{}", port.number());
    let launch = Launch::eagledb().cluster_node(NODE_TIMEOUT_MS);
    cluster
        .nodes
        .push(launch.option("cluster-form", &line).start());
    cluster.wait_agreed();
    assert!(is_replica(&cluster.nodes[3]));

    let mut other = Launch::eagledb().start_alone();
    other.client().call(&["SET", "key", "value"]).assert_ok();
    other.kill9();
    other.set_option("cluster-form", &line);
    other.start();
    wait_reason(&other, "another cluster");
    assert_eq!(other.client().cluster_info("cluster_known_nodes"), "1");
    assert_eq!(other.client().call(&["DBSIZE"]).int(), 1);
    cluster.wait_agreed();

    let mut client = cluster.nodes[3].client();
    client.call(&["CLUSTER", "RESET", "HARD"]).assert_ok();
    assert_eq!(client.cluster_info("cluster_form_state"), "stopped");
}

/// With a witness all nodes vote, so a replaced node that stayed known would be a fourth voter that never answers.
#[test]
fn with_a_witness_a_replaced_node_is_forgotten_and_the_next_failover_works() {
    let lossless = Launch::eagledb().option("cluster-lossless", "yes");
    let mut nodes = start_together(nodes(lossless, "1 1", 2)).nodes;
    let witness = Launch::eagledb().cluster_node(NODE_TIMEOUT_MS);
    let witness = witness.option("cluster-witness", "yes").start();
    let ports = [&witness, &nodes[0]].map(|node| node.port().to_string());
    let said = admin::run(&["cluster", "add", &ports[0], "-p", &ports[1], "--yes"]).success();
    assert!(!said.contains("no replica is elected"), "{said}");
    let wait_lossless = |nodes: &[Server]| {
        wait_until("the record to have three keepers", LONG, || {
            nodes.iter().chain([&witness]).all(has_full_record)
        });
    };
    wait_lossless(&nodes);
    let said = admin::run(&["cluster", "status", "-p", &ports[1]]).success();
    assert!(said.contains("Lossless failover is on at all"), "{said}");

    let first = usize::from(is_replica(&nodes[0]));
    served(&nodes[first], &["SET", "key", "value"]).assert_ok();
    let old_id = nodes[first].client().call(&["CLUSTER", "MYID"]).text();
    restart_empty(&mut nodes[first]);
    wait_until("the old ID to be forgotten", LONG, || {
        nodes.iter().chain([&witness]).all(|node| {
            let known = node.client().call(&["CLUSTER", "NODES"]).text();
            known.lines().count() == 3 && !known.contains(&old_id)
        })
    });
    wait_lossless(&nodes);
    nodes[1 - first].kill9();
    assert_eq!(served(&nodes[first], &["GET", "key"]).text(), "value");
}

#[test]
fn scaling_makes_shards_of_replicas_and_drains_them_again() {
    let lossless = Launch::eagledb().option("cluster-lossless", "yes");
    let mut cluster = start_together(nodes(lossless, "1 3", 4)).without_failures();
    let seed = cluster.nodes[0].port();
    wait_until("all replicas to be synchronous", LONG, || {
        (cluster.nodes.iter())
            .all(|node| node.client().cluster_info("cluster_lossless_copies") == "4")
    });
    let keys = (0..20).map(|number| format!("list:{number}")).collect();
    let mut ledger = Ledger::start(seed, keys, Client::connect);
    let scale = |nodes: &[Server]| {
        let names: Vec<String> = nodes.iter().map(Server::address).collect();
        let line = format!(
            "cluster scale {} --replicas 1 -p {seed} --yes",
            names.join(",")
        );
        admin::run(&line.split(' ').collect::<Vec<_>>()).success()
    };
    let said = scale(&cluster.nodes);
    assert!(said.contains("4 nodes in 2 shards"), "{said}");
    assert!(scale(&cluster.nodes).contains("nothing to do"));

    // One node of each shard stays.
    let shard = |at: usize| {
        if is_replica(&cluster.nodes[at]) {
            primary_of(&cluster.nodes, &cluster.nodes[at])
        } else {
            Some(at)
        }
    };
    let other = (1..4).find(|at| shard(*at) != shard(0)).unwrap();
    cluster.nodes.swap(1, other);
    let said = scale(&cluster.nodes[..2]);
    assert!(said.contains("2 nodes in 1 shard"), "{said}");
    ledger.check();
}

#[test]
fn an_upgrade_holds_the_lease_and_follows_nodes_to_new_addresses() {
    let mut nodes = start_together(nodes(preset::eagledb(), "1 1", 2)).nodes;
    nodes.sort_by_cached_key(|node| !is_replica(node));
    wait_linked(&nodes[0]);
    let port = nodes[1].port().to_string();
    let words = ["cluster", "upgrade", "-p", &port, "--from-files"];
    let mut upgrade = admin::Running::start(&words);
    upgrade.wait_said(&format!("restart {} now", nodes[0].address()));
    let said = admin::run(&[&words[..], &["--restart", "false"]].concat()).failure();
    assert!(
        said.contains("working on this cluster: cluster upgrade"),
        "{said}"
    );
    for (index, node) in nodes.iter_mut().enumerate() {
        if index > 0 {
            upgrade.wait_said(&format!("restart {} now", node.address()));
        }
        node.kill9();
        node.set_option("bind", "127.0.0.2");
        node.set_option("cluster-announce-ip", "127.0.0.2");
        node.spawn();
    }
    let said = upgrade.finish().success();
    assert_eq!(
        said.matches("its address is now 127.0.0.2").count(),
        2,
        "{said}"
    );
}
