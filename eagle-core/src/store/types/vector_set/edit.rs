//! Changing a vector set.

use super::{
    ATTRIBUTED_AT, BYTES_AT, CAPACITY_AT, CAPACITY_MIN, DIRECTORY_AT, ENTRY_AT, ElementRef, LEN_AT,
    NO_LINK, PAGE_LEN, TEXT_BITS, VectorSetRef, VectorShape, prefix, tree,
};
use crate::pmem::Offset;
use crate::store::blocks::PoolWriter;
use crate::store::btree::LeafEntry;
use crate::store::change::Contents;
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::{Ttl, ValueType};
use crate::store::error::StoreError;
use crate::store::types::extended::{Body, alloc_header};
use crate::store::view::View;

/// The contents of an element.
#[derive(Clone, Copy, Debug)]
pub struct NewElement<'e> {
    pub name: &'e [u8],
    pub vector: &'e [u8],
    pub attributes: &'e [u8],
    pub level: u8,
}

impl NewElement<'_> {
    /// The longest name, and the longest attributes.
    pub const TEXT_BYTES_MAX: usize = (1 << TEXT_BITS) - 1;
}

/// A step of a change. The numbers in it must be those of elements.
#[derive(Clone, Copy, Debug)]
pub enum VectorStep<'e> {
    /// Adds an element with the next number and no links. An element of the same name keeps its number, level and links instead.
    Put(NewElement<'e>),
    /// Replaces the links of an element on one of its levels.
    Links {
        number: u32,
        level: usize,
        links: &'e [u32],
    },
    Entry(u32),
    /// Removes an element, and gives its number to the last one. The caller corrects the links to both, and the entry.
    Remove(u32),
}

impl View<'_> {
    /// Changes the vector set at `key`. A missing one is created with `shape` and `matrix`, and one without elements is removed. The
    /// key keeps its expiry.
    pub fn edit_vector_set<'e>(
        &mut self,
        db: u8,
        key: &[u8],
        (shape, matrix): (VectorShape, &[u8]),
        steps: impl IntoIterator<Item = VectorStep<'e>>,
    ) -> Result<(), StoreError> {
        self.change(|change| {
            let (place, reader) = (change.place(db, key), change.writer.reader());
            let old = place
                .live()
                .map(|here| Body::read(&reader, &here.blob, ValueType::VECTOR_SET))
                .transpose()?;
            change.writer.exclude_readers();
            let writer = &mut change.writer;
            let header = match old {
                Some(Body::Apart(header)) => header,
                _ => create(writer, shape, matrix)?,
            };
            let mut editor = Editor { writer, header };
            steps.into_iter().try_for_each(|step| editor.apply(step))?;
            match (old, editor.set().count()) {
                (None, 0) => panic!("a new vector set has an element"),
                (None, _) => change.put_extended(
                    &place,
                    ValueType::VECTOR_SET,
                    Body::Apart(header),
                    Ttl::Keep,
                )?,
                (Some(_), 0) => _ = change.remove(&place, Contents::Discard)?,
                (Some(_), _) => change.note_change(db, key),
            }
            Ok(())
        })
    }
}

/// Writes a fresh block.
pub(super) fn write(
    writer: &mut PoolWriter<'_, '_>,
    pieces: [&[u8]; 3],
) -> Result<u64, StoreError> {
    let at = writer.alloc(pieces.iter().map(|piece| piece.len()).sum())?;
    writer.fill_pieces(at, pieces);
    Ok(at)
}

/// Overwrites a word, unless it has the value already.
pub(super) fn store(
    writer: &mut PoolWriter<'_, '_>,
    at: u64,
    value: u64,
) -> Result<(), StoreError> {
    if writer.load(at) == value {
        Ok(())
    } else {
        writer.store_apart(at, value)
    }
}

/// Makes the word at `at` refer to another block, or with zero to none, and frees the block that it referred to.
pub(super) fn replace(
    writer: &mut PoolWriter<'_, '_>,
    at: u64,
    block: u64,
) -> Result<(), StoreError> {
    let old = writer.load(at);
    store(writer, at, block)?;
    if old == 0 { Ok(()) } else { writer.free(old) }
}

/// The offset of the directory's word for the page of a number.
pub(super) fn page_word(words: &impl Words, header: u64, number: u64) -> u64 {
    words.load(header + DIRECTORY_AT) + 8 * (number / PAGE_LEN)
}

/// The offset of the page's word for a number.
pub(super) fn element_word(words: &impl Words, header: u64, number: u64) -> u64 {
    words.load(page_word(words, header, number)) + 8 * (number % PAGE_LEN)
}

/// Writes a set without elements, and returns its header.
fn create(
    writer: &mut PoolWriter<'_, '_>,
    shape: VectorShape,
    matrix: &[u8],
) -> Result<u64, StoreError> {
    let directory = write(writer, [&[0; 8], &[], &[]])?;
    let matrix = match matrix.len() as u64 {
        0 => 0,
        len => write(writer, [&len.to_le_bytes(), matrix, &[]])?,
    };
    let sizes = u64::from(shape.m) << 32 | u64::from(shape.vector_bytes);
    alloc_header(
        writer,
        ValueType::VECTOR_SET,
        [0, 0],
        &[
            directory,
            CAPACITY_MIN,
            0,
            0,
            0,
            sizes,
            shape.settings,
            matrix,
            0,
        ],
    )
}

struct Editor<'e, 'w, 'a> {
    writer: &'e mut PoolWriter<'w, 'a>,
    header: u64,
}

impl<'a> Editor<'_, '_, 'a> {
    fn set(&self) -> VectorSetRef<'a> {
        VectorSetRef::at(self.writer.reader(), self.header)
    }

    fn element(&self, number: u32) -> ElementRef<'a> {
        self.set().element(number).expect("a step names an element")
    }

    fn apply(&mut self, step: VectorStep<'_>) -> Result<(), StoreError> {
        match step {
            VectorStep::Put(new) => self.put(new),
            VectorStep::Links {
                number,
                level,
                links,
            } => self.link(self.element(number), level, links),
            VectorStep::Entry(number) => store(self.writer, self.header + ENTRY_AT, number.into()),
            VectorStep::Remove(number) => self.remove(self.element(number)),
        }
    }

    /// Adds an element to the sums in the header, or with a `sign` of -1 takes it out of them.
    fn account(&mut self, element: ElementRef<'_>, sign: i64) -> Result<(), StoreError> {
        let bytes = self.writer.block_bytes(element.at) as i64;
        for (at, amount) in [
            (BYTES_AT, bytes),
            (ATTRIBUTED_AT, i64::from(!element.attributes.is_empty())),
        ] {
            let sum = self
                .writer
                .load(self.header + at)
                .wrapping_add_signed(sign * amount);
            store(self.writer, self.header + at, sum)?;
        }
        Ok(())
    }

    fn put(&mut self, new: NewElement<'_>) -> Result<(), StoreError> {
        let set = self.set();
        let (shape, cursor) = (set.shape(), set.seek(new.name));
        let old = cursor
            .entry(self.writer)
            .map(|entry| self.element(entry.b as u32))
            .filter(|old| old.name == new.name);
        let (number, level) = old.map_or((set.count(), new.level.into()), |old| {
            (old.number, old.level)
        });
        assert_eq!(new.vector.len(), shape.vector_bytes as usize);
        if new.name.len().max(new.attributes.len()) > NewElement::TEXT_BYTES_MAX
            || number == NO_LINK
        {
            return Err(StoreError::OutOfSpace);
        }
        let lengths =
            ((level << TEXT_BITS | new.attributes.len()) << TEXT_BITS | new.name.len()) as u64;
        let mut front = [&lengths.to_le_bytes(), new.vector].concat();
        front.resize(shape.row_at(level + 1) as usize, 0xff);
        if let Some(old) = old {
            let rows = shape.row_at(0);
            self.writer
                .pool
                .load_bytes(Offset::from_raw(old.at + rows), &mut front[rows as usize..]);
            self.account(old, -1)?;
        } else {
            self.grow(number.into())?;
            tree(self.header).insert(
                self.writer,
                &cursor,
                LeafEntry {
                    a: prefix(new.name),
                    b: number.into(),
                },
            )?;
        }
        let block = write(self.writer, [&front, new.name, new.attributes])?;
        replace(
            self.writer,
            element_word(self.writer, self.header, number.into()),
            block,
        )?;
        self.account(self.element(number), 1)
    }

    /// Makes room for the next number.
    fn grow(&mut self, number: u64) -> Result<(), StoreError> {
        let header = self.header;
        if number == self.writer.load(header + CAPACITY_AT) {
            let (at, words) = match number / PAGE_LEN {
                0 => (page_word(self.writer, header, 0), number),
                pages => (header + DIRECTORY_AT, pages),
            };
            self.widen(at, words, 2 * words)?;
            store(self.writer, header + CAPACITY_AT, 2 * number)?;
        }
        if number.is_multiple_of(PAGE_LEN) {
            let words = self.writer.load(header + CAPACITY_AT).min(PAGE_LEN);
            self.widen(page_word(self.writer, header, number), 0, words)?;
        }
        store(self.writer, header + LEN_AT, number + 1)
    }

    /// Replaces the `old` words to which the word at `at` refers by `new` ones. The added words are zero.
    fn widen(&mut self, at: u64, old: u64, new: u64) -> Result<(), StoreError> {
        let from = self.writer.load(at);
        let word = |index| {
            if index < old {
                self.writer.load(from + 8 * index)
            } else {
                0
            }
        };
        let bytes: Vec<_> = (0..new)
            .flat_map(|index| word(index).to_le_bytes())
            .collect();
        let block = write(self.writer, [&bytes, &[], &[]])?;
        replace(self.writer, at, block)
    }

    fn link(
        &mut self,
        element: ElementRef<'_>,
        level: usize,
        links: &[u32],
    ) -> Result<(), StoreError> {
        let shape = self.set().shape();
        assert!(level <= element.level && links.len() <= 2 * shape.row_words(level));
        let link = |index| u64::from(links.get(index).copied().unwrap_or(NO_LINK));
        let row = element.at + shape.row_at(level);
        (0..shape.row_words(level)).try_for_each(|word| {
            store(
                self.writer,
                row + 8 * word as u64,
                link(2 * word + 1) << 32 | link(2 * word),
            )
        })
    }

    fn remove(&mut self, element: ElementRef<'_>) -> Result<(), StoreError> {
        let (set, header) = (self.set(), self.header);
        let last = self.element(set.count() - 1);
        let (number, len) = (u64::from(element.number), u64::from(last.number));
        self.account(element, -1)?;
        tree(header).remove(self.writer, &set.seek(element.name))?;
        let mut heir = 0;
        if number != len {
            tree(header).replace(
                self.writer,
                &set.seek(last.name),
                LeafEntry {
                    a: prefix(last.name),
                    b: number,
                },
            )?;
            heir = last.at;
        }
        // In this order, a reader that goes down the numbers cannot miss the last element.
        replace(self.writer, element_word(self.writer, header, number), heir)?;
        store(self.writer, element_word(self.writer, header, len), 0)?;
        if len.is_multiple_of(PAGE_LEN) {
            replace(self.writer, page_word(self.writer, header, len), 0)?;
        }
        store(self.writer, header + LEN_AT, len)
    }
}
