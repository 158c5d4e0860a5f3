//! Notices whether anything happens at a node, and so decides when the node is [quiet](crate::node::quiet).

use crate::command::table;
use crate::node::Node;
use std::sync::atomic::Ordering::Relaxed;

/// A node is quiet after so many looks that have found no change.
const LOOKS_MIN: u32 = 20;

/// Primaries, replicas and probes send these all the time, and they leave no work.
const HEARTBEATS: [&str; 2] = ["ping", "replconf"];

pub(super) struct Activity {
    heartbeats: Vec<usize>,
    signs: [u64; 5],
    unchanged_looks: u32,
}

impl Activity {
    pub(super) fn new() -> Activity {
        let entries = table().entries().iter();
        let heartbeats = entries.filter(|entry| HEARTBEATS.contains(&&*entry.full_name));
        Activity {
            heartbeats: heartbeats.map(|entry| entry.id).collect(),
            signs: [0; 5],
            unchanged_looks: 0,
        }
    }

    /// Call it ten times a second.
    pub(super) fn follow(&mut self, node: &Node) {
        let calls = |id: &usize| node.stats.sum(|worker| &worker.commands[*id].calls);
        let commands = node.stats.sum(|worker| &worker.commands_processed);
        let topology = node.cluster.as_ref().map(|cluster| cluster.topology());
        let signs = [
            commands.wrapping_sub(self.heartbeats.iter().map(calls).sum()),
            node.clients.len() as u64,
            node.keyspace.used_bytes(),
            node.config.shared().version(),
            topology.map_or(0, |topology| topology.version()),
        ];
        let is_unchanged = std::mem::replace(&mut self.signs, signs) == signs
            && node.is_serving.load(Relaxed)
            && !node.following.is_recast();
        self.unchanged_looks = match is_unchanged {
            true => LOOKS_MIN.min(self.unchanged_looks + 1),
            false => 0,
        };
        node.set_quiet(self.unchanged_looks == LOOKS_MIN);
    }
}
