//! `cluster-bus-secret`: which nodes the bus admits, and changes of the secret in a running cluster.

use eagledb_tests::{Cluster, Kind, Launch, Server, wait_until};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

const SECRET: &str = "cluster-bus-secret";
const SECOND: &str = "cluster-bus-second-secret";
const REQUIRED: &str = "cluster-bus-secret-required";
const OLD: &str = "the-old-secret-of-the-bus";
const NEW: &str = "the-new-secret-of-the-bus";
const PATIENCE: Duration = Duration::from_secs(60);

fn set(node: &Server, pairs: &[&str]) {
    node.client()
        .call(&[&["CONFIG", "SET"], pairs].concat())
        .assert_ok();
}

fn wait_logged(node: &Server, text: &str) {
    wait_until(text, PATIENCE, || node.log().contains(text));
}

fn wait_none(nodes: &[Server], field: &str) {
    wait_until(field, PATIENCE, || {
        nodes
            .iter()
            .all(|node| node.client().cluster_info(field) == "0")
    });
}

fn meet(node: &Server, other: &Server) {
    let port = other.port().to_string();
    node.client()
        .call(&["CLUSTER", "MEET", "127.0.0.1", &port])
        .assert_ok();
}

/// The times at which the links of a node were made.
fn links(node: &Server) -> Vec<i64> {
    let reply = node.client().call(&["CLUSTER", "LINKS"]);
    let links = reply.items().iter();
    let mut times: Vec<i64> = links.map(|link| link.items()[5].int()).collect();
    times.sort_unstable();
    times
}

/// Waits until a message from `from` reaches a subscriber at `to`.
fn wait_heard(from: &Server, to: &Server) {
    let mut listener = to.client();
    listener.call(&["SUBSCRIBE", "news"]).assert_no_error();
    wait_until("a message to cross the bus", PATIENCE, || {
        from.client()
            .call(&["PUBLISH", "news", "hello"])
            .assert_no_error();
        listener
            .has_reply_within(Duration::from_millis(50))
            .unwrap()
    });
}

#[test]
fn the_secret_is_switched_on_changed_and_switched_off_on_the_same_links() {
    let cluster = Cluster::of(&[Kind::EagleDb; 3]);
    let nodes = &cluster.nodes;
    wait_until("all links", PATIENCE, || {
        nodes.iter().all(|node| links(node).len() == 4)
    });
    let before: Vec<_> = nodes.iter().map(links).collect();
    let everywhere = |pairs: &[&str]| {
        for node in nodes {
            set(node, pairs);
            wait_heard(&nodes[0], &nodes[2]);
        }
    };
    everywhere(&[REQUIRED, "no", SECRET, OLD]);
    wait_none(nodes, "cluster_bus_links_without_secret");
    everywhere(&[REQUIRED, "yes"]);
    everywhere(&[SECOND, NEW]);
    everywhere(&[SECRET, NEW, SECOND, OLD]);
    wait_none(nodes, "cluster_bus_links_with_second_secret");
    everywhere(&[SECOND, ""]);
    wait_none(nodes, "cluster_bus_links_without_secret");
    everywhere(&[REQUIRED, "no"]);
    everywhere(&[SECRET, ""]);
    assert_eq!(nodes.iter().map(links).collect::<Vec<_>>(), before);
    for log in nodes.iter().map(Server::log) {
        assert!(!log.contains(OLD) && !log.contains(NEW));
    }
}

#[test]
fn a_killed_node_returns_and_the_links_of_a_withdrawn_secret_end() {
    let mut cluster = Cluster::create(vec![Launch::eagledb().option(SECRET, OLD); 3]);
    cluster.nodes[2].kill9();
    // This node sends its first messages before its proof.
    cluster.nodes[2].set_option(REQUIRED, "no");
    cluster.nodes[2].start();
    let nodes = &cluster.nodes;
    wait_heard(&nodes[2], &nodes[0]);
    wait_heard(&nodes[0], &nodes[2]);

    set(&nodes[0], &[SECRET, NEW]);
    wait_logged(&nodes[0], "the peer has another cluster-bus-secret");
    wait_logged(&nodes[1], "does not accept this node's cluster-bus-secret");
    wait_until("the inbound links to end", PATIENCE, || {
        let reply = nodes[0].client().call(&["CLUSTER", "LINKS"]);
        reply
            .items()
            .iter()
            .all(|link| link.items()[1].text() == "to")
    });
    set(&nodes[0], &[SECRET, OLD]);
    wait_heard(&nodes[0], &nodes[1]);
}

#[test]
fn nodes_without_the_secret_are_refused_by_name() {
    let start = |launch: Launch| launch.cluster_node(15_000).start();
    let node = start(Launch::eagledb().option(SECRET, OLD));
    let other = start(Launch::eagledb().option(SECRET, NEW));
    let (plain, redis) = (start(Launch::eagledb()), start(Launch::redis()));
    meet(&other, &node);
    wait_logged(&node, "the peer has another cluster-bus-secret");
    meet(&node, &plain);
    wait_logged(&node, "the peer has no cluster-bus-secret");
    meet(&redis, &node);
    wait_logged(&node, "is Redis, Valkey or an earlier EagleDB");
    let known = node.client().call(&["CLUSTER", "NODES"]).text();
    assert_eq!(
        known
            .lines()
            .filter(|line| !line.contains("handshake"))
            .count(),
        1,
        "{known}"
    );
    assert_ne!(node.client().cluster_info("cluster_bus_links_refused"), "0");

    let short = node.client().call(&["CONFIG", "SET", SECRET, "short"]);
    assert!(short.expect_error().contains("at least 16 bytes"));

    set(&node, &[REQUIRED, "no"]);
    meet(&node, &redis);
    wait_heard(&node, &redis);
    wait_heard(&redis, &node);
}

#[test]
fn a_connection_that_proves_nothing_is_closed() {
    let node = Launch::eagledb()
        .option(SECRET, OLD)
        .cluster_node(60_000)
        .start();
    let connect = || TcpStream::connect(("127.0.0.1", node.port() + 10_000)).unwrap();
    let (silent, mut long) = (connect(), connect());
    // The start of a PUBLISH of 16 MiB. The node closes the connection long before its end.
    let mut message = b"RCmb\x01\0\0\0\0\x01\0\0\0\x04".to_vec();
    message.resize(16 << 20, 0);
    assert!(long.write_all(&message).is_err());
    for mut socket in [silent, long] {
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        let ended = socket.read_to_end(&mut Vec::new());
        assert!(!ended.is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
    }
}

#[test]
fn acl_save_keeps_the_mode_of_the_file() {
    let mut node = Launch::eagledb().option("aclfile", "users.acl").settle();
    let file = node.dir().join("users.acl");
    std::fs::write(&file, "").unwrap();
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).unwrap();
    node.start();
    node.client().call(&["ACL", "SAVE"]).assert_ok();
    assert_ne!(file.metadata().unwrap().len(), 0);
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o640);
}
