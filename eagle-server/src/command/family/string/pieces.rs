//! Moving a long string in pieces, by offset. APPEND, SETRANGE and SETBIT are followed meanwhile.

use crate::command::request::types::pieces::{Change, GONE, Pieces};
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, View};

/// Bytes of a string in one piece. A string of one piece is stored in one block on the target too.
const PIECE_BYTES: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct Bytes {
    sent: u64,
}

impl Pieces for Bytes {
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let piece = view
            .string_part(db, key, self.sent..self.sent + PIECE_BYTES)?
            .ok_or(GONE)?;
        match self.sent {
            0 => request(out, &[b"SET", key, &piece]),
            at => request(out, &[b"SETRANGE", key, at.to_string().as_bytes(), &piece]),
        }
        self.sent += piece.len() as u64;
        Ok(view.string_len(db, key)? == Some(self.sent))
    }

    fn follow(&mut self, change: &Change<'_>, out: &mut Vec<u8>) -> bool {
        match change.entry.command.name {
            "append" => true,
            // Bytes beyond the part that was sent are written again with their piece.
            "setrange" | "setbit" => change.pass_on(out),
            _ => false,
        }
    }

    fn fits(&self, _: &View<'_>, _: u8, _: &[u8]) -> bool {
        true
    }
}
