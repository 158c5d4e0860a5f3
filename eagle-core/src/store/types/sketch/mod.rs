//! Filters and sketches: arrays of bytes that are changed in place. The store does not look into them.
//!
//! A short array is packed. A longer one has the header words, directory and chunks of a large string, so
//! zeros take no room.
//!
//! Invariants:
//!
//! 1. The length is a positive multiple of 8.
//! 2. A directory serves one length: a change of the length makes a fresh directory. So a reader that has seen both in one state of
//!    the slot may load any word without a lock, and checks afterwards that the slot has not changed.
//! 3. Each store to a directory or a chunk keeps lock-free readers out, except those of defragmentation, which change no byte.

mod edit;
#[cfg(test)]
pub(super) mod laws;
mod view;

pub use view::{SketchEdit, SketchRef};

use super::Type;
use super::extended::{Body, alloc_header};
use super::string::large::{CHUNK_BYTES, Large, chunks};
use crate::pmem::Offset;
use crate::store::blocks::PoolWriter;
use crate::store::checker::Checker;
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::ValueType;
use crate::store::error::StoreError;
use crate::store::trash::HEADER_BYTES;

/// Arrays of up to this length are packed. A change copies them.
const PACKED_BYTES_MAX: u64 = if cfg!(test) { 32 } else { 512 };

/// Chunks freed in one step.
const FREED_MAX: u64 = 256;

impl ValueType {
    /// Bloom filters with the hashes of Redis's module.
    pub const BLOOM: ValueType = ValueType::extended(2);
    /// Bloom filters with the hashes of Valkey's module.
    pub const VALKEY_BLOOM: ValueType = ValueType::extended(3);
    /// Cuckoo filters.
    pub const CUCKOO: ValueType = ValueType::extended(4);
    /// Count-min sketches.
    pub const COUNT_MIN: ValueType = ValueType::extended(5);
    /// Top-K sketches.
    pub const TOP_K: ValueType = ValueType::extended(6);
    /// t-digests.
    pub const T_DIGEST: ValueType = ValueType::extended(7);
}

pub(super) const BLOOM: Type = entry::<2>("MBbloom--");
pub(super) const VALKEY_BLOOM: Type = entry::<3>("bloomfltr");
pub(super) const CUCKOO: Type = entry::<4>("MBbloomCF");
pub(super) const COUNT_MIN: Type = entry::<5>("CMSk-TYPE");
pub(super) const TOP_K: Type = entry::<6>("TopK-TYPE");
pub(super) const T_DIGEST: Type = entry::<7>("TDIS-TYPE");

fn is_sketch(id: ValueType) -> bool {
    matches!(id.subtype(), Some(2..=7))
}

const fn entry<const SUBTYPE: u8>(name: &'static str) -> Type {
    Type {
        id: ValueType::extended(SUBTYPE),
        name,
        len: |reader, blob| match Body::of(reader, blob) {
            Body::Packed(bytes) => bytes.len() as u64,
            Body::Apart(header) => Large { header }.len(reader),
        },
        bytes: |reader, blob, _| {
            let array = Chunks::of(reader, blob.value_word(reader));
            let present = (0..array.count()).filter(|number| array.chunk(reader, *number) != 0);
            let bytes: u64 = present.map(|number| array.chunk_len(number)).sum();
            HEADER_BYTES as u64 + 8 * array.count() + bytes
        },
        copy: |change, blob| {
            let header = blob.value_word(&change.writer.reader());
            copy(&mut change.writer, ValueType::extended(SUBTYPE), header)
        },
        check: |checker, blob| match Body::of(&checker.reader, blob) {
            Body::Packed(bytes) => check_len(checker, blob.at(), bytes.len() as u64),
            Body::Apart(header) => _ = check(checker, header),
        },
        discard: |writer, node, freed| discard(writer, node.at, freed),
        check_trashed: check,
        parts: 1,
        defragment: super::string::entry::TYPE.defragment,
        #[cfg(test)]
        laws: laws::subject::<SUBTYPE>(),
    }
}

/// The length and the directory of an array that is apart.
#[derive(Clone, Copy)]
struct Chunks {
    len: u64,
    directory: u64,
}

impl Chunks {
    #[inline]
    fn of<W: Words>(words: &W, header: u64) -> Chunks {
        Chunks {
            len: Large { header }.len(words),
            directory: Large { header }.directory(words),
        }
    }

    fn count(self) -> u64 {
        chunks(self.len)
    }

    /// Byte offset of a chunk; 0 for one of zeros.
    #[inline]
    fn chunk<W: Words>(self, words: &W, number: u64) -> u64 {
        words.load(self.directory + 8 * number)
    }

    fn chunk_len(self, number: u64) -> u64 {
        CHUNK_BYTES.min(self.len - number * CHUNK_BYTES)
    }
}

fn copy(writer: &mut PoolWriter<'_, '_>, id: ValueType, header: u64) -> Result<u64, StoreError> {
    let reader = writer.reader();
    let array = Chunks::of(&reader, header);
    let mut directory = Vec::with_capacity(array.count() as usize);
    for number in 0..array.count() {
        directory.push(match array.chunk(&reader, number) {
            0 => 0,
            chunk => edit::fresh_chunk(
                writer,
                reader.bytes(chunk, array.chunk_len(number) as usize),
            )?,
        });
    }
    let directory = writer.alloc_words(&directory)?;
    alloc_header(writer, id, [array.len, directory], &[])
}

/// Frees the last chunks, and lowers the length.
fn discard(
    writer: &mut PoolWriter<'_, '_>,
    header: u64,
    freed: &mut usize,
) -> Result<bool, StoreError> {
    let array = Chunks::of(writer, header);
    let kept = array.count().saturating_sub(FREED_MAX);
    for number in kept..array.count() {
        let chunk = array.chunk(writer, number);
        if chunk != 0 {
            writer.free(chunk)?;
            *freed += 1;
        }
    }
    if kept > 0 {
        writer.store_apart(header, kept * CHUNK_BYTES)?;
        return Ok(false);
    }
    writer.free(array.directory)?;
    *freed += 1;
    Ok(true)
}

fn check_len(checker: &mut Checker<'_>, at: u64, len: u64) {
    if len == 0 || !len.is_multiple_of(8) {
        checker.fault(format!("sketch {at:#x} has {len} bytes"));
    }
}

fn check(checker: &mut Checker<'_>, header: u64) -> bool {
    if !checker.reach(header, HEADER_BYTES as u64) {
        return false;
    }
    let array = Chunks::of(&checker.reader, header);
    check_len(checker, header, array.len);
    if checker.reach(array.directory, 8 * array.count()) {
        // If the block is too small for the directory, that has been reported above.
        let room = checker.pool.usable_size(Offset::from_raw(array.directory)) as u64 / 8;
        for number in 0..array.count().min(room) {
            let chunk = array.chunk(&checker.reader, number);
            if chunk != 0 {
                checker.reach(chunk, array.chunk_len(number));
            }
        }
    }
    true
}
