//! Slots that are moved key by key, as replicas know them.
//!
//! A primary may send `CLUSTER SETSLOT` to its replicas. A replica records the slot as open, and redirects reads
//! of keys that have left. If the replica is promoted, the migration continues, and all keys stay reachable.

use super::admin::{SetSlot, parse_slot};
use super::node::NodeKey;
use super::open::ClusterState;
use crate::SlotSet;

impl ClusterState {
    /// Applies a `CLUSTER SETSLOT` from this node's primary. The replication stream may lag behind the bus, so changes
    /// that contradict the known state are skipped.
    pub fn follow_set_slot(&mut self, slot: &[u8], args: &[&[u8]], now_ms: u64) {
        self.now_ms = now_ms;
        let (Some(primary), Ok(slot), Ok(action)) =
            (self.me().primary, parse_slot(slot), SetSlot::parse(args))
        else {
            return;
        };
        let is_ours = self.slots.owner(slot) == Some(primary);
        let other = |id| self.find(id).filter(|key| *key != self.myself);
        match action {
            SetSlot::Migrating(id) => {
                let target = other(id).filter(|_| is_ours);
                self.slots
                    .migrating_to
                    .extend(target.map(|key| (slot, key)));
            }
            SetSlot::Importing(id) => {
                let source = other(id).filter(|_| !is_ours);
                self.slots
                    .importing_from
                    .extend(source.map(|key| (slot, key)));
            }
            SetSlot::Stable => {
                self.slots.migrating_to.remove(&slot);
                self.slots.importing_from.remove(&slot);
            }
            SetSlot::Node(id) => {
                let owner = other(id).filter(|key| self.node(*key).is_primary());
                self.slots.migrating_to.remove(&slot);
                if owner == Some(primary) {
                    self.slots.importing_from.remove(&slot);
                }
                // The primary keeps its last slot until the new owner's claim arrives on the bus, as this node may then
                // have to replicate the claimant.
                let is_last = is_ours && self.node(primary).slot_count == 1;
                if let Some(owner) = owner.filter(|owner| *owner == primary || is_ours && !is_last)
                {
                    self.assign_slot(slot, owner);
                }
            }
        }
        self.slots_changed();
        self.save(false);
    }

    /// A former replica says that it is a primary with `config_epoch`. If it has replaced its primary, it also takes
    /// that primary's place as the target or source of open slots.
    pub(super) fn pass_open_slots_to(
        &mut self,
        successor: NodeKey,
        config_epoch: u64,
        claimed: &SlotSet,
    ) {
        let former = self.node(successor).primary;
        if former.is_some_and(|key| self.node(key).config_epoch <= config_epoch) {
            self.node_mut(successor).succeeds = former;
        }
        let Some(former) = former.filter(|key| self.node(*key).config_epoch < config_epoch) else {
            return;
        };
        // A replica that was reset has replaced no node, even if its own old epoch is the higher one.
        if claimed.is_empty() && self.node(former).slot_count > 0 {
            return;
        }
        let slots = &mut self.slots;
        let ends = (slots.migrating_to.values_mut()).chain(slots.importing_from.values_mut());
        ends.filter(|end| **end == former)
            .for_each(|end| *end = successor);
    }

    /// Whether another node's claim of `slot` counts. For a slot being imported, only two claims count: the source's,
    /// and that of this node's primary, which ends the import.
    pub(super) fn heeds_claim(&mut self, claimant: NodeKey, slot: u16) -> bool {
        let Some(source) = self.slots.importing_from.get(&slot).copied() else {
            return true;
        };
        if self.me().primary == Some(claimant) {
            self.slots.importing_from.remove(&slot);
            return true;
        }
        source == claimant
    }
}
