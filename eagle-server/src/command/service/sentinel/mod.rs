//! Presents one shard to clients of Redis Sentinel (`cluster-sentinel-name`).
//!
//! The cluster elects the primary as usual, and each node reports its own view of the result.
//!
//! A Sentinel client asks for the primary again only after an event, or when its connection ends. So a node that is no longer the primary
//! closes its clients' connections. A node that is cut off from the majority names no primary.
//!
//! With `cluster-sentinel-port`, the node answers as a sentinel on that port, and looks like a single server on its other ports. Without
//! that directive, each port serves both data and Sentinel requests.

mod clients;
mod events;

pub(crate) use clients::{follow, note_named, note_new_role, refuse_write, send_away};

use crate::node::Node;
use eagle_cluster::lossless::Sighting;
use eagle_cluster::state::ClusterState;
use eagle_cluster::{Entrance, NodeFlags, NodeIndex, Topology};
use std::sync::Arc;

const FAILED: NodeFlags = NodeFlags::PFAIL
    .with(NodeFlags::FAIL)
    .with(NodeFlags::NOADDR);

/// The shard that this node presents to Sentinel clients (the *service*), as one version of the cluster's topology describes it.
#[derive(Clone)]
pub(crate) struct Service {
    pub name: String,
    pub topology: Arc<Topology>,
    pub primary: NodeIndex,
}

/// The reason why a node cannot present a shard to Sentinel clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoService {
    IsOff,
    /// The cluster has not formed yet.
    NoShard,
    SeveralShards,
}

impl Service {
    pub fn of(node: &Node) -> Result<Service, NoService> {
        let name = node.config.load().sentinel.cluster_sentinel_name.clone();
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

    /// Whether this node considers the node `index` down. While it reaches no majority, it considers the primary down too.
    pub fn is_down(&self, index: NodeIndex) -> bool {
        self.is_silent(index) || index == self.primary && !self.topology.is_ok()
    }

    pub fn is_silent(&self, index: NodeIndex) -> bool {
        self.topology.node(index).flags.intersects(FAILED)
    }

    /// Whether a majority has found the primary down.
    pub fn has_failed(&self) -> bool {
        self.topology
            .node(self.primary)
            .flags
            .contains(NodeFlags::FAIL)
    }

    /// Returns the number of nodes that this node believes to be working, and the number of nodes that make a majority. Replicas are
    /// counted too, because in a cluster with a witness (a node that only votes) every node has a vote.
    pub fn votes(&self) -> (usize, usize) {
        let failed = |index: &NodeIndex| self.is_silent(*index);
        let count = self.others().count() + 1;
        (count - self.others().filter(failed).count(), count / 2 + 1)
    }

    /// Returns true if this node should not name a primary, because another node is likely to know better. That is the case if the primary
    /// seems down, and this node either reaches no majority or is that primary itself.
    pub fn is_in_doubt(&self) -> bool {
        let (usable, majority) = self.votes();
        self.is_down(self.primary) && (usable < majority || self.primary == self.topology.myself())
    }

    /// Returns the replicas of the shard. As in Sentinel, a replaced primary is listed as a replica even before it has come back.
    pub fn replicas(&self) -> impl Iterator<Item = NodeIndex> {
        let shard = self.topology.node(self.primary).shard;
        self.topology.nodes().filter_map(move |(index, node)| {
            let is_in_shard = node.primary == Some(self.primary) || node.shard == shard;
            (is_in_shard && index != self.primary).then_some(index)
        })
    }

    /// Returns the other nodes that a client of this node can use as sentinels. If this node has a separate sentinel port, it returns only
    /// nodes that have one too. The client would need another password for the data port of any other node.
    pub fn sentinels(&self, node: &Node) -> Vec<NodeIndex> {
        let has_port = has_port(node);
        let is_usable =
            |index: &NodeIndex| !has_port || sighting(node, self, *index).sentinel_port != 0;
        self.others().filter(is_usable).collect()
    }

    /// Returns the host and port at which `client` can reach the node `index` as a sentinel.
    pub fn sentinel_address(
        &self,
        node: &Node,
        index: NodeIndex,
        client: Entrance,
    ) -> (String, u16) {
        let (host, port) = self.address(index, client);
        match has_port(node) {
            true => (host, sighting(node, self, index).sentinel_port),
            false => (host, port),
        }
    }

    /// The other nodes that have an address.
    fn others(&self) -> impl Iterator<Item = NodeIndex> {
        let nodes = self.topology.nodes();
        let reachable = nodes.filter(|(_, node)| !node.flags.contains(NodeFlags::NOADDR));
        (reachable.map(|(index, _)| index)).filter(|index| *index != self.topology.myself())
    }

    /// Returns the host and port at which `client` can reach the data of the node `index`.
    pub fn address(&self, index: NodeIndex, client: Entrance) -> (String, u16) {
        // Replace an empty or unknown host by an IP address. Unlike a cluster client, a Sentinel client cannot handle an empty host.
        let (host, port) = self.topology.endpoint(index, client);
        let host = match (host, self.topology.node(index).ip.as_str(), client.local) {
            ("" | "?", "", Some(local)) => local.ip().to_string(),
            ("" | "?", ip, _) => ip.to_owned(),
            (host, ..) => host.to_owned(),
        };
        (host, port)
    }

    fn is_served_here(&self) -> bool {
        self.primary == self.topology.myself() && self.topology.is_ok()
    }

    /// Returns the index that the node `index` has in `other`, which is an earlier or later version of this shard's topology.
    fn index_in(&self, other: &Service, index: NodeIndex) -> Option<NodeIndex> {
        let id = self.topology.node(index).id;
        let mut nodes = other.topology.nodes();
        nodes.find_map(|(index, node)| (node.id == id).then_some(index))
    }
}

/// Returns true if the node answers as a sentinel on a separate port (`cluster-sentinel-port`).
pub(crate) fn has_port(node: &Node) -> bool {
    node.config.load().sentinel.cluster_sentinel_port != 0
}

/// Returns true if this node is the primary of a shard that serves Sentinel clients, and no slot is being migrated. The node then has all
/// slots.
pub(crate) fn keeps_all_slots(node: &Node) -> bool {
    let is_at_rest =
        |state: &ClusterState| state.moves().is_empty() && state.open_slots().is_empty();
    Service::of(node).is_ok_and(|service| service.primary == service.topology.myself())
        && !node.replication.following.is_recast()
        && node.cluster.iter().all(|cluster| cluster.look(is_at_rest))
}

pub(crate) fn sighting(node: &Node, service: &Service, index: NodeIndex) -> Sighting {
    let (cluster, id) = (node.cluster.as_ref(), &service.topology.node(index).id);
    cluster
        .and_then(|cluster| cluster.look(|state| state.sighting(id)))
        .unwrap_or_default()
}
