//! Slots that are moved key by key, as replicas know them.
//!
//! A primary may send `CLUSTER SETSLOT` to its replicas. A replica notes the slot as open, which has no effect until it takes
//! its primary's place: then the move goes on, and no key is out of reach.

use super::admin::{SetSlot, parse_slot};
use super::node::NodeKey;
use super::open::ClusterState;

impl ClusterState {
    /// Applies a `CLUSTER SETSLOT` of this node's primary. The stream may be older than what the bus has told, so what
    /// does not fit is left out.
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
                // The claim of the last slot must find it here, as this node may have to follow the claimant.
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

    /// A node that was a replica says that it is a primary of `config_epoch`. If it has replaced its primary, open slots
    /// go to it and come from it now.
    pub(super) fn pass_open_slots_to(&mut self, successor: NodeKey, config_epoch: u64) {
        let former = self.node(successor).primary;
        if former.is_some_and(|key| self.node(key).config_epoch <= config_epoch) {
            self.node_mut(successor).succeeds = former;
        }
        let Some(former) = former.filter(|key| self.node(*key).config_epoch < config_epoch) else {
            return;
        };
        let slots = &mut self.slots;
        let ends = (slots.migrating_to.values_mut()).chain(slots.importing_from.values_mut());
        ends.filter(|end| **end == former)
            .for_each(|end| *end = successor);
    }

    /// Whether another node's claim of `slot` counts. That of a slot which is being imported does not, unless it is of
    /// its source, or ends the import of this node's primary.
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
