//! Locking several slots, and the right of way.
//!
//! Threads lock slots in ascending order, so they do not wait for each other in a circle. A thread that finds out too
//! late that it needs a lower slot normally undoes its work and begins again. If its work cannot be undone, it takes
//! the *right of way* before any slot, and may then wait for slots in any order. One thread has it at a time.
//!
//! Others must not keep that thread from a slot while they wait for one of its slots:
//!
//! - A thread that locks all slots has the right of way while it collects the locks.
//! - A thread that locks several slots first tries without the right of way. If it finds a slot locked while another thread has the right
//!   of way, it releases its slots and waits until it gets the right of way itself.
//!
//! A circular wait is still possible, if a thread takes the right of way just after another thread has checked for it. The wait ends when
//! the attempt of that other thread times out. A thread whose attempt fails releases its slots, but keeps its
//! [place in the queue](super::turn).

use parking_lot::ReentrantMutexGuard;
use std::cell::LazyCell;
use std::time::{Duration, Instant};

use super::Held;
use super::slot::{ExclusiveGuard, Slots};
use crate::store::SLOTS;
use crate::sync::waiting;

/// The right to wait for slots in any order. A thread may take it repeatedly.
#[must_use = "the thread has the right as long as this lives"]
pub struct RightOfWay<'a> {
    _held: ReentrantMutexGuard<'a, ()>,
}

impl Slots {
    /// Takes the right of way if it becomes free in time.
    pub(in crate::store) fn right_of_way_until(
        &self,
        until: impl FnOnce() -> Instant,
    ) -> Option<RightOfWay<'_>> {
        let wait = || waiting::counted(|| self.right_of_way.try_lock_until(until()));
        let held = self.right_of_way.try_lock().or_else(wait)?;
        Some(RightOfWay { _held: held })
    }

    pub(super) fn lock_several_within(
        &self,
        slots: &[u16],
        wait_max: Duration,
    ) -> Option<Held<'_>> {
        assert!(slots.is_sorted_by(|a, b| a < b), "slots ascend");
        // The clock is read only if there is something to wait for.
        let until = LazyCell::new(|| Instant::now() + wait_max);
        let mut right = None;
        let mut held = Vec::with_capacity(slots.len());
        while let Some(&number) = slots.get(held.len()) {
            let slot = self.at(number);
            if let Some(lock) = slot.try_lock(&self.stripes) {
                held.push((number, lock));
            } else if right.is_none() && !held.is_empty() && self.right_of_way.is_locked() {
                held.clear();
                right = Some(self.right_of_way_until(|| *until)?);
            } else {
                held.push((number, slot.try_lock_until(&self.stripes, || *until)?));
            }
        }
        Some(Held::Some(held))
    }

    pub(super) fn lock_all_within(&self, wait_max: Duration) -> Option<Held<'_>> {
        let until = LazyCell::new(|| Instant::now() + wait_max);
        let _right = self.right_of_way_until(|| *until)?;
        let mut locks = Vec::with_capacity(SLOTS);
        for slot in self.iter() {
            locks.push(slot.try_lock_until(&self.stripes, || *until)?);
        }
        Some(Held::All { _locks: locks })
    }
}

/// Slots that were locked in any order. To find or add one takes constant time.
pub(in crate::store) struct Grown<'a> {
    /// One bit for each slot.
    bits: [u64; SLOTS / 64],
    locks: Vec<(u16, ExclusiveGuard<'a>)>,
}

impl<'a> Grown<'a> {
    pub(super) fn new(locks: Vec<(u16, ExclusiveGuard<'a>)>) -> Box<Grown<'a>> {
        let bits = [0; SLOTS / 64];
        let mut grown = Box::new(Grown { bits, locks });
        grown.mark_from(0);
        grown
    }

    pub(super) fn covers(&self, slot: u16) -> bool {
        self.bits[usize::from(slot / 64)] >> (slot % 64) & 1 == 1
    }

    /// The slots and their locks, in the order in which they were locked.
    pub(super) fn locks(&self) -> &[(u16, ExclusiveGuard<'a>)] {
        &self.locks
    }

    /// Locks those of the distinct slots `wanted` that are missing, without waiting: all of them or none.
    pub(super) fn try_add(&mut self, slots: &'a Slots, wanted: impl Iterator<Item = u16>) -> bool {
        let before = self.locks.len();
        for slot in wanted {
            if self.covers(slot) {
                continue;
            }
            let Some(lock) = slots.at(slot).try_lock(&slots.stripes) else {
                self.locks.truncate(before);
                return false;
            };
            self.locks.push((slot, lock));
        }
        self.mark_from(before);
        true
    }

    fn mark_from(&mut self, index: usize) {
        for (slot, _) in &self.locks[index..] {
            self.bits[usize::from(slot / 64)] |= 1 << (slot % 64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Access;
    use smallvec::SmallVec;

    const LONG: Duration = Duration::from_secs(600);

    /// The other thread would lock slot 3 and wait for slot 9, while this one has 9 and waits for 3.
    #[test]
    fn whoever_has_the_right_of_way_gets_a_lower_slot() {
        let slots = Slots::new();
        let others: [fn(&Slots); 4] = [
            |slots| drop(slots.lock(Access::All)),
            |slots| drop(slots.lock(Access::Slots(&[3, 9]))),
            |slots| drop(slots.lock_within(Access::All, LONG).unwrap()),
            |slots| drop(slots.lock_within(Access::Slots(&[3, 9]), LONG).unwrap()),
        ];
        for other in others {
            std::thread::scope(|scope| {
                let _right = slots.right_of_way_until(Instant::now).unwrap();
                let mut locks = slots.lock(Access::Slots(&[9]));
                scope.spawn(|| other(&slots));
                // Only makes it likely that the other thread comes first.
                std::thread::sleep(Duration::from_millis(20));
                let began = Instant::now();
                while !locks.try_extend(Some(3), &mut SmallVec::new()) {
                    assert!(began.elapsed() < LONG / 10, "they wait for each other");
                    std::thread::yield_now();
                }
            });
        }
    }
}
