//! Copies: keys that this node has in slots of other shards, because of a move. Clients do not see them.
//!
//! A slot is *marked* in `nodes.conf` when its import begins, and when a move or a claim takes it from this node. On a
//! primary the mark stays after the keys are deleted, as an older snapshot may bring them back. The mark is removed
//! when this shard gets the slot. A replica marks the slots that its primary announces or loses, until it has no keys
//! in them.
//!
//! If another node fails, the copies may be all that is left of the keys. So a primary deletes them only when no move
//! needs them, the slot's owner claims the slot in a fresh answer, and the primary's own replicas do not claim it.

use crate::SlotSet;
use crate::moves::{Stage, parse_ranges, ranges_text};
use crate::state::admin::AdminError;
use crate::state::effect::{Effect, LogLevel};
use crate::state::node::NodeKey;
use crate::state::open::ClusterState;
use crate::state::rounds::Round;
use std::collections::BTreeMap;

/// What this process knows of the marked slots.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// On a primary: marked slots that were found to have no keys.
    emptied: SlotSet,
    /// On a replica: the slots that its primary has announced.
    announced: SlotSet,
    /// Slots whose keys are to be deleted, and the round that must allow it.
    doomed: Option<(SlotSet, Round)>,
    /// Slots whose deletion has begun, and was logged. Deletion is requested again as long as they have keys.
    deleting: SlotSet,
    /// On a primary: marked slots that another node has claimed outside a move. Their keys are deleted without a poll.
    lost: SlotSet,
}

impl Copies {
    pub fn awaits_answers(&self) -> bool {
        self.doomed.is_some()
    }
}

impl ClusterState {
    /// See [`SavedMoves::copies`](crate::moves::SavedMoves::copies).
    pub fn copies(&self) -> &SlotSet {
        &self.moves.saved.copies
    }

    /// The slots that a primary announces to its replicas: those with copies, and those being exported. A replica that
    /// joins during the handover may not see the exported slots change their owner.
    pub fn copies_to_announce(&self) -> SlotSet {
        let mut copies = self.copies_in_use();
        let leaving = self.moves().iter().filter(|one| one.stage.is_outgoing());
        leaving.for_each(|one| copies.union_with(&one.slots));
        copies
    }

    /// The marked slots that may have keys.
    pub fn copies_in_use(&self) -> SlotSet {
        let mut copies = self.copies().clone();
        copies.subtract(&self.moves.copies.emptied);
        copies
    }

    /// On a replica: the slots that its primary has announced.
    pub fn announced_copies(&self) -> &SlotSet {
        &self.moves.copies.announced
    }

    /// On a replica: its primary announces that these slots, and no others, have copies.
    pub fn set_copies(&mut self, copies: SlotSet) {
        let mut marked = self.copies().clone();
        marked.subtract(&self.moves.copies.announced);
        marked.union_with(&copies);
        if !self.copies().contains_all(&marked) {
            // As in `mark_copies`.
            self.save(true);
        }
        self.moves.copies.announced = copies;
        self.replace_marks(marked);
    }

    pub(super) fn mark_copies(&mut self, slots: &SlotSet) {
        self.moves.copies.emptied.subtract(slots);
        self.moves.copies.deleting.subtract(slots);
        self.moves.copies.lost.subtract(slots);
        self.moves.saved.copies.union_with(slots);
        self.pending.topology = true;
        // If a power cut lost the mark, the keys would be taken for those of a key-by-key migration.
        self.save(true);
    }

    pub(super) fn unmark_copies(&mut self, slots: &SlotSet) {
        let mut marked = self.copies().clone();
        marked.subtract(slots);
        self.replace_marks(marked);
    }

    fn replace_marks(&mut self, marked: SlotSet) {
        if marked != *self.copies() {
            self.moves.copies.emptied.intersect_with(&marked);
            self.moves.unmoved.intersect_with(&marked);
            self.moves.saved.copies = marked;
            self.pending.topology = true;
            self.save(false);
        }
    }

    /// This node has become a replica. `keeps_data`: its keys may be used again.
    pub(super) fn forget_copies(&mut self, keeps_data: bool) {
        let marked = keeps_data.then(|| self.copies_in_use());
        self.moves.copies = Copies::default();
        self.replace_marks(marked.unwrap_or_default());
    }

    /// Removes the marks that are no longer needed. On a primary, also starts deleting the copies that no move needs.
    pub fn drop_copies(&mut self, has_keys: impl Fn(u16) -> bool) {
        let mut needed = self.moves.slots_in(Stage::Import);
        needed.union_with(&self.moves.slots_in(Stage::Granted));
        if self.me().is_replica() {
            needed.clone_from(&self.moves.copies.announced);
        }
        let mut idle = self.copies().clone();
        idle.subtract(&needed);
        let (mut filled, mut own) = (idle.clone(), idle);
        own.intersect_with(self.slots_of_my_shard());
        filled.subtract(&own);
        let empty: SlotSet = filled.iter().filter(|slot| !has_keys(*slot)).collect();
        filled.subtract(&empty);
        self.unmark_copies(&own);
        if self.me().is_replica() {
            return self.unmark_copies(&empty);
        }
        if self.moves.unmoved.intersects(&empty) {
            self.moves.unmoved.subtract(&empty);
            self.save(false);
        }
        let copies = &mut self.moves.copies;
        self.pending.topology |= copies.emptied != empty;
        copies.emptied = empty;
        copies.deleting.intersect_with(&filled);
        copies.doomed = match copies.doomed.take() {
            _ if filled.is_empty() => None,
            Some((slots, round)) if slots.contains_all(&filled) => Some((filled, round)),
            _ => Some((filled, self.rounds.begin())),
        };
        self.poll_for_deletion();
    }

    /// Requests the deletion of each doomed slot once its owner and this node's replicas have confirmed the ownership.
    pub(super) fn poll_for_deletion(&mut self) {
        let Some((mut doomed, round)) = self.moves.copies.doomed.clone() else {
            return;
        };
        // An import of these slots may have begun since they were doomed.
        doomed.subtract(&self.moves.slots_in(Stage::Import));
        doomed.intersect_with(self.copies());
        let mut by_owner: BTreeMap<NodeKey, SlotSet> = BTreeMap::new();
        for slot in doomed.iter() {
            if let Some(owner) = self.slots.owner(slot).filter(|key| *key != self.myself) {
                by_owner.entry(owner).or_default().insert(slot);
            }
        }
        let replicas = self.me().replicas.clone();
        for (owner, slots) in by_owner {
            let is_safe = self.poll(owner, round, |answer| answer.slots.contains_all(&slots))
                & self.poll_all(&replicas, round, |answer| !answer.slots.intersects(&slots));
            if is_safe {
                if !self.moves.copies.deleting.contains_all(&slots) {
                    let (count, id) = (slots.len(), self.node(owner).id);
                    let text = format!("Deleting the keys of {count} slots that node {id} serves.");
                    self.log(LogLevel::Notice, text);
                }
                doomed.subtract(&slots);
                self.hold_unmoved(&slots);
                self.moves.copies.deleting.union_with(&slots);
                self.effect(Effect::SlotsLost(slots));
            }
        }
        self.moves.copies.doomed = (!doomed.is_empty()).then_some((doomed, round));
    }

    /// Handles the loss of this primary's slots to the node `claimant`. The keys of slots that were being migrated are kept for now, and
    /// marked as copies of the new owner's keys. The keys of the other slots are saved to a file, and then deleted.
    pub(super) fn note_lost(&mut self, mut lost: SlotSet, claimant: NodeKey) {
        let mut moving = self.moves.slots_in(Stage::Granted);
        moving.union_with(&self.moves.slots_in(Stage::Import));
        moving.intersect_with(&lost);
        lost.subtract(&moving);
        if !moving.is_empty() {
            self.mark_copies(&moving);
        }
        if !lost.is_empty() {
            let (count, id) = (lost.len(), self.named(claimant));
            // Slots that an administrator has set to MIGRATING leave one by one, and have no keys by then.
            let is_expected = lost
                .iter()
                .all(|slot| self.slots.migrating_to.contains_key(&slot));
            let level = [LogLevel::Warning, LogLevel::Verbose][usize::from(is_expected)];
            let first = lost.iter().next().unwrap_or_default();
            let more = [" and the others", ""][usize::from(count == 1)];
            let text = format!(
                "Node {id} has claimed {count} of my slots. Deleting keys in dirty slot {first}{more}."
            );
            self.log(level, text);
            if !is_expected {
                // A crash or a demotion may interrupt the deletion. The marks resume it.
                self.note_unmoved(&lost);
                self.mark_copies(&lost);
                self.moves.copies.deleting.union_with(&lost);
                self.moves.copies.lost.union_with(&lost);
            }
            self.moves.to_hold.get_or_insert_default().union_with(&lost);
            self.effect(Effect::SlotsLost(lost));
        }
    }

    /// Records that this node may have the only copy of the keys of `slots`, because no migration has sent them to another node. Call this
    /// before the slots are marked as copies. Slots that already have that mark belong to a migration, and are skipped.
    pub(super) fn note_unmoved(&mut self, slots: &SlotSet) {
        let mut unmoved = slots.clone();
        unmoved.subtract(self.copies());
        self.moves.unmoved.union_with(&unmoved);
    }

    /// Protects the keys of `slots` from deletion until they are saved to a file, unless a migration has copied them to another node. Call
    /// this before requesting the deletion of these slots.
    pub(super) fn hold_unmoved(&mut self, slots: &SlotSet) {
        let mut held = slots.clone();
        held.intersect_with(&self.moves.unmoved);
        held.subtract(&self.moves.copies.deleting);
        self.moves.to_hold.get_or_insert_default().union_with(&held);
    }

    pub(crate) fn take_slots_to_hold(&mut self) -> Option<SlotSet> {
        self.moves.to_hold.take()
    }

    /// The value of the variable `unmoved` in `nodes.conf`; `None` if there are no such slots.
    pub(in crate::state) fn unmoved_text(&self) -> Option<String> {
        let slots = &self.moves.unmoved;
        (!slots.is_empty()).then(|| ranges_text(slots, "+"))
    }

    pub(in crate::state) fn load_unmoved(&mut self, text: &str) -> Result<(), &'static str> {
        self.moves.unmoved = parse_ranges(text).ok_or("malformed unmoved")?;
        Ok(())
    }

    /// Whether an administrator may change a slot by hand: not while slots move, or while it has keys that are only copies.
    pub(in crate::state) fn may_set_slot(
        &self,
        slot: u16,
        has_keys: impl FnOnce() -> bool,
    ) -> Result<(), AdminError> {
        let is_copy = self.copies().contains(slot)
            && !self.me().slots.contains(slot)
            && !self.moves.copies.lost.contains(slot);
        match self.moves().first() {
            Some(one) if one.stage.is_outgoing() => {
                Err(AdminError::Refused("Slot export in progress."))
            }
            None if !(is_copy && has_keys()) => Ok(()),
            _ => Err(AdminError::Refused("Slot import in progress.")),
        }
    }

    /// An administrator has run SETSLOT on the slot, which overrides the state that earlier moves left for it.
    pub(super) fn note_set_slot(&mut self, slot: u16) {
        let slots: SlotSet = [slot].into_iter().collect();
        self.stop_defending(&slots);
        let comes = self.me().slots.contains(slot) || self.slots.importing_from.contains_key(&slot);
        if comes && self.copies().contains(slot) {
            self.unmark_copies(&slots);
            // If a power cut brought the mark back, the keys that arrive now would be deleted.
            self.save(true);
        }
    }

    /// The slots whose keys clients must not see.
    pub(in crate::state) fn hidden_slots(&self) -> SlotSet {
        let mut hidden = self.copies_in_use();
        hidden.subtract(self.slots_of_my_shard());
        hidden
    }

    fn slots_of_my_shard(&self) -> &SlotSet {
        &self.node(self.me().primary.unwrap_or(self.myself)).slots
    }
}
