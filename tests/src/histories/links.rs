//! Links between the nodes of a cluster that are cut and heal.

use std::net::SocketAddr;
use std::time::Duration;

use super::world::PATIENCE;
use crate::failures::{Conditions, Network};
use crate::{Client, Launch, Server, tool, wait_until};

/// The node that clients use, and the one that has the slots.
const NEAR: usize = 0;
const OWNER: usize = 1;

/// A write that was forwarded over a link that broke may come late. It must not undo a newer one of the same client that
/// was acknowledged.
pub fn an_old_write_comes_late() {
    let mut network = Network::new(2);
    if !network.has_faults() {
        return;
    }
    let nodes = [NEAR, OWNER].map(|host| start(&network, host));
    let mut clients = [NEAR, OWNER].map(|host| connect(&network, &nodes, host));
    meet(&network, &nodes, &mut clients);
    let [client, owner] = &mut clients;
    client.call(&["SET", "key", "first"]).assert_ok();
    for round in 0..3 {
        let [old, new] = ["old", "new"].map(|age| format!("{age}:{round}"));
        network.set(Conditions {
            cut: [(NEAR, OWNER)].into(),
            ..Conditions::default()
        });
        let reply = client.call(&["SET", "key", &old]);
        println!("while the link was cut: {reply:?}");
        network.set(Conditions::default());
        wait_until("a newer write", PATIENCE, || {
            let reply = client.call(&["SET", "key", &new]);
            reply.error().is_none()
        });
        wait_until("all that was sent to be read", PATIENCE, || {
            (0..nodes.len()).all(|host| is_quiet(&network, host))
        });
        let found = owner.call(&["GET", "key"]).text();
        assert_eq!(found, new, "an older write has overtaken it");
    }
}

fn start(network: &Network, host: usize) -> Server {
    let under = network.hosts.on(host);
    let under: Vec<&str> = under.iter().map(String::as_str).collect();
    Launch::eagledb()
        .cluster_node(60_000)
        .option("cluster-routing", "proxy")
        .option("cluster-proxy-timeout", "1000")
        .option("bind", &network.hosts.address(host).to_string())
        .option("protected-mode", "no")
        .under(&under)
        .start()
}

fn connect(network: &Network, nodes: &[Server], host: usize) -> Client {
    let address = SocketAddr::from((network.hosts.address(host), nodes[host].port()));
    let connected = network.hosts.connect(host, address, PATIENCE);
    connected.expect("the host reaches itself")
}

/// Makes a cluster of the nodes, in which one has all slots.
fn meet(network: &Network, nodes: &[Server], clients: &mut [Client; 2]) {
    let host = network.hosts.address(NEAR).to_string();
    let port = nodes[NEAR].port().to_string();
    let owner = &mut clients[OWNER];
    owner
        .call(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])
        .assert_ok();
    owner.call(&["CLUSTER", "MEET", &host, &port]).assert_ok();
    for client in clients {
        wait_until("the nodes to meet", PATIENCE, || {
            client.cluster_info("cluster_state") == "ok"
                && client.cluster_info("cluster_known_nodes") == "2"
        });
    }
}

/// Whether no connection of a host has anything that was not sent, received or read, or an end that was not noticed.
fn is_quiet(network: &Network, host: usize) -> bool {
    const ESTABLISHED: &str = "01";
    const LISTENING: &str = "0A";
    const OVER: [&str; 2] = ["05", "06"];
    let line = [
        network.hosts.on(host),
        vec!["cat".into(), "/proc/net/tcp".into()],
    ]
    .concat();
    let sockets = tool::run(&line[0], &line[1..], "", Duration::from_secs(20)).success();
    sockets.lines().skip(1).all(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [state, queues] = [words[3], words[4]];
        let is_steady = [ESTABLISHED, LISTENING].contains(&state) || OVER.contains(&state);
        is_steady && queues == "00000000:00000000"
    })
}
