//! Keeps a lower bound for each slot: no key of the slot expires before that time. The bounds are kept only in memory, and start at zero.
//!
//! When the expiry cycle begins to scan a slot, it sets the slot's bound to "never". It then lowers the bound to each expiry time that it
//! finds. A writer lowers the bound before it gives a key an earlier expiry time. The reset to "never" and the writer both hold the slot's
//! lock, so one of them comes first. If the writer comes first, the scan sees its key. Otherwise the writer's bound stays in place.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use crate::store::SLOTS;

const NEVER: u32 = u32::MAX;

/// For each slot, the earliest time at which one of its keys may expire. The times are Unix seconds, rounded down.
pub(in crate::store) struct KeyDues(Box<[AtomicU32]>);

fn seconds(unix_ms: u64) -> u32 {
    (unix_ms / 1000).min(u64::from(NEVER - 1)) as u32
}

impl KeyDues {
    pub(in crate::store) fn new() -> KeyDues {
        KeyDues((0..SLOTS).map(|_| AtomicU32::new(0)).collect())
    }

    #[inline]
    pub(in crate::store) fn is_due(&self, slot: u16, now_ms: u64) -> bool {
        self.0[usize::from(slot)].load(Relaxed) <= seconds(now_ms)
    }

    pub(in crate::store) fn first_due(
        &self,
        mut slots: RangeInclusive<u16>,
        now_ms: u64,
    ) -> Option<u16> {
        slots.find(|slot| self.is_due(*slot, now_ms))
    }

    /// Sets the slot's earliest expiry time to "never". The caller must have locked the slot exclusively.
    pub(in crate::store) fn clear(&self, slot: u16) {
        self.0[usize::from(slot)].store(NEVER, Relaxed);
    }

    /// Notes that a key of the slot expires at `at_ms`.
    #[inline]
    pub(in crate::store) fn lower(&self, slot: u16, at_ms: u64) {
        // Read the bound before writing it. Usually it is low enough already, and without a write the processor cores can keep sharing the
        // cache line.
        if !self.is_due(slot, at_ms) {
            self.0[usize::from(slot)].fetch_min(seconds(at_ms), Relaxed);
        }
    }

    /// Marks every slot as possibly having expired keys, so that the expiry cycle scans all slots again.
    pub(in crate::store) fn reset(&self) {
        self.0.iter().for_each(|due| due.store(0, Relaxed));
    }
}
