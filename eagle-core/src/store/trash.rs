//! The trash: what was removed by one store, and is freed piece by piece afterwards.
//!
//! DEL of a large collection, FLUSHDB and the like push it on a list inside their own transaction; the
//! [reaper](super::reaper) frees it in transactions of bounded size. The lists are in the pool, so a crash loses
//! nothing.
//!
//! Pushing allocates nothing: root arrays and collection headers carry the links themselves.
//!
//! ```text
//!   link                 byte offset of a trash node | kind (bits 0..3), or 0
//!   collection header    { root word, count, link, cursor }
//!   stream, group, consumer, array, extended value   the same, but the fourth word says which of them it is
//!   large string         { length, directory, link, cursor }
//!   of a sorted set, or of a hash whose fields expire   the same, and the root word of its tree
//!   table of a slot      the same, made when a slot is flushed; the second word is its tree of expiring hashes
//!   root array           { link, slot cursor, directory cursor, -, index of expiring fields }, then the slots
//! ```
//!
//! The lists are stacks.

use super::blocks::{Blob, PoolWriter};
use super::dash::{Words, WordsMut};
use super::entry::{Encoding, TypeCode, ValueType};
use super::error::StoreError;

/// The code in a link: how the trash node is laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TrashKind {
    /// A database's root array: tables of entries.
    Database = 1,
    /// A large hash or set: a table of its members.
    Collection = 2,
    /// A flushed slot: a table of entries.
    Slot = 3,
    /// A large sorted set, or large hash whose fields expire: a table of its members and a tree of their order.
    Sorted = 4,
    /// A large list.
    List = 5,
    /// A node whose word at [`MARK_AT`] says what it is: a stream or a part of one, an array, or an extended value.
    Marked = 6,
    /// A large string.
    String = 7,
}

impl TrashKind {
    /// The kind of the large value to which a blob refers; `None` if the blob holds the whole value.
    pub(super) fn of(blob: &Blob) -> Option<TrashKind> {
        match blob.encoding() {
            Encoding::Hashtable => Some(TrashKind::Collection),
            Encoding::Quicklist => Some(TrashKind::List),
            Encoding::Stream | Encoding::Sparse => Some(TrashKind::Marked),
            Encoding::Skiplist | Encoding::HashtableEx => Some(TrashKind::Sorted),
            Encoding::Chunked => Some(TrashKind::String),
            _ => None,
        }
    }

    pub(super) fn code(self) -> u64 {
        self as u64
    }

    /// Byte offset of the link in a node.
    fn link(self, node: u64) -> u64 {
        match self {
            TrashKind::Database => node,
            _ => node + 16,
        }
    }

    /// The type whose entry in the table frees and checks the node; `None` for a database or a slot. A set is laid out
    /// like a hash, and a hash whose fields expire like a sorted set, so the trash does not tell those apart.
    pub(super) fn value_type<W: Words>(self, words: &W, node: u64) -> Option<ValueType> {
        let code = match self {
            TrashKind::Database | TrashKind::Slot => return None,
            TrashKind::Collection => TypeCode::Hash,
            TrashKind::Sorted => TypeCode::Zset,
            TrashKind::List => TypeCode::List,
            TrashKind::String => TypeCode::String,
            TrashKind::Marked => match words.load(node + MARK_AT) {
                SPARSE_MARK => TypeCode::Array,
                mark if mark & 0xff == EXTENDED_MARK => {
                    return Some(ValueType::extended((mark >> 8) as u8));
                }
                _ => TypeCode::Stream,
            },
        };
        Some(ValueType::of_code(code))
    }
}

/// Bytes of a collection's header and of a flushed slot's node.
pub(super) const HEADER_BYTES: usize = 32;

/// Byte offset of the mark in a [`TrashKind::Marked`] node. Streams and their parts have 0 to 3 in its low byte.
pub(super) const MARK_AT: u64 = 24;
/// The mark of an array.
pub(super) const SPARSE_MARK: u64 = 4;
/// The low byte of the mark of an extended value. The next byte is the subtype.
pub(super) const EXTENDED_MARK: u64 = 5;

/// Reads a link: kind, node, and the node's own link. `None` for zero, or for a word that is no link.
pub(super) fn follow<W: Words>(words: &W, link: u64) -> Option<(TrashKind, u64, u64)> {
    let node = link & !7;
    let kind = match link & 7 {
        1 => TrashKind::Database,
        2 => TrashKind::Collection,
        3 => TrashKind::Slot,
        4 => TrashKind::Sorted,
        5 => TrashKind::List,
        6 => TrashKind::Marked,
        7 => TrashKind::String,
        _ => return None,
    };
    Some((kind, node, words.load(kind.link(node))))
}

/// The node on top of a trash list, of which a step is to be freed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trashed {
    /// Byte offset of the node.
    pub(super) at: u64,
    /// Byte offset of the list's head. Large parts of the node may be pushed there.
    pub(super) head_at: u64,
}

/// Pushes a node on the list whose head is at `head_at`, which the caller has locked.
pub(super) fn push(
    writer: &mut PoolWriter<'_, '_>,
    head_at: u64,
    kind: TrashKind,
    node: u64,
) -> Result<(), StoreError> {
    let head = writer.load(head_at);
    // The link of a node outside the trash is never read. It comes into use by the store of the head, and goes out of
    // use if that is undone, so it needs no logging.
    writer.append_word(kind.link(node), head);
    writer.store_apart(head_at, node | kind.code())
}
