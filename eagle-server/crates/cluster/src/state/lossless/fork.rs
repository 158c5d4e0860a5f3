//! Up to which offset other nodes share this primary's history.
//!
//! A history forks when a replica is promoted, and when a primary goes on after a loss of data. Until another node has followed the new
//! branch, its offset beyond the fork counts writes that the shard has abandoned.

use super::Marks;
use crate::NodeId;
use crate::lossless::Holding;
use crate::lossless::record::NODES_MAX;
use crate::state::node::Node;
use crate::state::open::ClusterState;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The bound of a node that has followed the present branch.
const FOLLOWS: u64 = u64::MAX;

#[derive(Debug)]
pub(super) struct Fork {
    /// The bound of the nodes that are not in `bounds`, as they were not in the shard at the fork.
    earliest: u64,
    bounds: BTreeMap<NodeId, u64>,
    /// Set if a replica has linked from an address that no node has: the offsets of the replicas in the last tick. Not saved.
    seen: Option<BTreeMap<NodeId, u64>>,
}

impl Fork {
    fn at(offset: u64) -> Fork {
        Fork {
            earliest: offset,
            bounds: BTreeMap::new(),
            seen: None,
        }
    }

    /// The part of a node's data that counts against those that this primary has `left`.
    pub fn shared_part(&self, id: &NodeId, held: Holding, left: &Holding) -> Holding {
        let part = |offset, keys| Holding {
            is_whole: false,
            offset,
            keys,
        };
        match self.bounds.get(id) {
            Some(bound) if held.offset <= *bound => held,
            // The offset 0 would mean unknown.
            Some(bound) => part(*bound.max(&1), held.keys),
            None if left.offset >= self.earliest.max(1) => part(0, 0),
            // It may have left at any earlier fork, so only its keys can be counted.
            None => part(0, held.keys),
        }
    }

    pub fn parse(text: &str) -> Option<Fork> {
        let mut parts = text.split(',');
        let mut fork = Fork::at(parts.next()?.parse().ok()?);
        for part in parts.take(NODES_MAX) {
            let (id, bound) = part.split_once(':')?;
            (fork.bounds).insert(NodeId::parse(id.as_bytes())?, bound.parse().ok()?);
        }
        Some(fork)
    }
}

impl fmt::Display for Fork {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.earliest)?;
        (self.bounds.iter()).try_for_each(|(id, bound)| write!(out, ",{id}:{bound}"))
    }
}

impl ClusterState {
    /// This node goes on from `offset` as the primary, although other nodes may have more.
    pub(super) fn fork_at(&mut self, offset: u64) {
        let primary = self.node(self.me().primary.unwrap_or(self.myself));
        let replicas = primary.replicas.iter().map(|key| self.node(*key).id);
        let members = replicas
            .chain([primary.id])
            .filter(|id| *id != self.my_id());
        let first = Fork {
            bounds: members.take(NODES_MAX).map(|id| (id, offset)).collect(),
            ..Fork::at(offset)
        };
        let fork = self.lossless.fork.get_or_insert(first);
        for bound in fork.bounds.values_mut().chain([&mut fork.earliest]) {
            *bound = offset.min(*bound);
        }
        self.save(true);
    }

    /// The nodes of this shard that are not this primary's replicas yet, and share more of its history than the files with this
    /// `offset` have. Its former primary may be one.
    pub(super) fn fuller_former_members(&self, offset: u64) -> BTreeSet<NodeId> {
        // The files of an unknown offset may have later writes.
        let is_known = offset != 0 || self.lossless.progress.keys == 0;
        let is_compared = is_known && self.me().serves_slots() && !self.is_lossless();
        let fork = self.lossless.fork.iter().filter(|_| is_compared);
        // `nodes.conf` may lack the shards of other nodes.
        let is_late = |key| {
            !self
                .node(self.node(key).primary.unwrap_or(key))
                .serves_slots()
        };
        fork.flat_map(|fork| &fork.bounds)
            .filter(|(id, bound)| **bound > offset && self.lookup(id).is_some_and(is_late))
            .map(|(id, _)| *id)
            .collect()
    }

    pub(super) fn note_follower_at(&mut self, address: &str) {
        let has_address = |node: &&Node| {
            let ports = [node.port, node.pport];
            ports
                .iter()
                .any(|port| format!("{}:{port}", node.ip) == address)
        };
        let found = self.nodes.values().filter(has_address).map(|node| node.id);
        match (&Vec::from_iter(found)[..], &mut self.lossless.fork) {
            ([id], _) => self.count_as_follower(*id),
            (_, Some(fork)) => _ = fork.seen.get_or_insert_default(),
            (_, None) => {}
        }
    }

    fn count_as_follower(&mut self, id: NodeId) {
        let Some(mut fork) = self.lossless.fork.take() else {
            return;
        };
        fork.bounds.retain(|id, _| self.lookup(id).is_some());
        let has_room = fork.bounds.len() < NODES_MAX || fork.bounds.contains_key(&id);
        if has_room && fork.bounds.insert(id, FOLLOWS) != Some(FOLLOWS) {
            self.save(true);
        }
        self.lossless.fork = Some(fork);
    }

    /// Behind address translation, only the bus shows which replicas follow, and later than their links do.
    pub(super) fn tick_fork(&mut self) {
        if self.me().is_replica() && self.lossless.fork.take().is_some() {
            self.save(true);
        }
        let Some(seen) = self
            .lossless
            .fork
            .as_mut()
            .and_then(|fork| fork.seen.take())
        else {
            return;
        };
        let replicas = || self.me().replicas.iter().map(|key| self.node(*key));
        // Other servers and earlier releases have no mark.
        let has_advanced = |node: &Node| {
            seen.get(&node.id)
                .is_some_and(|old| (1..node.offset).contains(old))
        };
        let followers =
            replicas().filter(|node| node.has_mark(Marks::LINKED) || has_advanced(node));
        let followers = Vec::from_iter(followers.map(|node| node.id));
        let offsets = replicas().map(|node| (node.id, node.offset)).collect();
        if let Some(fork) = &mut self.lossless.fork {
            fork.seen = Some(offsets);
        }
        for id in followers {
            self.count_as_follower(id);
        }
    }
}
