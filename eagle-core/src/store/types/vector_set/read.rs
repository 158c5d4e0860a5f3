//! Reading a vector set.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

use super::{
    ATTRIBUTED_AT, ByName, DIRECTORY_AT, ENTRY_AT, LEN_AT, MATRIX_AT, NO_LINK, PAGE_LEN,
    SETTINGS_AT, SHAPE_AT, TEXT_BITS, VectorShape, prefix, tree,
};
use crate::pmem::Offset;
use crate::store::blocks::Reader;
use crate::store::btree::Cursor;
use crate::store::dash::Words;
use crate::store::entry::ValueType;
use crate::store::error::StoreError;
use crate::store::types::extended::Body;
use crate::store::view::View;
use crate::sync::ReadStamp;

/// A vector set. Its counts and its entry are those of one committed state. Unless the slot is locked, elements and links may be
/// later ones, committed or not.
#[derive(Clone, Copy)]
pub struct VectorSetRef<'a> {
    reader: Reader<'a>,
    header: u64,
    shape: VectorShape,
    count: u32,
    entry: u32,
    attributed: u32,
    pages: &'a [AtomicU64],
    /// `None` if the slot is locked.
    stamp: Option<ReadStamp>,
}

/// An element. Its bytes never change.
#[derive(Clone, Copy, Debug)]
pub struct ElementRef<'a> {
    pub(super) at: u64,
    pub number: u32,
    /// The highest level on which it has room for links.
    pub level: usize,
    pub vector: &'a [u8],
    pub name: &'a [u8],
    /// Empty if there are none.
    pub attributes: &'a [u8],
}

/// The state of a vector set, compared with an earlier read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    Unchanged,
    /// The set may have changed, but it has the given elements.
    Kept,
    Lost,
}

impl<'a> VectorSetRef<'a> {
    /// Reads the header of a value whose slot is locked.
    pub(super) fn at(reader: Reader<'a>, header: u64) -> Self {
        Self::of_words(reader, header, Self::words(&reader, header))
    }

    fn words(reader: &Reader<'_>, header: u64) -> [u64; 4] {
        [LEN_AT, ENTRY_AT, ATTRIBUTED_AT, DIRECTORY_AT].map(|at| reader.load(header + at))
    }

    fn of_words(
        reader: Reader<'a>,
        header: u64,
        [len, entry, attributed, directory]: [u64; 4],
    ) -> Self {
        let shape = reader.load(header + SHAPE_AT);
        Self {
            reader,
            header,
            shape: VectorShape {
                vector_bytes: shape as u32,
                m: (shape >> 32) as u32,
                settings: reader.load(header + SETTINGS_AT),
            },
            count: len as u32,
            entry: entry as u32,
            attributed: attributed as u32,
            pages: reader
                .pool
                .words(Offset::from_raw(directory), len.div_ceil(PAGE_LEN) as usize),
            stamp: None,
        }
    }

    pub fn shape(&self) -> VectorShape {
        self.shape
    }

    /// The number of elements, at least one.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// The number of the element at which searches start.
    pub fn entry(&self) -> u32 {
        self.entry
    }

    /// The number of elements that have attributes.
    pub fn attributed(&self) -> u32 {
        self.attributed
    }

    /// The projection matrix with which the set was created; empty if it has none.
    pub fn matrix(&self) -> &'a [u8] {
        match self.reader.load(self.header + MATRIX_AT) {
            0 => &[],
            at => self.reader.bytes(at + 8, self.reader.load(at) as usize),
        }
    }

    /// The offset of an element's block.
    #[inline]
    pub(super) fn block(&self, number: u32) -> Option<u64> {
        let page = self
            .pages
            .get(number as usize / PAGE_LEN as usize)?
            .load(Acquire);
        if page == 0 || number >= self.count {
            return None;
        }
        let word = Offset::from_raw(page + 8 * (u64::from(number) % PAGE_LEN));
        Some(self.reader.pool.load_u64(word, Acquire)).filter(|&at| at != 0)
    }

    fn level(&self, block: u64) -> usize {
        (self.reader.load(block) >> (2 * TEXT_BITS)) as usize
    }

    pub fn element(&self, number: u32) -> Option<ElementRef<'a>> {
        let at = self.block(number)?;
        let (lengths, level) = (self.reader.load(at), self.level(at));
        let [name, attributes] =
            [lengths, lengths >> TEXT_BITS].map(|len| len as usize % (1 << TEXT_BITS));
        let (name, attributes) = self
            .reader
            .bytes(at + self.shape.row_at(level + 1), name + attributes)
            .split_at(name);
        let vector = self.reader.bytes(at + 8, self.shape.vector_bytes as usize);
        Some(ElementRef {
            at,
            number,
            level,
            vector,
            name,
            attributes,
        })
    }

    #[inline]
    pub fn vector(&self, number: u32) -> Option<&'a [u8]> {
        Some(
            self.reader
                .bytes(self.block(number)? + 8, self.shape.vector_bytes as usize),
        )
    }

    /// Appends an element's links on a level to `out`.
    #[inline]
    pub fn links(&self, number: u32, level: usize, out: &mut Vec<u32>) {
        let Some(at) = self
            .block(number)
            .filter(|&at| level == 0 || level <= self.level(at))
        else {
            return;
        };
        let row = Offset::from_raw(at + self.shape.row_at(level));
        for word in self.reader.pool.words(row, self.shape.row_words(level)) {
            let word = word.load(Relaxed);
            match [word as u32, (word >> 32) as u32] {
                [NO_LINK, _] => break,
                [last, NO_LINK] => return out.push(last),
                both => out.extend_from_slice(&both),
            }
        }
    }

    /// Starts loading the first cache lines of an element's vector.
    #[inline]
    pub fn prefetch_vector(&self, number: u32) {
        self.prefetch(number, 8, u64::from(self.shape.vector_bytes));
    }

    /// Starts loading an element's links on level 0.
    #[inline]
    pub fn prefetch_links(&self, number: u32) {
        self.prefetch(number, self.shape.row_at(0), 8 * u64::from(self.shape.m));
    }

    #[inline]
    fn prefetch(&self, number: u32, from: u64, bytes: u64) {
        if let Some(at) = self.block(number) {
            for line in 0..=bytes.min(512) / 64 {
                self.reader.prefetch(at + from + 64 * line);
            }
        }
    }

    pub(super) fn seek(&self, name: &[u8]) -> Cursor<ByName> {
        assert!(
            self.stamp.is_none(),
            "names are looked up under the slot's lock"
        );
        let is_before = |number| {
            self.element(number as u32)
                .is_some_and(|other| other.name < name)
        };
        tree(self.header).seek_key(&self.reader, prefix(name), is_before)
    }

    /// The elements in the order of their names, from `name` on. The slot must be locked.
    pub fn starting_at(&self, name: &[u8]) -> impl Iterator<Item = ElementRef<'a>> + use<'a> {
        let (set, mut cursor) = (*self, self.seek(name));
        std::iter::from_fn(move || set.element(cursor.take(&set.reader)?.b as u32))
    }

    /// The element of this name. The slot must be locked.
    pub fn find(&self, name: &[u8]) -> Option<ElementRef<'a>> {
        self.starting_at(name)
            .next()
            .filter(|found| found.name == name)
    }

    /// Whether both were read from the same blocks, under one pin: the key has not got another value in between.
    pub fn is_same(&self, other: &VectorSetRef<'_>) -> bool {
        self.header == other.header
    }

    /// Whether the set still has an element that was read from it, unchanged and under the same number.
    pub fn has(&self, element: &ElementRef<'_>) -> bool {
        self.block(element.number) == Some(element.at)
    }
}

impl<'a> View<'a> {
    /// The vector set at `key`.
    pub fn vector_set(&self, db: u8, key: &[u8]) -> Result<Option<VectorSetRef<'a>>, StoreError> {
        let slot = self.slot_of(key);
        let (found, stamp) = self.read(slot, |reader| {
            let here = self.lookup(reader, db, slot, key)?;
            Some(
                match Body::read(reader, &here.blob, ValueType::VECTOR_SET) {
                    Ok(Body::Apart(header)) => Ok((header, VectorSetRef::words(reader, header))),
                    _ => Err(StoreError::WrongType),
                },
            )
        });
        let open = |(header, words)| VectorSetRef {
            stamp,
            ..VectorSetRef::of_words(self.reader(), header, words)
        };
        Ok(found.transpose()?.map(open))
    }

    /// Checks that `key` still holds `set`, and that one committed state of it has all `elements`.
    pub fn confirm_vectors<'e>(
        &self,
        db: u8,
        key: &[u8],
        set: &VectorSetRef<'_>,
        mut elements: impl Iterator<Item = ElementRef<'e>>,
    ) -> Confirmation {
        let slot = self.slot_of(key);
        let is_current = |set: &VectorSetRef<'_>| {
            set.stamp
                .is_none_or(|stamp| self.keyspace().slots().validate(slot, stamp))
        };
        match self
            .vector_set(db, key)
            .ok()
            .flatten()
            .filter(|now| now.is_same(set))
        {
            Some(_) if is_current(set) => Confirmation::Unchanged,
            Some(now) if elements.all(|element| now.has(&element)) && is_current(&now) => {
                Confirmation::Kept
            }
            _ => Confirmation::Lost,
        }
    }
}
