//! A node that has lost data, as by a power cut, must not overwrite a replica that has more.
//!
//! Such a primary serves no client and no replica until it has asked its replicas how much they hold. If one holds more, the
//! primary [asks it to take over](crate::state::succession). With lossless failover the shard's record decides first. This comparison
//! then checks a member's fsynced files, or decides if no member is complete (`acquire.rs`).
//!
//! An election does not see the offsets of loaded files. So a replica that has lost data compares too, once it is elected.

use crate::NodeId;
use crate::lossless::message::Message;
use crate::lossless::record::NODES_MAX;
use crate::lossless::{Holding, OwnCopy};
use crate::state::effect::LogLevel;
use crate::state::node::NodeKey;
use crate::state::open::ClusterState;
use std::collections::{BTreeMap, BTreeSet};

/// A silent replica is awaited for this many node timeouts, as it may be starting too.
const SILENT_TIMEOUTS: u64 = 4;

/// The wait for a replica that had failed before this node ended.
const FAILED_WAIT_MS: u64 = 2000;

/// Exists from a start with less data than before, until this node serves them or has replaced them.
#[derive(Debug)]
pub(super) struct Loss {
    /// The data at the start. The offset is saved.
    pub left: Holding,
    /// The replicas that had failed before this node ended, and so have missed writes.
    outdated: BTreeSet<NodeId>,
    /// Saved if they say that a pool is unreadable.
    answers: BTreeMap<NodeId, Holding>,
    /// The replica that was last asked to take over.
    heir: Option<NodeKey>,
    /// Saved: other nodes of the shard when this node was promoted. They answer only once they have become its replicas.
    pub siblings: BTreeSet<NodeId>,
    /// The tick since which those are awaited.
    siblings_tick: u64,
}

impl Loss {
    /// The replicas that cannot open their pools.
    pub fn unreadable(&self) -> impl Iterator<Item = &NodeId> {
        let answers = self.answers.iter();
        answers.filter_map(|(id, held)| (*held == Holding::UNREADABLE).then_some(id))
    }
}

impl Holding {
    /// A pool that cannot be opened. No other copy can be shown to have all its writes.
    const UNREADABLE: Holding = Holding {
        is_whole: false,
        offset: 0,
        keys: u64::MAX,
    };

    /// Whether these data are later than those of a node that has lost some.
    fn exceeds(&self, other: &Holding) -> bool {
        if self.offset != 0 && other.offset != 0 {
            self.offset > other.offset
        } else {
            (self.is_whole, self.keys) > (other.is_whole, other.keys)
        }
    }
}

impl ClusterState {
    /// Call it at the start, before any message has come.
    pub(super) fn note_loss(&mut self, offset: u64) {
        let saved = self
            .lossless
            .loss
            .take()
            .map(|loss| (loss.siblings, loss.answers));
        let (siblings, answers) = saved.unwrap_or_default();
        let replicas = self.me().replicas.iter().map(|key| self.node(*key));
        let failed = replicas.filter(|node| node.is_failed());
        self.lossless.loss = Some(Loss {
            left: Holding {
                offset,
                ..Holding::default()
            },
            outdated: failed.map(|node| node.id).collect(),
            answers,
            heir: None,
            siblings,
            siblings_tick: 0,
        });
    }

    pub(super) fn note_promotion(&mut self, is_chosen: bool) {
        let primary = self.node(self.me().primary.unwrap_or(self.myself));
        let others = primary.replicas.iter().filter(|key| **key != self.myself);
        let siblings = BTreeSet::from_iter(others.take(NODES_MAX).map(|key| self.node(*key).id));
        if self.lossless.loss.is_some() && !is_chosen && !siblings.is_empty() {
            let text = "This node did not keep its data. It serves after it has compared them with those of the other replicas.";
            self.log(LogLevel::Warning, text);
            self.lossless.fork = None;
            self.pending.health = true;
            return self.await_siblings(siblings);
        }
        self.end_loss();
        self.lossless.fork = None;
        self.fork_at(self.replication.offset);
    }

    pub(super) fn await_siblings(&mut self, siblings: BTreeSet<NodeId>) {
        if let Some(loss) = &mut self.lossless.loss {
            (loss.siblings, loss.siblings_tick) = (siblings, self.ticks);
            loss.answers.clear();
        }
    }

    pub(super) fn await_former_members(&mut self, members: BTreeSet<NodeId>) {
        for id in members {
            let has_failed = self
                .lookup(&id)
                .is_some_and(|key| self.node(key).is_failed());
            if let Some(loss) = &mut self.lossless.loss
                && loss.siblings.len() < NODES_MAX
            {
                loss.siblings.insert(id);
                loss.outdated.extend(has_failed.then_some(id));
            }
        }
    }

    pub(super) fn note_unreadable(&mut self, replicas: BTreeSet<NodeId>) {
        if let Some(loss) = &mut self.lossless.loss {
            let answers = replicas.into_iter().map(|id| (id, Holding::UNREADABLE));
            loss.answers.extend(answers);
        }
    }

    /// The siblings that are not this node's replicas yet, and are still awaited.
    fn late_siblings(&self) -> impl Iterator<Item = &NodeId> {
        // One that has gone to another shard is never silent.
        let is_recent = |loss: &&Loss| {
            (self.ticks - loss.siblings_tick) * super::TICK_MS
                <= SILENT_TIMEOUTS * self.config.node_timeout_ms
        };
        let is_late = |key: NodeKey| !self.me().replicas.contains(&key) && !self.is_given_up(key);
        let loss = self.lossless.loss.iter().filter(is_recent);
        loss.flat_map(|loss| &loss.siblings)
            .filter(move |id| self.lookup(id).is_some_and(is_late))
    }

    pub(super) fn end_loss(&mut self) {
        if let Some(loss) = self.lossless.loss.take() {
            self.pending.health = true;
            self.fork_at(loss.left.offset);
        }
    }

    /// Whether this primary must not serve yet. Lossless failover refuses by its own rules.
    pub(in crate::state) fn compares_data(&self) -> bool {
        let me = self.me();
        self.lossless.loss.is_some()
            && me.serves_slots()
            && (!me.replicas.is_empty() || self.late_siblings().next().is_some())
            && !self.is_lossless()
    }

    /// Answers this replica's primary.
    pub(super) fn on_compare(&mut self, sender: NodeKey, keys: u64) {
        let offset = self.replication.offset;
        let holding = match (&self.lossless.loss, self.lossless.progress.copy) {
            _ if self.me().primary != Some(sender) => return,
            _ if self.lossless.has_other_data => Holding::default(),
            // The primary asks again.
            (_, OwnCopy::Changing) => return,
            (_, OwnCopy::Unreadable) => Holding::UNREADABLE,
            (Some(loss), _) => loss.left,
            (None, OwnCopy::Flawed(offset)) => Holding {
                is_whole: false,
                offset,
                keys,
            },
            // Any keys are those of another shard, or a part of a snapshot.
            (None, OwnCopy::AsShown) if offset == 0 => Holding::default(),
            (None, OwnCopy::AsShown) => Holding {
                is_whole: true,
                offset,
                keys,
            },
        };
        self.tell(self.node(sender).id, &Message::Holds(holding));
    }

    pub(super) fn on_holds(&mut self, sender: NodeId, holding: Holding) {
        if let Some(loss) = &mut self.lossless.loss {
            let before = loss.answers.insert(sender, holding);
            if (before == Some(Holding::UNREADABLE)) != (holding == Holding::UNREADABLE) {
                self.save(true);
            }
        }
    }

    /// `None` if the replica has not answered, or this node has lost nothing.
    fn holding_of(&self, replica: NodeKey) -> Option<Holding> {
        let loss = self.lossless.loss.as_ref()?;
        let node = self.node(replica);
        let mut holding = if node.marks.is_none() || node.takes_requests() {
            *loss.answers.get(&node.id)?
        } else {
            // Other servers tell only their offset.
            Holding {
                is_whole: node.offset != 0,
                offset: node.offset,
                keys: u64::from(node.offset != 0),
            }
        };
        if let Some(fork) = &self.lossless.fork {
            holding = fork.shared_part(&node.id, holding, &loss.left);
        }
        holding.is_whole &= !loss.outdated.contains(&node.id);
        Some(holding)
    }

    /// This also holds while the replica is silent: an administrator may have stopped it for a repair.
    fn is_unreadable(&self, replica: NodeKey) -> bool {
        self.holding_of(replica) == Some(Holding::UNREADABLE)
    }

    /// Whether the offsets show that this primary, or another replica, has all that this replica holds.
    pub(super) fn is_surpassed(&self, id: &NodeId) -> bool {
        let (Some(loss), Some(key)) = (&self.lossless.loss, self.lookup(id)) else {
            return false;
        };
        loss.left.offset != 0
            && self.holding_of(key).is_some_and(|held| held.offset != 0)
            && !self.is_given_up(key)
            && self.fuller_replica() != Some(key)
    }

    /// The replica that holds the most, if that is more than this node has left. One with an unreadable pool may do so.
    pub(super) fn fuller_replica(&self) -> Option<NodeKey> {
        let mut most = self.lossless.loss.as_ref()?.left;
        let mut found = None;
        for key in &self.me().replicas {
            if self.is_unreadable(*key) {
                return Some(*key);
            }
            // Of two replicas with the same offset, one may be damaged.
            let is_sounder =
                |held: &Holding| found.is_some() && held.is_whole && held.offset == most.offset;
            let counts = |held: &Holding| {
                (held.exceeds(&most) || is_sounder(held) && !most.is_whole)
                    && !self.is_given_up(*key)
            };
            if let Some(held) = self.holding_of(*key).filter(counts) {
                most = held;
                found = Some(*key);
            }
        }
        found
    }

    /// Whether a node is a replica whose offset shows that it has more than this primary. `None` if it may still answer.
    pub(super) fn is_ahead(&self, id: &NodeId) -> Option<bool> {
        let replica = self.lookup(id);
        let replica = replica.filter(|key| self.me().replicas.contains(key));
        match (&self.lossless.loss, replica) {
            (Some(loss), Some(key)) if !self.is_given_up(key) => {
                let held = self.holding_of(key)?;
                Some(held.offset != 0 && held.exceeds(&loss.left))
            }
            _ if self.late_siblings().any(|late| late == id) => None,
            _ => Some(false),
        }
    }

    /// Those of these complete members that may take over. One that has loaded its files may lack their end, so it must have the
    /// highest offset of all replicas that answer.
    pub(super) fn fullest(
        &self,
        mut members: Vec<NodeId>,
        standings: &BTreeMap<NodeId, bool>,
    ) -> Vec<NodeId> {
        let held = |id: &NodeId| self.holding_of(self.lookup(id)?);
        let most = members
            .iter()
            .filter_map(held)
            .map(|held| held.offset)
            .max();
        // A replica tells its offset and its standing in two messages.
        let has_told_both =
            |key: &NodeKey| standings.contains_key(&self.node(*key).id) || self.is_given_up(*key);
        let is_decided = !self.awaits_holdings() && self.me().replicas.iter().all(has_told_both);
        if self.lossless.loss.is_some() {
            members.retain(|id| {
                held(id)
                    .is_some_and(|held| held.is_whole || is_decided && Some(held.offset) == most)
            });
        }
        members
    }

    /// Whether a replica may still tell that it holds more.
    pub(super) fn awaits_holdings(&self) -> bool {
        let is_awaited = |key: &NodeKey| self.holding_of(*key).is_none() && !self.is_given_up(*key);
        self.lossless.loss.is_some() && self.me().replicas.iter().any(is_awaited)
            || self.late_siblings().next().is_some()
    }

    fn is_given_up(&self, replica: NodeKey) -> bool {
        let node = self.node(replica);
        let is_outdated = |loss: &Loss| loss.outdated.contains(&node.id);
        let wait_ms = if self.lossless.loss.as_ref().is_some_and(is_outdated) {
            FAILED_WAIT_MS
        } else {
            SILENT_TIMEOUTS * self.config.node_timeout_ms
        };
        // The time for which this node was loading or paused does not count.
        let listened_ms = self.ticks * super::TICK_MS;
        let silent_ms = self.now_ms.saturating_sub(node.data_received_ms);
        // A node that is cut off cannot tell who has failed.
        let is_heard = self.heard_ms() + self.config.node_timeout_ms >= self.now_ms;
        silent_ms.min(listened_ms) > wait_ms && is_heard
    }

    pub(super) fn note_own_data(&mut self) {
        let is_own =
            self.me().is_primary() || self.is_linked && self.replication.data_age_ms.is_some();
        if is_own && std::mem::take(&mut self.lossless.has_other_data) {
            self.save(true);
        }
    }

    pub(super) fn tick_loss(&mut self) {
        if self.lossless.loss.is_none() {
            return;
        }
        if self.me().is_replica() {
            let age_ms = self.replication.data_age_ms;
            if age_ms.is_some_and(|age_ms| age_ms <= self.config.node_timeout_ms) {
                self.end_loss();
            }
            return;
        }
        for id in self.replica_ids() {
            self.tell(id, &Message::Compare);
        }
        if self.is_lossless() && self.me().serves_slots() {
            return;
        }
        if !self.compares_data() {
            return self.end_loss();
        }
        if self.ticks == 1 {
            let text = "This primary did not keep its data. It serves after it has compared them with those of its replicas.";
            self.log(LogLevel::Warning, text);
        }
        let fuller = self.fuller_replica();
        let is_whole = fuller
            .and_then(|key| self.holding_of(key))
            .is_some_and(|held| held.is_whole);
        // A whole copy is as good as that of any failover, so silent replicas get only a moment.
        let is_enough = is_whole && self.ticks * super::TICK_MS > FAILED_WAIT_MS;
        if self.awaits_holdings() && !is_enough {
            return;
        }
        if let Some(replica) = fuller {
            return self.yield_to(replica);
        }
        let text = "No replica that answers has more data than this primary. Going on with the data of this node.";
        self.log(LogLevel::Warning, text);
        self.end_loss();
    }

    /// Asks a replica that holds more to take over. Call it in each tick until it has.
    pub(super) fn yield_to(&mut self, replica: NodeKey) {
        let is_new = |loss: &mut Loss| loss.heir.replace(replica) != Some(replica);
        if self.lossless.loss.as_mut().is_some_and(is_new) {
            let way = if self.is_lossless() {
                "TAKEOVER"
            } else {
                "FORCE"
            };
            let name = self.named(replica);
            let text = if self.is_unreadable(replica) {
                format!(
                    "The replica {name} cannot open its pool, and perhaps has more data than this primary. Restart it without that \
                     pool to compare its files, or CLUSTER FORGET it here. `eagledb pool salvage` reads the keys of the pool."
                )
            } else {
                format!(
                    "The replica {name} has more data than this primary, and is asked to take over. If it does not, run CLUSTER \
                     FAILOVER {way} there, or CLUSTER FORGET it here to go on with the data of this node."
                )
            };
            self.log(LogLevel::Warning, text);
        }
        if self.node(replica).takes_requests() {
            self.tell(self.node(replica).id, &Message::Succeed);
        } else if self.ticks.is_multiple_of(10) {
            self.declare_own_failure();
        }
    }
}
