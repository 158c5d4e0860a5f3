//! The definitions of valkey-search, which are Protocol Buffers. Constants are the numbers of their fields.

use super::protobuf::Message;
use super::{DAMAGED, numbered, parse, refusal};
use crate::Error;
use crate::schema::{FieldKind, Schema, Words};

/// Reads the strings of a `Vk-Search` record one by one, and keeps none of them: most hold graphs and keys.
///
/// The record is a row of sections. Each is followed by its supplements: a header, chunks, and an empty string.
#[derive(Default)]
pub struct ValkeyRecord {
    supplements_left: u64,
    is_in_supplement: bool,
}

impl ValkeyRecord {
    /// Returns a database and a schema if the string is a section with an index.
    pub fn take(&mut self, string: &[u8]) -> Result<Option<(u64, Schema)>, Error> {
        const TYPE: u64 = 1;
        const SUPPLEMENTS: u64 = 2;
        const SCHEMA: u64 = 3;
        if self.supplements_left > 0 {
            self.is_in_supplement = !(self.is_in_supplement && string.is_empty());
            self.supplements_left -= u64::from(!self.is_in_supplement);
            return Ok(None);
        }
        let section = Message::parse(string)?;
        self.supplements_left = section.number(SUPPLEMENTS);
        match section.number(TYPE) {
            1 => index(section.bytes(SCHEMA)).map(Some),
            // The cluster's metadata repeat the definitions.
            2 => Ok(None),
            other => Err(format!("section type {other} of Vk-Search is not supported").into()),
        }
    }

    /// Fails if the record has ended within a section.
    pub fn finish(&self) -> Result<(), Error> {
        if self.supplements_left == 0 {
            Ok(())
        } else {
            Err(DAMAGED.into())
        }
    }
}

/// A change that a Valkey cluster sends to its replicas.
#[derive(Debug, PartialEq)]
pub struct Update {
    /// The database of the index, whichever the stream has selected.
    pub db: u64,
    pub name: Vec<u8>,
    /// `None`: the index is dropped.
    pub schema: Option<Schema>,
}

/// Reads the first two arguments of FT.INTERNAL_UPDATE. `id` is a name, or `{database}name`.
pub fn internal_update(id: &[u8], entry: &[u8]) -> Result<Update, Error> {
    const CONTENT: u64 = 4;
    const VALUE: u64 = 2;
    let qualified = || {
        let rest = id.strip_prefix(b"{")?;
        let digits = rest.split(|byte| !byte.is_ascii_digit()).next()?;
        Some((
            str::from_utf8(digits).ok()?.parse().ok()?,
            &rest[memchr::memchr(b'}', rest)? + 1..],
        ))
    };
    let (db, name) = qualified().unwrap_or((0, id));
    let content = Message::parse(entry)?.message(CONTENT)?;
    let index = content
        .map(|content| index(content.bytes(VALUE)))
        .transpose()?;
    Ok(Update {
        db,
        name: name.to_vec(),
        schema: index.map(|(_, schema)| schema),
    })
}

fn index(bytes: &[u8]) -> Result<(u64, Schema), Error> {
    const NAME: u64 = 1;
    const DATABASE: u64 = 8;
    let message = Message::parse(bytes)?;
    let name = message.bytes(NAME);
    let schema = schema(name, message).map_err(|error| refusal(name, &error))?;
    Ok((message.number(DATABASE), schema))
}

fn schema(name: &[u8], message: Message<'_>) -> Result<Schema, Error> {
    const PREFIXES: u64 = 2;
    const KEY_TYPE: u64 = 3;
    const LANGUAGE: u64 = 4;
    const SCORE: u64 = 5;
    const ATTRIBUTES: u64 = 6;
    const PUNCTUATION: u64 = 9;
    const WITH_OFFSETS: u64 = 10;
    const STOP_WORDS: u64 = 11;
    const MIN_STEM_SIZE: u64 = 12;
    const SCORE_FIELD: u64 = 14;
    message.known_up_to(SCORE_FIELD)?;
    let (mut words, mut fields, mut has_text) = (Words::default(), Words::default(), false);
    for attribute in message.repeated(ATTRIBUTES) {
        has_text |= field(Message::parse(attribute)?, &mut fields)?;
    }
    words.word(name);
    words.pair(
        "ON",
        numbered(
            &["HASH", "HASH", "JSON"],
            message.number(KEY_TYPE),
            "key type",
        )?,
    );
    words.list("PREFIX", &Vec::from_iter(message.repeated(PREFIXES)));
    words.pair(
        "LANGUAGE",
        numbered(&["english"; 2], message.number(LANGUAGE), "language")?,
    );
    if let Ok(score) = message.bytes(SCORE).try_into() {
        words.number("SCORE", f32::from_le_bytes(score));
    }
    words.optional("SCORE_FIELD", message.repeated(SCORE_FIELD).last());
    if has_text {
        words.pair("PUNCTUATION", message.bytes(PUNCTUATION));
        if let size @ 1.. = message.number(MIN_STEM_SIZE) {
            words.number("MINSTEMSIZE", size);
        }
        words.flag("NOOFFSETS", message.number(WITH_OFFSETS) == 0);
        words.list("STOPWORDS", &Vec::from_iter(message.repeated(STOP_WORDS)));
    }
    words.word("SCHEMA");
    words.0.extend(fields.0);
    parse(&words)
}

/// Returns whether the field is a text field.
fn field(attribute: Message<'_>, words: &mut Words) -> Result<bool, Error> {
    const ALIAS: u64 = 1;
    const IDENTIFIER: u64 = 2;
    const INDEX: u64 = 3;
    const VECTOR: u64 = 1;
    const NUMERIC: u64 = 2;
    const TAG: u64 = 3;
    const TEXT: u64 = 4;
    words.word(attribute.bytes(IDENTIFIER));
    words.pair("AS", attribute.bytes(ALIAS));
    let index = Message::parse(attribute.bytes(INDEX))?;
    if let Some(options) = index.message(VECTOR)? {
        vector(options, words)?;
    } else if index.message(NUMERIC)?.is_some() {
        words.word(FieldKind::Numeric.name());
    } else if let Some(tag) = index.message(TAG)? {
        words.word("TAG");
        words.pair("SEPARATOR", tag.bytes(1));
        words.flag("CASESENSITIVE", tag.number(2) != 0);
    } else {
        let text = index
            .message(TEXT)?
            .ok_or("a field type of a later release is not supported")?;
        words.word("TEXT");
        words.flag("WITHSUFFIXTRIE", text.number(1) != 0);
        words.flag("NOSTEM", text.number(2) != 0);
        words.number(
            "WEIGHT",
            text.bytes(3).try_into().map_or(1.0, f64::from_le_bytes),
        );
        return Ok(true);
    }
    Ok(false)
}

fn vector(vector: Message<'_>, words: &mut Words) -> Result<(), Error> {
    const HNSW: u64 = 6;
    const FLAT: u64 = 7;
    let mut options = Words::default();
    options.number("DIM", vector.number(1));
    options.pair(
        "DISTANCE_METRIC",
        numbered(&["", "L2", "IP", "COSINE"], vector.number(3), "metric")?,
    );
    options.pair(
        "TYPE",
        numbered(&["FLOAT32"; 2], vector.number(4), "vector type")?,
    );
    let hnsw = vector.known_up_to(FLAT)?.message(HNSW)?;
    if let Some(hnsw) = hnsw {
        options.number("M", hnsw.number(1));
        options.number("EF_CONSTRUCTION", hnsw.number(2));
        options.number("EF_RUNTIME", hnsw.number(3));
    }
    words.word("VECTOR");
    words.list(if hnsw.is_some() { "HNSW" } else { "FLAT" }, &options.0);
    Ok(())
}
