//! Hash slots with keys that MIGRATE is sending to another node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use crate::SLOT_COUNT;
use parking_lot::Mutex;

/// The slots in transfer.
///
/// A slot is added, and checked, only while its slot lock is held. That lock orders the two, so the flags themselves
/// can be relaxed atomics. A slot is removed without its lock; a writer that still sees it as in transfer just waits
/// once more.
#[derive(Debug)]
pub struct SlotsInTransfer {
    /// How many slots are in transfer. Usually 0, so a check costs one load.
    count: AtomicU32,
    slots: Box<[AtomicBool]>,
    /// All current claims. A command that changes keys of a claimed slot without waiting must mark the claim.
    claims: Mutex<Vec<Arc<Claim>>>,
}

/// The part of a claim that commands on all slots can mark.
#[derive(Debug)]
struct Claim {
    slots: Box<[u16]>,
    /// A command on all slots, or a script that did not declare its keys, may have changed a key of these slots.
    is_disturbed: AtomicBool,
}

impl Default for SlotsInTransfer {
    fn default() -> SlotsInTransfer {
        SlotsInTransfer {
            count: AtomicU32::new(0),
            slots: (0..SLOT_COUNT).map(|_| AtomicBool::new(false)).collect(),
            claims: Mutex::default(),
        }
    }
}

impl SlotsInTransfer {
    /// Adds distinct `slots` until the claim is dropped. The caller holds their locks, and
    /// [`SlotsInTransfer::any_of`] was false for them.
    pub fn begin(self: &Arc<Self>, slots: &[u16]) -> SlotClaim {
        for slot in slots {
            let before = self.slots[usize::from(*slot)].swap(true, Ordering::Relaxed);
            assert!(!before, "a slot is in one transfer at a time");
        }
        self.count.fetch_add(slots.len() as u32, Ordering::Relaxed);
        let claim = Arc::new(Claim {
            slots: slots.into(),
            is_disturbed: AtomicBool::new(false),
        });
        self.claims.lock().push(claim.clone());
        SlotClaim {
            all: self.clone(),
            claim,
        }
    }

    /// Like `begin`, for a caller that only makes writers wait, and never asks whether keys have changed.
    pub fn hold(self: &Arc<Self>, slots: &[u16]) -> SlotClaim {
        let held = self.begin(slots);
        let mut claims = self.claims.lock();
        claims.retain(|claim| !Arc::ptr_eq(claim, &held.claim));
        held
    }

    /// Marks the claims on slots for which `covers` is true, as keys in them have changed. The caller holds their
    /// locks.
    pub fn note_change(&self, covers: impl Fn(u16) -> bool) {
        if !self.any() {
            return;
        }
        for claim in &*self.claims.lock() {
            if claim.slots.iter().any(|slot| covers(*slot)) {
                claim.is_disturbed.store(true, Ordering::Relaxed);
            }
        }
    }

    /// Whether any slot may be in transfer.
    #[inline]
    pub fn any(&self) -> bool {
        self.count.load(Ordering::Relaxed) != 0
    }

    /// Whether one of `slots` is in transfer. The caller holds their locks.
    pub fn any_of(&self, slots: &[u16]) -> bool {
        let is_in = |slot: &u16| self.slots[usize::from(*slot)].load(Ordering::Relaxed);
        self.any() && slots.iter().any(is_in)
    }
}

/// Keeps slots in transfer until it is dropped.
#[derive(Debug)]
pub struct SlotClaim {
    all: Arc<SlotsInTransfer>,
    claim: Arc<Claim>,
}

impl SlotClaim {
    /// The slots, in the order they were given.
    pub fn slots(&self) -> &[u16] {
        &self.claim.slots
    }

    /// Whether keys of the slots may have changed since they were claimed. The caller holds the slot locks.
    pub fn is_disturbed(&self) -> bool {
        self.claim.is_disturbed.load(Ordering::Relaxed)
    }
}

impl Drop for SlotClaim {
    fn drop(&mut self) {
        let mut claims = self.all.claims.lock();
        claims.retain(|claim| !Arc::ptr_eq(claim, &self.claim));
        for slot in self.slots() {
            self.all.slots[usize::from(*slot)].store(false, Ordering::Relaxed);
        }
        self.all
            .count
            .fetch_sub(self.slots().len() as u32, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_in_transfer_while_claimed() {
        let slots = Arc::new(SlotsInTransfer::default());
        assert!(!slots.any_of(&[7, 9]));
        let first = slots.begin(&[7, 16383]);
        let second = slots.begin(&[8]);
        assert!(slots.any_of(&[6, 7]) && slots.any_of(&[16383]) && slots.any_of(&[8]));
        assert!(!slots.any_of(&[6, 9]) && !slots.any_of(&[]));
        assert_eq!(first.slots(), [7, 16383]);
        slots.note_change(|slot| slot == 9);
        assert!(!first.is_disturbed() && !second.is_disturbed());
        slots.note_change(|slot| slot == 7);
        assert!(first.is_disturbed() && !second.is_disturbed());
        drop(first);
        assert!(!slots.any_of(&[7, 16383]) && slots.any_of(&[8]));
        drop(second);
        assert!(!slots.any_of(&[8]));
    }
}
