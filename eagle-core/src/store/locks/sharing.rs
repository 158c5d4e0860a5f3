//! Sharing a slot: several writers change different keys of one slot at the same time.
//!
//! Normally a writer locks its slot exclusively. When many keys of one slot are hot, writers meet there, and the slot
//! becomes *shared*: each writer locks only the stripe of its key's hash. A writer of a shared slot may do one thing:
//! replace what one key holds by one store, as rule 1 of [`writer`](crate::store::blocks) has it. Two such changes
//! touch no word in common, neither in the table nor in their lanes' logs. Readers see each of them in one store, and
//! the slot's sequence word stays even.
//!
//! ```text
//!   exclusive  the slot's lock                   any change
//!   shared     the stripe of the key's hash      replaces one record, or one word of a value; allocates and frees blocks
//! ```
//!
//! Writers of a shared slot only read the slot's own words, so these stay in the caches of all processors; the
//! writers are not counted. [`Bias`] explains how a thread gets the slot exclusively again.
//!
//! Everything else needs the slot exclusively: a new key, adding or removing an expiry, a large value, a second
//! store. The writer notices this before it has stored anything, and unwinds with [`SlotShared`]. The caller undoes
//! the change (drops the view, or rolls it back) and repeats it with an exclusive lock.
//!
//! Sharing begins when two writers meet. After it has ended, many more must meet before it begins again, so that it
//! is used only where it pays.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicI16, AtomicU8, Ordering::Relaxed};

use crate::store::hashed_key::HashedKey;
use crate::sync::{Bias, waiting};

/// Key locks that a shared slot has. Keys of different stripes can be changed at the same time.
const STRIPES: usize = 128;

/// Meetings of writers at a slot, after sharing has ended, before it begins again.
const END_COSTS: i16 = 512;

/// The same if sharing ended because a change needed the slot exclusively.
const REFUSAL_COSTS: i16 = 8192;

/// Group commits that a shared slot turns away before one of them ends the sharing.
pub(in crate::store) const GROUPS_REFUSED_MAX: u8 = 32;

/// A change in a shared slot unwinds with this if it needs the slot exclusively. It has stored nothing that others
/// see.
#[derive(Clone, Copy, Debug)]
pub struct SlotShared;

/// Whether a slot is shared, and how soon it may be.
#[derive(Debug, Default)]
pub(in crate::store) struct Sharing {
    pub(in crate::store) bias: Bias,
    /// Meetings of writers before the slot may be shared. Approximate: updates may be lost.
    debt: AtomicI16,
    /// The group commits that were turned away. Approximate too.
    groups_refused: AtomicU8,
}

impl Sharing {
    /// Notes that two writers have met; whether the slot should be shared from now on.
    pub(in crate::store) fn meet(&self) -> bool {
        let debt = self.debt.load(Relaxed);
        if debt > 0 {
            self.debt.store(debt - 1, Relaxed);
        }
        debt == 0
    }

    /// Notes that a change in the shared slot needed it exclusively.
    pub(in crate::store) fn note_refusal(&self) {
        self.debt.store(REFUSAL_COSTS, Relaxed);
    }

    /// Notes that a group commit would like the shared slot; whether it may end the sharing.
    ///
    /// A hot slot stays out of groups, which would hold it for long. But sooner or later two writers meet by chance in each slot.
    pub(in crate::store) fn yields_to_group(&self) -> bool {
        let refused = self.groups_refused.load(Relaxed);
        let yields = refused >= GROUPS_REFUSED_MAX;
        self.groups_refused
            .store(if yields { 0 } else { refused + 1 }, Relaxed);
        yields
    }

    /// Lets the next meeting share the slot again, as no writer has needed it exclusively.
    pub(in crate::store) fn forgive(&self) {
        self.debt.store(0, Relaxed);
    }

    /// Ends sharing, once all writers of single keys are done. The caller has the slot's lock.
    pub(in crate::store) fn end(&self, stripes: &Stripes) {
        self.debt.fetch_max(END_COSTS, Relaxed);
        self.bias.end(|| {
            stripes
                .0
                .iter()
                .for_each(|stripe| drop(waiting::lock(&stripe.0)))
        });
    }
}

/// Locks of single keys, chosen by the key's hash. All slots have them in common.
pub(in crate::store) struct Stripes(Box<[Stripe; STRIPES]>);

/// One lock, on a cache line of its own.
#[derive(Default)]
#[repr(align(64))]
struct Stripe(Mutex<()>);

impl Stripes {
    pub(in crate::store) fn new() -> Stripes {
        Stripes(Box::new(std::array::from_fn(|_| Stripe::default())))
    }

    /// The lock of a key.
    pub(in crate::store) fn of(&self, key: &HashedKey<'_>) -> &Mutex<()> {
        &self.0[key.hash().position() as usize % STRIPES].0
    }
}

/// Unwinds out of a change that needs the slot exclusively.
#[cold]
pub(in crate::store) fn unwind_shared() -> ! {
    // Not a panic: the caller of `try_lock_key` expects it.
    std::panic::resume_unwind(Box::new(SlotShared))
}

#[cfg(test)]
impl super::slot::Slots {
    /// Has the slot shared from now on, whatever its debt.
    pub(in crate::store) fn share(&self, slot: u16) {
        self.at(slot)
            .begin_sharing(std::time::Duration::from_secs(60))
            .expect("it waits");
    }

    pub(in crate::store) fn is_shared(&self, slot: u16) -> bool {
        self.at(slot).sharing.bias.is_on()
    }
}
