//! The nodes that must agree before a change on individual nodes becomes a change of the whole cluster.

use eagle_cluster::{Cluster, NodeFlags, NodeId};

/// The other nodes that have not failed. `None` if there are others and all have failed, since this node may be the one that is cut off.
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
