//! Copies in memory of bytes that the ring overwrites before a reader has read them.
//!
//! A reader from [`Pool::ring_rescued_reader`](super::Pool::ring_rescued_reader) is not lapped, and no writer waits for
//! it. Before the floor rises above its position, the writer copies the unread bytes to memory. A record that is larger
//! than the ring is copied too. While the reader keeps up, nothing is copied.

use super::{Medium, Producer};
use std::{collections::VecDeque, sync::Arc};

/// Consecutive bytes of the stream. Readers share them.
pub(super) type Chunk = Arc<Vec<u8>>;

/// The bytes that were copied for one reader.
#[derive(Debug)]
pub(super) struct Rescue {
    /// Identifies the reader.
    pub number: u64,
    /// The chunks have the stream from position `from` to `end`. The ring has the rest.
    from: u64,
    end: u64,
    chunks: VecDeque<Chunk>,
    bytes_max: u64,
}

impl Rescue {
    pub fn new(number: u64, from: u64, bytes_max: u64) -> Rescue {
        Rescue {
            number,
            from,
            end: from,
            chunks: VecDeque::new(),
            bytes_max,
        }
    }

    /// Frees the chunks before `position`. Returns the chunk that has `position`, and the offset in it, unless the ring
    /// has that position.
    pub fn seek(&mut self, position: u64) -> Option<(Chunk, usize)> {
        while let Some(chunk) = self.chunks.front() {
            let skip = position - self.from;
            if skip < chunk.len() as u64 {
                return Some((chunk.clone(), skip as usize));
            }
            self.from += chunk.len() as u64;
            self.chunks.pop_front();
        }
        (self.from, self.end) = (position, position);
        None
    }

    fn may_reach(&self, end: u64) -> bool {
        end - self.from <= self.bytes_max
    }

    fn push(&mut self, chunk: Chunk) {
        self.end += chunk.len() as u64;
        self.chunks.push_back(chunk);
    }
}

impl Producer {
    /// Copies the unread bytes of readers that the new `floor` would lap. A reader that is too far behind is lapped.
    pub(super) fn rescue_below(&mut self, medium: &Medium, floor: u64) {
        let (place, head) = (self.place, self.head);
        self.rescues.retain_mut(|rescue| {
            if rescue.end >= floor.min(head) {
                return true;
            }
            if !rescue.may_reach(head) {
                return false;
            }
            let mut bytes = vec![0; (head - rescue.end) as usize];
            place.read(medium, rescue.end, &mut bytes);
            rescue.push(Arc::new(bytes));
            true
        });
    }

    /// Copies a record that is larger than the ring. It consists of `parts`, and ends at position `end`.
    #[cold]
    pub(super) fn rescue_record(&mut self, parts: [&[u8]; 2], end: u64) {
        self.rescues.retain(|rescue| rescue.may_reach(end));
        let mut copy = None;
        for rescue in &mut self.rescues {
            let chunk: &Chunk = copy.get_or_insert_with(|| Arc::new(parts.concat()));
            rescue.push(chunk.clone());
        }
    }
}
