//! Moving a long list in pieces, from its head.
//!
//! Pushes, pops and LTRIM are followed meanwhile, as long as those at the head touch only the part that was sent, and
//! those at the tail only the rest.

use crate::command::request::args::parse_integer;
use crate::command::request::types::pieces::{Change, ELEMENT_BYTES, GONE, Pieces, STEP_BYTES};
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, View};
use eagle_persist::aof::requests::Many;

/// The first `sent` elements were sent, and `rest` elements follow them.
#[derive(Default)]
pub(super) struct Elements {
    sent: u64,
    rest: u64,
}

impl Pieces for Elements {
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let list = view.list(db, key)?.ok_or(GONE)?;
        let (mut elements, mut bytes) = (Many::new(out, b"RPUSH", key), 0);
        if self.sent < list.len() {
            list.iter_from(self.sent).show_while(|element| {
                elements.add(&[element.as_bytes(&mut itoa::Buffer::new())]);
                self.sent += 1;
                bytes += element.len() + ELEMENT_BYTES;
                bytes < STEP_BYTES
            });
        }
        elements.end();
        self.rest = list.len() - self.sent;
        Ok(self.rest == 0)
    }

    fn follow(&mut self, change: &Change<'_>, out: &mut Vec<u8>) -> bool {
        follow_list(&mut self.sent, &mut self.rest, change, out).is_some()
    }

    fn fits(&self, view: &View<'_>, db: u8, key: &[u8]) -> bool {
        view.value_len(db, key) == Some(self.sent + self.rest)
    }
}

/// Follows a change at the ends of a list. The part that was sent never becomes empty.
fn follow_list(
    sent: &mut u64,
    rest: &mut u64,
    change: &Change<'_>,
    out: &mut Vec<u8>,
) -> Option<()> {
    let (argv, len) = (change.argv, *sent + *rest);
    let number = |place: usize| parse_integer(argv.get(place)?).ok();
    let count = || u64::try_from(number(2).unwrap_or(1)).ok();
    let index = |place| {
        let index = number(place)?;
        Some(if index < 0 { index + len as i64 } else { index })
    };
    // How many elements are removed at the head and at the tail.
    let (head, tail) = match change.entry.command.name {
        "rpush" | "rpushx" => {
            *rest += argv.len() as u64 - 2;
            return Some(());
        }
        "lpush" | "lpushx" => {
            *sent += argv.len() as u64 - 2;
            out.extend_from_slice(change.bytes);
            return Some(());
        }
        "lpop" => (count()?, 0),
        "rpop" => (0, count()?),
        "ltrim" => {
            let kept_end = u64::try_from(index(3)?).ok()? + 1;
            (index(2)?.max(0) as u64, len.saturating_sub(kept_end))
        }
        _ => return None,
    };
    *sent = sent.checked_sub(head).filter(|sent| *sent > 0)?;
    *rest = rest.checked_sub(tail)?;
    if head > 0 {
        request(
            out,
            &[b"LTRIM", argv[1], head.to_string().as_bytes(), b"-1"],
        );
    }
    Some(())
}
