//! Periodic work, ten times a second: connections, pings, failure detection, elections.

use super::lossless::LosslessEvent;
use super::moves::MoveEvent;
use super::node::NodeKey;
use super::open::ClusterState;
use crate::NodeFlags;
use rand::seq::IndexedRandom;

/// Send a random ping every this many ticks, so that news spreads even if no other ping is due.
const RANDOM_PING_TICKS: u64 = 10;
/// A random ping samples this many nodes, and goes to the one that has been silent longest.
const RANDOM_PING_CANDIDATES: usize = 5;

impl ClusterState {
    /// Call it every 100 ms.
    pub fn tick(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.write_config();
        self.notice_pause();
        if std::mem::take(&mut self.pending.is_broadcast_due) {
            self.broadcast_pong();
        }
        self.blacklist.retain(|_, until_ms| *until_ms > now_ms);
        self.connect_all();
        if self.ticks.is_multiple_of(RANDOM_PING_TICKS) && !self.faults.has_no_random_pings {
            self.ping_at_random();
        }
        self.tick_forming();
        self.ticks += 1;
        for key in self.other_keys() {
            self.watch(key);
        }
        self.notify_lossless(LosslessEvent::Tick);
        self.tick_departure();
        self.tick_manual();
        self.notify_moves(MoveEvent::Tick);
        self.tick_joining();
        self.tick_election();
        self.tick_orphans();
        self.pending.health |= !self.health.ok;
    }

    /// All nodes but this one, as a copy, so that the caller may change them.
    pub(super) fn other_keys(&self) -> Vec<NodeKey> {
        let all = self.nodes.keys().copied();
        all.filter(|key| *key != self.myself).collect()
    }

    fn connect_all(&mut self) {
        for key in self.other_keys() {
            let node = self.node(key);
            if node.flags.contains(NodeFlags::NOADDR) {
                continue;
            }
            if self.handshake_expired(node) {
                self.remove_node(key);
            } else if let Some(link) = node.outbound {
                self.repeat_meet(key, link);
            } else if !self.faults.stays_disconnected {
                self.connect(key);
            }
        }
    }

    fn ping_at_random(&mut self) {
        let idle: Vec<NodeKey> = self
            .nodes
            .iter()
            .filter(|(key, node)| {
                **key != self.myself
                    && node.outbound.is_some()
                    && node.ping_sent_ms == 0
                    && !self.spares(**key)
                    && !node.in_handshake()
            })
            .map(|(key, _)| *key)
            .collect();
        let candidates = idle.sample(&mut self.rng, RANDOM_PING_CANDIDATES).copied();
        let longest_silent = candidates.min_by_key(|key| self.nodes[key].pong_received_ms);
        if let Some(link) = longest_silent.and_then(|key| self.node(key).outbound) {
            self.send_ping(link);
        }
    }

    /// Checks one node: replaces a dead link, sends a ping, or marks the node PFAIL.
    fn watch(&mut self, key: NodeKey) {
        let now_ms = self.now_ms;
        let timeout_ms = self.config.node_timeout_ms;
        let since = |then_ms: u64| now_ms.saturating_sub(then_ms);
        let node = self.node(key);
        if node.in_handshake() {
            return;
        }
        if node.flags.contains(NodeFlags::NOADDR) {
            // It cannot be pinged. If it were alive at another address, its own pings would have told that.
            let heard_ms = node.data_received_ms.max(node.created_ms);
            if since(heard_ms) > timeout_ms && (!node.is_unreachable() || node.is_suspicion_old) {
                self.suspect(key);
            }
            return;
        }
        let is_overdue = since(node.data_received_ms.max(node.created_ms)) > timeout_ms;
        if node.has_crashed() && !node.is_unreachable() || node.is_suspicion_old && is_overdue {
            return self.suspect(key);
        }
        let pinged = node.ping_sent_ms != 0;
        let interval_ms = self.config.ping_interval_ms.unwrap_or(timeout_ms / 2);
        if let Some(link) = node.outbound {
            // No answer for half the timeout: perhaps only the connection is dead, so try a new one.
            let link_age_ms = since(self.links[&link].created_ms);
            if link_age_ms > timeout_ms && node.unanswered_ms(now_ms) > timeout_ms / 2 {
                self.close_link(link);
            } else if !pinged && since(node.pong_received_ms) > interval_ms && !self.spares(key) {
                return self.send_ping(link);
            }
        }
        let node = self.node(key);
        if node.unanswered_ms(now_ms) > timeout_ms && !node.is_unreachable() {
            self.suspect(key);
        }
    }
}
