//! The changes of an array: each replaces the chunks that it touches.

use std::ops::RangeInclusive;

use super::chunk::{self, Chunk, Fill};
use super::{ArrayElement, ArrayRef, ByIndex, COUNT_AT, NEXT_AT, Sparse};
use crate::store::blocks::{Blob, PoolWriter};
use crate::store::btree::{Build, LeafEntry};
use crate::store::change::{Change, Place};
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::{Encoding, Ttl, TypeCode};
use crate::store::error::StoreError;
use crate::store::root::VERSION_ARRAYS;
use crate::store::trash::SPARSE_MARK;

impl Sparse {
    /// An array in fresh memory, which nothing refers to yet. The elements ascend, and there is one at least.
    fn build(
        writer: &mut PoolWriter<'_, '_>,
        elements: &[ArrayElement<'_>],
        next_index: u64,
    ) -> Result<Sparse, StoreError> {
        let mut chunks = Build::<ByIndex>::default();
        for piece in chunk::pieces(elements, Fill::Full) {
            let (a, b) = (piece[0].0, chunk::write(writer, piece)?);
            chunks.push(writer, LeafEntry { a, b })?;
        }
        let root = chunks.finish(writer)?;
        let words = [root, elements.len() as u64, 0, SPARSE_MARK, next_index];
        let header = writer.alloc_words(&words)?;
        Ok(Sparse { header })
    }

    /// Stores elements, which ascend; how many of their indexes had none.
    pub(super) fn set(
        self,
        writer: &mut PoolWriter<'_, '_>,
        mut elements: &[ArrayElement<'_>],
    ) -> Result<u64, StoreError> {
        let mut added = 0;
        while let Some(&(index, _)) = elements.first() {
            let reader = writer.reader();
            let mut cursor = self.chunk_for(&reader, index);
            let entry = cursor.take(&reader).expect("an array has a chunk");
            let (old, behind) = (Chunk::read(&reader, entry), cursor.entry(&reader));
            let own = behind.map_or(elements.len(), |behind| {
                elements.partition_point(|element| element.0 < behind.a)
            });
            let merged = merge(old, &elements[..own]);
            let is_append = behind.is_none() && merged[old.count - 1].0 < index;
            let fill = if is_append { Fill::Full } else { Fill::Even };
            self.rewrite(writer, old, &merged, fill)?;
            added += (merged.len() - old.count) as u64;
            elements = &elements[own..];
        }
        self.store(
            writer,
            COUNT_AT,
            writer.load(self.header + COUNT_AT) + added,
        )?;
        Ok(added)
    }

    /// Removes the elements with these indexes; how many there were. The array may be left without any.
    pub(super) fn delete(
        self,
        writer: &mut PoolWriter<'_, '_>,
        indexes: &RangeInclusive<u64>,
    ) -> Result<u64, StoreError> {
        let (mut next, mut deleted) = (Some(*indexes.start()), 0);
        while let Some(index) = next.filter(|index| index <= indexes.end()) {
            let reader = writer.reader();
            let mut cursor = self.chunk_for(&reader, index);
            let Some(entry) = cursor.take(&reader) else {
                break;
            };
            next = cursor.entry(&reader).map(|behind| behind.a);
            let old = Chunk::read(&reader, entry);
            let stays = |element: &ArrayElement<'_>| !indexes.contains(&element.0);
            let kept: Vec<_> = old.elements().filter(stays).collect();
            if kept.len() < old.count {
                self.rewrite(writer, old, &kept, Fill::Full)?;
                deleted += (old.count - kept.len()) as u64;
            }
        }
        let left = writer.load(self.header + COUNT_AT) - deleted;
        self.store(writer, COUNT_AT, left)?;
        Ok(deleted)
    }

    /// Sets the index at which the next element is inserted.
    pub(super) fn seek(
        self,
        writer: &mut PoolWriter<'_, '_>,
        index: u64,
    ) -> Result<(), StoreError> {
        self.store(writer, NEXT_AT, index)
    }

    /// Stores a word of the header if it changes.
    fn store(self, writer: &mut PoolWriter<'_, '_>, at: u64, word: u64) -> Result<(), StoreError> {
        if writer.load(self.header + at) != word {
            writer.store_apart(self.header + at, word)?;
        }
        Ok(())
    }

    /// Puts chunks of these elements, or none, in the place of an old one.
    fn rewrite(
        self,
        writer: &mut PoolWriter<'_, '_>,
        old: Chunk<'_>,
        elements: &[ArrayElement<'_>],
        fill: Fill,
    ) -> Result<(), StoreError> {
        let tree = self.tree();
        let place = |writer: &PoolWriter<'_, '_>, index| tree.seek(writer, |entry| entry.a < index);
        if elements.is_empty() {
            let place = place(writer, old.first);
            tree.remove(writer, &place)?;
        }
        let mut is_kept = false;
        for (number, piece) in chunk::pieces(elements, fill).enumerate() {
            let b = match old.is(piece) {
                true => old.at,
                false => chunk::write(writer, piece)?,
            };
            is_kept |= b == old.at;
            let entry = LeafEntry { a: piece[0].0, b };
            if number == 0 {
                let place = place(writer, old.first);
                tree.replace(writer, &place, entry)?;
            } else {
                let place = place(writer, entry.a);
                tree.insert(writer, &place, entry)?;
            }
        }
        match is_kept {
            true => Ok(()),
            false => writer.free(old.at),
        }
    }
}

/// The elements of a chunk together with new ones, which take the place of those with the same indexes.
fn merge<'e>(old: Chunk<'e>, new: &[ArrayElement<'e>]) -> Vec<ArrayElement<'e>> {
    let mut merged = Vec::with_capacity(old.count + new.len());
    let mut old = old.elements().peekable();
    for &element in new {
        while let Some(before) = old.next_if(|before| before.0 < element.0) {
            merged.push(before);
        }
        old.next_if(|same| same.0 == element.0);
        merged.push(element);
    }
    merged.extend(old);
    merged
}

impl Change<'_, '_> {
    /// Replaces whatever is at a place by an array. The elements ascend, and there is one at least.
    pub(super) fn put_array(
        &mut self,
        place: &Place<'_>,
        elements: &[ArrayElement<'_>],
        next_index: u64,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        assert!(!elements.is_empty(), "an array has an element");
        self.keyspace
            .raise_layout(self.writer.guard, VERSION_ARRAYS)?;
        let array = Sparse::build(&mut self.writer, elements, next_index)?;
        let form = (TypeCode::Array, Encoding::Sparse);
        self.put_value(place, form, &array.header.to_le_bytes(), ttl)
    }

    /// Copies the array of a blob for another key; returns the copy's header.
    pub(super) fn copied_array(&mut self, blob: &Blob) -> Result<u64, StoreError> {
        let reader = self.writer.reader();
        let array = Sparse::of(&reader, blob)?;
        let array = ArrayRef { reader, array };
        let elements: Vec<_> = array.iter().collect();
        let copy = Sparse::build(&mut self.writer, &elements, array.next_index())?;
        Ok(copy.header)
    }
}
