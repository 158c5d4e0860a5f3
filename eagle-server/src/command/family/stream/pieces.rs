//! Moving a stream in pieces, by ID. Its deletions, groups and producers are sent with the last piece.
//!
//! A group keeps a pending entry after the entry was deleted from the stream. But XCLAIM makes only an existing entry pending. So the
//! target gets a placeholder for each such entry, and deletes nothing until it has the groups.

use super::id;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors;
use crate::command::request::types::pieces::{Change, GONE, Pieces, STEP_BYTES};
use eagle_base::propagation::request;
use eagle_core::store::{StoreError, StreamId, StreamRef, View};
use eagle_core::text::integer::parse_u64;
use eagle_persist::aof::requests::{Many, id_text, write_stream_groups, write_stream_ids};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Entries {
    /// The last entry that was sent, and the number of those that were sent.
    last: Option<StreamId>,
    count: u64,
    /// The placeholders, and the entries that an XDEL has named after they were sent.
    deleted: BTreeSet<StreamId>,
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
        let is_last = self.send_entries(&stream, key, out);
        if is_last {
            self.finish(&stream, key, out);
        }
        Ok(is_last)
    }

    fn follow(&mut self, change: &Change<'_>, _: &mut Vec<u8>) -> bool {
        match change.entry.command.name {
            "xdel" => {
                let ids = change.argv[2..].iter().flat_map(|word| id::strict(word, 0));
                self.deleted.extend(ids.filter(|id| Some(*id) <= self.last));
                true
            }
            "xadd" | "xtrim" | "xack" | "xclaim" | "xcfgset" | "xidmprecord" => true,
            _ => change.entry.full_name.starts_with("xgroup|"),
        }
    }

    fn fits(&self, _: &View<'_>, _: u8, _: &[u8]) -> bool {
        true
    }
}

impl Entries {
    /// Sends the next entries, and the placeholders among them. Returns whether they were the last ones.
    fn send_entries(&mut self, stream: &StreamRef<'_>, key: &[u8], out: &mut Vec<u8>) -> bool {
        let Some(from) = self.last.map_or(Some(StreamId::MIN), StreamId::next) else {
            return true;
        };
        // The requests for the entries, and where each of them ends.
        let (mut requests, mut ends) = (Vec::new(), Vec::new());
        let mut end = None;
        stream.show_range(from, StreamId::MAX, |entry| {
            let id = id_text(entry.id);
            let mut words: Vec<&[u8]> = vec![b"XADD", key, &id];
            for (name, value) in entry.fields {
                words.extend([name, value]);
            }
            request(&mut requests, &words);
            ends.push((entry.id, requests.len()));
            end = (requests.len() >= STEP_BYTES).then_some(entry.id);
            end.is_none()
        });
        let to = end.unwrap_or(stream.last_id());
        let mut placeholders = BTreeSet::new();
        for group in stream.groups() {
            let pending = group.pending_from(from).map(|pending| pending.id);
            let is_deleted = |id: &StreamId| ends.binary_search_by_key(id, |it| it.0).is_err();
            placeholders.extend(pending.take_while(|id| *id <= to).filter(is_deleted));
        }
        let mut begin = 0;
        for id in &placeholders {
            let before = ends.partition_point(|(entry, _)| entry < id);
            let end = before.checked_sub(1).map_or(0, |at| ends[at].1);
            out.extend_from_slice(&requests[begin..end]);
            request(out, &[b"XADD", key, &id_text(*id), b"x", b"y"]);
            begin = end;
        }
        out.extend_from_slice(&requests[begin..]);
        let last_entry = ends.last().map(|(id, _)| *id);
        self.last = self.last.max(last_entry).max(placeholders.last().copied());
        self.count += (ends.len() + placeholders.len()) as u64;
        self.deleted.extend(placeholders);
        end.is_none()
    }

    /// Sends the groups, and then deletes the entries that the stream no longer has.
    fn finish(&self, stream: &StreamRef<'_>, key: &[u8], out: &mut Vec<u8>) {
        if self.last.is_none() {
            // Adding an entry that is trimmed at once creates an empty stream.
            request(out, &[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"]);
        }
        // A new group's count of read entries is cut to the stream's count of added entries.
        let added = stream.entries_added().max(self.count).to_string();
        let last = id_text(stream.last_id());
        request(
            out,
            &[b"XSETID", key, &last, b"ENTRIESADDED", added.as_bytes()],
        );
        write_stream_groups(out, key, stream);
        match stream.first_entry_id() {
            Some(first) => {
                request(out, &[b"XTRIM", key, b"MINID", &id_text(first)]);
                let mut deletion = Many::new(out, b"XDEL", key);
                for id in self.deleted.range(first..) {
                    deletion.add(&[&id_text(*id)]);
                }
                deletion.end();
            }
            None => request(out, &[b"XTRIM", key, b"MAXLEN", b"0"]),
        }
        write_stream_ids(out, key, stream);
    }
}

/// Sets the counters of an imported stream and the times of its consumers, by the words that `service/moves/usage.rs` describes.
pub(super) fn take_usage(cx: &mut Context<'_>, key: &[u8], mut args: Args<'_>) -> Outcome {
    let counters = parse_u64(args.word()?).zip(parse_u64(args.word()?));
    let (consumers, []) = args.rest().as_chunks() else {
        return Err(errors::SYNTAX);
    };
    let db = cx.db();
    cx.view.edit_stream(db, key, false, |stream| {
        if let Some((added, duplicates)) = counters {
            stream.set_message_counters(added, duplicates)?;
        }
        for [group, name, seen, active] in consumers {
            let group = stream.stream().group(group);
            if let Some(consumer) = group.and_then(|group| group.consumer(name))
                && let Some(seen_ms) = parse_u64(seen)
            {
                stream.see_consumer(&consumer, seen_ms)?;
                stream.note_active(&consumer, parse_u64(active))?;
            }
        }
        Ok(())
    })?;
    cx.effects.none();
    cx.reply_ok()
}
