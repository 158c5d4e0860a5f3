//! Going through a large value piece by piece, while its slot is unlocked between two pieces.
//!
//! The value does not change meanwhile, but defragmentation may move its blocks. So a position is an index, a rank, a
//! cursor or an ID, never an address.

use eagle_core::store::{
    ConsumerRef, GroupRef, HashField, KeyInfo, Kind, Message, Pending, ProducersRef, StoreError,
    StreamId, StreamNode, StreamRef, View,
};
use itoa::Buffer;
use std::ops::Range;

pub const LOCKED: &str = "the entry was found in this view, whose slot is locked";

/// About how many bytes of a value make a piece.
const PIECE_BYTES: usize = 64 << 10;

/// The cost of an element in addition to its bytes, so that a piece of small elements takes no longer than others.
const ELEMENT_BYTES: usize = 32;

/// The extra cost of an element with a block of its own while the pool is paged, as each block may need a disk read.
const PAGED_ELEMENT_BYTES: usize = 2 << 10;

/// The work that is left for one piece.
pub struct Budget {
    left: usize,
    is_paged: bool,
}

impl Budget {
    /// For one piece.
    pub fn piece(is_paged: bool) -> Budget {
        Budget {
            left: PIECE_BYTES,
            is_paged,
        }
    }

    /// For a whole value.
    pub fn unlimited() -> Budget {
        Budget {
            left: usize::MAX,
            is_paged: false,
        }
    }

    pub fn is_spent(&self) -> bool {
        self.left == 0
    }

    /// Counts an element that is stored next to the one before it.
    pub fn spend(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub(bytes + ELEMENT_BYTES);
    }

    /// Counts an element that has a block of its own.
    pub fn spend_block(&mut self, bytes: usize) {
        self.spend(bytes + usize::from(self.is_paged) * PAGED_ELEMENT_BYTES);
    }
}

/// An element of a list, set, hash, sorted set or array.
#[derive(Clone, Copy)]
pub enum Element<'v> {
    /// Of a list or a set.
    Plain(&'v [u8]),
    /// A hash field, which may have expired.
    Field(HashField<'v>),
    Scored(&'v [u8], f64),
    Indexed(u64, &'v [u8]),
}

/// A position in a list, set, hash, sorted set or array. The default is the beginning.
#[derive(Default)]
pub struct Position {
    next: u64,
    is_descending: bool,
}

impl Position {
    /// The beginning, which in a sorted set is the highest score.
    pub fn descending() -> Position {
        Position {
            next: 0,
            is_descending: true,
        }
    }

    /// Visits the next elements of `entry`. Returns whether they were the last ones.
    pub fn visit(
        &mut self,
        view: &View<'_>,
        db: u8,
        entry: &KeyInfo<'_>,
        budget: &mut Budget,
        mut visit: impl FnMut(Element<'_>),
    ) -> Result<bool, StoreError> {
        let (key, next) = (entry.key(), &mut self.next);
        match entry.kind() {
            Kind::List => {
                let elements = view.list(db, key)?.expect(LOCKED).iter_from(*next);
                return Ok(elements.show_while(|element| {
                    let has_budget = !budget.is_spent();
                    if has_budget {
                        budget.spend(element.len());
                        visit(Element::Plain(element.as_bytes(&mut Buffer::new())));
                        *next += 1;
                    }
                    has_budget
                }));
            }
            Kind::Zset => {
                let zset = view.zset(db, key)?.expect(LOCKED);
                let ranks = match self.is_descending {
                    true => 0..zset.len() - *next,
                    false => *next..zset.len(),
                };
                for (member, score) in zset.range(ranks, self.is_descending) {
                    if budget.is_spent() {
                        return Ok(false);
                    }
                    budget.spend_block(member.len());
                    visit(Element::Scored(member, score));
                    *next += 1;
                }
            }
            Kind::Array => {
                for (index, value) in view.array(db, key)?.expect(LOCKED).range(*next..=u64::MAX) {
                    if budget.is_spent() {
                        *next = index;
                        return Ok(false);
                    }
                    budget.spend(value.len());
                    visit(Element::Indexed(index, value));
                }
            }
            Kind::Hash => {
                let hash = view.hash(db, key)?.expect(LOCKED);
                return Ok(scan(next, budget, |cursor, budget| {
                    hash.scan_fields(cursor, 1, &mut |field| {
                        budget.spend_block(field.name.len() + field.value.len());
                        visit(Element::Field(field));
                    })
                }));
            }
            Kind::Set => {
                let set = view.set(db, key)?.expect(LOCKED);
                return Ok(scan(next, budget, |cursor, budget| {
                    set.scan(cursor, 1, &mut |member| {
                        budget.spend_block(member.len());
                        visit(Element::Plain(member.as_bytes(&mut Buffer::new())));
                    })
                }));
            }
            Kind::String | Kind::Stream => unreachable!("they have no such elements"),
        }
        Ok(true)
    }
}

/// Scans a table bucket by bucket until the budget is spent. Returns whether that was the end. As the table does not
/// change, no element comes twice.
fn scan(
    cursor: &mut u64,
    budget: &mut Budget,
    mut step: impl FnMut(u64, &mut Budget) -> u64,
) -> bool {
    while !budget.is_spent() {
        *cursor = step(*cursor, budget);
        if *cursor == 0 {
            return true;
        }
    }
    false
}

/// The next piece of a string of `len` bytes, of which `done` are handled.
pub fn string_piece(done: u64, len: u64) -> Range<u64> {
    done..len.min(done + PIECE_BYTES as u64)
}

/// Appends a range of the string at `key`.
pub fn copy_string(
    out: &mut Vec<u8>,
    view: &View<'_>,
    db: u8,
    key: &[u8],
    range: Range<u64>,
) -> Result<(), StoreError> {
    let found = view.with_string(db, key, |string| {
        string.pieces(range, &mut |piece| {
            piece.for_each(|bytes| out.extend_from_slice(bytes));
        });
    })?;
    found.expect(LOCKED);
    Ok(())
}

/// The parts of a stream, in the order in which they are visited.
#[derive(Clone, Copy)]
pub enum StreamPart<'p, 'a> {
    Node(&'p StreamNode<'p>),
    /// The IDs and counters of the stream, after its last node.
    Ids,
    Group(&'p GroupRef<'a>),
    /// A pending entry of the last group.
    Pending(&'p Pending<'a>),
    /// The number of consumers of the last group, after its last pending entry.
    Consumers(u64),
    Consumer(&'p GroupRef<'a>, &'p ConsumerRef<'a>),
    /// A pending entry of the last consumer.
    Owned(&'p GroupRef<'a>, &'p Pending<'a>),
    /// A part of the idempotent producers, after the last group.
    Producers(&'p ProducersRef<'a>, ProducersPart<'a>),
}

/// The parts of a stream's idempotent producers, in the order in which they are visited.
#[derive(Clone, Copy)]
pub enum ProducersPart<'a> {
    Begin,
    /// A producer, and the number of its messages.
    Producer(&'a [u8], u64),
    /// A message of the last producer.
    Message(Message<'a>),
    End,
}

/// The kind of part that comes next.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Nodes,
    Ids,
    Group,
    Pendings,
    Consumer,
    Owned,
    Messages,
}

/// A position in a stream. The default is the beginning.
#[derive(Default)]
pub struct StreamPosition {
    stage: Stage,
    /// How many groups are finished, and how many consumers of the next one.
    groups: usize,
    consumers: usize,
    /// The next node or pending entry.
    from: StreamId,
    has_producers: bool,
    /// The ranks of the last producer's messages that are not yet visited.
    messages: Range<u64>,
}

impl StreamPosition {
    /// The position after the last node.
    pub fn after_nodes() -> StreamPosition {
        StreamPosition {
            stage: Stage::Ids,
            ..StreamPosition::default()
        }
    }

    /// The same position, in a walk that also visits the idempotent producers if `has_producers`.
    pub fn with_producers(self, has_producers: bool) -> StreamPosition {
        StreamPosition {
            has_producers,
            ..self
        }
    }

    /// Visits the next parts of a stream. Returns whether they were the last ones.
    pub fn visit<'a>(
        &mut self,
        stream: &StreamRef<'a>,
        budget: &mut Budget,
        mut visit: impl FnMut(StreamPart<'_, 'a>),
    ) -> bool {
        if self.stage == Stage::Nodes {
            let has_ended = stream.show_nodes(self.from, |node| {
                let goes_on = !self.stops_at(node.id(), budget);
                if goes_on {
                    budget.spend_block(node.bytes() as usize);
                    visit(StreamPart::Node(node));
                }
                goes_on
            });
            if !has_ended {
                return false;
            }
            self.begin(Stage::Ids);
        }
        if self.stage == Stage::Ids {
            visit(StreamPart::Ids);
            self.begin(Stage::Group);
        }
        for group in &stream.groups()[self.groups..] {
            if budget.is_spent() || !self.visit_group(group, budget, &mut visit) {
                return false;
            }
            (self.groups, self.consumers) = (self.groups + 1, 0);
            self.begin(Stage::Group);
        }
        let producers = stream.producers().filter(|_| self.has_producers);
        producers.is_none_or(|all| self.visit_producers(&all, budget, &mut visit))
    }

    fn visit_producers<'a>(
        &mut self,
        all: &ProducersRef<'a>,
        budget: &mut Budget,
        visit: &mut impl FnMut(StreamPart<'_, 'a>),
    ) -> bool {
        let mut visit = |part| visit(StreamPart::Producers(all, part));
        if self.stage != Stage::Messages {
            visit(ProducersPart::Begin);
            self.begin(Stage::Messages);
        }
        for message in all.messages_from(self.messages.start) {
            if budget.is_spent() {
                return false;
            }
            budget.spend_block(message.producer.len() + message.name.len());
            if self.messages.is_empty() {
                self.messages = all.ranks_of(message.producer);
                let count = self.messages.end - self.messages.start;
                visit(ProducersPart::Producer(message.producer, count));
            }
            visit(ProducersPart::Message(message));
            self.messages.start += 1;
        }
        visit(ProducersPart::End);
        true
    }

    fn visit_group<'a>(
        &mut self,
        group: &GroupRef<'a>,
        budget: &mut Budget,
        visit: &mut impl FnMut(StreamPart<'_, 'a>),
    ) -> bool {
        if self.stage == Stage::Group {
            budget.spend(group.name().len());
            visit(StreamPart::Group(group));
            self.begin(Stage::Pendings);
        }
        if self.stage == Stage::Pendings {
            for pending in group.pending_from(self.from) {
                if self.stops_at(pending.id, budget) {
                    return false;
                }
                budget.spend_block(0);
                visit(StreamPart::Pending(&pending));
            }
            visit(StreamPart::Consumers(group.consumer_count()));
            self.begin(Stage::Consumer);
        }
        for consumer in &group.consumers()[self.consumers..] {
            if self.stage == Stage::Consumer {
                if budget.is_spent() {
                    return false;
                }
                budget.spend(consumer.name().len());
                visit(StreamPart::Consumer(group, consumer));
                self.begin(Stage::Owned);
            }
            for pending in consumer.pending_from(self.from) {
                if self.stops_at(pending.id, budget) {
                    return false;
                }
                budget.spend_block(0);
                visit(StreamPart::Owned(group, &pending));
            }
            self.consumers += 1;
            self.begin(Stage::Consumer);
        }
        true
    }

    fn begin(&mut self, stage: Stage) {
        (self.stage, self.from) = (stage, StreamId::MIN);
    }

    /// Records the next ID. Returns whether the budget is spent, so that the next piece starts at this ID.
    fn stops_at(&mut self, id: StreamId, budget: &Budget) -> bool {
        self.from = id;
        budget.is_spent()
    }
}
