//! Who owns slots that move as a whole ([`moves`](crate::cluster::moves)).
//!
//! The owner changes by an ordinary claim of the target in a new epoch. These rules make that safe:
//!
//! 1. The source *grants* the slots when the target has all their keys. The grant is saved before the target hears of it.
//!    From then on the source changes no key of the slots, also after a restart, until it has lost them or takes them back.
//! 2. The target claims only slots that were granted, and only soon after it asked. So no election in the source's shard,
//!    and no taking back by rule 4, can have come in between: both take a node timeout.
//! 3. The source takes the slots back if the target's import has ended, and a later answer of the target does not claim them.
//! 4. It also does if the target has failed or is no primary any more, and for a node timeout nobody has told it of a claim.
//!    Then it takes an epoch above any that the target can have saved.
//! 5. The source's shard may take a new epoch for another reason before it hears of the claim. So for a while the target
//!    does not give the slots back to that shard, but raises its own epoch again.

use super::admin::AdminError;
use super::effect::{Effect, LogLevel};
use super::manual::Manual;
use super::node::NodeKey;
use super::open::ClusterState;
use crate::cluster::moves::{Move, SavedMoves, Stage};
use crate::cluster::{NodeId, SlotSet};
use std::collections::BTreeMap;

/// The longest time from asking for slots to taking them, in milliseconds. A source that is Valkey serves them again after
/// twice as long.
const TAKE_MS_MAX: u64 = 5000;

/// A move cannot begin or go on for now, but may soon.
pub const NOT_NOW: &str = "The cluster is down, or this node is handing over to its replica";

#[derive(Debug, Default)]
pub(super) struct Moves {
    pub saved: SavedMoves,
    /// For each granted move.
    doubts: BTreeMap<NodeId, Doubt>,
    taken: Vec<Taken>,
}

/// What the source has seen of a granted move since this process started.
#[derive(Clone, Copy, Debug)]
struct Doubt {
    /// Since when this node has watched for a claim, and was in a majority.
    since_ms: u64,
    /// When the target last claimed the slots, in an epoch that was too low.
    claimed_ms: u64,
}

/// Slots that this node has just taken.
#[derive(Debug)]
struct Taken {
    slots: SlotSet,
    source: NodeId,
    shard: NodeId,
    until_ms: u64,
}

/// What has become of granted slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Handover {
    /// Not known yet.
    Open,
    /// The target's shard owns them.
    Done,
    /// Other nodes do.
    Lost,
    /// The target will not claim them. The move is an export again.
    TakenBack,
}

impl Moves {
    /// An import does not outlast the process, as its connection does not. Its keys stay hidden.
    pub fn load(saved: &SavedMoves) -> Moves {
        let mut saved = saved.clone();
        saved.moves.retain(|one| one.stage != Stage::Import);
        Moves {
            saved,
            ..Moves::default()
        }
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
    /// The moves in progress.
    pub fn moves(&self) -> &[Move] {
        &self.moves.saved.moves
    }

    /// See [`SavedMoves::copies`].
    pub fn copies(&self) -> &SlotSet {
        &self.moves.saved.copies
    }

    /// Whether this node may take part in a new move.
    pub fn may_move(&self) -> Result<(), &'static str> {
        if self.me().is_replica() {
            Err("Slot migration can only be used on primary nodes.")
        } else if !self.slots.importing_from.is_empty() {
            Err("Slots are being manually imported")
        } else if !self.slots.migrating_to.is_empty() {
            Err("Slots are being manually migrated")
        } else {
            Ok(())
        }
    }

    /// Begins all these moves, or none. `stale` are the slots of imports in which this node still has keys: they are deleted.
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
        for new in moves {
            if new.stage == Stage::Import {
                self.moves.saved.copies.union_with(&new.slots);
                self.pending.topology = true;
            }
            self.moves.saved.moves.push(new.clone());
        }
        if !stale.is_empty() {
            self.effect(Effect::SlotsLost(stale.clone()));
        }
        self.save(false);
        Ok(())
    }

    /// Why a move that is not granted cannot go on, if it cannot.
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

    /// Forgets the moves that are not granted and for which `has_ended` is true.
    pub fn end_moves(&mut self, has_ended: impl Fn(NodeId) -> bool) {
        let moves = &mut self.moves.saved.moves;
        let before = moves.len();
        moves.retain(|one| one.stage == Stage::Granted || !has_ended(one.name));
        if moves.len() != before {
            self.save(false);
        }
    }

    /// Whether slots may change their owner now.
    fn is_steady(&self) -> Result<(), &'static str> {
        let yields = matches!(self.manual, Manual::Yields { .. });
        (self.health.ok && !yields).then_some(()).ok_or(NOT_NOW)
    }

    /// Rule 1. The caller must make the change survive the process before it tells the target.
    pub fn grant_move(&mut self, name: NodeId) -> Result<(), &'static str> {
        self.check_move(name)?;
        self.is_steady()?;
        self.moves.set_stage(name, Stage::Granted);
        let slots = self.moves.slots_in(Stage::Granted);
        self.stop_defending(&slots);
        self.save(false);
        Ok(())
    }

    /// Rule 2: takes the slots of an import that the source has granted. This node asked for them at `asked_ms`.
    pub fn take_move(
        &mut self,
        name: NodeId,
        asked_ms: u64,
        now_ms: u64,
    ) -> Result<(), &'static str> {
        self.now_ms = now_ms;
        let is_import = |one: &&Move| one.stage == Stage::Import;
        let one = self.moves.find(name).filter(is_import);
        let one = one.cloned().ok_or("The migration has ended")?;
        self.check(&one)?;
        self.is_steady()?;
        let timeout_ms = self.config.node_timeout_ms;
        if now_ms.saturating_sub(asked_ms) > (timeout_ms / 2).min(TAKE_MS_MAX) {
            return Err("The slots were granted too late to be taken safely");
        }
        self.me_mut().config_epoch = self.next_epoch();
        for slot in one.slots.iter() {
            self.assign_slot(slot, self.myself);
        }
        self.moves.saved.copies.subtract(&one.slots);
        self.end_moves(|other| other == name);
        let source = self.lookup(&one.peer);
        self.moves.taken.push(Taken {
            slots: one.slots,
            source: one.peer,
            shard: source.map_or(one.peer, |key| self.shard_of(key)),
            until_ms: asked_ms + timeout_ms,
        });
        self.slots_changed();
        self.broadcast_pong();
        Ok(())
    }

    /// Rules 3 and 4: what has become of a granted move. `ended_ms`: since when the target is known not to work on it.
    pub fn settle_move(&mut self, name: NodeId, ended_ms: Option<u64>, now_ms: u64) -> Handover {
        self.now_ms = now_ms;
        let Some(one) = self.moves.find(name).cloned() else {
            return Handover::Lost;
        };
        let target = self.lookup(&one.peer);
        let handover = if !self.me().slots.intersects(&one.slots) {
            let shard = target.map(|key| self.node(key).primary.unwrap_or(key));
            match shard.is_some_and(|key| self.node(key).slots.contains_all(&one.slots)) {
                true => Handover::Done,
                false => Handover::Lost,
            }
        } else if self.may_take_back(name, target, ended_ms) {
            Handover::TakenBack
        } else {
            return Handover::Open;
        };
        self.moves.doubts.remove(&name);
        self.moves.set_stage(name, Stage::Export);
        self.save(false);
        handover
    }

    fn may_take_back(
        &mut self,
        name: NodeId,
        target: Option<NodeKey>,
        ended_ms: Option<u64>,
    ) -> bool {
        let (now_ms, timeout_ms) = (self.now_ms, self.config.node_timeout_ms);
        let is_heard = self.heard_ms() + timeout_ms >= now_ms;
        let doubt = self.doubt(name);
        if !is_heard {
            doubt.since_ms = now_ms;
        }
        let doubt = *doubt;
        let is_there = |key: &NodeKey| self.node(*key).is_primary() && !self.node(*key).is_failed();
        let Some(target) = target.filter(is_there) else {
            if now_ms.saturating_sub(doubt.since_ms.max(doubt.claimed_ms)) <= timeout_ms {
                return false;
            }
            // The target may have saved a claim in the next epoch.
            self.next_epoch();
            self.me_mut().config_epoch = self.next_epoch();
            self.log(
                LogLevel::Warning,
                format!("The target of slot migration {name} is gone: its slots stay here."),
            );
            self.slots_changed();
            self.broadcast_pong();
            return true;
        };
        let Some(ended_ms) = ended_ms else {
            return false;
        };
        let (node, after_ms) = (self.node(target), ended_ms.max(doubt.claimed_ms));
        if node.answered_ms > after_ms {
            return true;
        }
        if let Some(link) = node.outbound.filter(|_| node.ping_sent_ms == 0) {
            self.send_ping(link);
        }
        false
    }

    fn doubt(&mut self, name: NodeId) -> &mut Doubt {
        self.moves.doubts.entry(name).or_insert(Doubt {
            since_ms: self.now_ms,
            claimed_ms: 0,
        })
    }

    /// Takes note of a claim before it is applied. Returns the slots that it must not get (rule 5), if there are any.
    pub(super) fn weigh_claim(&mut self, claimant: NodeKey, claimed: &SlotSet) -> Option<SlotSet> {
        let (id, shard) = (self.node(claimant).id, self.shard_of(claimant));
        let is_claimed = |one: &&Move| {
            one.stage == Stage::Granted && one.peer == id && one.slots.intersects(claimed)
        };
        let granted = self.moves().iter().filter(is_claimed);
        for name in granted.map(|one| one.name).collect::<Vec<_>>() {
            self.doubt(name).claimed_ms = self.now_ms;
        }
        let mut defended = None;
        for taken in &self.moves.taken {
            if self.now_ms < taken.until_ms && (taken.source == id || taken.shard == shard) {
                let slots: &mut SlotSet = defended.get_or_insert_default();
                slots.union_with(&taken.slots);
            }
        }
        defended
    }

    /// Rule 5: answers a claim to slots that this node has just taken.
    pub(super) fn defend(&mut self) {
        let epoch = self.next_epoch();
        self.me_mut().config_epoch = epoch;
        self.log(
            LogLevel::Notice,
            format!("The former owner still claims migrated slots: my epoch is {epoch} now."),
        );
        self.slots_changed();
        self.broadcast_pong();
    }

    /// These slots may leave this node again.
    pub(super) fn stop_defending(&mut self, slots: &SlotSet) {
        for taken in &mut self.moves.taken {
            taken.slots.subtract(slots);
        }
    }

    pub(super) fn tick_moves(&mut self) {
        let mut taken = std::mem::take(&mut self.moves.taken);
        // A source that has become this node's replica may replace it.
        let follows = |key: NodeKey| self.node(key).primary == Some(self.myself);
        taken.retain(|one| {
            self.now_ms < one.until_ms && !self.lookup(&one.source).is_some_and(follows)
        });
        self.moves.taken = taken;
    }

    /// This node has lost slots. What it has of those that it had granted are copies now.
    pub(super) fn note_lost(&mut self, lost: &SlotSet) {
        let granted = self.moves.slots_in(Stage::Granted);
        for slot in lost.iter().filter(|slot| granted.contains(*slot)) {
            self.moves.saved.copies.insert(slot);
        }
    }

    /// Whether an administrator may change a slot by hand: not while slots move, or while it has keys that are only copies.
    pub(super) fn may_set_slot(
        &self,
        slot: u16,
        has_keys: impl FnOnce() -> bool,
    ) -> Result<(), AdminError> {
        let is_copy = self.copies().contains(slot) && !self.me().slots.contains(slot);
        match self.moves().first() {
            Some(one) if one.stage.is_outgoing() => {
                Err(AdminError::Refused("Slot export in progress."))
            }
            None if !(is_copy && has_keys()) => Ok(()),
            _ => Err(AdminError::Refused("Slot import in progress.")),
        }
    }

    /// An administrator has changed a slot, so moves have no more say in it.
    pub(super) fn note_set_slot(&mut self, slot: u16) {
        self.moves.saved.copies.remove(slot);
        for taken in &mut self.moves.taken {
            taken.slots.remove(slot);
        }
    }

    /// On a primary: has the copies deleted that no import needs, and forgets those that are gone.
    pub fn drop_copies(&mut self, has_keys: impl Fn(u16) -> bool) {
        if self.me().is_replica() {
            return;
        }
        let mut kept = self.moves.slots_in(Stage::Import);
        let is_left = |slot: &u16| {
            !kept.contains(*slot) && !self.me().slots.contains(*slot) && has_keys(*slot)
        };
        let left: SlotSet = self.copies().iter().filter(is_left).collect();
        kept.union_with(&left);
        self.set_copies(kept);
        if !left.is_empty() {
            self.effect(Effect::SlotsLost(left));
        }
    }

    /// Replaces the copies. A replica has those of its primary.
    pub fn set_copies(&mut self, copies: SlotSet) {
        if copies != self.moves.saved.copies {
            self.moves.saved.copies = copies;
            self.pending.topology = true;
            self.save(false);
        }
    }

    /// The slots whose keys clients must not see.
    pub(super) fn hidden_slots(&self) -> SlotSet {
        let mut hidden = self.copies().clone();
        hidden.subtract(&self.node(self.me().primary.unwrap_or(self.myself)).slots);
        hidden
    }
}
