//! The locks that a view has on its slots.

pub(super) mod duty;
pub(super) mod several;
pub(super) mod sharing;
pub(super) mod slot;
pub(super) mod turn;
mod upgradable;

use parking_lot::{MutexGuard, RwLockReadGuard};
use smallvec::SmallVec;
use std::time::Instant;

use super::{PREFETCH_MAX, SLOTS};
use crate::sync::WriteGuard;
use several::Grown;
use slot::{ExclusiveGuard, Slots};

/// Which hash slots a view may touch, and how.
#[derive(Clone, Copy, Debug)]
pub enum Access<'s> {
    /// No lock; reads only. Each call is atomic by itself; two calls may see different states.
    LockFree,
    /// These slots, ascending and distinct, locked exclusively for the life of the view.
    Slots(&'s [u16]),
    /// All slots (FLUSHALL, SWAPDB, multi-database work).
    All,
}

/// The locks behind a [`Locks`].
// With a shorter tag, each move copies unaligned bytes, and waits for the stores before it.
#[repr(u64)]
pub(super) enum Held<'a> {
    None,
    /// The slot is locked by a writer, or by a snapshot's walk, which lends it to a view that only reads.
    Lent(u16),
    /// Locked by a section, which outlives the view.
    Section(Lent<'a>),
    One(u16, ExclusiveGuard<'a>),
    /// Locked for reading: others may read the slot, and nobody writes.
    Reading(u16, RwLockReadGuard<'a, ()>),
    /// The stripe of one key is locked: others may change other keys of the slot.
    Shared(
        u16,
        #[expect(dead_code, reason = "held")] MutexGuard<'a, ()>,
    ),
    /// A `Vec`, since a `SmallVec` cannot be borrowed for a shorter lifetime (it is invariant).
    Some(Vec<(u16, ExclusiveGuard<'a>)>),
    /// Slots were added after the first ones.
    Grown(Box<Grown<'a>>),
    /// The few slots of a group commit, in the order of its writes.
    Group(Vec<(u16, ExclusiveGuard<'a>)>),
    All {
        _locks: Vec<ExclusiveGuard<'a>>,
    },
}

/// Slots that a view has borrowed from a section.
#[derive(Clone, Copy)]
pub(super) struct Lent<'a> {
    /// One of the slots, mostly the only one.
    pub(super) first: u16,
    pub(super) may_write: bool,
    pub(super) holder: &'a dyn Holder,
}

/// The slots a view has locked; released on drop.
pub struct Locks<'a> {
    pub(super) slots: &'a Slots,
    held: Held<'a>,
}

impl<'a> Locks<'a> {
    #[inline]
    pub(super) fn new(slots: &'a Slots, held: Held<'a>) -> Locks<'a> {
        Locks { slots, held }
    }

    /// Moves the locks out, and leaves none.
    #[inline]
    pub(super) fn take(&mut self) -> Locks<'a> {
        Locks {
            slots: self.slots,
            held: std::mem::replace(&mut self.held, Held::None),
        }
    }

    /// Whether any slot is locked, so that the view reads without validation.
    #[inline]
    pub(super) fn any(&self) -> bool {
        !matches!(self.held, Held::None)
    }

    /// Whether the view may write.
    #[inline]
    pub(super) fn may_write(&self) -> bool {
        match &self.held {
            Held::None | Held::Reading(..) => false,
            Held::Section(lent) => lent.may_write,
            _ => true,
        }
    }

    /// Whether other writers may change other keys of the slot at the same time.
    #[inline]
    pub fn are_shared(&self) -> bool {
        matches!(self.held, Held::Shared(..))
    }

    /// Whether the view has slots locked for writing, and is the only writer there.
    #[inline]
    pub fn are_exclusive(&self) -> bool {
        self.may_write() && !self.are_shared()
    }

    /// Whether all slots are locked.
    pub(super) fn all(&self) -> bool {
        match &self.held {
            Held::All { .. } => true,
            Held::Grown(grown) => grown.locks().len() == SLOTS,
            Held::Section(lent) => lent.holder.covers_all(),
            _ => false,
        }
    }

    /// Whether this slot is locked.
    #[inline]
    pub(super) fn covers(&self, slot: u16) -> bool {
        match &self.held {
            Held::None => false,
            Held::Lent(only)
            | Held::One(only, _)
            | Held::Reading(only, _)
            | Held::Shared(only, _) => *only == slot,
            Held::Section(lent) => lent.first == slot || lent.holder.covers(slot),
            Held::Some(held) => held
                .binary_search_by_key(&slot, |(number, _)| *number)
                .is_ok(),
            Held::Grown(grown) => grown.covers(slot),
            Held::Group(held) => held.iter().rev().any(|(number, _)| *number == slot),
            Held::All { .. } => true,
        }
    }

    /// One of the slots; `u16::MAX` if none is locked.
    pub(super) fn first(&self) -> u16 {
        match &self.held {
            Held::None => u16::MAX,
            Held::All { .. } => 0,
            Held::Lent(only)
            | Held::One(only, _)
            | Held::Reading(only, _)
            | Held::Shared(only, _) => *only,
            Held::Section(lent) => lent.first,
            Held::Some(_) | Held::Grown(_) | Held::Group(_) => {
                self.listed().next().unwrap_or(u16::MAX)
            }
        }
    }

    /// Calls `visit` with each locked slot.
    pub(super) fn for_each_slot(&self, visit: &dyn Fn(u16)) {
        match &self.held {
            Held::None => {}
            Held::Lent(only)
            | Held::One(only, _)
            | Held::Reading(only, _)
            | Held::Shared(only, _) => visit(*only),
            Held::Section(lent) => lent.holder.for_each_slot(visit),
            Held::Some(_) | Held::Grown(_) | Held::Group(_) => self.listed().for_each(visit),
            Held::All { .. } => (0..SLOTS as u16).for_each(visit),
        }
    }

    /// The slots, if the locks are kept in a list.
    fn listed(&self) -> impl ExactSizeIterator<Item = u16> {
        let locks = match &self.held {
            Held::Some(locks) | Held::Group(locks) => &locks[..],
            Held::Grown(grown) => grown.locks(),
            _ => &[],
        };
        locks.iter().map(|(slot, _)| *slot)
    }

    /// Locks `slot`, or all slots if it is `None`, without waiting; whether they are locked now. Newly locked slots
    /// are added to `added`.
    pub(super) fn try_extend(&mut self, slot: Option<u16>, added: &mut SmallVec<u16, 2>) -> bool {
        self.held = match std::mem::replace(&mut self.held, Held::None) {
            Held::One(slot, lock) => Held::Grown(Grown::new(vec![(slot, lock)])),
            Held::Some(locks) | Held::Group(locks) => Held::Grown(Grown::new(locks)),
            other => other,
        };
        let grown = match &mut self.held {
            Held::Grown(grown) => grown,
            Held::Section(lent) => return lent.holder.try_extend(slot),
            _ => return self.all(),
        };
        let before = grown.locks().len();
        let wanted = match slot {
            Some(slot) => slot..=slot,
            None if before == SLOTS => return true,
            None => 0..=SLOTS as u16 - 1,
        };
        let is_covered = grown.try_add(self.slots, wanted);
        added.extend(grown.locks()[before..].iter().map(|(slot, _)| *slot));
        is_covered
    }

    /// [Upgrades](upgradable) a lock for reading. Returns false, with nothing locked, if other readers stay for too long.
    pub(super) fn upgrade(&mut self, until: Instant) -> bool {
        let Held::Reading(slot, reading) = std::mem::replace(&mut self.held, Held::None) else {
            unreachable!("only a lock for reading is upgraded")
        };
        if let Some(lock) = self.slots.at(slot).upgrade(reading, until) {
            self.held = Held::One(slot, lock);
        }
        self.any()
    }

    /// Whether these are the locks of one write, or of a group commit.
    #[inline]
    pub(super) fn may_group(&self) -> bool {
        matches!(self.held, Held::One(..) | Held::Group(_))
    }

    /// Adds the lock of another slot to locks that [may group](Locks::may_group).
    #[inline]
    pub(super) fn add_to_group(&mut self, slot: u16, lock: ExclusiveGuard<'a>) {
        if let Held::Group(held) = &mut self.held {
            return held.push((slot, lock));
        }
        let Held::One(first, first_lock) = std::mem::replace(&mut self.held, Held::None) else {
            unreachable!("a group begins with one slot")
        };
        let mut held = Vec::with_capacity(PREFETCH_MAX);
        held.extend([(first, first_lock), (slot, lock)]);
        self.held = Held::Group(held);
    }

    /// Keeps lock-free readers out of these slots until `odd` is dropped.
    pub(super) fn write_each(&self, slots: &[u16], odd: &mut SmallVec<WriteGuard<'a>, 1>) {
        for slot in slots {
            odd.push(self.slots.at(*slot).seq.write());
        }
    }

    /// Keeps lock-free readers out of all locked slots until `odd` is dropped. The slots of a section stay closed
    /// until the section ends, and `odd` stays empty.
    pub(super) fn write_all(&self, odd: &mut SmallVec<WriteGuard<'a>, 1>) {
        match &self.held {
            Held::None | Held::Lent(_) => {}
            Held::Section(lent) => lent.holder.close(),
            Held::Shared(..) | Held::Reading(..) => {
                unreachable!("the writer asks first whether it is alone")
            }
            Held::One(slot, _) => self.write_each(&[*slot], odd),
            Held::Some(_) | Held::Grown(_) | Held::Group(_) => {
                odd.extend(self.listed().map(|slot| self.slots.at(slot).seq.write()));
            }
            Held::All { .. } => odd.extend(self.slots.iter().map(|slot| slot.seq.write())),
        }
    }

    /// Marks the slots as changed, just before a change of a single store: reads of several keys notice it.
    #[inline]
    pub(super) fn begin_change(&self) {
        match &self.held {
            // The sequence word does not count changes in a shared slot.
            Held::None | Held::Lent(_) | Held::Reading(..) | Held::Shared(..) => {}
            // Other clients see a section as one step, so readers stay out until it ends.
            Held::Section(lent) => lent.holder.close(),
            Held::One(slot, _) => self.slots.at(*slot).seq.begin_change(),
            Held::Some(_) | Held::Grown(_) | Held::Group(_) => self
                .listed()
                .for_each(|slot| self.slots.at(slot).seq.begin_change()),
            Held::All { .. } => self.slots.iter().for_each(|slot| slot.seq.begin_change()),
        }
    }

    /// Ends what [`begin_change`](Locks::begin_change) began.
    #[inline]
    pub(super) fn end_change(&self) {
        match &self.held {
            Held::None
            | Held::Lent(_)
            | Held::Reading(..)
            | Held::Shared(..)
            | Held::Section(_) => {}
            Held::One(slot, _) => self.slots.at(*slot).seq.end_change(),
            Held::Some(_) | Held::Grown(_) | Held::Group(_) => self
                .listed()
                .for_each(|slot| self.slots.at(slot).seq.end_change()),
            Held::All { .. } => self.slots.iter().for_each(|slot| slot.seq.end_change()),
        }
    }

    /// Whether the slots belong to a section, which announces uncounted commits itself.
    #[inline]
    pub(super) fn are_of_section(&self) -> bool {
        matches!(self.held, Held::Section(_))
    }
}

/// What a view asks of the section that has lent it the slots.
pub(super) trait Holder {
    fn covers(&self, slot: u16) -> bool;
    fn covers_all(&self) -> bool;

    /// See [`Locks::for_each_slot`].
    fn for_each_slot(&self, visit: &dyn Fn(u16));
    /// Keeps lock-free readers out until the section ends.
    fn close(&self);
    /// Locks one more slot, or all if it is `None`, without waiting.
    fn try_extend(&self, slot: Option<u16>) -> bool;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_cover_what_was_asked() {
        let slots = Slots::new();
        let none = slots.lock(Access::LockFree);
        assert!(!none.any() && !none.covers(3));
        let one = slots.lock(Access::Slots(&[3]));
        assert!(one.any() && one.covers(3) && !one.covers(4) && !one.all());
        let two = slots.lock(Access::Slots(&[1, 7, 9]));
        assert!(two.covers(7) && two.covers(9) && !two.covers(8));
        assert_eq!(two.first(), 1);
        drop((one, two));
        let all = slots.lock(Access::All);
        assert!(all.all());
    }

    #[test]
    fn locks_are_extended_without_waiting() {
        let slots = Slots::new();
        let mut locks = slots.lock(Access::Slots(&[5, 9]));
        let other = slots.lock(Access::Slots(&[7]));
        let mut added: SmallVec<u16, 2> = SmallVec::new();
        assert!(locks.try_extend(Some(5), &mut added) && added.is_empty());
        assert!(locks.try_extend(Some(6), &mut added) && added[..] == [6]);
        assert!(locks.covers(5) && locks.covers(6) && locks.covers(9));
        assert!(!locks.try_extend(Some(7), &mut added) && !locks.covers(7));
        assert!(!locks.try_extend(None, &mut added) && !locks.all());
        // What was locked on the way was let go again.
        drop(slots.lock(Access::Slots(&[0, 6 + 2, 16383])));
        drop(other);
        assert!(locks.try_extend(None, &mut added) && locks.all());
        drop(locks);
        drop(slots.lock(Access::All));
    }
}
