//! Clients that wait for a key of another node.

use crate::command::request::errors::CommandError;
use eagle_cluster::route::{DOWN, UNBOUND};
use eagle_cluster::{NodeFlags, NodeId, Topology};

/// What is known of a blocked client that waits at another node.
pub struct Abroad {
    pub(in crate::command) slot: u16,
    /// Who served the slot when the wait began.
    pub(in crate::command) owner: Option<NodeId>,
}

impl Abroad {
    /// Why the client must not go on waiting there.
    pub(in crate::command) fn refusal(&self, topology: &Topology) -> Option<CommandError> {
        if !topology.is_ok() {
            return Some(CommandError::new(DOWN));
        }
        let Some(owner) = topology.owner(self.slot) else {
            return Some(CommandError::new(UNBOUND));
        };
        let node = topology.node(owner);
        if self.owner != Some(node.id) {
            return Some(CommandError::owned(format!("MOVED {}", self.slot)));
        }
        let has_failed = node.flags.contains(NodeFlags::FAIL);
        has_failed.then_some(CommandError::new(
            "CLUSTERDOWN forwarding failed: the node that serves the slot has failed",
        ))
    }
}
