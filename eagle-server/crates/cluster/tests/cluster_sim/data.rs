//! What hosts store: replication as it looks to the state machine. It is asynchronous, and every fault breaks it off.

use eagle_cluster::{NodeFlags, NodeId, SLOT_COUNT, Topology};
use std::collections::{BTreeMap, BTreeSet};

/// Writes in their order. One is known by its place and by the reign in which it was made: each promotion begins a new one.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Log(Vec<(u64, u64)>);

impl Log {
    pub fn len(&self) -> u64 {
        self.0.last().map_or(0, |(_, end)| *end)
    }

    /// Begins a reign.
    pub fn begin(&mut self, reign: u64) {
        self.0.push((reign, self.len()));
    }

    pub fn write(&mut self, count: u64) {
        self.0.last_mut().expect("a reign has begun").1 += count;
    }

    /// The number of writes that both begin with.
    pub fn common(&self, other: &Log) -> u64 {
        let mut common = 0;
        for (mine, its) in self.0.iter().zip(&other.0) {
            if mine.0 != its.0 {
                break;
            }
            common = mine.1.min(its.1);
            if mine.1 != its.1 {
                break;
            }
        }
        common
    }

    /// Whether both are of one shard.
    pub fn is_kin(&self, other: &Log) -> bool {
        let first = |log: &Log| log.0.first().map(|(reign, _)| *reign);
        first(self) == first(other)
    }
}

/// What a host knows of its own role, and what it stores.
#[derive(Default)]
pub struct Data {
    pub log: Log,
    /// Its primary, by its own view.
    pub follows: Option<NodeId>,
    /// The primaries with slots, by its own view, and when each could last be reached. One that is new gets the time it was
    /// learnt of.
    pub voters: BTreeMap<NodeId, u64>,
    /// Whose data it has, and when it last heard of it.
    pub copied: Option<(NodeId, u64)>,
    /// It takes no writes until then.
    pub paused_ms: u64,
}

impl Data {
    /// Another view of the cluster.
    pub fn learn(&mut self, topology: &Topology, now_ms: u64) {
        let primary = topology.my_primary();
        self.follows = primary.map(|primary| topology.node(primary).id);
        let owners = (0..SLOT_COUNT).filter_map(|slot| topology.owner(slot));
        let owners: BTreeSet<_> = owners.collect();
        let nodes = owners.into_iter().map(|owner| topology.node(owner));
        let voters = nodes.filter(|node| node.flags.contains(NodeFlags::PRIMARY));
        let before = std::mem::take(&mut self.voters);
        let reached_ms = |id| before.get(&id).copied().unwrap_or(now_ms);
        self.voters = voters.map(|node| (node.id, reached_ms(node.id))).collect();
    }

    /// A process has begun: it knows what it had stored, and nobody has told it how old that is.
    pub fn restart(&mut self) {
        self.copied = None;
        self.paused_ms = 0;
        self.voters.clear();
    }
}
