//! The status page and `eagledb cluster status` show the whole cluster, and give no false verdicts.

use eagledb_tests::monitoring::{Watched, document, wait_finding, wait_mark, wait_well};
use eagledb_tests::port::Port;
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Cluster, KEYS_OF_ALL, Launch, Server, admin, wait_for, wait_until};
use serde_json::Value;

fn status(node: &Server) -> String {
    admin::run(&["cluster", "status", "-p", &node.port().to_string()]).text
}

fn page_node(port: u16) -> Value {
    document(port, "/status.json")["node"].take()
}

#[test]
fn all_nodes_are_shown_and_are_asked_only_while_somebody_looks() {
    let claim = Port::claim();
    let port = claim.number();
    let watched = Launch::eagledb().option("metrics-port", &port.to_string());
    let mut cluster = Cluster::create(vec![watched, Launch::redis(), Launch::eagledb()]);
    for key in KEYS_OF_ALL {
        cluster
            .client()
            .call(&["SET", key, "1"])
            .unwrap()
            .assert_ok();
    }
    let mut third = cluster.nodes[2].client();
    assert!(
        !third
            .call(&["INFO", "commandstats"])
            .text()
            .contains("cluster|hotkeys")
    );

    let reads = vec![vec!["GET", KEYS_OF_ALL[2]]; 50];
    let overview = wait_for("a hot key of another node", LONG, || {
        third.run_all(&reads);
        let overview = page_node(port)["cluster"]["overview"].take();
        overview["hot"][0].is_object().then_some(overview)
    });
    assert_eq!(overview["hot"][0]["key"]["name"], KEYS_OF_ALL[2]);
    assert_eq!(overview["hot"][0]["node"], cluster.nodes[2].address());
    assert_eq!(overview["totals"]["keys"], 3);
    assert!(overview["nodes"][cluster.id(1)]["memory"].as_u64() > Some(0));
    let said = status(&cluster.nodes[1]);
    assert!(
        said.contains("3 shards, 3 nodes. The primaries have 3 keys") && said.contains("\"foo\""),
        "{said}"
    );

    third
        .call(&["CONFIG", "SET", "metrics-show-keys", "no"])
        .assert_ok();
    wait_until("the name to be withheld", LONG, || {
        let key = page_node(port)["cluster"]["overview"]["hot"][0]["key"].take();
        key["slot"] == 12182 && key["name"].is_null()
    });

    // The node timeout is far away, and another node takes the address.
    let (id, pool) = (cluster.id(2), cluster.nodes[2].pool_path().unwrap());
    cluster.nodes[2].kill9();
    let said = status(&cluster.nodes[0]);
    assert!(
        said.contains("10923 of 16384 slots served")
            && said.contains("critical: slots are not served"),
        "{said}"
    );
    assert!(said.contains("Start the missing primaries"), "{said}");
    let line = wait_finding(
        &cluster.nodes[0],
        port,
        "slots_unserved",
        ("critical", true),
    );
    assert!(line.contains("5461 of 16384"), "{line}");
    std::fs::remove_file(pool).unwrap();
    std::fs::remove_file(cluster.nodes[2].dir().join("nodes.conf")).unwrap();
    cluster.nodes[2].start();
    wait_until("the address to be lost", LONG, || {
        cluster.flags(0, &id).contains("noaddr")
    });
    let said = status(&cluster.nodes[0]);
    assert!(
        said.contains(&id) && !said.contains("127.0.0.1:0"),
        "{said}"
    );
}

#[test]
fn a_new_cluster_does_not_begin_in_red_and_moved_is_no_error() {
    let watched = Watched::start(Launch::eagledb().cluster_node(60_000));
    let (port, other) = (
        watched.port(),
        Launch::eagledb().cluster_node(60_000).start(),
    );
    watched.wait_finding("cluster_down", "warning", false);
    wait_mark(port, "no slot has been assigned");
    admin::run(&[
        "cluster",
        "create",
        &watched.server.address(),
        &other.address(),
        "--yes",
    ])
    .success();
    wait_well(&watched.server, port);

    let mut client = watched.server.client();
    let points = wait_for("redirections in the timeline", LONG, || {
        let replies = KEYS_OF_ALL.map(|key| client.call(&["GET", key]));
        assert!(replies.iter().any(|reply| {
            reply
                .error()
                .is_some_and(|error| error.starts_with("MOVED"))
        }));
        let has_get = page_node(port)["commands"]
            .as_array()?
            .iter()
            .any(|command| command["name"] == "get");
        has_get.then(|| document(port, "/timeline.json?span=900"))
    });
    assert_eq!(points["names"][3], "errors");
    assert!(
        points["points"]
            .as_array()
            .unwrap()
            .iter()
            .all(|point| point[1][3] == 0.0),
        "{points}"
    );
    assert!(
        points["marks"]
            .as_array()
            .unwrap()
            .iter()
            .all(|mark| mark["tone"] != "critical"),
        "{points}"
    );

    // The pool's disk may well be larger than the memory.
    let memory: f64 = client.info("total_system_memory").parse().unwrap();
    assert!(page_node(port)["figures"]["memory_limit"].as_f64().unwrap() <= memory * 1.001);
}

#[test]
fn a_first_synchronisation_is_not_critical() {
    let primary = Launch::eagledb()
        .option("repl-diskless-sync-delay", "600")
        .start();
    let replica = Watched::start(
        Launch::eagledb().option("replicaof", &format!("127.0.0.1 {}", primary.port())),
    );
    wait_until("the replica to wait", LONG, || {
        primary.client().info("sync_full") == "1"
    });
    let line = replica.wait_finding("primary_lost", "warning", false);
    assert!(line.contains("is about to begin"), "{line}");
    let advice = document(replica.port(), "/status.json")["findings"][0]["advice"].take();
    assert!(
        advice
            .as_str()
            .unwrap()
            .starts_with("Wait for the synchronisation")
    );
}
