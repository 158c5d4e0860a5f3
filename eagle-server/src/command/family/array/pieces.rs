//! Moving a large array in pieces, by ascending index.
//!
//! Every change goes to the target with explicit indexes, also if they are beyond the part that was sent: those elements
//! are written again with their piece. ARINSERT and ARRING do not name their indexes, so the array's next index is
//! followed here. The target gets it with the last piece.

use crate::command::request::types::pieces::{Change, ELEMENT_BYTES, GONE, Pieces, STEP_BYTES};
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, View};
use eagle_core::text::c_string::c_string;
use eagle_core::text::integer::parse_u64_lenient;
use eagle_persist::aof::requests::Many;
use itoa::Buffer;

/// How much of an array was sent, and what is known about the array after the changes so far.
#[derive(Default)]
pub(super) struct Elements {
    /// The index at which the next piece begins.
    from: u64,
    /// The array has at least this many elements. If that is 0, it may have been deleted, and its next index with it.
    count_min: u64,
    /// The index of the array's next insert.
    next: Option<u64>,
    /// The array's highest index plus one.
    span: Option<u64>,
}

impl Pieces for Elements {
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let array = view.array(db, key)?.ok_or(GONE)?;
        self.count_min = array.count();
        (self.next, self.span) = (Some(array.next_index()), Some(array.span()));
        let (mut elements, mut bytes) = (Many::new(out, b"ARMSET", key), 0);
        for (index, value) in array.range(self.from..=u64::MAX) {
            if bytes >= STEP_BYTES {
                elements.end();
                self.from = index;
                return Ok(false);
            }
            elements.add(&[Buffer::new().format(index).as_bytes(), value]);
            bytes += value.len() + ELEMENT_BYTES;
        }
        elements.end();
        if array.next_index() > 0 {
            let next = array.next_index().to_string();
            request(out, &[b"ARSEEK", key, next.as_bytes()]);
        }
        Ok(true)
    }

    fn follow(&mut self, change: &Change<'_>, out: &mut Vec<u8>) -> bool {
        self.follow_known(change, out).is_some()
    }

    fn fits(&self, _: &View<'_>, _: u8, _: &[u8]) -> bool {
        true
    }
}

impl Elements {
    /// Follows a change of the array. `None` if its elements are not known, so that the array must be begun again.
    fn follow_known(&mut self, change: &Change<'_>, out: &mut Vec<u8>) -> Option<()> {
        let (key, words) = (change.argv[1], &change.argv[2..]);
        match change.entry.command.name {
            "arseek" => {
                self.next = (self.count_min > 0).then_some(number(words[0])?);
                return Some(());
            }
            "arinsert" => return self.insert(key, words, u64::MAX, out),
            "arring" => {
                let (size, span, next) = (number(words[0])?, self.span?, self.next?);
                let keeps_layout = size == span || size > span && !(1..span).contains(&next);
                return keeps_layout.then(|| self.insert(key, &words[1..], size, out))?;
            }
            "arset" => self.note_set(number(words[0])? + (words.len() as u64 - 2)),
            "armset" => {
                for index in words.iter().step_by(2) {
                    self.note_set(number(index)?);
                }
            }
            "ardel" => {
                for index in words {
                    self.note_deleted(number(index)?, 1);
                }
            }
            "ardelrange" => {
                for ends in words.as_chunks::<2>().0 {
                    let (start, end) = (number(ends[0])?, number(ends[1])?);
                    self.note_deleted(start.max(end), start.abs_diff(end).saturating_add(1));
                }
            }
            _ => return None,
        }
        out.extend_from_slice(change.bytes);
        Some(())
    }

    /// Sends `values` for the indexes from the next one on, in a ring of `size` places.
    fn insert(&mut self, key: &[u8], values: &[&[u8]], size: u64, out: &mut Vec<u8>) -> Option<()> {
        let mut next = self.next?;
        let mut elements = Many::new(out, b"ARMSET", key);
        for value in values {
            let index = next % size;
            elements.add(&[Buffer::new().format(index).as_bytes(), value]);
            self.note_set(index);
            next = index + 1;
        }
        elements.end();
        self.next = Some(next);
        Some(())
    }

    fn note_set(&mut self, index: u64) {
        self.span = self.span.map(|span| span.max(index + 1));
    }

    /// Notes that at most `count` elements were deleted, none of them above index `last`.
    fn note_deleted(&mut self, last: u64, count: u64) {
        self.count_min = self.count_min.saturating_sub(count);
        self.next = self.next.filter(|_| self.count_min > 0);
        self.span = self.span.filter(|span| last < span - 1);
    }
}

fn number(word: &[u8]) -> Option<u64> {
    parse_u64_lenient(c_string(word))
}
