//! A base made of requests (`aof-use-rdb-preamble no`).

use crate::propagation::request;
use eagle_core::store::{ArrayRef, KeyInfo, Kind, StoreError, StreamId, StreamRef, View};
use eagle_core::text::double::DoubleText;
use itoa::Buffer;

/// The most elements to add with one request.
const ELEMENTS_MAX: usize = 64;

/// A time stamp line, in Unix seconds.
pub fn stamp(now_s: u64) -> Vec<u8> {
    format!("#TS:{now_s}\r\n").into_bytes()
}

/// Appends the request that selects a database.
pub fn select(out: &mut Vec<u8>, db: u8) {
    request(out, &[b"SELECT", Buffer::new().format(db).as_bytes()]);
}

/// Appends the request that loads a function library.
pub fn load_library(out: &mut Vec<u8>, code: &[u8]) {
    request(out, &[b"FUNCTION", b"LOAD", code]);
}

/// Appends the requests that create `entry`, a key of `db`. Its slot is locked, and `db` is selected.
pub fn write_key(
    out: &mut Vec<u8>,
    view: &View<'_>,
    db: u8,
    entry: &KeyInfo<'_>,
) -> Result<(), StoreError> {
    const LOCKED: &str = "the entry was found in this view, whose slot is locked";
    let key = entry.key();
    match entry.kind() {
        Kind::String => {
            let mut value = Vec::new();
            let found = view.with_string(db, key, |string| match string.text() {
                Some(text) => value.extend_from_slice(text.as_bytes(&mut Buffer::new())),
                None => string.pieces(0..string.len(), &mut |piece| {
                    piece.for_each(|bytes| value.extend_from_slice(bytes));
                }),
            })?;
            found.expect(LOCKED);
            request(out, &[b"SET", key, &value]);
        }
        Kind::List => {
            let list = view.list(db, key)?.expect(LOCKED);
            let mut elements = Many::new(out, b"RPUSH", key);
            list.iter().for_each(|element| elements.add(&[element]));
            elements.end();
        }
        Kind::Set => {
            let set = view.set(db, key)?.expect(LOCKED);
            let mut members = Many::new(out, b"SADD", key);
            for member in set.iter() {
                members.add(&[member.as_bytes(&mut Buffer::new())]);
            }
            members.end();
        }
        Kind::Zset => {
            let zset = view.zset(db, key)?.expect(LOCKED);
            let mut members = Many::new(out, b"ZADD", key);
            for (member, score) in zset.iter() {
                members.add(&[DoubleText::new(score).as_bytes(), member]);
            }
            members.end();
        }
        Kind::Hash => {
            let hash = view.hash(db, key)?.expect(LOCKED);
            let mut fields = Many::new(out, b"HMSET", key);
            for field in hash.fields() {
                fields.add(&[field.name, field.value]);
            }
            fields.end();
            for field in hash.fields() {
                if let Some(at_ms) = field.ttl_at {
                    let at_ms = at_ms.to_string();
                    let words = [
                        b"HPEXPIREAT",
                        key,
                        at_ms.as_bytes(),
                        b"FIELDS",
                        b"1",
                        field.name,
                    ];
                    request(out, &words);
                }
            }
        }
        Kind::Array => write_array(out, key, &view.array(db, key)?.expect(LOCKED)),
        Kind::Stream => write_stream(out, key, &view.stream(db, key)?.expect(LOCKED)),
    }
    if let Some(at_ms) = entry.ttl_at() {
        request(out, &[b"PEXPIREAT", key, at_ms.to_string().as_bytes()]);
    }
    Ok(())
}

/// Requests that add many elements to one key.
pub(crate) struct Many<'o> {
    out: &'o mut Vec<u8>,
    verb: &'static [u8],
    key: &'o [u8],
    /// The arguments of the next request, concatenated, and where each ends.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    count: usize,
}

impl<'o> Many<'o> {
    pub(crate) fn new(out: &'o mut Vec<u8>, verb: &'static [u8], key: &'o [u8]) -> Many<'o> {
        Many {
            out,
            verb,
            key,
            bytes: Vec::new(),
            ends: Vec::new(),
            count: 0,
        }
    }

    pub(crate) fn add(&mut self, words: &[&[u8]]) {
        for word in words {
            self.bytes.extend_from_slice(word);
            self.ends.push(self.bytes.len());
        }
        self.count += 1;
        if self.count == ELEMENTS_MAX {
            self.end();
        }
    }

    /// Writes the pending request, if it has any elements.
    pub(crate) fn end(&mut self) {
        if self.count == 0 {
            return;
        }
        let mut words = vec![self.verb, self.key];
        let mut begin = 0;
        for end in &self.ends {
            words.push(&self.bytes[begin..*end]);
            begin = *end;
        }
        request(self.out, &words);
        self.bytes.clear();
        self.ends.clear();
        self.count = 0;
    }
}

fn write_array(out: &mut Vec<u8>, key: &[u8], array: &ArrayRef<'_>) {
    let mut elements = Many::new(out, b"ARMSET", key);
    for (index, value) in array.iter() {
        elements.add(&[Buffer::new().format(index).as_bytes(), value]);
    }
    elements.end();
    if array.next_index() > 0 {
        let next = array.next_index().to_string();
        request(out, &[b"ARSEEK", key, next.as_bytes()]);
    }
}

pub(crate) fn id_text(id: StreamId) -> Vec<u8> {
    format!("{}-{}", id.ms, id.seq).into_bytes()
}

fn write_stream(out: &mut Vec<u8>, key: &[u8], stream: &StreamRef<'_>) {
    for entry in stream.range(StreamId::MIN, StreamId::MAX) {
        let id = id_text(entry.id);
        let mut words: Vec<&[u8]> = vec![b"XADD", key, &id];
        for (name, value) in entry.fields {
            words.extend([name, value]);
        }
        request(out, &words);
    }
    if stream.is_empty() {
        // Adding an entry that is trimmed at once creates an empty stream.
        request(out, &[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"]);
    }
    write_stream_state(out, key, stream);
}

/// Appends the requests for all that a stream has besides its entries.
pub(crate) fn write_stream_state(out: &mut Vec<u8>, key: &[u8], stream: &StreamRef<'_>) {
    let (last, added) = (
        id_text(stream.last_id()),
        stream.entries_added().to_string(),
    );
    let deleted = id_text(stream.max_deleted_id());
    request(
        out,
        &[
            b"XSETID",
            key,
            &last,
            b"ENTRIESADDED",
            added.as_bytes(),
            b"MAXDELETEDID",
            &deleted,
        ],
    );
    for group in stream.groups() {
        let last = id_text(group.last_id());
        let read = group
            .entries_read()
            .map_or_else(|| "-1".to_owned(), |read| read.to_string());
        let name = group.name();
        request(
            out,
            &[
                b"XGROUP",
                b"CREATE",
                key,
                name,
                &last,
                b"ENTRIESREAD",
                read.as_bytes(),
            ],
        );
        for consumer in group.consumers() {
            let consumer_name = consumer.name();
            if consumer.pending_len() == 0 {
                request(
                    out,
                    &[b"XGROUP", b"CREATECONSUMER", key, name, consumer_name],
                );
            }
            for pending in consumer.pending_from(StreamId::MIN) {
                let id = id_text(pending.id);
                let (time, count) = (
                    pending.delivered_ms.to_string(),
                    pending.deliveries.to_string(),
                );
                request(
                    out,
                    &[
                        b"XCLAIM",
                        key,
                        name,
                        consumer_name,
                        b"0",
                        &id,
                        b"TIME",
                        time.as_bytes(),
                        b"RETRYCOUNT",
                        count.as_bytes(),
                        b"JUSTID",
                        b"FORCE",
                    ],
                );
            }
        }
    }
}
