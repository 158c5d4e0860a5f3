//! Reads the members of a large sorted set in order, a few at a time: their blobs are prefetched together.

use super::sorted::{Member, Ranks};
use crate::store::blocks::Reader;
use crate::store::btree::Cursor;
use crate::store::encoding::packed_zset::Scored;

/// The most members that are taken from the tree at once.
const TAKEN_MAX: usize = 32;

/// The members before or behind a place in the tree.
pub(super) struct Ordered<'a> {
    reader: Reader<'a>,
    cursor: Cursor<Ranks>,
    reverse: bool,
    /// Members that are still to be taken from the tree.
    untaken: u64,
    /// Byte offsets of the blobs of the members that were taken last. Those from `next` to `taken` are still to come.
    blobs: [u64; TAKEN_MAX],
    next: usize,
    taken: usize,
}

impl<'a> Ordered<'a> {
    /// The `count` members behind the cursor, or before it if `reverse`.
    pub(super) fn new(
        reader: Reader<'a>,
        cursor: Cursor<Ranks>,
        reverse: bool,
        count: u64,
    ) -> Ordered<'a> {
        Ordered {
            reader,
            cursor,
            reverse,
            untaken: count,
            blobs: [0; TAKEN_MAX],
            next: 0,
            taken: 0,
        }
    }

    /// The number of members that are still to come.
    pub(super) fn left(&self) -> u64 {
        self.untaken + (self.taken - self.next) as u64
    }

    /// The next member.
    #[inline]
    pub(super) fn next(&mut self) -> Option<Scored<'a>> {
        if self.next == self.taken && !self.take_more() {
            return None;
        }
        let member = Member::read(&self.reader, self.blobs[self.next]);
        self.next += 1;
        Some(member.scored(&self.reader))
    }

    /// Takes more members from the tree. Returns whether there were any.
    fn take_more(&mut self) -> bool {
        let count = self.untaken.min(TAKEN_MAX as u64) as usize;
        if count == 0 {
            return false;
        }
        let (reader, mut taken) = (&self.reader, 0);
        self.cursor.take_some(reader, count, self.reverse, |entry| {
            reader.prefetch(entry.b);
            self.blobs[taken] = entry.b;
            taken += 1;
        });
        (self.next, self.taken) = (0, taken);
        self.untaken -= taken as u64;
        taken > 0
    }
}
