//! Sections: slots that stay locked over several views, so that other clients see them as one step.
//!
//! What Redis runs in one go is often more than one command: the requests of one packet, or a push and the pop of the
//! client that was blocked on it. Here each command is a transaction of its own, so that a crash keeps all that were
//! committed, and a section around them keeps other clients out.
//!
//! ```text
//!   lock slots
//!     view . keep readers out . commit      view . commit      view . commit
//!   let readers in, unlock
//! ```
//!
//! Lock-free readers are kept out from the first commit on. A section for reading only keeps writers out, and many
//! threads may have one of the same slot at a time. If one of its reads needs the slot exclusively, the section is upgraded.
//!
//! A thread that has a section must not wait for another slot without a limit: the thread that has that slot may wait
//! for one of this section.

use smallvec::SmallVec;
use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use super::uncounted::{UncountedCommit, UncountedCommits};
use super::{Keyspace, Worker};
use crate::store::locks::slot::Slots;
use crate::store::locks::{Held, Holder, Lent, Locks};
use crate::sync::{WriteGuard, waiting};

/// The pause between two attempts to lock a slot.
const PAUSE: Duration = Duration::from_micros(20);

/// Slots that stay locked for several views of one thread.
pub struct Section<'a> {
    // Dropped in this order: first lock-free readers may enter, then DBSIZE counts again, then writers may enter.
    odd: RefCell<SmallVec<WriteGuard<'a>, 1>>,
    uncounted: RefCell<Option<UncountedCommit<'a>>>,
    locks: RefCell<Locks<'a>>,
    is_closed: Cell<bool>,
    may_write: bool,
    is_upgraded: bool,
    /// One of the slots, mostly the only one.
    first: u16,
    slots: &'a Slots,
    all_uncounted: &'a UncountedCommits,
    /// The thread's number, for announcing uncounted commits.
    number: usize,
}

impl Keyspace {
    /// Begins a section with slots that are locked for writing.
    #[inline]
    pub fn section<'a>(&'a self, locks: Locks<'a>, worker: &Worker) -> Section<'a> {
        assert!(locks.are_exclusive(), "they are locked");
        self.section_of(locks, worker, true)
    }

    /// Begins a section for reading one slot; `None` if a writer keeps the slot for longer than `wait_max`.
    #[inline]
    pub fn reading_section(
        &self,
        slot: u16,
        worker: &Worker,
        wait_max: Duration,
    ) -> Option<Section<'_>> {
        self.slots().at(slot).yield_to_upgrade(wait_max)?;
        let locks = self.slots().read_within(slot, wait_max)?;
        Some(self.section_of(locks, worker, false))
    }

    #[inline]
    fn section_of<'a>(&'a self, locks: Locks<'a>, worker: &Worker, may_write: bool) -> Section<'a> {
        Section {
            odd: RefCell::default(),
            uncounted: RefCell::default(),
            first: locks.first(),
            locks: RefCell::new(locks),
            is_closed: Cell::new(false),
            may_write,
            is_upgraded: false,
            slots: self.slots(),
            all_uncounted: self.uncounted_commits(),
            number: worker.trash_list,
        }
    }
}

impl Section<'_> {
    /// The locks for a view, which must end before the section does.
    #[inline]
    pub fn lend(&self) -> Locks<'_> {
        let lent = Lent {
            first: self.first,
            may_write: self.may_write,
            holder: self,
        };
        Locks::new(self.slots, Held::Section(lent))
    }

    /// Whether views of this section may write.
    #[inline]
    pub fn may_write(&self) -> bool {
        self.may_write
    }

    /// Makes a section for reading exclusive, and lets no writer in between; `None` if other readers stay for longer than `wait_max`.
    ///
    /// Other sections may be amid their reads, and wait for an upgrade too. So this one may only delete expired keys and fields.
    pub fn upgrade(mut self: Box<Self>, wait_max: Duration) -> Option<Box<Self>> {
        (self.may_write, self.is_upgraded) = (true, true);
        let is_locked = self.locks.get_mut().upgrade(Instant::now() + wait_max);
        is_locked.then_some(self)
    }

    /// Whether the section has begun as one for reading. No write command may run in it.
    #[inline]
    pub fn is_for_reads(&self) -> bool {
        !self.may_write || self.is_upgraded
    }

    /// Whether the section has all of these slots.
    #[inline]
    pub fn covers(&self, slots: &[u16]) -> bool {
        let is_covered = |slot: &u16| *slot == self.first || Holder::covers(self, *slot);
        slots.iter().all(is_covered)
    }

    /// Locks these slots as well; whether the section has them now. Gives up after `wait_max`, as the threads that
    /// have them may wait for this section.
    pub fn extend(&self, slots: &[u16], wait_max: Duration) -> bool {
        let mut until = None;
        for slot in slots {
            while !self.covers(&[*slot]) && !self.try_extend(Some(*slot)) {
                if Instant::now() >= *until.get_or_insert_with(|| Instant::now() + wait_max) {
                    return false;
                }
                waiting::counted(|| std::thread::sleep(PAUSE));
            }
        }
        true
    }
}

impl Holder for Section<'_> {
    fn covers(&self, slot: u16) -> bool {
        self.locks.borrow().covers(slot)
    }

    fn covers_all(&self) -> bool {
        self.locks.borrow().all()
    }

    fn for_each_slot(&self, visit: &dyn Fn(u16)) {
        self.locks.borrow().for_each_slot(visit);
    }

    fn close(&self) {
        if !self.is_closed.replace(true) {
            let uncounted = self.all_uncounted.begin(self.number);
            *self.uncounted.borrow_mut() = Some(uncounted);
            self.locks.borrow().write_all(&mut self.odd.borrow_mut());
        }
    }

    fn try_extend(&self, slot: Option<u16>) -> bool {
        let (mut added, mut locks) = (SmallVec::new(), self.locks.borrow_mut());
        let is_covered = self.may_write && locks.try_extend(slot, &mut added);
        if is_covered && self.is_closed.get() {
            locks.write_each(&added, &mut self.odd.borrow_mut());
        }
        is_covered
    }
}
