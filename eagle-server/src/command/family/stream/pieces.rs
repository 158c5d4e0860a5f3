//! Moving a long stream in pieces, by ID. Its trimming, groups and producers are sent with the last piece.

use crate::command::request::types::pieces::{Change, GONE, Pieces, STEP_BYTES};
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, StreamId, StreamRef, View};
use eagle_persist::aof::requests::{id_text, write_stream_state};

#[derive(Default)]
pub(super) struct Entries {
    /// The last entry that was sent.
    last: Option<StreamId>,
}

impl Pieces for Entries {
    fn send(
        &mut self,
        view: &View<'_>,
        db: u8,
        key: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, StoreError> {
        let stream = view.stream(db, key)?.ok_or(GONE)?;
        Ok(send_entries(&stream, key, &mut self.last, out))
    }

    fn follow(&mut self, change: &Change<'_>, out: &mut Vec<u8>) -> bool {
        match change.entry.command.name {
            "xdel" => change.pass_on(out),
            "xadd" | "xtrim" | "xack" | "xclaim" | "xcfgset" | "xidmprecord" => true,
            _ => change.entry.full_name.starts_with("xgroup|"),
        }
    }

    fn fits(&self, _: &View<'_>, _: u8, _: &[u8]) -> bool {
        true
    }
}

/// Sends some entries after `last`. After the stream's last entry, sends its IDs and groups, and returns true.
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
