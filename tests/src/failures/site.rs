//! The cluster: three primaries with one replica each on six hosts, and more hosts for a witness and for clients. Or one primary
//! with two replicas, which then has the lists of all three shards.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::archive::Archive;
use super::history::Node;
use super::network::{Host, Hosts, Network};
use super::settings::{PASSWORD, Setting, Settings};
use crate::preset::Preset;
use crate::routed::key_slot;
use crate::{
    Certificates, Client, KEYS_OF_ALL, Launch, Reply, Server, moves, wait_for, wait_until,
};

/// Number of nodes with data. Each runs on the host with its number.
pub const NODES: usize = 6;
pub const WITNESS: Node = NODES;
pub const HOSTS: usize = NODES + 3;
/// The clients' hosts. The first always reaches the majority of the primaries; the second may be cut off with the
/// others.
pub const CLIENTS: [Host; 2] = [NODES + 1, NODES + 2];
/// The node timeout.
pub const NODE_TIMEOUT_MS: u32 = 2000;
/// How long it may take until the cluster has recovered.
pub const HEAL_LIMIT: Duration = Duration::from_secs(120);
/// A generous time limit for a reply.
const PATIENCE: Duration = Duration::from_secs(10);

const BETWEEN_VIEWS: Duration = Duration::from_millis(100);

/// The running cluster.
#[derive(Debug)]
pub struct Site {
    pub(super) archive: Option<Archive>,
    pub nodes: Vec<Server>,
    pub addresses: Addresses,
    pub network: Network,
    pub preset: Preset,
    /// The settings that are in effect: the settings that the test gave, plus the defaults of the preset.
    pub settings: Settings,
    pub work: Work,
}

/// The commands of the clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Work {
    /// RPUSH and LRANGE, which any Redis has.
    Lists,
    Everything,
}

/// The addresses of the nodes.
#[derive(Clone, Debug)]
pub struct Addresses {
    hosts: Hosts,
    nodes: Vec<SocketAddr>,
    tls: Option<Arc<rustls::ClientConfig>>,
    needs_password: bool,
}

impl Addresses {
    /// The number of nodes with data.
    pub fn count(&self) -> usize {
        self.nodes.len().min(NODES)
    }

    pub fn of(&self, node: Node) -> SocketAddr {
        self.nodes[node]
    }

    /// Connects from a host to a node, as `user` or else as the administrator. `limit` applies to the connection, and then to each
    /// reply.
    pub fn connect(
        &self,
        from: Host,
        to: Node,
        limit: Duration,
        user: Option<&str>,
    ) -> io::Result<Client> {
        let stream = self.hosts.open(from, self.nodes[to], limit)?;
        let mut client = Client::over(stream, limit, self.tls.clone())?;
        if let Some(user) = user.or(self.needs_password.then_some("default"))
            && let Some(error) = client.try_call(&["AUTH", user, PASSWORD])?.error()
        {
            return Err(io::Error::other(error));
        }
        Ok(client)
    }

    /// Reads a node's own keys. If the machine has delayed the node, the cluster may be down for a while.
    pub fn read(&self, node: Node, request: &[String]) -> Reply {
        wait_for("the node to serve", HEAL_LIMIT, || {
            let mut client = self.visit(node).expect("the node runs");
            client.call(&["READONLY"]).assert_ok();
            let reply = client.call(request);
            let is_down = reply
                .error()
                .is_some_and(|error| error.starts_with("CLUSTERDOWN"));
            (!is_down).then_some(reply)
        })
    }

    /// Connects to a node from its own host, which faults of the network do not affect.
    pub fn visit(&self, node: Node) -> io::Result<Client> {
        self.connect(node, node, PATIENCE, None)
    }

    /// The node at an address such as `10.77.0.1:11000@21000`. All ports are different.
    pub fn find(&self, address: &str) -> Option<Node> {
        let (_, port) = address.split('@').next()?.rsplit_once(':')?;
        let port = port.parse::<u16>().ok()?;
        self.nodes.iter().position(|node| node.port() == port)
    }
}

impl Site {
    /// Starts the cluster. `name` tells it from the other sites of this process.
    pub fn start(name: &str, preset: Preset, settings: Settings, work: Work) -> Site {
        let count = NODES + usize::from(settings.has(Setting::Witness));
        Site::with_nodes(count, name, preset, settings, work)
    }

    /// Starts `cluster-form 1 2`.
    pub fn three_nodes(preset: Preset) -> Site {
        let settings = Settings::parse("Forming=yes").expect("this setting exists");
        Site::with_nodes(3, "three", preset, settings, Work::Lists)
    }

    fn with_nodes(
        count: usize,
        name: &str,
        preset: Preset,
        settings: Settings,
        work: Work,
    ) -> Site {
        let network = Network::named(&format!("{name}-"), HOSTS);
        let hosts = network.hosts.clone();
        let certificates = settings.has(Setting::Tls).then(Certificates::make);
        let prepare = |node: Node| {
            let under = hosts.on(node);
            let under: Vec<&str> = under.iter().map(String::as_str).collect();
            let launch = match preset {
                // The checker requires that a cache too keeps what all nodes of a shard have had.
                Preset::Cache => preset.launch().option("replica-drop-outdated-cache", "no"),
                _ => preset.launch(),
            };
            (certificates.iter().fold(launch, Launch::tls))
                .config_file("")
                .cluster_node(NODE_TIMEOUT_MS)
                .option("bind", &hosts.address(node).to_string())
                .option("protected-mode", "no")
                .option("repl-ping-replica-period", "1")
                .option("repl-timeout", "10")
                .option("repl-diskless-sync-delay", "0")
                .under(&under)
                .settle()
        };
        let nodes: Vec<Server> = (0..count).map(prepare).collect();
        let address = |(node, server): (Node, &Server)| {
            SocketAddr::from((hosts.address(node), server.port()))
        };
        let addresses = Addresses {
            nodes: nodes.iter().enumerate().map(address).collect(),
            hosts,
            tls: certificates.map(|made| made.client_config(Some("client"))),
            needs_password: settings.has(Setting::Users),
        };
        let mut site = Site {
            archive: None,
            nodes,
            addresses,
            network,
            preset,
            settings: settings.under(preset, false),
            work,
        };
        site.form(settings);
        let mode = site.insist(0, "CONFIG GET cluster-lossless");
        site.settings = settings.under(preset, mode.items().iter().any(|it| it.text() == "auto"));
        site.archive = settings.has(Setting::Archive).then(|| site.start_archive());
        site
    }

    /// Forms the cluster. Only the given `settings` are written to the configuration files, so that all other values come from the preset
    /// itself.
    fn form(&mut self, settings: Settings) {
        let count = self.addresses.count();
        let layout = if count == NODES { "3 1" } else { "1 2" };
        let seeds = self.addresses.nodes[..count]
            .iter()
            .map(SocketAddr::to_string);
        let seeds = seeds.collect::<Vec<_>>().join(" ");
        for (node, server) in self.nodes.iter_mut().enumerate() {
            let mut text = settings.directives();
            if node == WITNESS {
                text += "cluster-witness yes\n";
            } else if settings.has(Setting::Forming) {
                text += &format!("cluster-form {layout} {seeds}\n");
            }
            std::fs::write(server.config_path(), text).expect("the directory is writable");
            server.start();
        }
        if !settings.has(Setting::Forming) {
            let line = format!("--cluster create {seeds} --cluster-replicas 1 --cluster-yes");
            self.run_tool("redis-cli", &line).success();
        }
        wait_until("the cluster to form", HEAL_LIMIT, || {
            (0..count).all(|node| {
                self.insist(node, "CLUSTER INFO")
                    .text()
                    .contains("cluster_state:ok")
            })
        });
        if settings.has(Setting::Witness) {
            self.meet_all(WITNESS);
        }
        if settings.has(Setting::Sharing) && settings.has(Setting::Lossless) {
            self.insist(0, "CLUSTER SHARED SET cluster-lossless yes")
                .assert_no_error();
        }
    }

    /// Waits until all nodes run, agree on one owner for each slot, and each primary has a replica whose link is up.
    /// Returns the nodes of each shard, primary first, in the order of [`KEYS_OF_ALL`].
    pub fn settle(&mut self) -> Vec<Vec<Node>> {
        for node in &mut self.nodes {
            node.wait_ready();
        }
        wait_for("all nodes to agree", HEAL_LIMIT, || {
            std::thread::sleep(BETWEEN_VIEWS);
            let views = (0..self.nodes.len()).map(|node| self.view(node));
            let views: Vec<_> = views.collect::<Option<_>>()?;
            let agree = views.windows(2).all(|pair| pair[0] == pair[1]);
            shards(&views[0], &self.addresses).filter(|_| agree)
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
        if self.settings.has(Setting::Lossless) && node != WITNESS && is_ready == [false; 2] {
            return None;
        }
        if self.work == Work::Everything && !moves::have_ended(&mut client) {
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

impl Drop for Site {
    /// After a finding, keeps each node's whole log and its view of the cluster.
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let mut text = String::new();
        for (node, server) in self.nodes.iter().enumerate() {
            text += &format!("==== node {node}\n{}", server.log());
            let views = [
                "CLUSTER NODES",
                "CLUSTER INFO",
                "INFO replication",
                "INFO health",
            ];
            text.extend(
                views
                    .iter()
                    .filter_map(|line| Some(self.order(node, line)?.text())),
            );
        }
        let name = format!("finding-{}.log", self.nodes[0].port());
        let path = std::env::current_exe()
            .unwrap_or_default()
            .with_file_name(name);
        if std::fs::write(&path, text).is_ok() {
            eprintln!("{} has the logs of all nodes", path.display());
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
        let copies = match addresses.count() {
            NODES => NODES / KEYS_OF_ALL.len(),
            all => all,
        };
        (nodes.len() == copies).then_some(nodes)
    };
    KEYS_OF_ALL.iter().map(shard_of).collect()
}
