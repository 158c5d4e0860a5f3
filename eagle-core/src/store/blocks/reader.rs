//! Reading the pool: committed data, plus the one store that the reader's own transaction still holds back.

use std::ops::Range;
use std::sync::atomic::AtomicU64;

use super::{Blob, Dictionaries};
use crate::pmem::{Offset, Pool};
use crate::store::dash::Words;
use crate::store::dash::hash::{Hash, KeyHasher};
use crate::store::dash::layout::Record;
use crate::sync::Guard;
use crate::sync::primitive::Ordering;

/// No word has this offset: nothing is held back.
const NO_WORD: u64 = u64::MAX;

/// A store that the transaction holds back until the commit.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Pending {
    pub(super) at: u64,
    pub(super) value: u64,
}

impl Pending {
    /// Nothing is held back.
    pub(in crate::store) const NONE: Pending = Pending {
        at: NO_WORD,
        value: 0,
    };

    /// Whether something is held back.
    pub(in crate::store) fn is_some(self) -> bool {
        self.at != NO_WORD
    }

    /// The store that is held back, if its word overlaps this range of bytes.
    pub(in crate::store) fn within(self, range: Range<u64>) -> Option<(u64, u64)> {
        let meets = self.is_some() && self.at < range.end && self.at + 8 > range.start;
        meets.then_some((self.at, self.value))
    }
}

/// Reads the pool under a pin, and sees the store that its own transaction holds back.
#[derive(Clone, Copy)]
pub(in crate::store) struct Reader<'a> {
    pub(in crate::store) pool: &'a Pool,
    pub(in crate::store) guard: &'a Guard,
    pub(in crate::store) hasher: &'a KeyHasher,
    pub(in crate::store) dictionaries: &'a Dictionaries,
    pub(in crate::store) pending: Pending,
}

impl<'a> Reader<'a> {
    /// Loads a word outside of tables, such as a blob's header.
    #[inline]
    pub(in crate::store) fn load_header(&self, at: u64) -> u64 {
        self.load(at)
    }

    /// Brings the cache line at `at` into the cache. Any offset is allowed.
    #[inline]
    pub(in crate::store) fn prefetch(&self, at: u64) {
        self.pool.prefetch(Offset::from_raw(at));
    }

    /// Brings the allocation state of the block at `at` into the cache. Any offset is allowed.
    #[inline]
    pub(in crate::store) fn prefetch_state(&self, at: u64) {
        self.pool.prefetch_state(Offset::from_raw(at));
    }

    /// Brings the access clock beside the blob at `at` into the cache, if there is one. Any offset is allowed.
    #[inline]
    pub(in crate::store) fn prefetch_clock(&self, at: u64) {
        self.pool.prefetch_clock(Offset::from_raw(at));
    }

    /// Bytes of a blob.
    #[inline]
    pub(in crate::store) fn bytes(&self, at: u64, len: usize) -> &'a [u8] {
        self.pool.bytes(Offset::from_raw(at), len, self.guard)
    }

    /// Stores a word that may be lost or stale without harm. Neither logged nor ordered.
    pub(in crate::store) fn store_hint(&self, at: u64, value: u64) {
        self.pool.store_hint_u64(Offset::from_raw(at), value);
    }
}

impl Words for Reader<'_> {
    #[inline]
    fn load(&self, at: u64) -> u64 {
        if at == self.pending.at {
            return self.pending.value;
        }
        self.pool.load_u64(Offset::from_raw(at), Ordering::Acquire)
    }

    #[inline]
    fn run<T>(&self, at: u64, len: usize, read: impl FnOnce(&[AtomicU64]) -> T) -> T {
        debug_assert_eq!(self.pending.within(at..at + 8 * len as u64), None);
        read(self.pool.words(Offset::from_raw(at), len))
    }

    #[inline]
    fn has_live_runs(&self) -> bool {
        !self.pending.is_some()
    }

    #[inline]
    fn will_load(&self, at: u64) {
        self.prefetch(at);
    }

    #[inline]
    fn key_is(&self, record: Record, key: &[u8]) -> bool {
        Blob::of(self, record).has_name(self, key)
    }

    fn key_hash(&self, record: Record) -> Hash {
        Blob::of(self, record).hash(self)
    }

    #[inline]
    fn will_read(&self, records: impl Iterator<Item = Record>) {
        if self.pool.is_paging() {
            records.for_each(|record| self.pool.read_head(Offset::from_raw(record.blob())));
            return;
        }
        for record in records {
            // The header and a short key may reach into the next line.
            self.prefetch(record.blob());
            self.prefetch(record.blob() + 32);
        }
    }
}
