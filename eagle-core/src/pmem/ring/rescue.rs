//! Copies in memory of bytes that the ring overwrites before a reader has read them.
//!
//! A reader from [`Pool::ring_rescued_reader`](super::Pool::ring_rescued_reader) is not lapped, and no writer waits for
//! it. Before the floor rises above its position, the writer copies the unread bytes to memory. A record that is larger
//! than the ring is copied too. While the reader keeps up, nothing is copied.
//!
//! Writers do wait for a reader that *holds*. But a record that is larger than the ring would wait for ever, so it is copied in the
//! same way. The next such record waits until that copy is read.
//!
//! A *polling* reader is rescued only around large records, which could lap it however often it reads.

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
    pub end: u64,
    chunks: VecDeque<Chunk>,
    bytes_max: u64,
    /// For a reader that holds: writers wait rather than overwrite the bytes from here on. It is between the floor and `end`.
    hold: Option<u64>,
    /// For a polling reader: no copy goes beyond this position.
    pub end_max: Option<u64>,
}

impl Rescue {
    /// Notes that the reader needs nothing before `position`.
    pub fn release(&mut self, position: u64) {
        self.seek(position);
        self.hold = self.hold.map(|at| at.max(position));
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
        end <= self
            .end_max
            .unwrap_or(self.from.saturating_add(self.bytes_max))
    }

    fn push(&mut self, chunk: Chunk) {
        self.end += chunk.len() as u64;
        self.hold = self.hold.and(Some(self.end));
        self.chunks.push_back(chunk);
    }
}

impl Producer {
    /// Adds a reader at position `from`, and returns its number.
    pub(super) fn add_rescue(&mut self, from: u64, holds: bool, bytes_max: u64) -> u64 {
        self.rescues_made += 1;
        self.rescues.push(Rescue {
            number: self.rescues_made,
            from,
            end: from,
            chunks: VecDeque::new(),
            bytes_max,
            hold: holds.then_some(from),
            end_max: None,
        });
        self.rescues_made
    }

    /// Lets polling readers get past a large record that will end at `end`, unless they are too far behind already.
    #[cold]
    pub(super) fn expect_large(&mut self, end: u64) {
        for rescue in &mut self.rescues {
            if self.head - rescue.from <= rescue.bytes_max {
                rescue.end_max = rescue.end_max.and(Some(end + self.place.bytes));
            }
        }
    }

    /// The position of the slowest reader that holds.
    #[inline]
    pub(super) fn lowest_hold(&self) -> Option<u64> {
        self.rescues.iter().filter_map(|rescue| rescue.hold).min()
    }

    /// Whether a reader that holds still has a copy to read.
    pub(super) fn holds_copy(&self) -> bool {
        self.rescues
            .iter()
            .any(|rescue| rescue.hold.is_some() && !rescue.chunks.is_empty())
    }

    /// Copies the unread bytes of readers that the new `floor` would lap. A reader that is too far behind is lapped.
    pub(super) fn rescue_below(&mut self, medium: &Medium, floor: u64) {
        let (place, head, cold_end) = (self.place, self.head, self.cold_end);
        self.rescues.retain_mut(|rescue| {
            if rescue.end >= floor.min(head) {
                rescue.hold = rescue.hold.map(|at| at.max(floor.min(head)));
                return true;
            }
            if !rescue.may_reach(head) {
                return false;
            }
            let mut bytes = vec![0; (head - rescue.end) as usize];
            let read = (place.fetch(medium, rescue.end..cold_end))
                .and_then(|()| place.read(medium, rescue.end, &mut bytes));
            read.map(|()| rescue.push(Arc::new(bytes))).is_ok()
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
