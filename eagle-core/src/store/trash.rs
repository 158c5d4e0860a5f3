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
//!   stream, group, consumer, array   the same, but the fourth word says which of them it is
//!   large string         { length, directory, link, cursor }
//!   of a sorted set, or of a hash whose fields expire   the same, and the root word of its tree
//!   table of a slot      the same, made when a slot is flushed; the second word is its tree of expiring hashes
//!   root array           { link, slot cursor, directory cursor, -, index of expiring fields }, then the slots
//! ```
//!
//! The lists are stacks.

use super::blocks::{Blob, PoolWriter};
use super::dash::{Words, WordsMut};
use super::entry::Encoding;
use super::error::StoreError;

/// What a trash node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TrashKind {
    /// A database's root array: tables of entries.
    Array,
    /// A large collection: a table of its members.
    Collection,
    /// A large sorted set, or large hash whose fields expire: a table of its members and a tree of their order.
    Sorted,
    /// A flushed slot: a table of entries.
    Slot,
    /// A large list.
    List,
    /// A stream, or a consumer group or consumer of one.
    Stream,
    /// A large string.
    String,
    /// A value of the type array. It shares the code of a stream, and is known by [`SPARSE_MARK`].
    Sparse,
}

impl TrashKind {
    /// The kind of the large value to which a blob refers; `None` if the blob holds the whole value.
    pub(super) fn of(blob: &Blob) -> Option<TrashKind> {
        match blob.encoding() {
            Encoding::Hashtable => Some(TrashKind::Collection),
            Encoding::Quicklist => Some(TrashKind::List),
            Encoding::Stream => Some(TrashKind::Stream),
            Encoding::Skiplist | Encoding::HashtableEx => Some(TrashKind::Sorted),
            Encoding::Chunked => Some(TrashKind::String),
            Encoding::Sparse => Some(TrashKind::Sparse),
            _ => None,
        }
    }

    pub(super) fn code(self) -> u64 {
        match self {
            TrashKind::Array => 1,
            TrashKind::Collection => 2,
            TrashKind::Slot => 3,
            TrashKind::List => 5,
            TrashKind::Stream | TrashKind::Sparse => 6,
            TrashKind::Sorted => 4,
            TrashKind::String => 7,
        }
    }

    /// Byte offset of the link in a node.
    fn link(self, node: u64) -> u64 {
        match self {
            TrashKind::Array => node,
            TrashKind::Collection
            | TrashKind::Slot
            | TrashKind::Sorted
            | TrashKind::List
            | TrashKind::Stream
            | TrashKind::Sparse
            | TrashKind::String => node + 16,
        }
    }
}

/// Bytes of a collection's header and of a flushed slot's node.
pub(super) const HEADER_BYTES: usize = 32;

/// Byte offset of the word that tells apart the nodes whose links have the code 6, and what it is in an array's header.
pub(super) const MARK_AT: u64 = 24;
pub(super) const SPARSE_MARK: u64 = 4;

/// Reads a link: kind, node, and the node's own link. `None` for zero, or for a word that is no link.
pub(super) fn follow<W: Words>(words: &W, link: u64) -> Option<(TrashKind, u64, u64)> {
    let node = link & !7;
    let kind = match link & 7 {
        1 => TrashKind::Array,
        2 => TrashKind::Collection,
        3 => TrashKind::Slot,
        5 => TrashKind::List,
        6 if words.load(node + MARK_AT) == SPARSE_MARK => TrashKind::Sparse,
        6 => TrashKind::Stream,
        4 => TrashKind::Sorted,
        7 => TrashKind::String,
        _ => return None,
    };
    Some((kind, node, words.load(kind.link(node))))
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
