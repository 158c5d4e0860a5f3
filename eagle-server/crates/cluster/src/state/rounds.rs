//! Rounds of pings, by which a node learns what other nodes have heard, and what they claim now.
//!
//! A node answers each ping with one pong on the same connection, and in order. So counting both tells which ping a
//! pong answers. An answer in a round proves that the other node has processed all messages that this node had sent to
//! it when the round began. This holds for Redis and Valkey too.

use super::effect::LinkId;
use super::node::NodeKey;
use super::open::ClusterState;
use crate::SlotSet;
use crate::bus::Header;
use std::collections::BTreeMap;

/// The number of a round. Later rounds have higher numbers, and an answer counts for all earlier rounds too.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Round(u64);

#[derive(Debug, Default)]
pub(super) struct Rounds {
    latest: Round,
    /// The last answer of each node.
    answers: BTreeMap<NodeKey, Answer>,
    /// Set during a tick: nodes whose answer is missing or not good enough are asked again.
    pub asks_again: bool,
}

/// The claim in a pong's header. A replica reports its primary's epoch and slots.
#[derive(Debug)]
pub(super) struct Answer {
    round: Round,
    pub config_epoch: u64,
    pub slots: SlotSet,
}

/// The pings and pongs of one outbound link.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub pings: u64,
    pongs: u64,
    /// The number of the ping whose answer is awaited, and the round in which the ping was sent.
    awaited: Option<(u64, Round)>,
}

impl Rounds {
    pub fn begin(&mut self) -> Round {
        self.latest.0 += 1;
        self.latest
    }

    /// Frees the answers. Call it when no round is in use.
    pub fn forget(&mut self) {
        self.answers.clear();
    }

    pub fn answer(&self, key: NodeKey, round: Round) -> Option<&Answer> {
        self.answers
            .get(&key)
            .filter(|answer| answer.round >= round)
    }
}

impl ClusterState {
    /// Counts a pong on the outbound link to a node. Returns whether a round was waiting for it.
    pub(super) fn count_pong(&mut self, link: LinkId, header: &Header) -> bool {
        let Some(entry) = self.links.get_mut(&link) else {
            return false;
        };
        let tally = &mut entry.tally;
        tally.pongs = tally.pings.min(tally.pongs + 1);
        let pongs = tally.pongs;
        let awaited = tally.awaited.take_if(|(ping, _)| *ping <= pongs);
        let (Some((_, round)), Some(key)) = (awaited, entry.node) else {
            return false;
        };
        let answer = Answer {
            round,
            config_epoch: header.config_epoch,
            slots: header.slots.clone(),
        };
        self.rounds.answers.insert(key, answer);
        true
    }

    /// Whether a node has given an answer in `round` that satisfies `is_good`. If not, pings the node when a ping is
    /// due.
    pub(super) fn poll(
        &mut self,
        key: NodeKey,
        round: Round,
        is_good: impl Fn(&Answer) -> bool,
    ) -> bool {
        let answer = self.rounds.answer(key, round);
        if answer.is_some_and(is_good) {
            return true;
        }
        let has_answered = answer.is_some();
        let Some(link) = self.node(key).outbound else {
            return false;
        };
        let tally = &self.links[&link].tally;
        let is_awaited = tally.awaited.is_some_and(|(_, asked)| asked >= round);
        if (has_answered || is_awaited) && !self.rounds.asks_again {
            return false;
        }
        self.ping_again(link);
        if let Some(entry) = self.links.get_mut(&link).filter(|_| !is_awaited) {
            entry.tally.awaited = Some((entry.tally.pings, self.rounds.latest));
        }
        false
    }

    /// Whether each of these nodes has given a good answer, or [is absent](Self::is_absent).
    pub(super) fn poll_all(
        &mut self,
        keys: &[NodeKey],
        round: Round,
        is_good: impl Fn(&Answer) -> bool,
    ) -> bool {
        let mut all = true;
        for key in keys {
            all &= self.is_absent(*key) || self.poll(*key, round, &is_good);
        }
        all
    }

    /// Whether more than half of the voters have answered. This node counts if it is a voter.
    pub(super) fn poll_majority(&mut self, round: Round) -> bool {
        let voters = self.nodes.iter().filter(|(_, node)| node.is_voter());
        let voters: Vec<NodeKey> = voters.map(|(key, _)| *key).collect();
        let mut answered = 0;
        for key in &voters {
            answered += usize::from(*key == self.myself || self.poll(*key, round, |_| true));
        }
        answered > voters.len() / 2
    }

    /// Whether a node is marked FAIL and is still silent. The flag alone is not enough: it stays for a while after the
    /// node is back.
    pub(super) fn is_absent(&self, key: NodeKey) -> bool {
        let node = self.node(key);
        let heard_ms = node.data_received_ms.max(node.created_ms);
        node.is_failed() && self.now_ms.saturating_sub(heard_ms) > self.config.node_timeout_ms
    }
}
