//! Uses of the pool outside of transactions and epochs: words that are persistent at once, and bytes that outlive a pin.

use super::{Damaged, Offset, Pool, medium::Site, pool::Shared};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Immutable bytes in the pool that their owner can compute again if they are damaged. This handle keeps the pool mapped.
#[derive(Debug)]
pub(crate) struct LastingBytes {
    shared: Arc<Shared>,
    at: Offset,
    len: usize,
    /// Their seals are checked only once: a paged pool would otherwise read all of them for each use of a part.
    is_checked: AtomicBool,
}

impl LastingBytes {
    /// Returns true if these bytes are damaged, and the damage affects no other data. If the damage affects other data too, this function
    /// does not return: it unwinds the stack.
    pub(crate) fn is_spoiled(&self) -> bool {
        let (medium, at) = (&self.shared.heap.medium, self.at.raw());
        let end = at.saturating_add(self.len as u64);
        assert!(end <= medium.end(), "pool access out of bounds");
        let checked = medium.sealer().check_expendable(at..end);
        checked.map_err(Damaged::unwind).unwrap_or(true)
    }

    /// Returns the bytes, even if they are [damaged](LastingBytes::is_spoiled).
    pub(crate) fn get(&self) -> &[u8] {
        let medium = &self.shared.heap.medium;
        if !self.is_checked.load(Relaxed) {
            if !medium.is_plain() {
                self.is_spoiled();
            }
            self.is_checked.store(true, Relaxed);
        }
        // SAFETY: nobody writes to the range, by the contract of `Pool::lasting_bytes`. The range is checked, and `shared`
        // keeps it mapped.
        unsafe { medium.slice_checked_before(self.at, self.len) }
    }
}

impl Drop for LastingBytes {
    fn drop(&mut self) {
        let seals = self.shared.heap.medium.sealer().seals;
        seals.harmless.remove_expendable(self.at.raw());
    }
}

impl Pool {
    /// Like [`Pool::bytes`], but needs no epoch pin. While the result lives, the caller must not change these bytes or free their block.
    /// The `room` bytes from `at` on must hold no other data.
    pub(crate) fn lasting_bytes(&self, at: Offset, len: usize, room: u64) -> LastingBytes {
        let harmless = &self.medium().sealer().seals.harmless;
        harmless.add_expendable(at.raw()..at.raw().saturating_add(room));
        LastingBytes {
            shared: self.shared().clone(),
            at,
            len,
            is_checked: AtomicBool::new(false),
        }
    }

    /// Stores adjacent words without a log. They are persistent before any later store of this thread.
    pub(crate) fn persist_words(&self, at: Offset, words: &[u64]) {
        let (medium, _pinned) = (self.medium(), crate::sync::pin());
        medium.store_run(at, words);
        medium.flush(at, size_of_val(words), Site::Note);
        medium.fence(Site::Note);
    }
}
