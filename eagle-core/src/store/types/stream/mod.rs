//! Streams: nodes of entries under a tree by id, and consumer groups with what they have not acknowledged.
//!
//! ```text
//!   entry blob   byte offset of the header
//!
//!   header       tree of nodes | entries | trash link | part 0 | table of groups | groups | trash cursor
//!   112 B        last id | entries ever added | highest id deleted | first id
//!
//!   group        tree of pendings | pendings | trash link | part 1 | table of consumers | consumers | trash cursor
//!   80 B         last id delivered | entries read, 2^64-1 if not known
//!
//!   consumer     tree of pendings | pendings | trash link | part 3 and last active, Unix ms | last seen, Unix ms
//!   40 B
//!
//!   pending      id | last delivery, Unix ms | deliveries | blob of the consumer
//!   40 B
//!
//!   the tables   a blob each: the name, and the byte offset of the group or consumer
//!   the trees    a: ms of the id, b: byte offset of the node or pending, which begins with the id
//! ```
//!
//! A pending stands in the trees of its group and of its consumer, and in the
//! group's order of deliveries if it has one (`order`). What is changed in place is changed by logged
//! stores with the slot locked; only the number of entries is read without a lock (`XLEN`), so it is stored last.
//!
//! The first four words are those of every large collection; the fourth says what the trash has before it. In a
//! header it may also name a block of idempotent producers (`producers`).

mod blank;
mod check;
mod compressed;
mod defrag;
pub(in crate::store) mod discard;
mod edit;
pub(in crate::store) mod entry;
mod group;
mod id;
pub(in crate::store) mod image;
pub(in crate::store) mod index;
#[cfg(test)]
pub(super) mod laws;
pub(in crate::store) mod node;
pub(in crate::store) mod order;
mod producers;
mod read;
mod remember;
mod trim;
mod view;

use crate::store::blocks::{Blob, PoolWriter, Reader};
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::TypeCode;
use crate::store::error::StoreError;
pub use blank::blanked;
pub use edit::StreamEdit;
pub use id::StreamId;
pub use image::{ConsumerImage, GroupImage, NodeImage, PendingImage, StreamImage};
pub use node::{NodeEntry, StreamEntry, StreamFields};
pub use order::DeliveryOrder;
pub use producers::{Message, MessageImage, ProducersImage, ProducersRef, Retention};
pub use read::{ConsumerRef, GroupRef, Pending, RELEASED, StreamNode, StreamRef};
pub use trim::{Trim, TrimTo};

/// Byte offsets in a header. The first four are those of groups and consumers too.
pub(in crate::store) const TREE_AT: u64 = 0;
pub(in crate::store) const LEN_AT: u64 = 8;
pub(in crate::store) const PART_AT: u64 = 24;
pub(in crate::store) const TABLE_AT: u64 = 32;
pub(in crate::store) const TABLE_LEN_AT: u64 = 40;
pub(in crate::store) const TABLE_CURSOR_AT: u64 = 48;
const LAST_AT: u64 = 56;
const ADDED_AT: u64 = 72;
const MAX_DELETED_AT: u64 = 80;
const FIRST_AT: u64 = 96;
const READ_AT: u64 = 72;
const SEEN_AT: u64 = 32;

const HEADER_WORDS: usize = 14;
const GROUP_WORDS: usize = 10;
const CONSUMER_WORDS: usize = 5;
const PENDING_WORDS: usize = 5;

/// In a pending: when it was delivered last, and how often.
const DELIVERED_AT: u64 = 16;
const DELIVERIES_AT: u64 = 24;

/// In a pending: the blob of its consumer.
pub(in crate::store) const PENDING_CONSUMER_AT: u64 = 32;

/// Bytes of a pending.
pub(in crate::store) const PENDING_BYTES: u64 = 8 * PENDING_WORDS as u64;

/// What a block of a stream is that the trash may hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) enum Part {
    Header,
    Group,
    Consumer,
    Producers,
}

impl Part {
    fn code(self) -> u64 {
        match self {
            Part::Header => 0,
            Part::Group => 1,
            Part::Consumer => 2,
            Part::Producers => 6,
        }
    }

    /// What the block at `at` is; an unknown number reads as a consumer, which refers to least.
    pub(in crate::store) fn of<W: Words>(words: &W, at: u64) -> Part {
        match words.load(at + PART_AT) as u8 {
            0 => Part::Header,
            1 => Part::Group,
            6 => Part::Producers,
            _ => Part::Consumer,
        }
    }

    /// Bytes of the block.
    pub(in crate::store) fn bytes(self) -> u64 {
        8 * match self {
            Part::Header => HEADER_WORDS,
            Part::Group => GROUP_WORDS,
            Part::Consumer => CONSUMER_WORDS,
            Part::Producers => producers::WORDS,
        } as u64
    }
}

/// The part word of a consumer that was last given an entry at this time, or never. Older programs, which write the
/// plain code of a consumer, take any other number for a consumer too.
fn consumer_word(active_ms: Option<u64>) -> u64 {
    const CODE: u64 = 3;
    const TIME_MAX: u64 = (u64::MAX >> 8) - 1;
    active_ms.map_or(0, |at_ms| at_ms.min(TIME_MAX) + 1) << 8 | CODE
}

/// When a consumer was last given an entry. If that was never noted, it is when the consumer was last seen.
fn active_ms<W: Words>(words: &W, consumer: u64) -> Option<u64> {
    match words.load(consumer + PART_AT) {
        word if word == Part::Consumer.code() => Some(words.load(consumer + SEEN_AT)),
        word => (word >> 8).checked_sub(1),
    }
}

/// The header of the stream in an entry's blob.
pub(in crate::store) fn header_of(reader: &Reader<'_>, blob: &Blob) -> Result<u64, StoreError> {
    match blob.code() {
        TypeCode::Stream => Ok(blob.value_word(reader)),
        _ => Err(StoreError::WrongType),
    }
}

/// The number of entries, which may be read without a lock.
pub(in crate::store) fn len(reader: &Reader<'_>, header: u64) -> u64 {
    reader.load(header + LEN_AT)
}

/// A block for a stream, group or consumer with these words at their offsets; the others are zero.
fn alloc_part(
    writer: &mut PoolWriter<'_, '_>,
    part: Part,
    filled: &[(u64, u64)],
) -> Result<u64, StoreError> {
    let mut words = [0; HEADER_WORDS];
    words[PART_AT as usize / 8] = part.code();
    for &(at, word) in filled {
        words[at as usize / 8] = word;
    }
    writer.alloc_words(&words[..part.bytes() as usize / 8])
}

fn load_id<W: Words>(words: &W, at: u64) -> StreamId {
    StreamId::new(words.load(at), words.load(at + 8))
}

/// The id that a node or pending begins with.
pub(in crate::store) fn id_of_block<W: Words>(words: &W, block: u64) -> StreamId {
    load_id(words, block)
}

/// Stores an id that readers use with the slot locked.
fn store_id(writer: &mut PoolWriter<'_, '_>, at: u64, id: StreamId) -> Result<(), StoreError> {
    store_changed(writer, at, id.ms)?;
    store_changed(writer, at + 8, id.seq)
}

/// Stores a word if it changes.
fn store_changed(writer: &mut PoolWriter<'_, '_>, at: u64, value: u64) -> Result<(), StoreError> {
    if writer.load(at) != value {
        writer.store_apart(at, value)?;
    }
    Ok(())
}
