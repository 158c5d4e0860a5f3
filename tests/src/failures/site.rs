//! The cluster: three primaries with one replica each on six hosts, and more hosts for clients.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::history::Node;
use super::network::{Host, Hosts, Network};
use crate::routed::key_slot;
use crate::{Client, KEYS_OF_ALL, Launch, Server, tool, wait_for, wait_until};

/// Number of nodes. Each runs on the host with its number.
pub const NODES: usize = 6;
/// The clients' hosts. The first always reaches the majority of the primaries; the second may be cut off with the
/// others.
pub const CLIENTS: [Host; 2] = [NODES, NODES + 1];
/// The node timeout.
pub const NODE_TIMEOUT_MS: u32 = 2000;
/// How long it may take until the cluster has recovered.
const HEAL_LIMIT: Duration = Duration::from_secs(120);
/// A generous time limit for a reply.
const PATIENCE: Duration = Duration::from_secs(10);

/// The running cluster.
#[derive(Debug)]
pub struct Site {
    pub nodes: Vec<Server>,
    pub addresses: Addresses,
    pub network: Network,
    /// The nodes have `cluster-lossless yes`.
    pub is_lossless: bool,
}

/// The addresses of the nodes.
#[derive(Clone, Debug)]
pub struct Addresses {
    hosts: Hosts,
    nodes: Vec<SocketAddr>,
}

impl Addresses {
    /// Connects from a host to a node. `limit` applies to the connection, and then to each reply.
    pub fn connect(&self, from: Host, to: Node, limit: Duration) -> io::Result<Client> {
        self.hosts.connect(from, self.nodes[to], limit)
    }

    /// Connects to a node from its own host, which faults of the network do not affect.
    pub fn visit(&self, node: Node) -> io::Result<Client> {
        self.connect(node, node, PATIENCE)
    }

    /// The node at an address such as `10.77.0.1:11000@21000`. All ports are different.
    pub fn find(&self, address: &str) -> Option<Node> {
        let (_, port) = address.split('@').next()?.rsplit_once(':')?;
        let port = port.parse::<u16>().ok()?;
        self.nodes.iter().position(|node| node.port() == port)
    }
}

impl Site {
    /// Starts the cluster.
    pub fn start(is_lossless: bool) -> Site {
        let network = Network::named(
            if is_lossless { "lossless-" } else { "" },
            NODES + CLIENTS.len(),
        );
        let hosts = network.hosts.clone();
        let start = |node: Node| {
            let under = hosts.on(node);
            let under: Vec<&str> = under.iter().map(String::as_str).collect();
            let launch = match is_lossless {
                true => Launch::eagledb().option("cluster-lossless", "yes"),
                false => Launch::eagledb(),
            };
            launch
                .cluster_node(NODE_TIMEOUT_MS)
                .option("bind", &hosts.address(node).to_string())
                .option("protected-mode", "no")
                .option("repl-ping-replica-period", "1")
                .option("repl-timeout", "10")
                .option("repl-diskless-sync-delay", "0")
                .under(&under)
                .start()
        };
        let nodes: Vec<Server> = (0..NODES).map(start).collect();
        let address = |(node, server): (Node, &Server)| {
            SocketAddr::from((network.hosts.address(node), server.port()))
        };
        let addresses = Addresses {
            nodes: nodes.iter().enumerate().map(address).collect(),
            hosts: network.hosts.clone(),
        };
        let mut line = network.hosts.on(CLIENTS[0]);
        line.extend(["redis-cli", "--cluster", "create"].map(str::to_owned));
        line.extend(addresses.nodes.iter().map(SocketAddr::to_string));
        line.extend(["--cluster-replicas", "1", "--cluster-yes"].map(str::to_owned));
        tool::run(&line[0], &line[1..], "", HEAL_LIMIT).success();
        Site {
            nodes,
            addresses,
            network,
            is_lossless,
        }
    }

    /// Waits until all nodes run, agree on one owner for each slot, and each primary has a replica whose link is up.
    /// Returns the nodes of each shard, primary first, in the order of [`KEYS_OF_ALL`].
    pub fn settle(&mut self) -> Vec<Vec<Node>> {
        for node in &mut self.nodes {
            node.wait_ready();
        }
        wait_for("all nodes to agree", HEAL_LIMIT, || {
            let views: Vec<_> = (0..NODES).map(|node| self.view(node)).collect();
            let agree = views.windows(2).all(|pair| pair[0] == pair[1]);
            shards(views[0].as_ref().filter(|_| agree)?, &self.addresses)
        })
    }

    /// What a node knows of all nodes. `None` if it reports that the cluster is down, or if it is a replica without a
    /// link to its primary.
    fn view(&self, node: Node) -> Option<Vec<Member>> {
        let mut client = self.addresses.visit(node).ok()?;
        let info = client.try_call(&["CLUSTER", "INFO"]).ok()?.text();
        if !info.contains("cluster_state:ok") {
            return None;
        }
        let is_ready = ["state:serving", "state:synchronous"].map(|state| info.contains(state));
        if self.is_lossless && is_ready == [false; 2] {
            return None;
        }
        let info = client.try_call(&["INFO", "replication"]).ok()?.text();
        if info.contains("role:slave") && !info.contains("master_link_status:up") {
            return None;
        }
        let nodes = client.try_call(&["CLUSTER", "NODES"]).ok()?.text();
        let mut members: Vec<Member> = nodes.lines().map(Member::read).collect::<Option<_>>()?;
        members.sort();
        Some(members)
    }

    /// Waits until every replica has the same data as its primary. Nothing may be written meanwhile.
    pub fn wait_equal(&self, shards: &[Vec<Node>]) {
        for shard in shards {
            wait_until("replicas to equal their primary", HEAL_LIMIT, || {
                let digest = |node: &Node| {
                    let mut client = self.addresses.visit(*node).ok()?;
                    Some(client.try_call(&["DEBUG", "DIGEST"]).ok()?.text())
                };
                let digests: Vec<_> = shard.iter().map(digest).collect();
                digests[0].is_some() && digests.windows(2).all(|pair| pair[0] == pair[1])
            });
        }
    }
}

/// A node, as known by the others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Member {
    id: String,
    address: String,
    /// The id of its primary, or `-`.
    primary: String,
    slots: Vec<(u16, u16)>,
}

impl Member {
    /// Parses a line of CLUSTER NODES; `None` if the node has failed.
    fn read(line: &str) -> Option<Member> {
        let words: Vec<&str> = line.split(' ').collect();
        let [id, address, flags, primary, _, _, _, link, slots @ ..] = &words[..] else {
            return None;
        };
        let flags = flags.trim_start_matches("myself,");
        let is_well = *link == "connected" && matches!(flags, "master" | "slave");
        let range = |text: &&str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some((first.parse().ok()?, last.parse().ok()?))
        };
        is_well.then_some(Member {
            id: (*id).to_owned(),
            address: (*address).to_owned(),
            primary: (*primary).to_owned(),
            slots: slots.iter().map(range).collect::<Option<_>>()?,
        })
    }
}

/// The nodes of each shard; `None` if a shard does not have its full number of nodes.
fn shards(members: &[Member], addresses: &Addresses) -> Option<Vec<Vec<Node>>> {
    let shard_of = |key: &&str| {
        let slot = key_slot(key.as_bytes());
        let is_owner = |member: &&Member| {
            let mut ranges = member.slots.iter();
            ranges.any(|(first, last)| (*first..=*last).contains(&slot))
        };
        let primary = members.iter().find(is_owner)?;
        let replicas = members.iter().filter(|member| member.primary == primary.id);
        let nodes = [primary].into_iter().chain(replicas);
        let nodes: Vec<Node> = nodes
            .map(|member| addresses.find(&member.address))
            .collect::<Option<_>>()?;
        (nodes.len() == NODES / KEYS_OF_ALL.len()).then_some(nodes)
    };
    KEYS_OF_ALL.iter().map(shard_of).collect()
}
