//! With nothing but a password, replicas synchronise, and the cluster bus is as closed as the client port.

use crate::passwords::{call, restart};
use eagledb_tests::replicas::LONG;
use eagledb_tests::{Launch, Server, tool, wait_until};
use std::io::Read;
use std::net::{Ipv4Addr, TcpStream};

const WORD: &str = "the-password";

fn node(launch: Launch) -> Launch {
    let launch = launch.option("repl-diskless-sync-delay", "0");
    launch.cluster_node(60_000)
}

fn with_password(launch: Launch) -> Server {
    node(launch).option("requirepass", WORD).start()
}

fn create(nodes: &[Server], replicas: &str) {
    let addresses = Vec::from_iter(nodes.iter().map(Server::address));
    let mut words = vec!["-a", WORD, "--cluster", "create", "--cluster-yes"];
    words.extend(addresses.iter().map(String::as_str));
    words.extend(["--cluster-replicas", replicas]);
    tool::run("redis-cli", &words, "", LONG).success();
    wait_until("the cluster", LONG, || {
        (nodes.iter()).all(|it| call(it, WORD, "CLUSTER INFO").text().contains("state:ok"))
    });
}

fn write(nodes: &[Server]) {
    wait_until("a write", LONG, || {
        (nodes.iter()).any(|it| call(it, WORD, "SET bar 1").error().is_none())
    });
}

fn is_closed(node: &Server) -> bool {
    std::fs::read(node.dir().join("nodes.conf.secret")).is_ok_and(|stored| stored.len() == 64)
}

fn wait_closed(nodes: &[Server]) {
    wait_until("the bus to close", LONG, || nodes.iter().all(is_closed));
}

fn knows(node: &Server, other: &Server) -> bool {
    let (list, port) = (call(node, WORD, "CLUSTER NODES").text(), other.port());
    let mut lines = list.lines();
    lines.any(|line| line.contains(&format!(":{port}@")) && !line.contains("handshake"))
}

fn health(node: &Server) -> String {
    call(node, WORD, "INFO health").text()
}

#[test]
fn replicas_synchronise_and_a_node_without_the_password_joins_only_when_it_is_admitted() {
    let mut nodes = Vec::from_iter((0..6).map(|_| with_password(Launch::eagledb())));
    create(&nodes, "1");
    wait_until("the replicas", LONG, || {
        let infos = nodes
            .iter()
            .map(|it| call(it, WORD, "INFO replication").text());
        infos.filter(|it| it.contains("link_status:up")).count() == 3
    });
    assert!(!nodes.iter().any(is_closed));
    write(&nodes);
    wait_closed(&nodes);
    restart(&mut nodes[0]);

    let meet = || {
        let (stranger, port) = (node(Launch::redis()).start(), nodes[0].port().to_string());
        (stranger
            .client()
            .call(&["CLUSTER", "MEET", "127.0.0.1", &port]))
        .assert_ok();
        stranger
    };
    let stranger = meet();
    wait_until("the refusal", LONG, || {
        health(&nodes[0]).contains("finding_node_refused")
    });
    assert!(health(&nodes[0]).contains("CLUSTER ADMIT-FOREIGN"));
    assert!(nodes[0].log().contains("CLUSTER ADMIT-FOREIGN") && !knows(&nodes[0], &stranger));
    for node in &nodes {
        call(node, WORD, "CLUSTER ADMIT-FOREIGN").assert_ok();
    }
    let stranger = meet();
    wait_until("the admission", LONG, || {
        nodes.iter().all(|it| knows(it, &stranger))
    });
}

#[test]
fn a_cluster_with_redis_stays_open_and_says_so_until_redis_has_left() {
    let mut nodes = Vec::from_iter((0..2).map(|_| with_password(Launch::eagledb())));
    nodes.push(with_password(Launch::redis()));
    create(&nodes, "0");
    write(&nodes);
    wait_until("the finding", LONG, || {
        nodes[..2]
            .iter()
            .all(|it| health(it).contains("admits everybody"))
    });
    // A node that is away counts too.
    let id = call(&nodes[2], WORD, "CLUSTER MYID").text();
    nodes.pop().unwrap().kill9();
    restart(&mut nodes[0]);
    wait_until("the finding", LONG, || {
        health(&nodes[0]).contains("admits everybody")
    });
    assert!(!nodes.iter().any(is_closed));
    for node in &nodes {
        call(node, WORD, &format!("CLUSTER FORGET {id}")).assert_ok();
    }
    wait_closed(&nodes);
}

#[test]
fn messages_count_as_data_and_a_new_password_keeps_the_nodes_together() {
    let mut nodes = Vec::from_iter((0..3).map(|_| with_password(Launch::eagledb())));
    create(&nodes, "0");
    call(&nodes[0], WORD, "PUBLISH news text").int();
    wait_closed(&nodes);
    let secret = |node: &Server| std::fs::read(node.dir().join("nodes.conf.secret")).unwrap();
    let before = secret(&nodes[0]);
    for node in &mut nodes {
        node.set_option("requirepass", "another");
        restart(node);
    }
    wait_until("the new secret", LONG, || {
        nodes.iter().all(|node| {
            let is_well = call(node, "another", "CLUSTER INFO")
                .text()
                .contains("state:ok");
            is_well && is_closed(node) && secret(node) != before
        })
    });
    call(&nodes[0], "another", "CLUSTER RESET").assert_ok();
    wait_until("the bus to open", LONG, || !is_closed(&nodes[0]));
}

#[test]
fn the_secret_comes_from_masterauth_if_there_is_no_requirepass() {
    let launch = node(Launch::eagledb()).option("masterauth", WORD);
    let launch = launch.config_file(&format!("user default on >{WORD} ~* &* +@all\n"));
    let nodes = Vec::from_iter((0..3).map(|_| launch.clone().start()));
    create(&nodes, "0");
    write(&nodes);
    wait_closed(&nodes);
}

#[test]
fn protected_mode_covers_the_bus() {
    let addresses = tool::run("hostname", &["-I"], "", LONG).in_time().text;
    let mut own = addresses
        .split_whitespace()
        .flat_map(str::parse::<Ipv4Addr>);
    let Some(own) = own.find(|address| !address.is_loopback()) else {
        return eagledb_tests::skip("the machine has no address but loopback");
    };
    let launch = node(Launch::eagledb());
    let server = launch.option("bind", &format!("127.0.0.1 {own}")).start();
    let mut link = TcpStream::connect((own, server.port() + 10000)).unwrap();
    link.set_read_timeout(Some(LONG)).unwrap();
    assert_eq!(link.read(&mut [0]).unwrap(), 0);
    assert!(
        server
            .log()
            .contains("Protected mode refuses the cluster bus link")
    );
}

#[test]
fn a_node_that_joins_a_closed_cluster_does_not_wait_for_a_dead_one() {
    let mut nodes = Vec::from_iter((0..3).map(|_| with_password(Launch::eagledb())));
    create(&nodes, "0");
    write(&nodes);
    wait_closed(&nodes);
    let new = with_password(Launch::eagledb());
    let meet = format!("CLUSTER MEET 127.0.0.1 {}", nodes[0].port());
    nodes[2].kill9();
    call(&new, WORD, &meet).assert_ok();
    wait_until("the new node to learn of the dead one", LONG, || {
        knows(&new, &nodes[2])
    });
    wait_closed(&[new]);
}

#[test]
fn health_tells_of_an_open_bus_if_only_the_default_user_has_the_password() {
    let line = format!("user default on >{WORD} ~* &* +@all\n");
    let launch = node(Launch::eagledb()).config_file(&line);
    let nodes = Vec::from_iter((0..3).map(|_| launch.clone().start()));
    create(&nodes, "0");
    write(&nodes);
    wait_until("the finding", LONG, || {
        nodes
            .iter()
            .any(|it| health(it).contains("admits everybody"))
    });
}
