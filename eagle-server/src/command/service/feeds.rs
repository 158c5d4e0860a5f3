//! The other nodes whose invalidations and keyspace events this node needs, for clients that see the cluster as one server. The
//! [relay](eagle_cluster::proxy::Relay) keeps a feed from each.

use crate::node::Node;
use crate::session::{CachingFlags, ClientInfo};
use eagle_cluster::proxy::{Address, Subject};
use eagle_cluster::{NodeFlags, NodeIndex, Topology};
use std::sync::Arc;

/// Where to reach a node, unless it has failed.
pub(in crate::command) fn address(topology: &Topology, index: NodeIndex) -> Option<Address> {
    let node = topology.node(index);
    let (ip, port) = (node.ip.as_str(), node.port);
    let is_there = !ip.is_empty() && port != 0 && !node.flags.contains(NodeFlags::FAIL);
    is_there.then(|| (ip.to_owned(), port))
}

/// The nodes that may have keys. A primary without slots may be importing its first one, which only the source knows.
fn primaries(topology: &Topology) -> impl Iterator<Item = NodeIndex> {
    let nodes = topology.nodes();
    nodes.filter_map(|(index, node)| node.flags.contains(NodeFlags::PRIMARY).then_some(index))
}

/// The feeds for the keyspace events that match `patterns`.
///
/// They include this node's own primary, because its replication stream raises other events than the original changes did. They also
/// include each replica that sends only its own events. So its feed is ready when it is promoted, and a failover loses no event.
pub(in crate::command) fn events(node: &Node, patterns: &[&'static str]) -> Vec<Subject> {
    let Some(cluster) = node.cluster.as_ref().filter(|_| !patterns.is_empty()) else {
        return Vec::new();
    };
    let topology = cluster.topology();
    let sources = topology.nodes().filter(|(index, other)| {
        *index != topology.myself()
            && (other.flags.contains(NodeFlags::PRIMARY) || other.details.sends_only_own_events)
    });
    let of = |at: Address| {
        patterns
            .iter()
            .map(move |pattern| Subject::Events(at.clone(), pattern))
    };
    let addresses = sources.filter_map(|(index, _)| address(&topology, index));
    addresses.flat_map(of).collect()
}

/// Whether the changes of a node happen here too: it is this node, or its primary while replication works.
fn is_mirrored(node: &Node, topology: &Topology, index: NodeIndex) -> bool {
    index == topology.myself()
        || Some(index) == topology.my_primary()
            && node
                .replication
                .following
                .link()
                .is_some_and(|link| link.is_up())
}

/// Whether this node now learns of each change at a node.
pub(in crate::command) fn hears(node: &Node, topology: &Topology, index: NodeIndex) -> bool {
    is_mirrored(node, topology, index)
        || address(topology, index)
            .is_some_and(|at| node.peers.relay.is_settled(&Subject::Changes(at)))
}

/// The feeds that caching clients need.
pub(in crate::command) fn changes(node: &Node) -> Vec<Subject> {
    let Some(cluster) = &node.cluster else {
        return Vec::new();
    };
    let topology = cluster.topology();
    primaries(&topology)
        .filter(|index| !is_mirrored(node, &topology, *index))
        .filter_map(|index| address(&topology, index).map(Subject::Changes))
        .collect()
}

/// Whether any client needs these feeds.
pub(in crate::command) fn has_caches(node: &Node) -> bool {
    node.peers
        .caching_clients
        .keep(|client| client.caching.flags().has(CachingFlags::ON))
}

/// Lets a caching client hear of changes at other nodes. If it `may_wait`, this fails while feeds are about to begin, as each of them
/// would flush its cache.
pub(in crate::command) fn join(node: &Node, client: &Arc<ClientInfo>, may_wait: bool) -> bool {
    if client.caching.covers_all_nodes() {
        return true;
    }
    node.peers.caching_clients.add(client);
    let must_wait = node.peers.relay.are_beginning(changes(node)) && may_wait;
    client.caching.cover_all_nodes(!must_wait);
    if !must_wait {
        node.peers.relay.look();
    }
    !must_wait
}
