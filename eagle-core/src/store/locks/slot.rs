//! The slots' locks, and the sequence words of their lock-free readers.
//!
//! A slot is locked in all databases at once, so that a command on two databases (MOVE, COPY) needs one lock. Slots
//! are locked in ascending order; a slot that is added later ([`Locks::try_extend`]) is not waited for, except by
//! the thread that has the [right of way](super::several).
//!
//! Single keys are read without a lock. Only a run of reads of one slot takes one for reading
//! ([`Section`](crate::store::Section)), which many threads can have at a time.

use parking_lot::{ReentrantMutex, RwLockReadGuard, RwLockWriteGuard};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::sharing::{Sharing, Stripes};
use super::upgradable::UpgradableLock;
use super::{Access, Held, Locks};
use crate::store::SLOTS;
use crate::store::hashed_key::HashedKey;
use crate::sync::lock_queue::{LockQueue, PATIENCE};
use crate::sync::primitive::spin_loop;
use crate::sync::{ReadStamp, SlotSeq, prefetch, waiting};

/// How often a reader looks at an odd sequence word before it waits for the lock instead.
const SPINS_MAX: u32 = 64;

/// A slot's lock, taken for writing.
pub(in crate::store) type ExclusiveGuard<'a> = RwLockWriteGuard<'a, ()>;

/// Aligned, so that one prefetch brings all of it.
#[derive(Default)]
#[repr(align(32))]
pub(in crate::store) struct Slot {
    lock: UpgradableLock,
    pub(in crate::store) sharing: Sharing,
    pub(in crate::store) seq: SlotSeq,
}

#[cfg(not(loom))]
const _: () = assert!(size_of::<Slot>() == 32);

impl Slot {
    pub(super) fn is_locked(&self) -> bool {
        self.lock.is_locked()
    }

    /// Locks the slot exclusively.
    #[inline]
    pub(super) fn lock<'a>(&'a self, stripes: &Stripes) -> ExclusiveGuard<'a> {
        let wait = || waiting::counted(|| self.lock.write());
        let held = self.lock.try_write().unwrap_or_else(wait);
        self.end_sharing(stripes);
        held
    }

    /// Locks the slot exclusively if it is free.
    #[inline]
    pub(in crate::store) fn try_lock<'a>(
        &'a self,
        stripes: &Stripes,
    ) -> Option<ExclusiveGuard<'a>> {
        let held = self.lock.try_write()?;
        self.end_sharing(stripes);
        Some(held)
    }

    /// Locks the slot exclusively if it becomes free in time.
    #[inline]
    pub(super) fn try_lock_until<'a>(
        &'a self,
        stripes: &Stripes,
        until: impl FnOnce() -> Instant,
    ) -> Option<ExclusiveGuard<'a>> {
        let held = self
            .lock
            .try_write()
            .or_else(|| waiting::counted(|| self.lock.try_write_until(until())))?;
        self.end_sharing(stripes);
        Some(held)
    }

    /// Ends sharing, if the slot is shared. The caller has the lock.
    #[inline]
    fn end_sharing(&self, stripes: &Stripes) {
        if self.sharing.bias.is_on() {
            self.end_sharing_now(stripes);
        }
    }

    /// The sequence word did not count the changes made while the slot was shared. They are now counted as one, so
    /// that a reader who read meanwhile does not take the slot for unchanged.
    #[cold]
    fn end_sharing_now(&self, stripes: &Stripes) {
        self.seq.begin_change();
        self.sharing.end(stripes);
        self.seq.end_change();
    }

    /// Locks the slot for reading. A thread may do so repeatedly.
    pub(in crate::store) fn try_read_until<'a>(
        &'a self,
        stripes: &Stripes,
        until: impl Fn() -> Instant,
    ) -> Option<RwLockReadGuard<'a, ()>> {
        let held = self
            .lock
            .try_read_recursive()
            .or_else(|| waiting::counted(|| self.lock.try_read_until(until())))?;
        if !self.sharing.bias.is_on() {
            return Some(held);
        }
        // Writers of a shared slot do not take its lock. Only an exclusive lock ends sharing.
        drop(held);
        let alone = self.try_lock_until(stripes, until)?;
        Some(RwLockWriteGuard::downgrade(alone))
    }

    /// Upgrades a lock for reading. Only a writer can begin sharing, so the slot is not shared.
    pub(super) fn upgrade(
        &self,
        reading: RwLockReadGuard<'_, ()>,
        until: Instant,
    ) -> Option<ExclusiveGuard<'_>> {
        waiting::counted(|| self.lock.upgrade(reading, until))
    }

    /// Lets a pending upgrade go first, which new readers could else delay for ever; `None` if it takes longer than `wait_max`.
    #[inline]
    pub(in crate::store) fn yield_to_upgrade(&self, wait_max: Duration) -> Option<()> {
        if !self.lock.has_upgrades() {
            return Some(());
        }
        waiting::counted(|| self.lock.try_read_until(Instant::now() + wait_max)).map(drop)
    }

    /// Locks the slot exclusively but leaves it shared, for a short look at what writers of single keys do not
    /// change; `None` if it is locked.
    #[inline]
    pub(in crate::store) fn try_still(&self) -> Option<ExclusiveGuard<'_>> {
        self.lock.try_write()
    }

    /// Locks the slot exclusively if it is free and not shared. Waits for nothing.
    #[inline]
    fn try_lock_unshared(&self) -> Option<ExclusiveGuard<'_>> {
        // The first test keeps writers of a shared slot from its lock's cache line.
        let is_shared = || self.sharing.bias.is_on();
        if is_shared() {
            return None;
        }
        self.lock.try_write().filter(|_| !is_shared())
    }

    /// Locks the slot exclusively for a group commit, if it is free and has no other writers.
    #[inline]
    pub(in crate::store) fn try_lock_for_group(
        &self,
        stripes: &Stripes,
    ) -> Option<ExclusiveGuard<'_>> {
        self.try_lock_unshared()
            .or_else(|| self.take_from_sharing(stripes))
    }

    #[cold]
    fn take_from_sharing(&self, stripes: &Stripes) -> Option<ExclusiveGuard<'_>> {
        if !self.sharing.bias.is_on() || !self.sharing.yields_to_group() {
            return None;
        }
        self.try_lock(stripes).inspect(|_| self.sharing.forgive())
    }

    /// Makes the slot shared; `None` if another writer keeps it locked for longer than `wait_max`.
    #[cold]
    pub(in crate::store) fn begin_sharing(&self, wait_max: Duration) -> Option<()> {
        let _alone = waiting::counted(|| self.lock.try_write_until(Instant::now() + wait_max))?;
        // The sequence word does not count changes in a shared slot: count one now for all of them.
        self.seq.begin_change();
        self.seq.end_change();
        self.sharing.bias.begin();
        Some(())
    }

    /// Waits until readers may enter, at most for `wait_max`.
    #[cold]
    fn wait_for_stamp(&self, wait_max: Duration) -> Option<ReadStamp> {
        let until = Instant::now() + wait_max;
        loop {
            if let Some(stamp) = self.seq.read_begin() {
                return Some(stamp);
            }
            drop(waiting::counted(|| self.lock.try_read_until(until))?);
        }
    }
}

/// The locks and sequence words of all slots.
pub(in crate::store) struct Slots {
    each: Box<[Slot]>,
    pub(in crate::store) stripes: Stripes,
    pub(super) right_of_way: ReentrantMutex<()>,
    pub(in crate::store) queue: Arc<LockQueue>,
}

impl Slots {
    /// Slots without locks.
    pub(in crate::store) fn new() -> Slots {
        Slots {
            each: (0..SLOTS).map(|_| Slot::default()).collect(),
            stripes: Stripes::new(),
            right_of_way: ReentrantMutex::new(()),
            queue: LockQueue::new(),
        }
    }

    /// One slot.
    #[inline]
    pub(in crate::store) fn at(&self, slot: u16) -> &Slot {
        &self.each[usize::from(slot)]
    }

    /// All slots in their order.
    pub(in crate::store) fn iter(&self) -> impl Iterator<Item = &Slot> {
        self.each.iter()
    }

    /// Locks nothing.
    #[inline]
    pub(in crate::store) fn none(&self) -> Locks<'_> {
        Locks::new(self, Held::None)
    }

    /// Takes the locks that `access` asks for.
    pub(in crate::store) fn lock(&self, access: Access<'_>) -> Locks<'_> {
        let held = match access {
            Access::LockFree => Held::None,
            Access::Slots(&[slot]) => Held::One(slot, self.at(slot).lock(&self.stripes)),
            _ => return self.lock_queued(access, None).expect("there is no limit"),
        };
        Locks::new(self, held)
    }

    /// Brings a slot's lock and sequence word into the cache.
    #[inline]
    pub(in crate::store) fn prefetch(&self, slot: u16) {
        prefetch(self.at(slot));
    }

    /// Begins a lock-free read of a slot; waits while readers are kept out.
    #[inline]
    pub(in crate::store) fn stamp(&self, slot: u16) -> ReadStamp {
        let slot = self.at(slot);
        loop {
            for _ in 0..SPINS_MAX {
                if let Some(stamp) = slot.seq.read_begin() {
                    return stamp;
                }
                spin_loop();
            }
            // The writer may have been preempted: sleep until it releases the slot.
            drop(waiting::counted(|| slot.lock.read()));
        }
    }

    /// Like [`Slots::stamp`], but waits no longer than this.
    #[inline]
    pub(in crate::store) fn stamp_within(
        &self,
        slot: u16,
        wait_max: Duration,
    ) -> Option<ReadStamp> {
        let slot = self.at(slot);
        if let Some(stamp) = slot.seq.read_begin() {
            return Some(stamp);
        }
        slot.wait_for_stamp(wait_max)
    }

    /// Like [`Slots::lock`], but waits no longer than this.
    #[inline]
    pub(in crate::store) fn lock_within(
        &self,
        access: Access<'_>,
        wait_max: Duration,
    ) -> Option<Locks<'_>> {
        // Use the lock queue only for a long wait for several slots. A thread that needs only one slot can simply wait for that slot's
        // lock.
        match !matches!(access, Access::Slots([_])) && wait_max > PATIENCE {
            true => self.lock_queued(access, Instant::now().checked_add(wait_max)),
            false => self.attempt(access, wait_max),
        }
    }

    /// Tries once to lock all slots of `access` within `wait_max`. If that fails, returns `None` and holds no lock.
    #[inline]
    pub(super) fn attempt(&self, access: Access<'_>, wait_max: Duration) -> Option<Locks<'_>> {
        let held = match access {
            Access::LockFree => Held::None,
            Access::Slots(&[slot]) => {
                let until = || Instant::now() + wait_max;
                Held::One(slot, self.at(slot).try_lock_until(&self.stripes, until)?)
            }
            Access::Slots(slots) => self.lock_several_within(slots, wait_max)?,
            Access::All => self.lock_all_within(wait_max)?,
        };
        Some(Locks::new(self, held))
    }

    /// Locks the slot of one key for a change of this key only: its stripe if the slot is shared, else the slot
    /// exclusively.
    #[inline(always)]
    pub(in crate::store) fn lock_key_within(
        &self,
        key: &HashedKey<'_>,
        wait_max: Duration,
    ) -> Option<Locks<'_>> {
        match self.at(key.slot()).try_lock_unshared() {
            Some(held) => Some(Locks::new(self, Held::One(key.slot(), held))),
            None => self.lock_contended_key(key, wait_max),
        }
    }

    #[inline(never)]
    fn lock_contended_key(&self, key: &HashedKey<'_>, wait_max: Duration) -> Option<Locks<'_>> {
        let slot = self.at(key.slot());
        if !slot.sharing.bias.is_on() {
            if let Some(held) = slot.try_lock(&self.stripes) {
                return Some(Locks::new(self, Held::One(key.slot(), held)));
            }
            if slot.sharing.meet() {
                slot.begin_sharing(wait_max)?;
            }
        }
        if slot.sharing.bias.is_on() {
            let stripe = self.stripes.of(key);
            let stripe = stripe
                .try_lock()
                .or_else(|| waiting::counted(|| stripe.try_lock_for(wait_max)))?;
            if slot.sharing.bias.is_on() {
                return Some(Locks::new(self, Held::Shared(key.slot(), stripe)));
            }
        }
        self.lock_within(Access::Slots(&[key.slot()]), wait_max)
    }

    /// Locks a slot for reading. Returns `None` if a writer holds the lock for longer than `wait_max`. If `wait_max` is zero, also returns
    /// `None` if a waiting request has claimed the slot. Without that rule, overlapping readers could starve a writer.
    pub(in crate::store) fn read_within(&self, slot: u16, wait_max: Duration) -> Option<Locks<'_>> {
        if wait_max.is_zero() && self.queue.must_yield(None, &[slot], Instant::now) {
            return None;
        }
        let until = || Instant::now() + wait_max;
        let held = self.at(slot).try_read_until(&self.stripes, until)?;
        Some(Locks::new(self, Held::Reading(slot, held)))
    }

    /// Whether the slot has not changed since `stamp`, so that what was read is one state of it.
    #[inline]
    pub(in crate::store) fn validate(&self, slot: u16, stamp: ReadStamp) -> bool {
        self.at(slot).seq.read_validate(stamp)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use smallvec::SmallVec;

    #[test]
    fn a_transaction_keeps_readers_out_until_it_ends() {
        let slots = Slots::new();
        let stamp = slots.stamp(5);
        assert!(slots.validate(5, stamp));
        let locks = slots.lock(Access::Slots(&[5]));
        let mut odd = SmallVec::new();
        locks.write_all(&mut odd);
        assert!(!slots.validate(5, stamp));
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| slots.stamp(5));
            drop(odd);
            drop(locks);
            assert_ne!(reader.join().unwrap(), stamp);
        });
    }

    #[test]
    fn readers_who_keep_writers_away_end_the_sharing() {
        let slots = Slots::new();
        let until = || Instant::now() + Duration::from_secs(60);
        slots.share(5);
        let first = slots.at(5).try_read_until(&slots.stripes, until).unwrap();
        let second = slots.at(5).try_read_until(&slots.stripes, until).unwrap();
        assert!(!slots.is_shared(5));
        assert!(slots.at(5).try_lock(&slots.stripes).is_none());
        drop((first, second));
        assert!(slots.at(5).try_lock(&slots.stripes).is_some());
    }

    #[test]
    fn a_slot_that_was_shared_by_chance_returns_to_the_groups() {
        let slots = Slots::new();
        slots.share(5);
        let is_refused = |_: &u8| slots.at(5).try_lock_for_group(&slots.stripes).is_none();
        let refused = (0..u8::MAX).take_while(is_refused).count();
        assert_eq!(
            refused,
            usize::from(super::super::sharing::GROUPS_REFUSED_MAX)
        );
        assert!(!slots.is_shared(5));
        assert!(
            slots.at(5).sharing.meet(),
            "a hot slot is shared again at once"
        );
    }

    #[test]
    #[should_panic(expected = "slots ascend")]
    fn slots_in_disorder_are_a_bug() {
        let slots = Slots::new();
        let _ = slots.lock(Access::Slots(&[2, 1]));
    }
}
