//! Uses of the pool outside of transactions and epochs: words that are persistent at once, and bytes that outlive a pin.

use super::{Offset, Pool, medium::Site, pool::Shared};
use std::sync::Arc;

/// Immutable bytes of the pool. They keep the pool mapped.
#[derive(Debug)]
pub(crate) struct LastingBytes {
    shared: Arc<Shared>,
    at: Offset,
    len: usize,
}

impl LastingBytes {
    pub(crate) fn get(&self) -> &[u8] {
        // SAFETY: nobody writes to the range, by the contract of `Pool::lasting_bytes`. The range is checked, and `shared`
        // keeps it mapped.
        unsafe { self.shared.heap.medium.slice(self.at, self.len) }
    }
}

impl Pool {
    /// Like [`Pool::bytes`] without a pin. The caller neither changes these bytes nor frees their block while the result lives.
    pub(crate) fn lasting_bytes(&self, at: Offset, len: usize) -> LastingBytes {
        let shared = self.shared().clone();
        LastingBytes { shared, at, len }
    }

    /// Stores adjacent words without a log. They are persistent before any later store of this thread.
    pub(crate) fn persist_words(&self, at: Offset, words: &[u64]) {
        let medium = self.medium();
        medium.store_run(at, words);
        medium.flush(at, size_of_val(words), Site::Note);
        medium.fence(Site::Note);
    }
}
