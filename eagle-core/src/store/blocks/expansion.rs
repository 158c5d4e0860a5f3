//! Decompressing values with the pool's dictionaries.
//!
//! The pool's root area is the only record of which dictionaries exist. The process also caches each dictionary in the form that zstd has
//! prepared for use. A cached dictionary is valid only while its tag (a hash and the length) is in the root area. So a rollback does not
//! have to invalidate the cache.

use arc_swap::ArcSwapOption;
use std::sync::Arc;

use super::Reader;
use crate::pmem::try_undamaged;
use crate::store::dash::Words;
use crate::store::encoding::compressed::{Compressed, Dictionary};
use crate::store::root::{self, DICTIONARIES};
use crate::sync::{Guard, hold, scratch};

/// The cache of a pool's dictionaries.
#[derive(Default)]
pub(in crate::store) struct Dictionaries {
    /// Each is paired with the tag that identifies its content.
    prepared: [ArcSwapOption<(u64, Dictionary)>; DICTIONARIES as usize],
    /// Each removal holds a further reference, until all reads that began before the removal have ended.
    removals: Arc<()>,
}

impl Dictionaries {
    /// Call this before a dictionary is removed from the root area.
    pub(in crate::store) fn note_removal(&self, guard: &Guard, number: u8) {
        let removal = self.removals.clone();
        hold::defer(guard, move || drop(removal));
        self.prepared[usize::from(number - 1)].store(None);
    }
}

impl<'a> Reader<'a> {
    /// The tag and the two copies of a dictionary; `None` if no dictionary can have this number.
    fn dictionary_words(&self, number: u8) -> Option<[u64; 3]> {
        let words = || root::dictionary_at(self.pool.root().raw(), number).map(|at| self.load(at));
        (1..=DICTIONARIES).contains(&number).then(words)
    }

    /// Identifies the content of the dictionary that has this `number`.
    pub(in crate::store) fn tag_of_dictionary(&self, number: u8) -> u64 {
        self.dictionary_words(number).map_or(0, |[tag, ..]| tag)
    }

    /// Calls `work` with the dictionary that has this `number`, or with `None` if `number` is 0. Returns `None` if the pool has no
    /// dictionary with this number.
    pub(in crate::store) fn with_dictionary<T>(
        &self,
        number: u8,
        work: impl FnOnce(Option<&Dictionary>) -> Option<T>,
    ) -> Option<T> {
        if number == 0 {
            return work(None);
        }
        let [tag, first, second] = self.dictionary_words(number)?;
        let prepared = &self.dictionaries.prepared[usize::from(number - 1)];
        if let Some(known) = prepared.load().as_ref().filter(|known| known.0 == tag) {
            return work(Some(&known.1));
        }
        let bytes = try_undamaged(|| self.dictionary_copy(tag, first)).unwrap_or(None);
        let bytes = bytes.or_else(|| self.dictionary_copy(tag, second))?;
        let known = Arc::new((tag, Dictionary::new(bytes.to_vec())?));
        prepared.store(Some(known.clone()));
        work(Some(&known.1))
    }

    /// Returns the bytes of the dictionary copy at `at`. Returns `None` if there is no such copy, or if its hash does not match `tag`.
    pub(in crate::store) fn dictionary_copy(&self, tag: u64, at: u64) -> Option<&'a [u8]> {
        let len = usize::from(tag as u16).min(Dictionary::BYTES_MAX);
        let bytes = (at != 0).then(|| self.bytes(at, len))?;
        (self.dictionary_tag(bytes) == tag).then_some(bytes)
    }

    pub(in crate::store) fn dictionary_tag(&self, bytes: &[u8]) -> u64 {
        self.hasher.hash(bytes).position() << 16 | bytes.len() as u64
    }

    /// Decompresses a value. Returns `None` if the value is damaged. If the caller does not hold the lock of the value's slot, it must
    /// check afterwards that the slot has not changed, before it uses the result.
    pub(in crate::store) fn try_expand(&self, value: Compressed<'_>) -> Option<Vec<u8>> {
        self.with_dictionary(value.number(), |with| value.expand(with))
    }

    /// Decompresses a collection, whose bytes are then [held](scratch). Panics if the collection is damaged and no checksum has
    /// detected the damage.
    ///
    /// The dictionary can be removed during a lock-free read. The result is then empty or wrong, and the read fails its validation.
    #[inline(never)]
    pub(in crate::store) fn expanded(&self, value: Compressed<'_>) -> &'a [u8] {
        let tag = self.tag_of_dictionary(value.number());
        scratch::expanded(self.guard, value.0, tag, || self.try_expand(value)).unwrap_or_else(
            || {
                let may_be_removed = Arc::strong_count(&self.dictionaries.removals) > 1;
                assert!(may_be_removed, "a compressed collection is damaged");
                b""
            },
        )
    }
}
