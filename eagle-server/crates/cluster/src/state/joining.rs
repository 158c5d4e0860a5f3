//! A replica that has just joined its primary may lack slots that the primary imports.
//!
//! The target of a slot migration waits for the replicas that it knows before the source deletes the keys. A new replica is
//! not among them until the primary has heard of it on the bus. So the replica pings its primary, which saves the new role
//! before it answers. The answer carries the primary's replication offset: every earlier import lies before that offset, and
//! every later import waits for this replica. Once the replica has reached that offset, it has joined.
//!
//! Until then the replica starts an election only if its primary has gained no slot. A restarted replica joins again, as it
//! does not remember whether it had joined.

use super::effect::{LinkId, LogLevel};
use super::node::NodeKey;
use super::open::ClusterState;
use super::rounds::Round;
use crate::SlotSet;
use crate::bus::Header;

#[derive(Debug, Default)]
pub(super) struct Joining {
    /// Set while this node is a replica that has not joined its primary yet.
    attempt: Option<Attempt>,
    /// The slots whose imports this node is sure to have, as of the last tick.
    covered: SlotSet,
}

#[derive(Debug)]
struct Attempt {
    since_ms: u64,
    round: Round,
    /// The primary's replication offset in its answer.
    offset: Option<u64>,
    has_warned: bool,
}

impl ClusterState {
    /// Call it when this node has a new primary, and after a restart. `has_my_data`: this node keeps the data that it had
    /// before. Otherwise its copy will be newer than all slots that the primary has now.
    pub(super) fn begin_joining(&mut self, has_my_data: bool) {
        if !has_my_data {
            self.joining.covered = self.shard_slots().clone();
        }
        self.joining.attempt = self.me().primary.map(|_| Attempt {
            since_ms: self.now_ms,
            round: self.rounds.begin(),
            offset: None,
            has_warned: false,
        });
    }

    pub(super) fn tick_joining(&mut self) {
        let Some(primary) = self.me().primary else {
            self.joining.attempt = None;
            return self.cover_shard_slots();
        };
        let Some(attempt) = &self.joining.attempt else {
            return self.cover_shard_slots();
        };
        // An offset from before the attempt may belong to another history. Replication counts its age in whole seconds.
        let age_ms_max = self.now_ms.saturating_sub(attempt.since_ms / 1000 * 1000);
        let is_recent = (self.replication.data_age_ms).is_some_and(|age_ms| age_ms <= age_ms_max);
        match attempt.offset {
            Some(offset) if is_recent && self.replication.offset >= offset => {
                self.joining.attempt = None;
                return self.cover_shard_slots();
            }
            Some(_) => {}
            None => _ = self.poll(primary, attempt.round, |_| false),
        }
        // A slot that leaves the shard and comes back is a new import.
        let slots = &self.nodes[&primary].slots;
        self.joining.covered.intersect_with(slots);
        self.warn_if_unfit(primary);
    }

    /// Call it for each pong, after the pong was counted for its round.
    pub(super) fn note_primary_answer(&mut self, link: LinkId, header: &Header) {
        let primary = self.me().primary;
        let is_answer = |key: &NodeKey| {
            self.node(*key).outbound == Some(link) && self.node(*key).id == header.sender
        };
        if let Some(primary) = primary.filter(is_answer)
            && let Some(attempt) = &mut self.joining.attempt
            && (attempt.offset.is_some() || self.rounds.answer(primary, attempt.round).is_some())
        {
            // The offset of a primary goes back if that restarts from an older file.
            attempt.offset = Some(header.offset.min(attempt.offset.unwrap_or(u64::MAX)));
        }
    }

    /// Whether the primary has a slot whose import may not have waited for this replica.
    pub(super) fn may_lack_imports(&self) -> bool {
        self.joining.attempt.is_some() && !self.joining.covered.contains_all(self.shard_slots())
    }

    fn warn_if_unfit(&mut self, primary: NodeKey) {
        if self.node(primary).is_failed()
            && self.may_lack_imports()
            && let Some(attempt) = &mut self.joining.attempt
            && !std::mem::replace(&mut attempt.has_warned, true)
        {
            let text = "Not starting an election: my primary gained slots while I was joining it, and I may lack their \
                        keys. Restart the primary, or accept the loss with CLUSTER FAILOVER FORCE.";
            self.log(LogLevel::Warning, text);
        }
    }

    fn shard_slots(&self) -> &SlotSet {
        &self.node(self.me().primary.unwrap_or(self.myself)).slots
    }

    fn cover_shard_slots(&mut self) {
        let owner = self.me().primary.unwrap_or(self.myself);
        self.joining.covered.clone_from(&self.nodes[&owner].slots);
    }
}
