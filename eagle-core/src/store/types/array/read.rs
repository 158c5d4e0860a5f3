//! An array as a view sees it, with the slot locked.

use std::ops::RangeInclusive;

use super::chunk::Chunk;
use super::{ArrayElement, COUNT_AT, HEADER_BYTES, NEXT_AT, Sparse};
use crate::pmem::Pool;
use crate::store::blocks::Reader;
use crate::store::dash::Words;

/// An array. Wants the slot locked, and is valid until the array changes; values stay valid as long as the pin.
#[derive(Clone, Copy)]
pub struct ArrayRef<'a> {
    pub(super) reader: Reader<'a>,
    pub(super) array: Sparse,
}

impl<'a> ArrayRef<'a> {
    /// The number of elements that exist; one at least.
    pub fn count(&self) -> u64 {
        self.reader.load(self.array.header + COUNT_AT)
    }

    /// The highest index that has an element, plus one.
    pub fn span(&self) -> u64 {
        let mut cursor = self.array.tree().end(&self.reader);
        cursor.prev(&self.reader);
        let entry = cursor.entry(&self.reader);
        let last = entry.and_then(|entry| Chunk::read(&self.reader, entry).elements().last());
        last.map_or(0, |(index, _)| index + 1)
    }

    /// The index at which the next element is inserted.
    pub fn next_index(&self) -> u64 {
        self.reader.load(self.array.header + NEXT_AT)
    }

    /// The number of chunks.
    pub fn chunk_count(&self) -> u64 {
        self.array.tree().weight(&self.reader)
    }

    /// The value at an index.
    pub fn get(&self, index: u64) -> Option<&'a [u8]> {
        let cursor = self.array.chunk_for(&self.reader, index);
        let mut elements = Chunk::read(&self.reader, cursor.entry(&self.reader)?).elements();
        let (found, value) = elements.find(|element| element.0 >= index)?;
        (found == index).then_some(value)
    }

    /// All elements, first to last.
    pub fn iter(&self) -> impl Iterator<Item = ArrayElement<'a>> + use<'a> {
        self.range(0..=u64::MAX)
    }

    /// The elements with these indexes, first to last.
    pub fn range(
        &self,
        indexes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = ArrayElement<'a>> + use<'a> {
        let (from, to) = indexes.into_inner();
        self.chunks_from(from)
            .flat_map(Chunk::elements)
            .skip_while(move |element| element.0 < from)
            .take_while(move |element| element.0 <= to)
    }

    /// The elements with these indexes, last to first.
    pub fn range_back(
        &self,
        indexes: RangeInclusive<u64>,
    ) -> impl Iterator<Item = ArrayElement<'a>> + use<'a> {
        let (reader, (from, to)) = (self.reader, indexes.into_inner());
        let mut cursor = self.array.tree().seek(&reader, |entry| entry.a <= to);
        let chunks = std::iter::from_fn(move || {
            let entry = cursor.prev(&reader).then(|| cursor.entry(&reader))??;
            Some(Chunk::read(&reader, entry))
        });
        chunks
            .flat_map(|chunk| chunk.elements().collect::<Vec<_>>().into_iter().rev())
            .skip_while(move |element| element.0 > to)
            .take_while(move |element| element.0 >= from)
    }

    /// About how many bytes the array takes besides its entry, by the mean of its first `samples` chunks.
    pub fn bytes(&self, samples: usize) -> u64 {
        /// Bytes of an entry in the tree, whose leaves are not all full; and of what a tree takes at least.
        const PLACE_BYTES: u64 = 18;
        const TREE_BYTES_MIN: u64 = 110;
        let (mut bytes, mut sampled) = (0, 0);
        for chunk in self.chunks_from(0).take(samples) {
            bytes += u128::from(Pool::size_class(chunk.bytes() as usize) as u64 + PLACE_BYTES);
            sampled += 1;
        }
        let chunks = bytes * u128::from(self.chunk_count()) / u128::max(sampled, 1);
        HEADER_BYTES + TREE_BYTES_MIN + chunks as u64
    }

    /// The chunk where `index` belongs, and those behind it.
    fn chunks_from(&self, index: u64) -> impl Iterator<Item = Chunk<'a>> + use<'a> {
        let reader = self.reader;
        let mut cursor = self.array.chunk_for(&reader, index);
        std::iter::from_fn(move || Some(Chunk::read(&reader, cursor.take(&reader)?)))
    }
}
