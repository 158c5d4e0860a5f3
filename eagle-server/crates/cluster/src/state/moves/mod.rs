//! Ownership of slots during atomic slot migration ([`moves`](crate::moves)).
//!
//! The owner changes by an ordinary claim of the target in a new epoch. These rules keep two nodes from writing to the slots:
//!
//! 1. The source *grants* the slots when the target has all their keys. The grant is on disk before the target hears of it.
//!    From then on the source changes no key of the slots, also after a restart, until it has taken them back.
//! 2. The target [claims] the slots, and changes no key of them until the claim is confirmed.
//! 3. The source gives the slots up to a claim in a higher epoch. It keeps their keys as [copies]
//!    until the target's import has ended, or the slots have gone on to another node.
//! 4. The source takes the slots back if the target's import has ended, and a later answer of the target does not claim them.
//!    If the target has claimed them before, or has the source's epoch, a replica of the target may still hold that claim. The
//!    source then makes a claim of its own, as in rule 5.
//! 5. The source also takes the slots back if the target has failed or is no longer a primary, and it has heard of no
//!    claim for a node timeout. For this the source makes a claim of its own, which must be confirmed.
//! 6. While the source still claims granted slots, it [raises](raise) its epoch only if the new epoch cannot
//!    take the slots from a node that serves them.
//!
//! The state is private to this folder. The rest of the bus changes it only by a [`MoveEvent`].

mod claims;
mod copies;
mod raise;

use super::effect::{Effect, LogLevel};
use super::lossless::WITNESS;
use super::manual::Manual;
use super::node::NodeKey;
use super::open::ClusterState;
use super::rounds::Round;
use crate::moves::{Move, SavedMoves, Stage};
use crate::{NodeId, SlotSet};
use claims::{Claim, Taken};
use copies::Copies;
use raise::Raise;
use std::collections::BTreeMap;

/// A move cannot begin or go on for now, but may soon.
pub const NOT_NOW: &str = "The cluster is down, or this node is handing over to its replica";

#[derive(Debug, Default)]
pub(super) struct Moves {
    saved: SavedMoves,
    /// The source's observations of each granted move, by the move's name.
    doubts: BTreeMap<NodeId, Doubt>,
    claims: Vec<Claim>,
    taken: Vec<Taken>,
    copies: Copies,
    raise: Raise,
    /// The slots of other shards in which this node may have the only copy of the keys, because no migration is known to have sent them to
    /// another node. The set is saved in `nodes.conf`.
    unmoved: SlotSet,
    /// The slots whose deletion is about to begin, and whose keys must be [saved to a file](crate::keeper) first.
    to_hold: Option<SlotSet>,
}

pub(super) enum MoveEvent<'a> {
    /// `nodes.conf` has been read.
    Started,
    Tick,
    /// A pong has come that a round was waiting for.
    Answered,
    /// Another primary has this node's config epoch.
    EpochCollision,
    /// This node keeps slots that another node claims in this epoch.
    Contested(u64),
    /// A node's claim is about to be applied.
    Claimed(NodeKey, &'a SlotSet),
    /// A claim has taken slots from this shard.
    ShardLostSlots,
    /// This node has lost the slots to that node, and stays a primary.
    PrimaryLost(NodeKey, &'a SlotSet),
    /// This replica may have keys in slots that have gone to another shard.
    ReplicaLost(&'a SlotSet),
    BecameReplica {
        keeps_data: bool,
    },
    /// An administrator has run SETSLOT.
    SetSlot(u16),
}

/// What the source has seen of a granted move since this process started.
#[derive(Clone, Copy, Debug, Default)]
struct Doubt {
    /// Since when this node has watched for the target's claim while in touch with a majority.
    since_ms: u64,
    /// When the target last claimed the slots.
    claimed_ms: u64,
    /// Until this time no node of the target's shard can serve the slots, unless this node gives them up.
    safe_until_ms: u64,
    /// The target serves the slots as soon as it claims them, as Valkey does.
    is_served_at_once: bool,
    /// The round that began when the target's import was known to have ended.
    ended: Option<Round>,
}

/// The outcome of a grant of slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Handover {
    /// Not known yet.
    Open,
    /// The target's shard owns the slots.
    Done,
    /// Other nodes own the slots.
    Lost,
    /// The target will not claim the slots. The move is an export again.
    TakenBack,
}

impl Moves {
    pub fn load(saved: &SavedMoves) -> Moves {
        Moves {
            saved: saved.clone(),
            ..Moves::default()
        }
    }

    pub fn saved(&self) -> &SavedMoves {
        &self.saved
    }

    /// The slots of all moves in this stage.
    pub fn slots_in(&self, stage: Stage) -> SlotSet {
        let mut slots = SlotSet::new();
        for one in self.saved.moves.iter().filter(|one| one.stage == stage) {
            slots.union_with(&one.slots);
        }
        slots
    }

    fn find(&self, name: NodeId) -> Option<&Move> {
        self.saved.moves.iter().find(|one| one.name == name)
    }

    fn set_stage(&mut self, name: NodeId, stage: Stage) {
        for one in self.saved.moves.iter_mut().filter(|one| one.name == name) {
            one.stage = stage;
        }
    }
}

impl ClusterState {
    pub(super) fn notify_moves(&mut self, event: MoveEvent<'_>) {
        match event {
            MoveEvent::Started => self.resume_claims(),
            MoveEvent::Tick => self.tick_moves(),
            MoveEvent::Answered => {
                self.advance_moves();
                self.poll_for_deletion();
            }
            MoveEvent::EpochCollision => {
                self.moves.raise.above(self.me().config_epoch);
                self.advance_moves();
            }
            MoveEvent::Contested(epoch) => self.moves.raise.above(epoch),
            MoveEvent::Claimed(claimant, slots) => self.note_claim(claimant, slots),
            MoveEvent::ShardLostSlots => self.distrust_answers(),
            MoveEvent::PrimaryLost(claimant, slots) => self.note_lost(slots.clone(), claimant),
            MoveEvent::ReplicaLost(slots) => {
                self.note_unmoved(slots);
                self.mark_copies(slots);
            }
            MoveEvent::BecameReplica { keeps_data } => self.forget_copies(keeps_data),
            MoveEvent::SetSlot(slot) => self.note_set_slot(slot),
        }
    }

    /// The moves in progress.
    pub fn moves(&self) -> &[Move] {
        &self.moves.saved.moves
    }

    /// Panics unless the moves and their claims fit together.
    pub(super) fn check_moves(&self) {
        for (place, one) in self.moves().iter().enumerate() {
            let overlaps =
                |other: &Move| other.name == one.name || other.slots.intersects(&one.slots);
            assert!(
                !self.moves()[..place].iter().any(overlaps),
                "a slot is in one move at most"
            );
        }
        self.check_claims();
    }

    /// Whether this node may take part in a new move.
    pub fn may_move(&self) -> Result<(), &'static str> {
        if self.me().is_replica() {
            Err("Slot migration can only be used on primary nodes.")
        } else if self.me().is_witness() {
            Err(WITNESS)
        } else if !self.slots.importing_from.is_empty() {
            Err("Slots are being manually imported")
        } else if !self.slots.migrating_to.is_empty() {
            Err("Slots are being manually migrated")
        } else {
            Ok(())
        }
    }

    /// Begins all these moves, or none. `stale` holds the imported slots that still have old local keys, which are
    /// deleted.
    pub fn begin_moves(&mut self, moves: &[Move], stale: &SlotSet) -> Result<(), &'static str> {
        self.may_move()?;
        for new in moves {
            self.check(new)?;
            let clashes = |old: &Move| old.name == new.name || old.slots.intersects(&new.slots);
            if self.moves().iter().any(clashes) {
                return Err(match new.stage.is_outgoing() {
                    true => "Slot ranges in migrations overlap",
                    false => {
                        "Slot is already being imported on the target by a different migration"
                    }
                });
            }
        }
        self.note_unmoved(stale);
        self.hold_unmoved(stale);
        for new in moves {
            // The migration's source also has the keys of these slots. So this node need not save the keys to a file before it deletes
            // them.
            self.moves.unmoved.subtract(&new.slots);
            if new.stage == Stage::Import {
                self.mark_copies(&new.slots);
            }
            self.moves.saved.moves.push(new.clone());
        }
        if !stale.is_empty() {
            self.effect(Effect::SlotsLost(stale.clone()));
        }
        self.save(false);
        Ok(())
    }

    /// Checks whether a move that is not granted yet can continue. The error says why not.
    pub fn check_move(&self, name: NodeId) -> Result<(), &'static str> {
        self.check(self.moves.find(name).ok_or("The migration has ended")?)
    }

    fn check(&self, one: &Move) -> Result<(), &'static str> {
        let peer = self.lookup(&one.peer).filter(|key| *key != self.myself);
        let owns = |key: NodeKey| self.node(key).slots.contains_all(&one.slots);
        match (one.stage.is_outgoing(), peer) {
            (true, _) if !owns(self.myself) => Err("Slots are no longer owned by myself"),
            (true, Some(target)) if self.node(target).is_primary() => Ok(()),
            (true, _) => Err("Target node is not a primary"),
            _ if self.me().is_replica() => Err("A failover occurred during slot import"),
            (false, Some(source)) if owns(source) => Ok(()),
            (false, _) => Err("Slots are no longer owned by source node"),
        }
    }

    /// Forgets the moves for which `has_ended` is true, unless their slots are granted or claimed.
    pub fn end_moves(&mut self, has_ended: impl Fn(NodeId) -> bool) {
        let mut moves = std::mem::take(&mut self.moves.saved.moves);
        let before = moves.len();
        moves.retain(|one| {
            one.stage == Stage::Granted || self.has_claim(one.name) || !has_ended(one.name)
        });
        if moves.len() != before {
            self.save(false);
        }
        self.moves.saved.moves = moves;
    }

    /// Whether slots may change their owner now.
    fn is_steady(&self) -> Result<(), &'static str> {
        let yields = matches!(self.manual, Manual::Yields { .. });
        (self.health.ok && !yields && self.lossless_allows_handover())
            .then_some(())
            .ok_or(NOT_NOW)
    }

    /// Grants the slots (rule 1) to a target that serves them as soon as it claims them.
    pub fn grant_move(&mut self, name: NodeId) -> Result<(), &'static str> {
        self.grant(name)?.is_served_at_once = true;
        Ok(())
    }

    /// Grants the slots (rule 1) to a target that follows rule 2.
    pub fn grant_to_confirming(&mut self, name: NodeId, now_ms: u64) -> Result<(), &'static str> {
        self.now_ms = now_ms;
        let safe_until_ms = now_ms + self.fresh_ms();
        self.grant(name)?.safe_until_ms = safe_until_ms;
        Ok(())
    }

    fn grant(&mut self, name: NodeId) -> Result<&mut Doubt, &'static str> {
        self.check_move(name)?;
        self.is_steady()?;
        debug_assert!(
            self.moves
                .find(name)
                .is_some_and(|one| one.stage.is_outgoing()),
            "rule 1: only the source grants slots"
        );
        self.moves.set_stage(name, Stage::Granted);
        let slots = self.moves.slots_in(Stage::Granted);
        self.stop_defending(&slots);
        self.save(true);
        Ok(self.doubt(name))
    }

    /// Decides the outcome of a granted move by rules 3 to 5. `ended_ms`: since when the target's import is known to
    /// have ended.
    pub fn settle_move(&mut self, name: NodeId, ended_ms: Option<u64>, now_ms: u64) -> Handover {
        self.now_ms = now_ms;
        let Some(one) = self.moves.find(name).cloned() else {
            return Handover::Lost;
        };
        if ended_ms.is_some() && self.doubt(name).ended.is_none() {
            self.doubt(name).ended = Some(self.rounds.begin());
        }
        let handover = match self.me().slots.intersects(&one.slots) {
            true if self.may_take_back(&one) => Handover::TakenBack,
            true => Handover::Open,
            false => self.fate_of_lost(&one),
        };
        debug_assert!(
            handover != Handover::TakenBack
                || self.has_confirmed_claim(name)
                || self.doubt(name).ended.is_some() && self.doubt(name).claimed_ms == 0,
            "rules 4 and 5: slots come back by a confirmed claim, or from a target that has ended without a claim"
        );
        if handover != Handover::Open {
            self.moves.doubts.remove(&name);
            self.drop_claim(name);
            self.moves.set_stage(name, Stage::Export);
            // A power cut must not bring back the grant of slots that are written again.
            self.save(handover == Handover::TakenBack);
        }
        handover
    }

    /// Rule 3: the outcome of a move whose slots this node no longer owns.
    fn fate_of_lost(&mut self, one: &Move) -> Handover {
        let (target, doubt) = (self.lookup(&one.peer), *self.doubt(one.name));
        let owns = |key: NodeKey| self.node(key).slots.contains_all(&one.slots);
        let is_at_target = target.is_some_and(|key| owns(self.node(key).primary.unwrap_or(key)));
        let mut owners = one.slots.iter().map(|slot| self.slots.owner(slot));
        if self.me().is_primary() {
            if let Some(target) = target.filter(|key| owns(*key)) {
                let is_served = doubt.is_served_at_once || self.is_claimed_since_end(one, target);
                return [Handover::Open, Handover::Done][usize::from(is_served)];
            }
            if owners.any(|owner| owner.is_none()) {
                // The target has become a replica, and its successor is not known yet.
                if target.is_some() {
                    return Handover::Open;
                }
                let text = format!(
                    "The target of slot migration {} was forgotten after it had claimed the slots. Their keys are still \
                     here, as they were at the claim: CLUSTER ADDSLOTSRANGE on this node serves them again.",
                    one.name
                );
                self.log(LogLevel::Warning, text);
                return Handover::Lost;
            }
        }
        let has_gone_on = doubt.claimed_ms != 0 && self.me().is_primary();
        [Handover::Lost, Handover::Done][usize::from(is_at_target || has_gone_on)]
    }

    fn is_claimed_since_end(&mut self, one: &Move, target: NodeKey) -> bool {
        let ended = self.doubt(one.name).ended;
        ended.is_some_and(|round| self.poll(target, round, |it| it.slots.contains_all(&one.slots)))
    }

    fn is_unclaimed_since_end(&mut self, one: &Move, target: NodeKey) -> bool {
        let ended = self.doubt(one.name).ended;
        ended.is_some_and(|round| self.poll(target, round, |it| !it.slots.intersects(&one.slots)))
    }

    /// Pings each target again whose last answer has not settled its move.
    fn poll_targets(&mut self) {
        let granted = self.moves().iter().filter(|it| it.stage == Stage::Granted);
        for one in granted.cloned().collect::<Vec<_>>() {
            match self.lookup(&one.peer) {
                Some(target) if self.me().slots.intersects(&one.slots) => {
                    self.is_unclaimed_since_end(&one, target)
                }
                Some(target) => self.is_claimed_since_end(&one, target),
                None => false,
            };
        }
    }

    /// Rules 4 and 5.
    fn may_take_back(&mut self, one: &Move) -> bool {
        if self.has_claim(one.name) {
            return self.take_back(one);
        }
        let (now_ms, timeout_ms) = (self.now_ms, self.config.node_timeout_ms);
        let is_heard = self.heard_ms() + timeout_ms >= now_ms;
        let doubt = self.doubt(one.name);
        if !is_heard {
            doubt.since_ms = now_ms;
        }
        let quiet_ms = now_ms.saturating_sub(doubt.since_ms.max(doubt.claimed_ms));
        let is_there = |key: &NodeKey| self.node(*key).is_primary() && !self.node(*key).is_failed();
        match self.lookup(&one.peer).filter(is_there) {
            Some(target) if !self.is_unclaimed_since_end(one, target) => false,
            Some(target) => {
                let is_tie = self.node(target).config_epoch == self.me().config_epoch;
                let may_be_inherited = is_tie || self.doubt(one.name).claimed_ms != 0;
                !may_be_inherited || self.take_back(one)
            }
            None => quiet_ms > timeout_ms && self.take_back(one),
        }
    }

    fn doubt(&mut self, name: NodeId) -> &mut Doubt {
        self.moves.doubts.entry(name).or_insert(Doubt {
            since_ms: self.now_ms,
            ..Doubt::default()
        })
    }

    /// Whether the target of a granted move serves the slots that it claims, and so will not yield them. After the
    /// import has ended, only a claim in a round's answer counts: any other message may have been sent before that end.
    fn is_served_by_target(&self, one: &Move) -> bool {
        let Some(doubt) = self.moves.doubts.get(&one.name) else {
            return false;
        };
        let asked = self.lookup(&one.peer).zip(doubt.ended);
        let answer = asked.and_then(|(target, round)| self.rounds.answer(target, round));
        doubt.is_served_at_once || answer.is_some_and(|it| it.slots.intersects(&one.slots))
    }

    /// Takes note of a claim before it is applied.
    fn note_claim(&mut self, claimant: NodeKey, claimed: &SlotSet) {
        let id = self.node(claimant).id;
        let is_claimed = |one: &&Move| {
            one.stage == Stage::Granted && one.peer == id && one.slots.intersects(claimed)
        };
        let granted = self.moves().iter().filter(is_claimed);
        for name in granted.map(|one| one.name).collect::<Vec<_>>() {
            self.doubt(name).claimed_ms = self.now_ms;
        }
    }

    /// Whether rule 6 allows a new epoch. A claim that takes the slots back has conditions of its own.
    fn grants_allow_raise(&self) -> bool {
        self.moves().iter().all(|one| {
            let doubt = self.moves.doubts.get(&one.name);
            one.stage != Stage::Granted
                || !self.me().slots.intersects(&one.slots)
                || self.has_claim(one.name)
                || doubt.is_some_and(|doubt| self.now_ms <= doubt.safe_until_ms)
        })
    }
}
