//! For each slot, a lower bound for the expiry times of its keys. The bounds are kept only in memory, and start at zero.
//!
//! A pass of the expiry cycle first sets its slot's bound to "never", and then lowers it to each expiry time that it finds. A writer lowers
//! the bound before it gives a key an earlier expiry. Both the first step of the pass and the writer hold the slot's lock. So either the
//! pass sees the writer's key, or the writer's bound is kept.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use crate::store::SLOTS;

const NEVER: u32 = u32::MAX;

/// Unix seconds, rounded down.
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

    /// Sets the time to "never". The caller has locked the slot exclusively.
    pub(in crate::store) fn clear(&self, slot: u16) {
        self.0[usize::from(slot)].store(NEVER, Relaxed);
    }

    /// Notes that a key of the slot expires at `at_ms`.
    #[inline]
    pub(in crate::store) fn lower(&self, slot: u16, at_ms: u64) {
        // Read first: the bound is usually lower already, and then the cache line stays shared.
        if !self.is_due(slot, at_ms) {
            self.0[usize::from(slot)].fetch_min(seconds(at_ms), Relaxed);
        }
    }

    /// Has the cycle look at all slots again.
    pub(in crate::store) fn reset(&self) {
        self.0.iter().for_each(|due| due.store(0, Relaxed));
    }
}
