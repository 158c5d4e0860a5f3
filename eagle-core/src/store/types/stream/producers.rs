//! The messages of idempotent producers that a stream remembers, so that it can recognise a repeated one.
//!
//! ```text
//!   producers   tree by id | producers | trash link | part 6 | tree by producer | tree by name | due
//!   88 B        seconds to keep a message | most messages of a producer | messages ever added | duplicates
//!
//!   message     a blob: the key is the producer, the value is the entry's id and then the message's name
//! ```
//!
//! A stream gets this block when it is first needed; the part word of its header then has the block's offset. Each message
//! stands in all three trees. A stream with messages is in the slot's [index](crate::store::field_index), so the expiry
//! cycle finds it.

use std::sync::Arc;

use super::group::name_draft;
use super::id::StreamId;
use super::read::StreamRef;
use super::{LEN_AT, Part, TREE_AT, alloc_part};
use crate::store::blocks::{Blob, PoolWriter, Reader};
use crate::store::btree::{Build, Cursor, LeafEntry, Order, Tree};
use crate::store::dash::Words;
use crate::store::error::StoreError;
pub(super) use crate::store::field_index::{
    PRODUCERS_DUE_AT as DUE_AT, producers_of as block_of, stream_due as due,
};

const BY_PRODUCER_AT: u64 = 32;
const BY_NAME_AT: u64 = 40;
const DURATION_AT: u64 = 56;
const SIZE_MAX_AT: u64 = 64;
pub(super) const ADDED_AT: u64 = 72;
pub(super) const DUPLICATES_AT: u64 = 80;
pub(super) const WORDS: usize = 11;

/// How long, and how many, messages of each producer are remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Seconds, from the time in the id of the message's entry.
    pub duration_s: u32,
    pub size_max: u32,
}

impl Default for Retention {
    fn default() -> Retention {
        Retention {
            duration_s: 100,
            size_max: 100,
        }
    }
}

impl Retention {
    /// When the message of this entry expires, in Unix milliseconds.
    pub(super) fn end_of(self, id: StreamId) -> u64 {
        id.ms.saturating_add(1000 * u64::from(self.duration_s))
    }
}

/// A message that a stream remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    pub producer: &'a [u8],
    /// The name that the producer has given to the message.
    pub name: &'a [u8],
    /// The entry that was added for the message. It may have been deleted since.
    pub id: StreamId,
}

impl<'a> Message<'a> {
    pub(super) fn read(reader: &Reader<'a>, at: u64) -> Message<'a> {
        let blob = Blob::read(reader, at);
        let value = blob.value(reader).split_first_chunk();
        let (id, name) = value.unwrap_or((&[0; 16], &[]));
        Message {
            producer: blob.key(reader),
            name,
            id: StreamId::from_be_bytes(*id),
        }
    }

    /// Writes the message to a fresh blob; its offset.
    pub(super) fn write(&self, writer: &mut PoolWriter<'_, '_>) -> Result<u64, StoreError> {
        let value = [&self.id.to_be_bytes()[..], self.name].concat();
        Ok(name_draft(self.producer, &value).write(writer)?.blob())
    }
}

/// The trees of messages. `a` is the [first word](Sorting::first_word), and `b` the blob.
pub(super) struct Sorted;

impl Order for Sorted {
    const KEYED: bool = true;
    const UNIT: bool = true;

    fn weight(_: u64) -> u64 {
        1
    }
}

/// One of the three orders of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sorting {
    /// To recognise a message.
    Name,
    /// To count the messages of a producer, and to find its oldest one.
    Producer,
    /// To find the messages that expire first. This tree owns the blobs.
    Id,
}

impl Sorting {
    pub(super) const ALL: [Sorting; 3] = [Sorting::Name, Sorting::Producer, Sorting::Id];

    pub(super) fn root_at(self, block: u64) -> u64 {
        match self {
            Sorting::Name => block + BY_NAME_AT,
            Sorting::Producer => block + BY_PRODUCER_AT,
            Sorting::Id => block + TREE_AT,
        }
    }

    pub(super) fn tree(self, block: u64) -> Tree<Sorted> {
        Tree::new(self.root_at(block))
    }

    /// The word by which a message is sorted first. Most comparisons need no more, and so read no blob.
    pub(super) fn first_word(self, reader: &Reader<'_>, message: &Message<'_>) -> u64 {
        let hash = |bytes: &[u8]| reader.hasher.hash(bytes).position();
        match self {
            Sorting::Name => hash(message.producer) << 16 ^ hash(message.name),
            Sorting::Producer => hash(message.producer),
            Sorting::Id => message.id.ms,
        }
    }

    /// The order of messages with the same first word.
    pub(super) fn rest<'m>(self, message: &Message<'m>) -> (u64, &'m [u8], StreamId, &'m [u8]) {
        let Message { producer, name, id } = *message;
        match self {
            Sorting::Name => (0, producer, StreamId::MIN, name),
            Sorting::Producer => (0, producer, id, name),
            Sorting::Id => (id.seq, producer, StreamId::MIN, name),
        }
    }

    /// Where a message stands or belongs, and its first word.
    pub(super) fn place(
        self,
        reader: &Reader<'_>,
        block: u64,
        message: &Message<'_>,
    ) -> (Cursor<Sorted>, u64) {
        let (a, rest) = (self.first_word(reader, message), self.rest(message));
        let is_before = |b| self.rest(&Message::read(reader, b)) < rest;
        (self.tree(block).seek_key(reader, a, is_before), a)
    }
}

/// The part word of a header with this block of producers.
pub(super) fn header_word(block: u64) -> u64 {
    block << 8 | Part::Header.code()
}

/// The idempotent producers of a stream. Valid until the stream changes.
#[derive(Clone, Copy)]
pub struct ProducersRef<'a> {
    pub(super) reader: Reader<'a>,
    pub(super) at: u64,
}

impl<'a> StreamRef<'a> {
    /// The idempotent producers, if the stream has ever had one, or a retention of its own.
    pub fn producers(&self) -> Option<ProducersRef<'a>> {
        let (reader, at) = (self.reader, block_of(&self.reader, self.at)?);
        Some(ProducersRef { reader, at })
    }
}

impl<'a> ProducersRef<'a> {
    pub fn retention(&self) -> Retention {
        Retention {
            duration_s: self.reader.load(self.at + DURATION_AT) as u32,
            size_max: self.reader.load(self.at + SIZE_MAX_AT) as u32,
        }
    }

    /// How many messages were ever remembered.
    pub fn added(&self) -> u64 {
        self.reader.load(self.at + ADDED_AT)
    }

    /// How many repeated messages were recognised.
    pub fn duplicates(&self) -> u64 {
        self.reader.load(self.at + DUPLICATES_AT)
    }

    /// The number of producers with stored messages, expired or not.
    pub fn producer_count(&self) -> u64 {
        self.reader.load(self.at + LEN_AT)
    }

    /// The number of stored messages, expired or not.
    pub fn message_count(&self) -> u64 {
        Sorting::Id.tree(self.at).weight(&self.reader)
    }

    /// Whether a copy of the stream without its producers would behave differently, and not only show other counters.
    pub fn are_needed(&self) -> bool {
        self.message_count() > 0 || self.retention() != Retention::default()
    }

    /// The numbers of producers and of messages, without those that have expired.
    pub fn live_counts(&self, now_ms: u64) -> (u64, u64) {
        let (mut producers, mut messages) = (self.producer_count(), self.message_count());
        for message in self.expired(now_ms) {
            let newest = self.ranks_of(message.producer).end.saturating_sub(1);
            let is_newest = self.messages_from(newest).next() == Some(message);
            producers = producers.saturating_sub(is_newest.into());
            messages = messages.saturating_sub(1);
        }
        (producers, messages)
    }

    /// The entry that was added for a message, unless the message is unknown or has expired.
    pub fn entry_of(&self, producer: &[u8], name: &[u8], now_ms: u64) -> Option<StreamId> {
        let id = self.find(producer, name)?.id;
        (now_ms < self.retention().end_of(id)).then_some(id)
    }

    /// The stored messages from a rank on. Those of a producer follow each other, the oldest first.
    pub fn messages_from(&self, rank: u64) -> impl Iterator<Item = Message<'a>> + use<'a> {
        self.walk(Sorting::Producer, rank)
    }

    /// The ranks of a producer's messages in [`ProducersRef::messages_from`].
    pub fn ranks_of(&self, producer: &[u8]) -> std::ops::Range<u64> {
        let (reader, tree) = (&self.reader, Sorting::Producer.tree(self.at));
        let (name, id) = (&[][..], StreamId::MIN);
        let (first, a) = Sorting::Producer.place(reader, self.at, &Message { producer, name, id });
        let end = tree.seek_key(reader, a, |b| Message::read(reader, b).producer <= producer);
        first.position(reader)..end.position(reader)
    }

    pub(super) fn find(&self, producer: &[u8], name: &[u8]) -> Option<Message<'a>> {
        let (reader, id) = (&self.reader, StreamId::MIN);
        let (place, _) = Sorting::Name.place(reader, self.at, &Message { producer, name, id });
        let found = Message::read(reader, place.entry(reader)?.b);
        (found.producer == producer && found.name == name).then_some(found)
    }

    /// The stored messages that have expired, the oldest first.
    pub(super) fn expired(&self, now_ms: u64) -> impl Iterator<Item = Message<'a>> + use<'a> {
        let retention = self.retention();
        self.walk(Sorting::Id, 0)
            .take_while(move |message| retention.end_of(message.id) <= now_ms)
    }

    /// When the oldest message expires.
    pub(super) fn first_end(&self) -> Option<u64> {
        Some(
            self.retention()
                .end_of(self.walk(Sorting::Id, 0).next()?.id),
        )
    }

    fn walk(&self, sorting: Sorting, rank: u64) -> impl Iterator<Item = Message<'a>> + use<'a> {
        let reader = self.reader;
        let (mut cursor, _) = sorting.tree(self.at).seek_weight(&reader, rank);
        std::iter::from_fn(move || Some(Message::read(&reader, cursor.take(&reader)?.b)))
    }
}

/// The idempotent producers of a stream, in ordinary memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducersImage {
    pub retention: Retention,
    pub added: u64,
    pub duplicates: u64,
    /// Of several messages with the same producer and name, the first one counts.
    pub messages: Vec<MessageImage>,
}

/// A [`Message`] in ordinary memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageImage {
    pub producer: Arc<[u8]>,
    pub name: Vec<u8>,
    pub id: StreamId,
}

impl MessageImage {
    pub fn as_message(&self) -> Message<'_> {
        Message {
            producer: &self.producer,
            name: &self.name,
            id: self.id,
        }
    }
}

impl ProducersImage {
    /// See [`ProducersRef::are_needed`].
    pub fn are_needed(&self) -> bool {
        !self.messages.is_empty() || self.retention != Retention::default()
    }

    /// Writes the producers to fresh memory; their block.
    pub(super) fn write(&self, writer: &mut PoolWriter<'_, '_>) -> Result<u64, StoreError> {
        let messages = self.messages.iter().map(MessageImage::as_message);
        let counters = [self.added, self.duplicates];
        write(writer, self.retention, counters, messages.collect())
    }
}

/// Writes a block of producers, with the numbers of added and repeated messages, to fresh memory.
pub(super) fn write(
    writer: &mut PoolWriter<'_, '_>,
    retention: Retention,
    [added, duplicates]: [u64; 2],
    mut messages: Vec<Message<'_>>,
) -> Result<u64, StoreError> {
    messages.sort_by_key(|message| (message.producer, message.name));
    messages.dedup_by_key(|message| (message.producer, message.name));
    let producers = messages.chunk_by(|a, b| a.producer == b.producer).count();
    let ends = messages.iter().map(|message| retention.end_of(message.id));
    let mut words = vec![
        (LEN_AT, producers as u64),
        (DUE_AT, ends.min().unwrap_or(0)),
        (DURATION_AT, retention.duration_s.into()),
        (SIZE_MAX_AT, retention.size_max.into()),
        (ADDED_AT, added),
        (DUPLICATES_AT, duplicates),
    ];
    let mut written = Vec::with_capacity(messages.len());
    for message in messages {
        written.push((0, message.write(writer)?, message));
    }
    for sorting in Sorting::ALL {
        for (a, _, message) in &mut written {
            *a = sorting.first_word(&writer.reader(), message);
        }
        written.sort_unstable_by_key(|(a, _, message)| (*a, sorting.rest(message)));
        let mut build = Build::<Sorted>::default();
        for &(a, b, _) in &written {
            build.push(writer, LeafEntry { a, b })?;
        }
        words.push((sorting.root_at(0), build.finish(writer)?));
    }
    alloc_part(writer, Part::Producers, &words)
}
