//! Finds the nodes that must all have made a local change before it becomes the shared value of the whole cluster.

use eagle_cluster::{Cluster, NodeFlags, NodeId};

/// Returns all other nodes.
pub(super) fn known(cluster: &Cluster) -> Vec<NodeId> {
    let topology = cluster.topology();
    let others = topology
        .nodes()
        .filter(|(index, _)| *index != topology.myself());
    others.map(|(_, node)| node.id).collect()
}

/// Returns the other nodes that are not marked as failed. Returns `None` if there are other nodes and all are marked as failed, because
/// this node may then be the one that is cut off.
pub(super) fn running(cluster: &Cluster) -> Option<Vec<NodeId>> {
    let topology = cluster.topology();
    let others = || {
        let others = topology
            .nodes()
            .filter(|(index, _)| *index != topology.myself());
        others
            .map(|(_, node)| node)
            .filter(|node| !node.flags.contains(NodeFlags::HANDSHAKE))
    };
    let running = others().filter(|node| !node.flags.contains(NodeFlags::FAIL));
    let ids = Vec::from_iter(running.map(|node| node.id));
    (!ids.is_empty() || others().next().is_none()).then_some(ids)
}
