//! The index of expiring fields: for each slot and database, a tree of its hashes with expiring fields, by when each
//! is due.
//!
//! ```text
//!   root array     32    u64       byte offset of the index array; 0 until a field of the database first expires
//!   index array    0     u64       slot cursor, of trash only      8 .. 64 zero
//!                  64    16384 x   root word of the slot's tree
//!   tree entry           { due, byte offset of the hash's entry blob }, by due and then by key
//! ```
//!
//! A hash is *due* when its first field expires. For a large hash whose times have changed it may be earlier; the
//! index always has the time that the hash's value has ([`due_of`]). A hash without expiring fields is in no tree, so
//! the expiry cycle looks at no other hashes, and a database that never had an expiring field has no index array.
//!
//! A stream that remembers messages of idempotent producers is in the tree too. It is due when its first message expires,
//! or earlier.
//!
//! `Change::put` and `Change::remove` keep the trees, as they see every entry blob come and go. Code that changes a
//! large hash in place calls `Change::settle_due`.

use super::blocks::{Blob, Draft, PoolWriter, Reader};
use super::btree::{Cursor, LeafEntry, Order, Tree};
use super::dash::Words;
use super::entry::{Encoding, TypeCode};
use super::error::StoreError;
use super::{SLOTS, root};

/// Byte offset, in the header of a large hash, of the word that says when the hash is due.
pub(super) const DUE_AT: u64 = 40;

/// The same in the block of a stream's idempotent producers.
pub(super) const PRODUCERS_DUE_AT: u64 = 48;

/// Bytes of an index array.
pub(super) const INDEX_BYTES: usize = 64 + 8 * SLOTS;

/// Byte offset of the root word of a slot's tree in the index array at `index`.
#[inline]
pub(super) fn tree_at(index: u64, slot: u16) -> u64 {
    index + 64 + 8 * u64::from(slot)
}

/// The index array that belongs to the root array at `array`, if there is one.
#[inline]
pub(super) fn index_of<W: Words>(words: &W, array: u64) -> Option<u64> {
    Some(words.load(root::index_at(array))).filter(|index| *index != 0)
}

/// When a large hash is due, as its header says.
#[inline]
pub(super) fn noted_due<W: Words>(words: &W, header: u64) -> Option<u64> {
    Some(words.load(header + DUE_AT)).filter(|due| *due != 0)
}

/// The block of producers of the stream whose header is at `header`.
pub(super) fn producers_of<W: Words>(words: &W, header: u64) -> Option<u64> {
    const PART_AT: u64 = 24;
    Some(words.load(header + PART_AT) >> 8).filter(|block| *block != 0)
}

/// A time before which no message of a stream expires; `None` if it has none.
pub(super) fn stream_due<W: Words>(words: &W, header: u64) -> Option<u64> {
    Some(words.load(producers_of(words, header)? + PRODUCERS_DUE_AT)).filter(|due| *due != 0)
}

/// When the hash or stream in an entry's blob is due; `None` for everything else.
#[inline]
pub(super) fn due_of(reader: &Reader<'_>, blob: &Blob) -> Option<u64> {
    match blob.code() {
        TypeCode::Hash => {}
        TypeCode::Stream => return stream_due(reader, blob.value_word(reader)),
        _ => return None,
    }
    match blob.encoding() {
        Encoding::ListpackEx => packed_due(blob.value(reader)),
        Encoding::HashtableEx => noted_due(reader, blob.value_word(reader)),
        _ => None,
    }
}

/// When the hash or stream in a blob that is about to be written is due; `None` for everything else.
#[inline]
pub(super) fn due_of_draft(writer: &PoolWriter<'_, '_>, draft: &Draft<'_>) -> Option<u64> {
    match draft.encoding {
        Encoding::ListpackEx => packed_due(draft.value),
        Encoding::HashtableEx => {
            let header = draft.value.try_into().map(u64::from_le_bytes).ok()?;
            noted_due(writer, header)
        }
        Encoding::Stream if draft.code == TypeCode::Stream => {
            let header = draft.value.try_into().map(u64::from_le_bytes).ok()?;
            stream_due(writer, header)
        }
        _ => None,
    }
}

fn packed_due(value: &[u8]) -> Option<u64> {
    let due = u64::from_le_bytes(*value.first_chunk()?);
    (due != 0).then_some(due)
}

/// The order of a tree of due times, of a hash's fields or of a slot's hashes: by time, then by the key of the blob.
pub(super) struct Dues;

impl Order for Dues {
    const KEYED: bool = true;
    const UNIT: bool = true;

    fn weight(_: u64) -> u64 {
        1
    }
}

/// The place in a tree for this time and name, whether they are there or not.
pub(super) fn seek(tree: Tree<Dues>, reader: &Reader<'_>, due: u64, name: &[u8]) -> Cursor<Dues> {
    tree.seek(reader, |entry| {
        entry.a < due || entry.a == due && Blob::read(reader, entry.b).key(reader) < name
    })
}

/// Moves a name in a tree from its old time to its new time and blob. Without an old time the name is added, without
/// a new one removed.
pub(super) fn move_due(
    tree: Tree<Dues>,
    writer: &mut PoolWriter<'_, '_>,
    name: &[u8],
    old: Option<u64>,
    new: Option<(u64, u64)>,
) -> Result<(), StoreError> {
    let reader = writer.reader();
    let entry = new.map(|(a, b)| LeafEntry { a, b });
    match (old, entry) {
        (Some(old), Some(entry)) if old == entry.a => {
            let here = seek(tree, &reader, old, name);
            tree.replace(writer, &here, entry)
        }
        (old, entry) => {
            if let Some(old) = old {
                let here = seek(tree, &reader, old, name);
                tree.remove(writer, &here)?;
            }
            if let Some(entry) = entry {
                let here = seek(tree, &reader, entry.a, name);
                tree.insert(writer, &here, entry)?;
            }
            Ok(())
        }
    }
}
