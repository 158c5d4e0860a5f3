//! The encoded keys of a snapshot that are not written yet, in the order of the file.

use super::spool::{Chunk, Spool};

/// Bytes that are collected before they become a chunk of the spool.
const CHUNK_BYTES: usize = 256 << 10;

/// A sequence of bytes: chunks in a spool, and then a tail in memory.
#[derive(Default)]
pub(super) struct Backlog {
    pub chunks: Vec<Chunk>,
    pub tail: Vec<u8>,
}

impl Backlog {
    /// Moves the tail to the spool as a chunk, if it is long enough. Returns whether it did.
    #[inline]
    pub fn seal_if_long(&mut self, spool: &Spool) -> bool {
        let is_long = self.tail.len() >= CHUNK_BYTES;
        if is_long {
            self.seal(spool);
        }
        is_long
    }

    /// Makes the tail a chunk, unless it is empty.
    pub fn seal(&mut self, spool: &Spool) {
        if !self.tail.is_empty() {
            self.chunks.push(spool.put(std::mem::take(&mut self.tail)));
        }
    }

    /// Appends another sequence, without copying its chunks.
    pub fn append(&mut self, other: Backlog, spool: &Spool) {
        if !other.chunks.is_empty() {
            self.seal(spool);
            self.chunks.extend(other.chunks);
        }
        self.tail.extend_from_slice(&other.tail);
    }

    /// Drops all bytes.
    pub fn clear(&mut self, spool: &Spool) {
        self.chunks
            .drain(..)
            .for_each(|chunk| drop(spool.take(chunk)));
        self.tail.clear();
    }
}
