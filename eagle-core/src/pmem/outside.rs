//! Uses of the pool outside of transactions and epochs: words that are persistent at once, and bytes that outlive a pin.

use super::{Offset, Pool, medium::Site, pool::Shared};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Immutable bytes of the pool. They keep the pool mapped.
#[derive(Debug)]
pub(crate) struct LastingBytes {
    shared: Arc<Shared>,
    at: Offset,
    len: usize,
    /// Their seals are checked only once: a paged pool would otherwise read all of them for each use of a part.
    is_checked: AtomicBool,
}

impl LastingBytes {
    pub(crate) fn get(&self) -> &[u8] {
        let medium = &self.shared.heap.medium;
        if !self.is_checked.load(Relaxed) {
            match medium.check(self.at, self.len) {
                Ok(()) => self.is_checked.store(true, Relaxed),
                Err(damaged) => damaged.unwind(),
            }
        }
        // SAFETY: nobody writes to the range, by the contract of `Pool::lasting_bytes`. The range is checked, and `shared`
        // keeps it mapped.
        unsafe { medium.slice_checked_before(self.at, self.len) }
    }
}

impl Pool {
    /// Like [`Pool::bytes`] without a pin. The caller neither changes these bytes nor frees their block while the result lives.
    pub(crate) fn lasting_bytes(&self, at: Offset, len: usize) -> LastingBytes {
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
