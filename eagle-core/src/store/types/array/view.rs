//! The array operations of a view.

use std::ops::RangeInclusive;

use super::{ArrayElement, ArrayRef, Sparse};
use crate::store::change::Contents;
use crate::store::entry::Ttl;
use crate::store::error::StoreError;
use crate::store::view::View;

/// What was removed from an array.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    /// Elements.
    pub count: u64,
    /// The last one went, and the key with it.
    pub key_gone: bool,
}

impl<'a> View<'a> {
    /// The array at `key`, whose slot is locked.
    pub fn array(&self, db: u8, key: &[u8]) -> Result<Option<ArrayRef<'a>>, StoreError> {
        let slot = self.slot_of(key);
        assert!(self.may_write(), "an array is read with its slot locked");
        let (array, _) = self.read(slot, |reader| {
            self.lookup(reader, db, slot, key)
                .map(|here| Sparse::of(reader, &here.blob))
                .transpose()
        });
        let reader = self.reader();
        Ok(array?.map(|array| ArrayRef { reader, array }))
    }

    /// Stores elements in the array at `key`, and sets the index of its next insert if one is given. Returns how many
    /// of the indexes had no element. The indexes ascend and are below 2^64-1. A missing array is made, and then there
    /// must be an element.
    pub fn array_set(
        &mut self,
        db: u8,
        key: &[u8],
        elements: &[ArrayElement<'_>],
        next_index: Option<u64>,
    ) -> Result<u64, StoreError> {
        debug_assert!(elements.is_sorted_by(|a, b| a.0 < b.0));
        self.change(|change| {
            let place = change.place(db, key);
            change.notes.dirty += (elements.len() as u64).saturating_sub(1);
            let Some(here) = place.live() else {
                change.put_array(&place, elements, next_index.unwrap_or(0), Ttl::Clear)?;
                return Ok(elements.len() as u64);
            };
            let array = Sparse::of(&change.writer.reader(), &here.blob)?;
            let added = array.set(&mut change.writer, elements)?;
            if let Some(index) = next_index {
                array.seek(&mut change.writer, index)?;
            }
            change.note_change(db, key);
            Ok(added)
        })
    }

    /// Removes the elements in these ranges from the array at `key`, and the key with the last one.
    pub fn array_delete(
        &mut self,
        db: u8,
        key: &[u8],
        ranges: &[RangeInclusive<u64>],
    ) -> Result<Deleted, StoreError> {
        self.change_live(db, key, |change, place, here| {
            let reader = change.writer.reader();
            let array = Sparse::of(&reader, &here.blob)?;
            let before = ArrayRef { reader, array };
            let (all, last) = (before.count(), before.span() - 1);
            let first = before.iter().next().map_or(0, |element| element.0);
            let mut count = 0;
            if ranges
                .iter()
                .any(|r| r.contains(&first) && r.contains(&last))
            {
                // The reaper frees it, in bounded steps.
                count = all;
            } else {
                for range in ranges {
                    count += array.delete(&mut change.writer, range)?;
                }
            }
            let key_gone = count == all;
            if key_gone {
                change.remove(place, Contents::Discard)?;
            } else if count > 0 {
                change.note_change(db, key);
            }
            change.notes.dirty += count.saturating_sub(1);
            Ok(Deleted { count, key_gone })
        })
    }

    /// Replaces whatever `key` holds by an array. There is one element at least; the indexes ascend and are below
    /// 2^64-1.
    pub fn set_array(
        &mut self,
        db: u8,
        key: &[u8],
        elements: &[ArrayElement<'_>],
        next_index: u64,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        debug_assert!(elements.is_sorted_by(|a, b| a.0 < b.0));
        self.change(|change| {
            let place = change.place(db, key);
            change.put_array(&place, elements, next_index, ttl)
        })
    }
}
