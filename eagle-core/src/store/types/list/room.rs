//! How much spare space the chunks at the ends of a large list have.
//!
//! A chunk that outgrows its space is copied, so room saves time, and costs memory. A list gets a sixteenth of its own size
//! as room: short lists stay small, and a long one gets whole chunks at once. A queue gets as much again as it holds, since it
//! uses up its room over and over. Room that a list no longer needs is given back as it is popped and trimmed.
//!
//! None of this is part of the format: a chunk may have any room.

use super::chunk::{Chunk, HEAD_BYTES};
use super::{End, Large, Limits};
use crate::pmem::Pool;
use crate::store::blocks::PoolWriter;
use crate::store::dash::WordsMut;
use crate::store::error::StoreError;

/// A list's room is its bytes divided by this.
pub(super) const SHARE: usize = 16;

/// The least room of a queue.
const QUEUE_ROOM_MIN: usize = 1024;

/// A chunk grows only if that copies at most this many bytes for each push that it makes room for. Otherwise a further chunk
/// is cheaper.
const COPIED_BYTES_MAX: usize = 3072;

/// The elements of a chunk that is about to be written.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub(super) len: usize,
    pub(super) bytes: usize,
}

impl Load {
    pub(super) fn of(chunk: &Chunk) -> Load {
        Load {
            len: chunk.len(),
            bytes: chunk.run_bytes(),
        }
    }

    /// The mean bytes of an element.
    fn element_bytes(self) -> usize {
        self.bytes.div_ceil(self.len.max(1)).max(1)
    }

    /// The space of a chunk with these elements and up to `room` bytes for more of their size. It fills its block.
    fn capacity(self, room: usize, limits: &Limits) -> usize {
        let each = self.element_bytes();
        let room = room.min(limits.bytes.saturating_sub(self.bytes));
        let more = (room / each).min(limits.elements.saturating_sub(self.len));
        let head = HEAD_BYTES as usize;
        Pool::size_class(head + self.bytes + more * each) - head
    }
}

impl Chunk {
    /// Whether the run takes less than a quarter of a space that is larger than a short queue gets.
    #[inline]
    pub(super) fn is_drained(&self) -> bool {
        self.capacity() > 4 * self.run_bytes().max(QUEUE_ROOM_MIN / 2)
    }
}

impl Large {
    /// About the bytes of all elements, if they are like those of `sample`.
    fn bytes_like(self, writer: &PoolWriter<'_, '_>, sample: Load) -> usize {
        (self.len(&writer.reader()) as usize).saturating_mul(sample.element_bytes())
    }

    /// The only chunk of the list and the end that names it, if there is only one.
    fn lone_chunk(self, writer: &PoolWriter<'_, '_>) -> Option<(Chunk, End)> {
        match (self.end(writer, End::Head), self.end(writer, End::Tail)) {
            _ if !self.tree().is_empty(writer) => None,
            (Some(chunk), None) => Some((chunk, End::Head)),
            (None, Some(chunk)) => Some((chunk, End::Tail)),
            _ => None,
        }
    }

    /// Whether the list, which is pushed at `end`, has lately lost elements at the other.
    fn is_queue(self, writer: &PoolWriter<'_, '_>, end: End) -> bool {
        let far = self.end(writer, end.other());
        let far = far.or_else(|| self.end(writer, end));
        far.is_some_and(|chunk| chunk.spare(end.other()) > 0)
    }

    /// The space for a new chunk at the end that is pushed.
    pub(super) fn capacity(
        self,
        writer: &PoolWriter<'_, '_>,
        load: Load,
        end: End,
        limits: &Limits,
    ) -> usize {
        let bytes = self.bytes_like(writer, load);
        let room = match self.is_queue(writer, end) {
            true => bytes.max(QUEUE_ROOM_MIN),
            false => bytes / SHARE,
        };
        load.capacity(room, limits)
    }

    /// The same for a copy of the chunk at that end with further elements; `None` if the copy is not worth its time.
    pub(super) fn grown_capacity(
        self,
        writer: &PoolWriter<'_, '_>,
        chunk: &Chunk,
        load: Load,
        end: End,
        limits: &Limits,
    ) -> Option<usize> {
        let capacity = self.capacity(writer, load, end, limits);
        let gained = capacity.saturating_sub(chunk.run_bytes());
        let pushes = (gained / load.element_bytes()).max(1);
        // A queue that almost fills a chunk would be copied again and again.
        let is_cramped = self.is_queue(writer, end) && gained < chunk.run_bytes() / 2;
        (chunk.run_bytes() <= COPIED_BYTES_MAX * pushes && !is_cramped).then_some(capacity)
    }

    /// The offset of a chunk that is to go into the tree, where spare space is of no use: that of a copy without it, if it
    /// has much.
    pub(super) fn fitted(
        writer: &mut PoolWriter<'_, '_>,
        chunk: &Chunk,
    ) -> Result<u64, StoreError> {
        let needed = Pool::size_class(HEAD_BYTES as usize + chunk.run_bytes());
        if chunk.is_compressed() || chunk.block_bytes() as usize <= needed + needed / SHARE {
            return Ok(chunk.at);
        }
        let at = chunk.copy(writer, 0, End::Head)?;
        writer.free(chunk.at)?;
        Ok(at)
    }

    /// Gives back half of the space of a list that pops at `end` have left in a quarter of one chunk.
    pub(super) fn shrink_popped(
        self,
        writer: &mut PoolWriter<'_, '_>,
        end: End,
        limits: &Limits,
    ) -> Result<(), StoreError> {
        match self
            .lone_chunk(writer)
            .filter(|(chunk, _)| chunk.is_drained() && !chunk.is_compressed())
        {
            Some((chunk, at)) => {
                let capacity = Load::of(&chunk).capacity(chunk.run_bytes(), limits);
                self.shrink(writer, &chunk, (at, end.other()), capacity)
            }
            None => Ok(()),
        }
    }

    /// Gives back what a list that was trimmed at `end` has beyond its share of room. Lists that are kept at a length are
    /// often many, so they do not count as queues.
    pub(super) fn shrink_trimmed(
        self,
        writer: &mut PoolWriter<'_, '_>,
        end: End,
        limits: &Limits,
    ) -> Result<(), StoreError> {
        let is_lone = self.lone_chunk(writer).is_some();
        for at in [end, end.other()] {
            let Some(chunk) = self.end(writer, at).filter(|chunk| !chunk.is_compressed()) else {
                continue;
            };
            let (load, to) = (Load::of(&chunk), if is_lone { end.other() } else { at });
            let share = self.bytes_like(writer, load) / SHARE;
            let capacity = load.capacity(if to == end { 0 } else { share }, limits);
            if chunk.capacity() > capacity + share.max(2 * load.element_bytes()) {
                self.shrink(writer, &chunk, (at, to), capacity)?;
            }
            if is_lone {
                break;
            }
        }
        Ok(())
    }

    /// Replaces the chunk that the end `at` names by a copy with less space at the end `to`. Removing elements must work
    /// in a full pool too: then the chunk stays.
    #[cold]
    fn shrink(
        self,
        writer: &mut PoolWriter<'_, '_>,
        chunk: &Chunk,
        (at, to): (End, End),
        capacity: usize,
    ) -> Result<(), StoreError> {
        writer.settle();
        let Ok(copy) = chunk.copy(writer, capacity, to.other()) else {
            return Ok(());
        };
        if at != to {
            self.set_end(writer, at, 0)?;
        }
        self.set_end(writer, to, copy)?;
        writer.free(chunk.at)
    }
}
