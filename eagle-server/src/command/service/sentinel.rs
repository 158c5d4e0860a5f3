//! One shard as clients of Redis Sentinel see it (`cluster-sentinel-name`).
//!
//! The bus elects the primary, and each node reports its own view of that. Such a client stays connected to the primary that it was
//! told of, and asks again only after a message, or when the connection ends. So a node that cannot serve as the primary
//! any more closes its clients' connections, and a node that is cut off from the majority names no primary.

use crate::node::Node;
use crate::session::{ClientInfo, ClientKind};
use eagle_base::clock::unix_ms;
use eagle_cluster::{Entrance, NodeFlags, NodeIndex, Topology};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A refused client stays connected for so long, or it would do nothing but reconnect until the election is over.
const STAY_MIN_MS: u64 = 1000;

/// The channels on which a node publishes as a sentinel.
const EVENTS: [&str; 4] = ["+switch-master", "+slave", "+sdown", "-sdown"];

const FAILED: NodeFlags = NodeFlags::PFAIL
    .with(NodeFlags::FAIL)
    .with(NodeFlags::NOADDR);

/// The service that a node answers for, at one version of the topology.
pub(crate) struct Service {
    pub name: String,
    pub topology: Arc<Topology>,
    pub primary: NodeIndex,
}

/// Why a node has no service to report.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoService {
    IsOff,
    /// The cluster has not formed yet.
    NoShard,
    SeveralShards,
}

impl Service {
    pub fn of(node: &Node) -> Result<Service, NoService> {
        let name = node
            .config
            .added()
            .load()
            .sentinel
            .cluster_sentinel_name
            .clone();
        let cluster = node.cluster.as_ref().filter(|_| !name.is_empty());
        let topology = Arc::clone(&cluster.ok_or(NoService::IsOff)?.topology());
        match topology.serving()[..] {
            [] => Err(NoService::NoShard),
            [primary] => Ok(Service {
                name,
                topology,
                primary,
            }),
            _ => Err(NoService::SeveralShards),
        }
    }

    /// Whether this node has reason to doubt that a node works. Without a majority it doubts the primary.
    pub fn is_down(&self, index: NodeIndex) -> bool {
        self.topology.node(index).flags.intersects(FAILED)
            || index == self.primary && !self.topology.is_ok()
    }

    /// How many nodes this node believes to work, and how many are a majority. With a witness, all nodes vote.
    pub fn votes(&self) -> (usize, usize) {
        let failed = |index: &NodeIndex| self.topology.node(*index).flags.intersects(FAILED);
        let count = self.sentinels().count() + 1;
        (
            count - self.sentinels().filter(failed).count(),
            count / 2 + 1,
        )
    }

    /// Whether another node is likely to know the primary better.
    pub fn is_in_doubt(&self) -> bool {
        let (usable, majority) = self.votes();
        self.is_down(self.primary) && (usable < majority || self.primary == self.topology.myself())
    }

    pub fn replicas(&self) -> impl Iterator<Item = NodeIndex> {
        let nodes = self.topology.nodes();
        nodes.filter_map(|(index, node)| (node.primary == Some(self.primary)).then_some(index))
    }

    /// The other nodes that have an address. Each answers as a sentinel.
    pub fn sentinels(&self) -> impl Iterator<Item = NodeIndex> {
        let nodes = self.topology.nodes();
        let reachable = nodes.filter(|(_, node)| !node.flags.contains(NodeFlags::NOADDR));
        (reachable.map(|(index, _)| index)).filter(|index| *index != self.topology.myself())
    }

    /// The host and port of a node, as `client` is told.
    pub fn address(&self, index: NodeIndex, client: &ClientInfo) -> (String, u16) {
        let local = client.laddr.parse().ok();
        let entrance = Entrance {
            has_tls: client.is_tls,
            local,
        };
        // Unlike a cluster's client, this one has no rule for a missing host.
        let (host, port) = self.topology.endpoint(index, entrance);
        let host = match (host, self.topology.node(index).ip.as_str(), local) {
            ("" | "?", "", Some(local)) => local.ip().to_string(),
            ("" | "?", ip, _) => ip.to_owned(),
            (host, ..) => host.to_owned(),
        };
        (host, port)
    }

    fn is_served_here(&self) -> bool {
        self.primary == self.topology.myself() && self.topology.is_ok()
    }

    /// The replica with the ID of `index` in `other`.
    fn same_replica(&self, other: &Service, index: NodeIndex) -> Option<NodeIndex> {
        let id = other.topology.node(index).id;
        self.replicas()
            .find(|own| self.topology.node(*own).id == id)
    }

    fn address_words(&self, index: NodeIndex, client: &ClientInfo) -> String {
        let (host, port) = self.address(index, client);
        format!("{host} {port}")
    }
}

/// Tells the clients of changes. Called several times a second.
pub(crate) fn follow(node: &Node) {
    let Ok(now) = Service::of(node) else {
        return;
    };
    let mut told = node.services().sentinel_clients.lock();
    // A client that hears of a primary asks for it at once, and must not be told that it is down.
    if !now.is_down(now.primary)
        && let Some((topology, primary)) = told.view.replace((now.topology.clone(), now.primary))
    {
        let name = now.name.clone();
        announce(
            node,
            &Service {
                name,
                topology,
                primary,
            },
            &now,
        );
    }
    // After the message: ioredis gives up for good if that comes while it asks for the primary.
    let has_ended =
        std::mem::replace(&mut told.is_served_here, now.is_served_here()) && !now.is_served_here();
    if has_ended {
        tracing::info!(
            "This node no longer serves '{}', so it closes its clients' connections",
            now.name
        );
    }
    if std::mem::take(&mut told.has_refused) || has_ended {
        let must_go = |client: &ClientInfo| {
            uses_data(client) && !client.is_node() && (has_ended || client.ends_after_reply())
        };
        for client in node.clients.all_if(must_go) {
            client.kill();
        }
    }
}

/// A subscriber must follow the primary too, which alone has all keyspace events and counts its subscriptions. But one that listens to
/// a sentinel's channels waits for the next `+switch-master`.
fn uses_data(client: &ClientInfo) -> bool {
    match client.kind() {
        ClientKind::Normal => true,
        ClientKind::Pubsub => {
            let topics = client.subscriptions.lock();
            let mut names = topics.channels.iter().chain(topics.patterns.keys());
            !names.any(|name| EVENTS.iter().any(|event| event.as_bytes() == &name[..]))
        }
        _ => false,
    }
}

fn announce(node: &Node, before: &Service, now: &Service) {
    let (name, primary) = (&now.name, now.primary);
    let is_other = before.topology.node(before.primary).id != now.topology.node(primary).id;
    let address = |service: &Service| {
        let primary = service.topology.node(service.primary);
        (primary.ip.as_str().to_owned(), primary.port)
    };
    if is_other || address(before) != address(now) {
        publish(node, "+switch-master", |client| {
            let old = before.address_words(before.primary, client);
            format!("{name} {old} {}", now.address_words(primary, client))
        });
    }
    for replica in now.replicas() {
        let was_down = before
            .same_replica(now, replica)
            .map(|old| before.is_down(old));
        let channel = match (was_down, now.is_down(replica)) {
            (None, _) => "+slave",
            (Some(false), true) => "+sdown",
            (Some(true), false) => "-sdown",
            _ => continue,
        };
        publish(node, channel, |client| {
            let ((host, port), of) = (
                now.address(replica, client),
                now.address_words(primary, client),
            );
            format!("slave {host}:{port} {host} {port} @ {name} {of}")
        });
    }
}

/// Sends a message to this node's subscribers. Its addresses depend on how each has connected.
fn publish(node: &Node, channel: &str, text_for: impl Fn(&ClientInfo) -> String) {
    let subscribers = node
        .clients
        .all_if(|client| client.kind() == ClientKind::Pubsub);
    let texts: BTreeSet<String> = subscribers.iter().map(|client| text_for(client)).collect();
    for text in texts {
        let guard = node.broker.lock();
        guard.publish(
            channel.as_bytes(),
            text.as_bytes(),
            &mut |client, message| {
                if text_for(client) == text {
                    node.send(client, message);
                }
            },
        );
    }
}

/// Makes a client ask for the primary again, after this node has refused its request for the state of the cluster.
pub(crate) fn send_away(node: &Node, client: &ClientInfo) {
    let is_on = !node
        .config
        .added()
        .load()
        .sentinel
        .cluster_sentinel_name
        .is_empty();
    if is_on && !client.is_node() && unix_ms().abs_diff(client.connected_at_ms) >= STAY_MIN_MS {
        client.end_after_reply();
        node.services().sentinel_clients.lock().has_refused = true;
    }
}

/// The same after a write was refused at a replica. If that is news, the client is closed without the error, with the others.
pub(crate) fn refuse_write(node: &Node) {
    if node.services().sentinel_clients.lock().is_served_here {
        follow(node);
    }
}
