//! Failure detection: PFAIL (suspected by one node) and FAIL (confirmed by a quorum).
//!
//! ```text
//!            no answer for T               quorum of voters says so, or a FAIL message
//!  healthy ------------------> PFAIL ---------------------------------------------------> FAIL
//!     ^                          |                                                         |
//!     +------- answer -----------+   answer; a voter also waits until 2T after the FAIL  --+
//! ```
//! A voter that answers again keeps its FAIL mark for a while, because one of its replicas may be in the middle of an election. That
//! wait is only 2 s if the replica is synchronous. A mark that was loaded from `nodes.conf` is only a suspicion, because the failure may be
//! long over. It leads to FAIL after the node timeout, or when another node has marked the node as FAIL. A node's own pings count as an
//! answer once they have come for T/2.

use super::effect::LogLevel;
use super::node::{FailureReport, NodeKey};
use super::open::ClusterState;
use crate::bus::{Body, MessageFlags};
use crate::{NodeFlags, NodeId};
use rand::seq::IndexedRandom;

/// How many voters are told at once about a node that does not answer. In a large cluster all nodes notice it at the
/// same time.
const TOLD_AT_ONCE_MAX: usize = 32;

/// How long a primary with a synchronous replica stays failed if it returns, and no replica was elected.
const REPLACEABLE_FAILED_MS: u64 = 2000;

impl ClusterState {
    /// The number of voters that makes a quorum: more than half.
    ///
    /// A primary whose last slot has moved counts until it has shown that it knows, or a quorum has marked it as failed. A move to
    /// an empty node would otherwise replace a voter in one step, and the two sides of a partition could each have a quorum.
    pub(super) fn quorum(&self) -> usize {
        let nodes = self.nodes.values();
        let counted = nodes.filter(|node| node.is_voter() || node.is_retiring && !node.is_failed());
        counted.count() / 2 + 1
    }

    /// How long a failure report is valid, and how long a failed voter stays failed.
    fn failure_validity_ms(&self) -> u64 {
        self.config.node_timeout_ms * 2
    }

    pub(super) fn add_failure_report(&mut self, key: NodeKey, reporter: NodeKey) {
        let at_ms = self.now_ms;
        let node = self.node_mut(key);
        match node
            .failure_reports
            .iter_mut()
            .find(|report| report.reporter == reporter)
        {
            Some(report) => report.at_ms = at_ms,
            None => node.failure_reports.push(FailureReport { reporter, at_ms }),
        }
    }

    pub(super) fn withdraw_failure_report(&mut self, key: NodeKey, reporter: NodeKey) {
        self.node_mut(key)
            .failure_reports
            .retain(|report| report.reporter != reporter);
    }

    /// Counts the valid failure reports about a node.
    pub(super) fn failure_reports(&mut self, key: NodeKey) -> usize {
        let oldest_ms = self.now_ms.saturating_sub(self.failure_validity_ms());
        let reports = &mut self.node_mut(key).failure_reports;
        reports.retain(|report| report.at_ms >= oldest_ms);
        reports.len()
    }

    /// Marks a PFAIL node as FAIL if a quorum of voters suspects it.
    pub(super) fn consider_failed(&mut self, key: NodeKey) {
        if !self.node(key).flags.contains(NodeFlags::PFAIL)
            || self.node(key).is_suspicion_old
            || self.failure_reports(key) + 1 < self.quorum()
        {
            return;
        }
        let reports = &self.node(key).failure_reports;
        let voters = reports
            .iter()
            .filter(|report| self.node(report.reporter).is_voter())
            .count();
        if voters + usize::from(self.me().is_voter()) < self.quorum() {
            return;
        }
        let id = self.node(key).id;
        self.log(
            LogLevel::Notice,
            format!(
                "Marking node {} as failing (quorum reached).",
                self.named(key)
            ),
        );
        self.set_failed(key);
        self.broadcast(MessageFlags::default(), &Body::Fail(id));
    }

    /// Broadcasts FAIL about this node, so that the other nodes need not wait for the node timeout.
    pub(super) fn declare_own_failure(&mut self) {
        self.leaving_until_ms = self.now_ms + self.config.manual_timeout_ms;
        let id = self.me().id;
        self.broadcast(MessageFlags::default(), &Body::Fail(id));
    }

    fn set_failed(&mut self, key: NodeKey) {
        let (now_ms, timeout_ms) = (self.now_ms, self.config.node_timeout_ms);
        let node = self.node_mut(key);
        node.flags = node.flags.with(NodeFlags::FAIL).without(NodeFlags::PFAIL);
        (node.failed_ms, node.is_suspicion_old) = (now_ms, false);
        node.failed_ms_max = match node.is_replaceable() {
            true => REPLACEABLE_FAILED_MS,
            false => u64::MAX,
        };
        // A quorum needs a whole node timeout to notice a silent node, and this node pings after half of that time.
        node.is_failure_seen =
            node.unanswered_ms(now_ms) > timeout_ms / 4 || node.refuses_connections();
        self.slots_changed();
        self.save(false);
    }

    /// Another node says that a quorum has marked a node as FAIL.
    pub(super) fn on_fail(&mut self, sender: NodeKey, id: &NodeId) {
        let Some(key) = self.lookup(id) else { return };
        if key == self.myself || self.node(key).is_failed() || self.node(key).in_handshake() {
            return;
        }
        let (sender, id) = (self.named(sender), self.named(key));
        self.log(
            LogLevel::Notice,
            format!("FAIL message received from {sender} about {id}"),
        );
        self.set_failed(key);
    }

    /// Marks a node as PFAIL, because it does not answer.
    pub(super) fn suspect(&mut self, key: NodeKey) {
        let node = self.node_mut(key);
        node.flags |= NodeFlags::PFAIL;
        node.is_suspicion_old = false;
        let id = node.id;
        self.log(LogLevel::Debug, format!("Node {id} possibly failing."));
        self.slots_changed();
        if !self.me().is_voter() {
            return;
        }
        if self.quorum() == 1 {
            return self.consider_failed(key);
        }
        // Heartbeats contain the nodes in PFAIL, but the next ones may be a second away.
        let voters = self.nodes.values().filter(|node| node.is_voter());
        let links: Vec<_> = voters.filter_map(|node| node.outbound).collect();
        let told = links
            .sample(&mut self.rng, TOLD_AT_ONCE_MAX)
            .copied()
            .collect::<Vec<_>>();
        for link in told {
            self.send_pong(link);
        }
    }

    /// Records the answer to a ping.
    pub(super) fn note_pong(&mut self, key: NodeKey) {
        let now_ms = self.now_ms;
        let link = self
            .node(key)
            .outbound
            .and_then(|link| self.links.get(&link));
        let connected_ms = link.map_or(0, |link| link.created_ms);
        let node = self.node_mut(key);
        node.pong_received_ms = now_ms;
        if node.ping_sent_ms != 0 {
            // A ping sent before this connection was opened was sent again on it.
            node.answered_ms = node.ping_sent_ms.max(connected_ms);
        }
        (node.ping_sent_ms, node.pinging_since_ms) = (0, None);
        self.note_alive(key);
    }

    /// Records a ping of the node. If it goes on pinging while this node's pings get no answer, a firewall blocks one of the two links.
    /// Such a node would not become suspected, so it does not stay suspected either.
    pub(super) fn note_ping(&mut self, key: NodeKey) {
        let (now_ms, timeout_ms) = (self.now_ms, self.config.node_timeout_ms);
        let node = self.node_mut(key);
        if !node.is_unreachable() || node.ping_sent_ms == 0 {
            node.pinging_since_ms = None;
        } else if now_ms.saturating_sub(*node.pinging_since_ms.get_or_insert(now_ms))
            > timeout_ms / 2
        {
            self.note_alive(key);
        }
    }

    fn note_alive(&mut self, key: NodeKey) {
        let now_ms = self.now_ms;
        let undo_ms = self.failure_validity_ms().min(self.node(key).failed_ms_max);
        let node = self.node_mut(key);
        (node.had_failed, node.is_suspicion_old) = (false, false);
        let recovered = if node.flags.contains(NodeFlags::PFAIL) {
            node.flags.set(NodeFlags::PFAIL, false)
        } else if node.is_failed()
            && (!node.serves_slots() || now_ms.saturating_sub(node.failed_ms) > undo_ms)
        {
            node.flags.set(NodeFlags::FAIL, false)
        } else {
            false
        };
        if recovered {
            let id = self.named(key);
            self.log(LogLevel::Notice, format!("Node {id} is reachable again."));
            self.slots_changed();
            self.save(false);
        }
    }
}
