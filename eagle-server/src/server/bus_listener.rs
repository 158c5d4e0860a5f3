//! The cluster bus's callbacks into this node: messages, role changes, pauses and topology changes.

use crate::command;
use crate::node::Node;
use crate::repl::{HandoverPhase, LinkPhase, Recast};
use crate::session::{PauseMode, PausedBy};
use eagle_base::clock::steady_ms;
use eagle_base::config::special::PrimaryAddress;
use eagle_cluster as cluster;
use eagle_core::store::Access;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// Connects the cluster with this node and its clients.
pub(super) struct ClientsOf {
    node: Weak<Node>,
    served: command::ServedSlots,
    /// True if a PING was already added to the replication stream during the current write pause. It is used only under the cluster's lock.
    is_pause_marked: AtomicBool,
}

impl ClientsOf {
    pub(super) fn new(node: Weak<Node>, served: command::ServedSlots) -> ClientsOf {
        ClientsOf {
            node,
            served,
            is_pause_marked: AtomicBool::new(false),
        }
    }

    /// Adds one PING to the replication stream in each write pause of a failover. This advances the offset, so that a replica with other
    /// data cannot be at the final offset by chance. Returns false if the node has no replication backlog, because its offset then does not
    /// reflect its writes.
    fn mark_pause(&self, node: &Node) -> bool {
        let is_primary = !node.replication.following.is_replica() && !node.is_demoted();
        if is_primary
            && !self.is_pause_marked.load(Relaxed)
            && let Some(head) = command::replication::ping(node)
        {
            node.replication.replicas.send(head);
            self.is_pause_marked.store(true, Relaxed);
        }
        self.is_pause_marked.load(Relaxed)
    }
}

impl cluster::Listener for ClientsOf {
    fn published(&self, channel: &[u8], message: &[u8], sharded: bool) {
        if let Some(node) = self.node.upgrade() {
            command::deliver_published(&node, channel, message, sharded);
        }
    }

    fn replication(&self) -> cluster::ReplicationView {
        let Some(node) = self.node.upgrade() else {
            return Default::default();
        };
        let link = node.replication.following.link();
        // Only count the write pause of CLUSTER FAILOVER. The command FAILOVER uses the same kind of pause, but does not involve the
        // cluster bus.
        let is_paused = node
            .clients
            .pause
            .is_asked_by(PausedBy::Failover, steady_ms())
            && node.replication.failover.phase() == HandoverPhase::None;
        let mut turn = node.storage.turns.failover.lock();
        if !is_paused {
            turn.end();
        }
        // A command that had a slot locked before the pause may still be writing. If all slots can be locked, there
        // is none, and the offset below is final.
        let is_still = is_paused
            && self.mark_pause(&node)
            && node
                .keyspace
                .try_lock_in_turn(&mut turn, Access::All, Duration::ZERO)
                .is_some();
        // A replica serves its old copy, if it has one, until it begins to load the new one.
        let is_incomplete = link.as_ref().is_some_and(|link| match link.phase() {
            LinkPhase::Connected => false,
            LinkPhase::Sync if node.files.loading.is_shown() => true,
            _ => !link.has_old_copy(),
        });
        // A copy that lacks a write of the primary must not replace the primary.
        let lacks_write = crate::repl::History::is_incomplete(&node.keyspace);
        let link = link.filter(|_| !lacks_write);
        // Rank a replica with a damaged pool last. It is better than no replica, but any other replica is preferred in an election.
        let is_flawed = lacks_write || node.is_damaged() && node.replication.following.is_replica();
        let has_copy = !is_incomplete && !node.replication.following.awaits_other_data();
        cluster::ReplicationView {
            // For other nodes, a replica with offset 0 is one that is still loading.
            offset: match has_copy && !is_flawed {
                true => node.keyspace.ring_head(),
                false => 0,
            },
            data_age_ms: link.and_then(|link| {
                // A cache may take over even without a copy, since an empty cache is better than none.
                let is_spare = command::follow::drops_old_copy(&node);
                (link.data_age_ms(steady_ms())).or(is_spare.then_some(u64::MAX))
            }),
            is_still,
        }
    }

    fn is_linked(&self) -> bool {
        self.node.upgrade().is_some_and(|node| {
            !node.replication.following.is_recast()
                && node
                    .replication
                    .following
                    .link()
                    .is_some_and(|link| link.is_up())
        })
    }

    fn pause_writes(&self, until_ms: Option<u64>) {
        if let Some(node) = self.node.upgrade() {
            match until_ms {
                Some(until_ms) => {
                    let (by, mode) = (PausedBy::Failover, PauseMode::Write);
                    if !node.clients.pause.is_asked_by(by, steady_ms()) {
                        self.is_pause_marked.store(false, Relaxed);
                    }
                    node.clients.pause.start(by, until_ms, mode, steady_ms());
                    self.mark_pause(&node);
                }
                None => node.clients.pause.end(PausedBy::Failover),
            }
        }
    }

    fn follow(&self, (host, port): (String, u16), has_my_data: bool) {
        if let Some(node) = self.node.upgrade() {
            node.replication.following.recast(Recast {
                primary: Some(PrimaryAddress { host, port }),
                keeps_copy: has_my_data,
                flush: false,
            });
        }
    }

    fn become_primary(&self, flush: bool) {
        if let Some(node) = self.node.upgrade() {
            node.replication.following.recast(Recast {
                primary: None,
                keeps_copy: false,
                flush,
            });
        }
    }

    fn reshaped(&self, topology: &cluster::Topology) {
        if let Some(node) = self.node.upgrade() {
            node.cluster.iter().for_each(|cluster| cluster.jobs.wake());
            node.stats
                .slot_stats
                .reset(|slot| !topology.is_my_shards(slot));
            self.served.follow(&node, topology);
            command::follow_slots(&node, |slot| !topology.is_my_shards(slot));
        }
    }
}
