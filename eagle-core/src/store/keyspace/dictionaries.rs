//! The dictionaries of compressed strings. `FORMAT.md` has their rules.
//!
//! Only the root area says which dictionaries exist. A prepared copy in process memory is valid only while its tag is in the root area, so
//! a rollback need not invalidate the copy.

use arc_swap::ArcSwapOption;
use std::sync::Arc;

use super::Keyspace;
use crate::pmem::{Offset, OutOfSpace, try_undamaged};
use crate::store::DATABASES_MAX;
use crate::store::blocks::{PoolWriter, Reader};
use crate::store::dash::{Words, WordsMut};
use crate::store::encoding::compressed::Dictionary;
use crate::store::error::StoreError;
use crate::store::root::{self, DICTIONARIES, STAGED};

/// This size makes each copy's block a run, so it shares no checksummed frame with another block.
pub(in crate::store) const COPY_BYTES: usize = Dictionary::BYTES_MAX + 4096;

/// The prepared dictionaries, each with its tag.
pub(super) type Prepared = [ArcSwapOption<(u64, Dictionary)>; DICTIONARIES as usize];

impl Keyspace {
    /// The numbers of the pool's dictionaries.
    pub(in crate::store) fn dictionaries(&self, reader: &Reader<'_>) -> Vec<u8> {
        let exists = |number: &u8| reader.load(root::dictionary_at(self.root(), *number)[0]) != 0;
        (1..=DICTIONARIES).filter(exists).collect()
    }

    /// The number of the dictionary that is used to compress new strings, or 0 for none.
    pub(in crate::store) fn current_dictionary(&self, reader: &Reader<'_>) -> u8 {
        reader.load(root::current_dictionary_at(self.root())) as u8
    }

    /// Calls `work` with a dictionary, or with none for the number 0. Returns `None` if the pool has no such dictionary.
    pub(super) fn with_dictionary<T>(
        &self,
        reader: &Reader<'_>,
        number: u8,
        work: impl FnOnce(Option<&Dictionary>) -> Option<T>,
    ) -> Option<T> {
        let Some(index) = usize::from(number).checked_sub(1) else {
            return work(None);
        };
        let prepared = self.compression.prepared.get(index)?;
        let [tag, first, second] =
            root::dictionary_at(self.root(), number).map(|at| reader.load(at));
        if let Some(known) = prepared.load().as_ref().filter(|known| known.0 == tag) {
            return work(Some(&known.1));
        }
        let bytes = try_undamaged(|| sound_copy(reader, tag, first)).unwrap_or(None);
        let bytes = bytes.or_else(|| sound_copy(reader, tag, second))?;
        let known = Arc::new((tag, Dictionary::new(bytes.to_vec())?));
        prepared.store(Some(known.clone()));
        work(Some(&known.1))
    }

    /// Makes `bytes` the current dictionary, in a separate transaction. The caller must hold the lock of at least one slot, so that no
    /// dictionary is removed meanwhile.
    pub(in crate::store) fn add_dictionary(
        &self,
        reader: &Reader<'_>,
        bytes: &[u8],
    ) -> Result<(), OutOfSpace> {
        self.raise_layout(reader.guard, root::VERSION_COMPRESSED)?;
        let mut lane = self.lock_maker();
        let taken = self.dictionaries(reader);
        let number = (1..=DICTIONARIES)
            .find(|number| !taken.contains(number))
            .ok_or(OutOfSpace)?;
        let [tag_at, copies @ ..] = root::dictionary_at(self.root(), number).map(Offset::from_raw);
        let mut tx = self.pool().begin(&mut lane, reader.guard);
        for word_at in copies {
            let copy = tx.alloc(COPY_BYTES)?;
            tx.write_fresh(copy, bytes);
            tx.store_u64(word_at, copy.raw())?;
        }
        tx.store_u64(tag_at, tag_of(reader, bytes))?;
        let current_at = Offset::from_raw(root::current_dictionary_at(self.root()));
        tx.publish_u64(current_at, number.into())?;
        tx.commit();
        Ok(())
    }

    /// Whether strings outside the databases may still be read, as by a running snapshot.
    pub(in crate::store) fn has_strings_aside(&self, reader: &Reader<'_>) -> bool {
        self.snapshot_is_on()
            || (0..DATABASES_MAX as u8).any(|db| self.array(reader, db | STAGED).is_some())
    }

    /// Retires the dictionaries that no key needs, and frees them if that is safe. The writer holds the locks of all slots.
    pub(in crate::store) fn drop_dictionaries(
        &self,
        writer: &mut PoolWriter<'_, '_>,
        numbers: &[u8],
    ) -> Result<(), StoreError> {
        writer.state.has_dictionary_words = true;
        if numbers.contains(&self.current_dictionary(&writer.reader())) {
            writer.store(root::current_dictionary_at(self.root()), 0)?;
        }
        if self.has_strings_aside(&writer.reader()) || self.seals().damage().is_some() {
            return Ok(());
        }
        for &number in numbers {
            let [tag_at, copies @ ..] = root::dictionary_at(self.root(), number);
            writer.store(tag_at, 0)?;
            for word_at in copies {
                writer.free(writer.load(word_at))?;
                writer.store(word_at, 0)?;
            }
            self.compression.prepared[usize::from(number - 1)].store(None);
        }
        Ok(())
    }
}

/// The bytes of the copy at `at`, if they match the tag.
pub(in crate::store) fn sound_copy<'a>(reader: &Reader<'a>, tag: u64, at: u64) -> Option<&'a [u8]> {
    let len = usize::from(tag as u16).min(Dictionary::BYTES_MAX);
    let bytes = (at != 0).then(|| reader.bytes(at, len))?;
    (tag_of(reader, bytes) == tag).then_some(bytes)
}

fn tag_of(reader: &Reader<'_>, bytes: &[u8]) -> u64 {
    reader.hasher.hash(bytes).position() << 16 | bytes.len() as u64
}
