//! Lists: one run of bytes while small; when large, chunks of runs, those at the ends apart from the others.
//!
//! ```text
//!   packed   entry blob: the number of elements, and the run
//!   large    entry blob: byte offset of the header
//!            header 32 B: { root word of a tree of chunks, head chunk or 0, trash link, tail chunk or 0 }
//! ```
//!
//! The list is the head chunk, then the chunks of the tree, then the tail chunk. Head and tail are not in the tree so
//! that a push or pop at an end is *one* store, that of the chunk's state, and thereby its own commit point: no log
//! entry, no counts to carry up a tree. Only when an end chunk is full it goes into the tree, and when an end has no
//! chunk left one comes out. Chunks of the tree never change; changes in the middle replace them.
//!
//! Invariants: no chunk is empty; there is at least one chunk; a chunk in the tree has its number of elements as its
//! weight. A list never goes back to the packed form. Any chunk may be [compressed](super::chunked).
//!
//! Readers hold the slot's lock: what lies in a chunk's spare space is written in place.

mod check;
pub(in crate::store) mod chunk;
mod compressed;
pub(in crate::store) mod edit;
mod ends;
pub(super) mod entry;
mod fingerprints;
#[cfg(test)]
pub(super) mod laws;
mod packed;
pub(in crate::store) mod read;
mod room;
mod view;

use smallvec::SmallVec;
use std::sync::atomic::Ordering::Relaxed;

use crate::store::blocks::{Blob, PoolWriter, Reader};
use crate::store::btree::{Build, LeafEntry, Order, Tree};
use crate::store::change::Change;
use crate::store::dash::{Words, WordsMut};
use crate::store::encoding::compressed::{Compressed, Content};
use crate::store::encoding::run::{self, element_bytes};
use crate::store::entry::{Encoding, Text, TypeCode};
use crate::store::error::StoreError;
use crate::store::keyspace::{Keyspace, Settings};
use crate::store::trash::HEADER_BYTES;
use chunk::Chunk;
use packed::Packed;

const HEAD_AT: u64 = 8;
const TAIL_AT: u64 = 24;

/// What a pop has removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Popped {
    /// Elements.
    pub count: u64,
    /// The last one went, and the key with it.
    pub key_gone: bool,
}

/// One of the two ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Left: the first element.
    Head,
    /// Right: the last element.
    Tail,
}

/// How large chunks may be.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Limits {
    pub(in crate::store) elements: usize,
    pub(in crate::store) bytes: usize,
}

impl Limits {
    /// Whether a chunk may have so many elements in so many bytes.
    fn allow(&self, elements: usize, bytes: usize) -> bool {
        elements <= 1 || (elements <= self.elements && bytes <= self.bytes)
    }
}

impl Settings {
    /// How large the chunks of lists may be. With their heads they fill a block.
    pub(in crate::store) fn list_limits(&self) -> Limits {
        const SIZES: [usize; 5] = [4096, 8192, 16384, 32768, 65536];
        const BYTES_MAX: usize = 8192;
        let fill = self.list_fill.load(Relaxed);
        let (elements, bytes) = match usize::try_from(fill) {
            Ok(elements) => (elements.clamp(1, chunk::ELEMENTS_MAX), BYTES_MAX),
            Err(_) => {
                let size = (fill.unsigned_abs() as usize).min(SIZES.len());
                (chunk::ELEMENTS_MAX, SIZES[size - 1])
            }
        };
        Limits {
            elements,
            bytes: bytes - chunk::HEAD_BYTES as usize,
        }
    }
}

/// The order of chunks in the tree: by position. A chunk weighs as much as it has elements.
///
/// The entry of a compressed chunk also names its dictionary. So the dictionaries of a list are known without reading its chunks.
pub(in crate::store) struct Chunks;

impl Chunks {
    const DICTIONARY_SHIFT: u32 = chunk::ELEMENTS_MAX.count_ones();

    /// The first word of a chunk's entry.
    fn word(len: usize, dictionary: Option<u8>) -> u64 {
        len as u64
            | dictionary.map_or(0, |number| u64::from(number) + 1) << Chunks::DICTIONARY_SHIFT
    }

    fn dictionary(word: u64) -> Option<u8> {
        (word >> Chunks::DICTIONARY_SHIFT)
            .checked_sub(1)
            .map(|number| number as u8)
    }
}

impl Order for Chunks {
    const KEYED: bool = false;

    fn weight(a: u64) -> u64 {
        a & chunk::ELEMENTS_MAX as u64
    }
}

/// A list in either form.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) enum ListForm<'a> {
    Packed(Packed<'a>),
    Large(Large),
}

impl<'a> ListForm<'a> {
    /// The list in an entry's blob.
    pub(in crate::store) fn read(
        reader: &Reader<'a>,
        blob: &Blob,
    ) -> Result<ListForm<'a>, StoreError> {
        match blob.encoding() {
            _ if blob.code() != TypeCode::List => Err(StoreError::WrongType),
            Encoding::Quicklist => Ok(ListForm::Large(Large {
                header: blob.value_word(reader),
            })),
            _ => Ok(ListForm::Packed(Packed::read(reader, blob))),
        }
    }
}

/// A large list, known by its header.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Large {
    pub(in crate::store) header: u64,
}

impl Large {
    /// The chunks between head and tail.
    pub(in crate::store) fn tree(self) -> Tree<Chunks> {
        Tree::new(self.header)
    }

    /// The chunk at an end that is not in the tree.
    pub(in crate::store) fn end<W: Words>(self, words: &W, end: End) -> Option<Chunk> {
        match words.load(self.end_at(end)) {
            0 => None,
            at => Some(Chunk::load(words, at)),
        }
    }

    /// Byte offset of the word that names the chunk at an end.
    pub(in crate::store) fn end_at(self, end: End) -> u64 {
        self.header
            + match end {
                End::Head => HEAD_AT,
                End::Tail => TAIL_AT,
            }
    }

    fn set_end(self, writer: &mut PoolWriter<'_, '_>, end: End, at: u64) -> Result<(), StoreError> {
        writer.store_apart(self.end_at(end), at)
    }

    /// Number of elements.
    pub(in crate::store) fn len(self, reader: &Reader<'_>) -> u64 {
        let ends = [End::Head, End::Tail];
        let ends = ends.map(|end| self.end(reader, end).map_or(0, |chunk| chunk.len() as u64));
        self.tree().weight(reader) + ends[0] + ends[1]
    }

    /// All chunks, in order.
    pub(in crate::store) fn chunks(self, reader: &Reader<'_>) -> Vec<u64> {
        let mut chunks = Vec::new();
        chunks.extend(self.end(reader, End::Head).map(|chunk| chunk.at));
        let mut cursor = self.tree().first(reader);
        while let Some(entry) = cursor.entry(reader) {
            chunks.push(entry.b);
            cursor.next(reader);
        }
        chunks.extend(self.end(reader, End::Tail).map(|chunk| chunk.at));
        chunks
    }

    /// A list of these elements, of which there is at least one, without spare space. If they fit one chunk, that is at the
    /// end `growing`. With `compressing`, the chunks are compressed.
    fn of<'e>(
        writer: &mut PoolWriter<'_, '_>,
        elements: impl Iterator<Item = Text<'e>>,
        growing: End,
        limits: &Limits,
        compressing: Option<&Keyspace>,
    ) -> Result<Large, StoreError> {
        let at_ends =
            compressing.filter(|keyspace| keyspace.compression.depth_of(Content::ListChunk) == 0);
        let mut build = Build::<Chunks>::default();
        let mut packer = Packer::new(limits);
        let mut is_alone = true;
        for element in elements {
            if let Some(piece) = packer.push(element) {
                let entry =
                    piece.write_tight(writer, if is_alone { at_ends } else { compressing })?;
                build.push(writer, entry)?;
                is_alone = false;
            }
        }
        let last = packer.finish().write_tight(writer, at_ends)?.b;
        let root = build.finish(writer)?;
        let words = match growing {
            End::Head if is_alone => [root, last, 0, 0],
            _ => [root, 0, 0, last],
        };
        const { assert!(HEADER_BYTES == 32) };
        Ok(Large {
            header: writer.alloc_words(&words)?,
        })
    }
}

/// Elements for one chunk.
#[derive(Default)]
pub(in crate::store) struct Piece {
    pub(in crate::store) len: usize,
    /// Most pieces are one short element that goes into a chunk there is.
    pub(in crate::store) bytes: SmallVec<u8, 128>,
}

impl Piece {
    /// These elements, in as few pieces as the limits allow.
    fn all_of<'e>(elements: impl Iterator<Item = Text<'e>>, limits: &Limits) -> Vec<Piece> {
        let mut packer = Packer::new(limits);
        let mut pieces: Vec<Piece> = elements.filter_map(|next| packer.push(next)).collect();
        pieces.extend(Some(packer.finish()).filter(|last| last.len > 0));
        pieces
    }

    #[inline]
    fn push(&mut self, element: Text<'_>) {
        self.len += 1;
        run::push(&mut self.bytes, element);
    }

    /// Writes a chunk with space for `capacity` bytes, or for these if they are more. They stand at one side of it.
    fn write(
        &self,
        writer: &mut PoolWriter<'_, '_>,
        capacity: usize,
        side: End,
    ) -> Result<u64, StoreError> {
        Chunk::write(writer, [&self.bytes], self.len, capacity, side)
    }

    /// Writes a chunk without spare space, and returns its entry for the tree. With `compressing`, the chunk is compressed if that pays.
    fn write_tight(
        &self,
        writer: &mut PoolWriter<'_, '_>,
        compressing: Option<&Keyspace>,
    ) -> Result<LeafEntry, StoreError> {
        let plain = (&self.bytes[..], Content::ListChunk);
        let at = match compressing
            .and_then(|keyspace| keyspace.compress_written(writer, plain, self.bytes.len()))
        {
            Some(run) => Chunk::write_compressed(writer, Compressed(&run), self.len)?,
            None => self.write(writer, 0, End::Head)?,
        };
        Ok(Chunk::load(writer, at).entry(&writer.reader()))
    }
}

/// Cuts a sequence of elements into pieces as large as the limits allow.
pub(in crate::store) struct Packer<'l> {
    limits: &'l Limits,
    piece: Piece,
}

impl<'l> Packer<'l> {
    pub(in crate::store) fn new(limits: &'l Limits) -> Packer<'l> {
        Packer {
            limits,
            piece: Piece::default(),
        }
    }

    /// Takes the next element; the piece before it, if that is full.
    pub(in crate::store) fn push(&mut self, element: Text<'_>) -> Option<Piece> {
        let bytes = self.piece.bytes.len() + element_bytes(element);
        let full = (!self.limits.allow(self.piece.len + 1, bytes))
            .then(|| std::mem::take(&mut self.piece));
        self.piece.push(element);
        full
    }

    /// The last piece.
    pub(in crate::store) fn finish(self) -> Piece {
        self.piece
    }
}

impl Change<'_, '_> {
    /// Copies a large list for another key; returns the copy's header.
    fn copied_list(&mut self, blob: &Blob) -> Result<u64, StoreError> {
        let reader = self.writer.reader();
        let large = Large {
            header: blob.value_word(&reader),
        };
        let (mut build, mut cursor) = (Build::<Chunks>::default(), large.tree().first(&reader));
        while let Some(entry) = cursor.take(&reader) {
            let b = self.copied_block(entry.b)?;
            build.push(&mut self.writer, LeafEntry { b, ..entry })?;
        }
        let root = build.finish(&mut self.writer)?;
        let [head, tail] = [End::Head, End::Tail].map(|end| {
            large
                .end(&reader, end)
                .map_or(Ok(0), |chunk| self.copied_block(chunk.at))
        });
        self.writer.alloc_words(&[root, head?, 0, tail?])
    }
}

/// Frees some of what a list in the trash holds; whether nothing is left.
pub(in crate::store) fn discard(
    writer: &mut PoolWriter<'_, '_>,
    header: u64,
    freed: &mut usize,
) -> Result<bool, StoreError> {
    let large = Large { header };
    for end in [End::Head, End::Tail] {
        if let Some(chunk) = large.end(writer, end) {
            *freed += 1;
            writer.free(chunk.at)?;
            large.set_end(writer, end, 0)?;
        }
    }
    large
        .tree()
        .dismantle(writer, &mut |writer: &mut PoolWriter<'_, '_>, entry| {
            *freed += 1;
            writer.free(entry.b)
        })
}
