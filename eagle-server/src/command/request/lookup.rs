//! Looking up keys for a client that reads them.
//!
//! `keyspace_hits` and `keyspace_misses` count the look-ups of reading commands, and of writing commands that reply
//! the old value. As in Redis, look-ups only for a write do not count.

use super::context::{Context, Flow, Outcome};
use super::errors::CommandError;
use crate::session::{LENT_BYTES_MIN, Loan, ReplyMode};
use eagle_core::resp::Writer;
use eagle_core::store::{Piece, StoreError, StringRead, Text};
use std::ops::Range;

impl<'a> Context<'a> {
    /// Counts a look-up as a hit or a miss, and returns its result. A key of another type is a hit.
    pub fn noted<T>(
        &self,
        found: Result<Option<T>, StoreError>,
    ) -> Result<Option<T>, CommandError> {
        self.note_lookup(!matches!(found, Ok(None)));
        Ok(found?)
    }

    /// Replies the string at `key` of the selected database, or null. Counts the look-up. Returns whether there is a
    /// string.
    pub fn reply_string(&mut self, key: &[u8]) -> Result<bool, CommandError> {
        let out = &mut *self.out;
        let found = self
            .view
            .with_string(self.session.db, key, |string| write_string(out, string));
        let is_there = self.noted(found)?.is_some();
        if !is_there {
            self.out.null();
        }
        Ok(is_there)
    }

    /// Like [`Context::reply_string`], for a request whose whole reply is this string. A long string may be [lent](Loan) to the connection
    /// instead of being copied.
    #[inline]
    pub(in crate::command) fn reply_only_string(&mut self, key: &[u8]) -> Result<(), CommandError> {
        let may_lend = matches!(self.session.loan, Loan::Allowed) && self.may_lend();
        let (out, loan) = (&mut *self.out, &mut self.session.loan);
        let found = self.view.with_string(self.session.db, key, |string| {
            if may_lend
                && string.len() >= LENT_BYTES_MIN
                && let Some(lent) = string.lend()
            {
                *loan = Loan::Made(lent, string.len() as usize);
            } else {
                write_string(out, string);
            }
        });
        if self.noted(found)?.is_none() {
            self.out.null();
        }
        Ok(())
    }

    /// Returns true if the view sees only committed and sound data, and nothing needs to see the reply before it is sent.
    fn may_lend(&self) -> bool {
        self.may_block
            && !self.view.may_write()
            && !self.node.keyspace.seals().may_unwind()
            && self.session.reply == ReplyMode::On
            && self.out.bytes_max() == usize::MAX
            && !self.node.stats.tap.is_open()
            && !self.node.clients.monitors.are_reads_observed()
    }

    /// Replies a string value, or null.
    pub fn reply_text(&mut self, text: Option<Text<'_>>) -> Outcome {
        match text {
            Some(text) => write_text(self.out, text),
            None => self.out.null(),
        }
        Ok(Flow::Done)
    }
}

/// Writes a string value.
pub fn write_text(out: &mut Writer, text: Text<'_>) {
    match text {
        Text::Int(value) => out.bulk_integer(value),
        Text::Bytes(bytes) => out.bulk(bytes),
    }
}

/// Writes a string directly from where its parts are stored.
pub fn write_string(out: &mut Writer, string: &StringRead<'_, '_>) {
    match string.text() {
        Some(text) => write_text(out, text),
        None => write_part(out, string, 0..string.len()),
    }
}

/// Writes the given range of a string, which must be long enough.
pub fn write_part(out: &mut Writer, string: &StringRead<'_, '_>, range: Range<u64>) {
    let len = (range.end - range.start) as usize;
    out.bulk_pieces(len, |out| {
        string.pieces(range, &mut |piece: Piece<'_>| {
            piece.for_each(|bytes| out.raw(bytes));
        });
    });
}
