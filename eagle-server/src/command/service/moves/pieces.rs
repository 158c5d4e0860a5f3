//! Sending a large value in pieces, while writers may change it between two pieces.
//!
//! The target has the part that was sent. For each change, [`Pieces::follow`] keeps that part true:
//!
//! | type | pieces | changes that are followed |
//! |---|---|---|
//! | string | by offset | APPEND, SETRANGE, SETBIT |
//! | list | from the head | pushes, pops and LTRIM that leave both the sent and the other part their own |
//! | stream | by ID, groups at the end | adding, trimming, XDEL, and all about groups |
//! | hash, set, sorted set | by cursor | all that name their [members](super::members), and ZREMRANGEBYSCORE |
//! | array | by index | all whose [elements](super::elements) are known, which excludes an ARRING that resizes |
//!
//! After any other change the value is begun again.

use super::changes::Change;
use super::copier::STEP_BYTES;
use super::elements::Elements;
use super::members::Members;
use super::outgoing::Outgoing;
use crate::command::request::args::parse_integer;
use eagle_base::propagation::request;
use eagle_core::store::{KeyInfo, Kind, StoreError, StreamId, StreamRef, View};
use eagle_persist::aof::requests::{Many, id_text, write_stream_state};

/// Bytes of a string in one piece. A string of one piece is stored in one block on the target too.
const STRING_BYTES: u64 = 1 << 20;

/// The bytes that an element counts for besides its own, so that a piece of small ones takes no longer than others.
pub(super) const ELEMENT_BYTES: usize = 24;

/// How much of a value was sent.
pub(super) enum Pieces {
    String {
        sent: u64,
    },
    /// The first `sent` elements were sent, and `rest` follow them.
    List {
        sent: u64,
        rest: u64,
    },
    /// The last entry that was sent.
    Stream {
        last: Option<StreamId>,
    },
    Members(Members),
    Array(Elements),
}

impl Pieces {
    /// Nothing is sent yet. `None` if values of this type go whole.
    pub fn of(kind: Kind) -> Option<Pieces> {
        match kind {
            Kind::String => Some(Pieces::String { sent: 0 }),
            Kind::List => Some(Pieces::List { sent: 0, rest: 0 }),
            Kind::Stream => Some(Pieces::Stream { last: None }),
            Kind::Array => Some(Pieces::Array(Elements::default())),
            other => Members::of(other).map(Pieces::Members),
        }
    }

    /// Whether this is the value of which pieces were sent.
    pub fn fits(&self, view: &View<'_>, db: u8, entry: &KeyInfo<'_>) -> bool {
        match self {
            Pieces::String { .. } => entry.kind() == Kind::String,
            Pieces::List { sent, rest } => {
                matches!(view.list(db, entry.key()), Ok(Some(list)) if list.len() == sent + rest)
            }
            Pieces::Stream { .. } => entry.kind() == Kind::Stream,
            Pieces::Members(members) => entry.kind() == members.kind,
            Pieces::Array(_) => entry.kind() == Kind::Array,
        }
    }

    /// Appends the requests for the next piece of `key`, which exists. Returns whether it was the last.
    pub fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        const FOUND: StoreError = StoreError::WrongType;
        match self {
            Pieces::String { sent } => {
                let piece = view
                    .string_part(db, key, *sent..*sent + STRING_BYTES)?
                    .ok_or(FOUND)?;
                match *sent {
                    0 => request(out, &[b"SET", key, &piece]),
                    at => request(out, &[b"SETRANGE", key, at.to_string().as_bytes(), &piece]),
                }
                *sent += piece.len() as u64;
                Ok(view.string_len(db, key)? == Some(*sent))
            }
            Pieces::List { sent, rest } => {
                let list = view.list(db, key)?.ok_or(FOUND)?;
                let (mut elements, mut bytes) = (Many::new(out, b"RPUSH", key), 0);
                if *sent < list.len() {
                    for element in list.iter_from(*sent) {
                        elements.add(&[element]);
                        (*sent, bytes) = (*sent + 1, bytes + element.len() + ELEMENT_BYTES);
                        if bytes >= STEP_BYTES {
                            break;
                        }
                    }
                }
                elements.end();
                *rest = list.len() - *sent;
                Ok(*rest == 0)
            }
            Pieces::Stream { last } => Ok(send_entries(
                &view.stream(db, key)?.ok_or(FOUND)?,
                key,
                last,
                out,
            )),
            Pieces::Members(members) => members.send(view, db, key, out),
            Pieces::Array(elements) => {
                Ok(elements.send(&view.array(db, key)?.ok_or(FOUND)?, key, out))
            }
        }
    }

    /// Deals with a change of this key alone. Returns false if the value must be begun again.
    pub fn follow(&mut self, change: &Change<'_>, out: &mut Outgoing) -> bool {
        let mut pass_on = || {
            out.of(change.db).extend_from_slice(change.bytes);
            true
        };
        match (self, change.entry.command.name) {
            // The expiry is sent at the end.
            (_, "pexpireat" | "persist") => true,
            (Pieces::String { .. }, "append") => true,
            // What they write beyond the part that was sent is written again with its piece.
            (Pieces::String { .. }, "setrange" | "setbit") => pass_on(),
            (Pieces::Stream { .. }, "xdel") => pass_on(),
            (Pieces::Stream { .. }, "xadd" | "xtrim" | "xack" | "xclaim") => true,
            (Pieces::Stream { .. }, _) => change.entry.full_name.starts_with("xgroup|"),
            // A member whose score is out of date on the target is sent again anyway.
            (Pieces::Members(_), "zremrangebyscore") => pass_on(),
            (Pieces::Members(members), name) => members.follow(name, change.argv),
            (Pieces::List { sent, rest }, _) => follow_list(sent, rest, change, out).is_some(),
            (Pieces::Array(elements), _) => elements.follow(change, out).is_some(),
            (Pieces::String { .. }, _) => false,
        }
    }
}

/// Follows a change at the ends of a list. The part that was sent never becomes empty.
fn follow_list(
    sent: &mut u64,
    rest: &mut u64,
    change: &Change<'_>,
    out: &mut Outgoing,
) -> Option<()> {
    let (argv, len) = (change.argv, *sent + *rest);
    let number = |place: usize| parse_integer(argv.get(place)?).ok();
    let count = || u64::try_from(number(2).unwrap_or(1)).ok();
    let index = |place| {
        let index = number(place)?;
        Some(if index < 0 { index + len as i64 } else { index })
    };
    // How many elements go at the head and at the tail.
    let (head, tail) = match change.entry.command.name {
        "rpush" | "rpushx" => {
            *rest += argv.len() as u64 - 2;
            return Some(());
        }
        "lpush" | "lpushx" => {
            *sent += argv.len() as u64 - 2;
            out.of(change.db).extend_from_slice(change.bytes);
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
            out.of(change.db),
            &[b"LTRIM", argv[1], head.to_string().as_bytes(), b"-1"],
        );
    }
    Some(())
}

/// Sends entries after `last`, and after the last of them the rest of the stream. Returns whether that was done.
fn send_entries(
    stream: &StreamRef<'_>,
    key: &[u8],
    last: &mut Option<StreamId>,
    out: &mut Vec<u8>,
) -> bool {
    let bytes_max = out.len() + STEP_BYTES;
    let from = last.map_or(Some(StreamId::MIN), StreamId::next);
    for entry in from
        .into_iter()
        .flat_map(|from| stream.range(from, StreamId::MAX))
    {
        if out.len() >= bytes_max {
            return false;
        }
        let id = id_text(entry.id);
        let mut words: Vec<&[u8]> = vec![b"XADD", key, &id];
        for (name, value) in entry.fields {
            words.extend([name, value]);
        }
        request(out, &words);
        *last = Some(entry.id);
    }
    match (stream.first_entry_id(), last) {
        (Some(first), _) => request(out, &[b"XTRIM", key, b"MINID", &id_text(first)]),
        (None, Some(_)) => request(out, &[b"XTRIM", key, b"MAXLEN", b"0"]),
        // Adding an entry that is trimmed at once creates an empty stream.
        (None, None) => request(out, &[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"]),
    }
    write_stream_state(out, key, stream);
    true
}
