//! Writing keys as the requests that create them: for a base file with `aof-use-rdb-preamble no`, and for slot migration.

use eagle_base::propagation::request;
use eagle_core::store::{
    GroupRef, HashField, KeyInfo, Kind, Pending, StoreError, StreamId, StreamRef, View,
};
use eagle_core::text::double::DoubleText;
use eagle_rdb::module_type::{ModuleType, Rewrite};
use eagle_rdb::pieces::{
    Budget, Element, LOCKED, Position, ProducersPart, StreamPart, StreamPosition, copy_string,
};
use itoa::Buffer;

/// The most elements to add with one request.
const ELEMENTS_MAX: usize = 64;

/// The most bytes of a string in one request of a base. A longer string is continued by APPEND.
const STRING_BYTES_MAX: u64 = 1 << 20;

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
    let mut writer = PieceWriter {
        string_bytes_max: u64::MAX,
        ..PieceWriter::default()
    };
    while !writer.piece(out, view, db, entry, &mut Budget::unlimited())? {}
    Ok(())
}

/// Writes the requests that create a key, piece by piece.
pub struct PieceWriter {
    position: Position,
    stream: StreamPosition,
    /// How many bytes of a string were written.
    string_bytes: u64,
    /// The most bytes of a string to put into one request.
    string_bytes_max: u64,
    /// The position in a value of a module type, from its first piece on.
    module: Option<Rewrite>,
}

impl Default for PieceWriter {
    fn default() -> PieceWriter {
        PieceWriter {
            position: Position::default(),
            stream: StreamPosition::default().with_producers(true),
            string_bytes: 0,
            string_bytes_max: STRING_BYTES_MAX,
            module: None,
        }
    }
}

impl PieceWriter {
    /// Appends the requests for the next piece of `entry`. Returns whether it was the last one.
    pub fn piece(
        &mut self,
        out: &mut Vec<u8>,
        view: &View<'_>,
        db: u8,
        entry: &KeyInfo<'_>,
        budget: &mut Budget,
    ) -> Result<bool, StoreError> {
        let key = entry.key();
        let is_last = match ModuleType::of(entry)? {
            Some(of) => {
                let rewrite = self.module.get_or_insert_with(of.codec.rewrite);
                rewrite(out, view, db, key, budget)?
            }
            None => self.redis_piece(out, view, db, entry, budget)?,
        };
        if let Some(at_ms) = entry.ttl_at().filter(|_| is_last) {
            request(out, &[b"PEXPIREAT", key, at_ms.to_string().as_bytes()]);
        }
        Ok(is_last)
    }

    /// Appends the next piece of a value of one of Redis's own types. Returns whether it was the last one.
    fn redis_piece(
        &mut self,
        out: &mut Vec<u8>,
        view: &View<'_>,
        db: u8,
        entry: &KeyInfo<'_>,
        budget: &mut Budget,
    ) -> Result<bool, StoreError> {
        let key = entry.key();
        let mut elements =
            |verb| write_elements(out, verb, &mut self.position, view, db, entry, budget);
        Ok(match entry.kind() {
            Kind::List => elements(b"RPUSH")?,
            Kind::Set => elements(b"SADD")?,
            Kind::Zset => elements(b"ZADD")?,
            Kind::Hash => elements(b"HMSET")?,
            Kind::Array => {
                let is_last = elements(b"ARMSET")?;
                let next = view.array(db, key)?.expect(LOCKED).next_index();
                if is_last && next > 0 {
                    request(out, &[b"ARSEEK", key, next.to_string().as_bytes()]);
                }
                is_last
            }
            Kind::String => self.string_piece(out, view, db, key)?,
            Kind::Stream => {
                let stream = view.stream(db, key)?.expect(LOCKED);
                self.stream.visit(&stream, budget, |part| {
                    if matches!(part, StreamPart::Ids) && stream.is_empty() {
                        // Adding an entry that is trimmed at once creates an empty stream.
                        request(out, &[b"XADD", key, b"MAXLEN", b"0", b"0-1", b"x", b"y"]);
                    }
                    write_stream_part(out, key, &stream, part);
                })
            }
        })
    }

    fn string_piece(
        &mut self,
        out: &mut Vec<u8>,
        view: &View<'_>,
        db: u8,
        key: &[u8],
    ) -> Result<bool, StoreError> {
        let (start, mut value) = (self.string_bytes, Vec::new());
        let end = start.saturating_add(self.string_bytes_max);
        copy_string(&mut value, view, db, key, start..end)?;
        let verb: &[u8] = if start == 0 { b"SET" } else { b"APPEND" };
        if start == 0 || !value.is_empty() {
            request(out, &[verb, key, &value]);
        }
        self.string_bytes += value.len() as u64;
        Ok(self.string_bytes < end)
    }
}

/// Appends requests that add the next elements of a collection. Returns whether they were the last ones.
fn write_elements(
    out: &mut Vec<u8>,
    verb: &'static [u8],
    position: &mut Position,
    view: &View<'_>,
    db: u8,
    entry: &KeyInfo<'_>,
    budget: &mut Budget,
) -> Result<bool, StoreError> {
    let key = entry.key();
    let (mut many, mut expiries) = (Many::new(out, verb, key), Vec::new());
    let is_last = position.visit(view, db, entry, budget, |element| match element {
        Element::Plain(element) => many.add(&[element]),
        Element::Scored(member, score) => many.add(&[DoubleText::new(score).as_bytes(), member]),
        Element::Indexed(index, value) => {
            many.add(&[Buffer::new().format(index).as_bytes(), value])
        }
        Element::Field(field) => {
            many.add(&[field.name, field.value]);
            write_field_expiry(&mut expiries, key, field);
        }
    })?;
    many.end();
    out.extend_from_slice(&expiries);
    Ok(is_last)
}

/// Appends the request that sets the expiry of a field, if the field has one.
fn write_field_expiry(out: &mut Vec<u8>, key: &[u8], field: HashField<'_>) {
    if let Some(at_ms) = field.ttl_at {
        let at_ms = at_ms.to_string();
        request(
            out,
            &[
                b"HPEXPIREAT",
                key,
                at_ms.as_bytes(),
                b"FIELDS",
                b"1",
                field.name,
            ],
        );
    }
}

/// Requests that add many elements to one key.
pub struct Many<'o> {
    out: &'o mut Vec<u8>,
    verb: &'static [u8],
    key: &'o [u8],
    /// The arguments of the next request, concatenated, and the offset at which each ends.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    count: usize,
}

impl<'o> Many<'o> {
    pub fn new(out: &'o mut Vec<u8>, verb: &'static [u8], key: &'o [u8]) -> Many<'o> {
        Many {
            out,
            verb,
            key,
            bytes: Vec::new(),
            ends: Vec::new(),
            count: 0,
        }
    }

    pub fn add(&mut self, words: &[&[u8]]) {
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
    pub fn end(&mut self) {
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

pub fn id_text(id: StreamId) -> Vec<u8> {
    format!("{}-{}", id.ms, id.seq).into_bytes()
}

/// Appends the requests that restore a stream's consumer groups and idempotent producers.
pub fn write_stream_groups(out: &mut Vec<u8>, key: &[u8], stream: &StreamRef<'_>) {
    StreamPosition::after_nodes().with_producers(true).visit(
        stream,
        &mut Budget::unlimited(),
        |part| {
            if !matches!(part, StreamPart::Ids) {
                write_stream_part(out, key, stream, part);
            }
        },
    );
}

fn write_stream_part(
    out: &mut Vec<u8>,
    key: &[u8],
    stream: &StreamRef<'_>,
    part: StreamPart<'_, '_>,
) {
    match part {
        StreamPart::Node(node) => {
            for entry in node.entries().filter(|entry| !entry.deleted) {
                let id = id_text(entry.id);
                let mut words: Vec<&[u8]> = vec![b"XADD", key, &id];
                for (name, value) in entry.fields {
                    words.extend([name, value]);
                }
                request(out, &words);
            }
        }
        StreamPart::Ids => write_stream_ids(out, key, stream),
        StreamPart::Group(group) => write_group(out, key, group),
        StreamPart::Consumer(group, consumer) if consumer.pending_len() == 0 => {
            request(
                out,
                &[
                    b"XGROUP",
                    b"CREATECONSUMER",
                    key,
                    group.name(),
                    consumer.name(),
                ],
            );
        }
        // XCLAIM creates the consumer, and makes the entry pending in the group too.
        StreamPart::Owned(group, pending) => write_claim(out, key, group, pending),
        StreamPart::Producers(all, ProducersPart::Begin) if all.are_needed() => {
            let retention = all.retention();
            let [duration, size] =
                [retention.duration_s, retention.size_max].map(|number| number.to_string());
            request(
                out,
                &[
                    b"XCFGSET",
                    key,
                    b"IDMP-DURATION",
                    duration.as_bytes(),
                    b"IDMP-MAXSIZE",
                    size.as_bytes(),
                ],
            );
        }
        StreamPart::Producers(_, ProducersPart::Message(message)) => {
            request(
                out,
                &[
                    b"XIDMPRECORD",
                    key,
                    message.producer,
                    message.name,
                    &id_text(message.id),
                ],
            );
        }
        StreamPart::Pending(_)
        | StreamPart::Consumers(_)
        | StreamPart::Consumer(..)
        | StreamPart::Producers(..) => {}
    }
}

/// Appends the request that restores a stream's last ID and its counters.
pub fn write_stream_ids(out: &mut Vec<u8>, key: &[u8], stream: &StreamRef<'_>) {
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
}

fn write_group(out: &mut Vec<u8>, key: &[u8], group: &GroupRef<'_>) {
    let last = id_text(group.last_id());
    let read = group
        .entries_read()
        .map_or_else(|| "-1".to_owned(), |read| read.to_string());
    request(
        out,
        &[
            b"XGROUP",
            b"CREATE",
            key,
            group.name(),
            &last,
            b"ENTRIESREAD",
            read.as_bytes(),
        ],
    );
}

fn write_claim(out: &mut Vec<u8>, key: &[u8], group: &GroupRef<'_>, pending: &Pending<'_>) {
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
            group.name(),
            pending.consumer,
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
