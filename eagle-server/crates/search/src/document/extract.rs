//! Making a document from the values of a key.

use super::source::{Found, Sources};
use super::{Document, FieldValue, Point, SortValue, Span, Token, Values};
use crate::schema::{Field, FieldKind, Schema, TagField, TextField, VectorField};
use crate::shape::{self, Coordinates};
use crate::text::{Language, Stems, chinese, next_word, parse_number, push_lowercase, shown};
use crate::{Error, Record};
use eagle_json::read::{Node, Typed};
use smallvec::SmallVec;
use std::ops::Range;

/// The last position at which a value may begin. The words of one key cannot take it beyond 32 bits.
const POSITION_MAX: u32 = 1 << 30;

/// The memory that indexing takes at most: for a term, a tag or a vertex, and for a byte of text.
const TERM_MEMORY: usize = 200;
const TEXT_MEMORY: usize = 4;

pub(crate) const TOO_LARGE: &str =
    "SEARCH_OOM The key has more words or tags than can be indexed within maxmemory";

/// The digest that the document of this key would have. It is zero if the index does not cover the key.
#[cfg(any(test, feature = "fuzzing"))]
pub fn digest(schema: &Schema, record: &Record<'_>) -> u64 {
    Sources::read(schema, record)
        .ok()
        .flatten()
        .map_or(0, |sources| sources.digest)
}

impl Document {
    /// `None`: the key has another type or prefix, or fails the filter. An error: a value does not fit its field, or
    /// indexing the key could take more than `memory_max` bytes.
    pub fn extract(
        schema: &Schema,
        record: &Record<'_>,
        memory_max: usize,
    ) -> Result<Option<Document>, Error> {
        let Some(sources) = Sources::read(schema, record)? else {
            return Ok(None);
        };
        let language = match sources.language.first() {
            Typed::String(name) => Language::parse(name),
            _ => None,
        };
        let memory_left = memory_max.checked_sub(TEXT_MEMORY * sources.text_bytes);
        let mut builder = Builder {
            terms_left: memory_left.ok_or(TOO_LARGE)? / TERM_MEMORY,
            schema,
            language: language.unwrap_or(schema.language),
            bytes: Vec::with_capacity(sources.text_bytes + sources.text_bytes / 4),
            position: 0,
            length: 0,
            failure: None,
        };
        let mut fields = Vec::with_capacity(schema.fields.len());
        for (field, found) in schema.fields.iter().zip(&sources.fields) {
            fields.push(builder.field(field, found)?);
        }
        let score = sources.score.number().map(|score| score as f32);
        Ok(Some(Document {
            key: record.key.to_vec(),
            slot: record.slot,
            expiry: record.expiry,
            field_expiry: record.field_expiry,
            score: score
                .filter(|score| score.is_finite())
                .unwrap_or(schema.score as f32),
            digest: sources.digest,
            length: builder.length,
            fields,
            bytes: builder.bytes,
            failure: builder.failure,
        }))
    }
}

struct Builder<'a> {
    schema: &'a Schema,
    language: Language,
    bytes: Vec<u8>,
    /// Of the last word.
    position: u32,
    length: u32,
    terms_left: usize,
    failure: Option<Error>,
}

impl Builder<'_> {
    #[inline]
    fn count_term(&mut self) -> Result<(), Error> {
        self.terms_left = self.terms_left.checked_sub(1).ok_or(TOO_LARGE)?;
        Ok(())
    }

    fn field(&mut self, field: &Field, found: &Found<'_>) -> Result<FieldValue, Error> {
        let is_used = field.is_indexed || field.is_sortable;
        let mut sort = None;
        let values = match (found, field.kind) {
            (Found::Missing, _) => Values::Missing,
            (Found::Json(nodes), _) if nodes.len() == 1 && found.first() == Typed::Null => {
                Values::Nothing
            }
            _ if !is_used => Values::Nothing,
            (_, FieldKind::Vector(vector)) => Values::Vectors(vectors(&vector, found)?),
            (_, FieldKind::Numeric) => {
                let numbers = numbers(found)?;
                sort = numbers.first().copied().map(SortValue::Number);
                if field.is_indexed {
                    Values::Numbers(numbers)
                } else {
                    Values::Nothing
                }
            }
            (_, kind) => {
                let strings = strings(found, kind)?;
                if let Some(first) = strings.first().filter(|_| field.is_sortable) {
                    sort = Some(SortValue::Text(self.push(first, field.is_unnormalized)));
                }
                match kind {
                    _ if !field.is_indexed => Values::Nothing,
                    FieldKind::Text(text) => {
                        Values::Terms(self.terms(text, field.indexes_empty, &strings)?)
                    }
                    FieldKind::Tag(tag) => {
                        Values::Tags(self.tags(tag, field.indexes_empty, &strings)?)
                    }
                    FieldKind::Shape(coordinates) => match (found.first(), &strings[..]) {
                        (Typed::String(_), [text]) => self.shape(text, coordinates)?,
                        _ => {
                            return Err(
                                "SEARCH_JSON_TYPE_INVALID A GEOSHAPE field takes one string".into(),
                            );
                        }
                    },
                    _ => Values::Points(
                        strings
                            .into_iter()
                            .map(Point::parse)
                            .collect::<Result<_, _>>()?,
                    ),
                }
            }
        };
        Ok(FieldValue { values, sort })
    }

    fn shape(&mut self, text: &[u8], coordinates: Coordinates) -> Result<Values, Error> {
        let left = self.terms_left.checked_sub(shape::vertices_in(text));
        self.terms_left = left.ok_or(TOO_LARGE)?;
        let stored = shape::parse(text, coordinates);
        Ok(stored.map(Values::Shape).unwrap_or_else(|error| {
            self.failure =
                Some(format!("SEARCH_VALUE_BAD Error indexing geoshape: {error}").into());
            Values::Nothing
        }))
    }

    fn span_from(&self, start: usize) -> Span {
        Span {
            start: start as u32,
            end: self.bytes.len() as u32,
        }
    }

    fn token_from(&self, start: usize) -> Token {
        Token {
            term: self.span_from(start),
            position: self.position,
        }
    }

    fn push(&mut self, text: &[u8], keeps_case: bool) -> Span {
        let start = self.bytes.len();
        match keeps_case {
            true => self.bytes.extend_from_slice(text),
            false => push_lowercase(text, &mut self.bytes),
        }
        self.span_from(start)
    }

    fn terms(
        &mut self,
        field: TextField,
        indexes_empty: bool,
        texts: &[&[u8]],
    ) -> Result<Vec<Token>, Error> {
        let mut tokens = Vec::with_capacity(texts.iter().map(|text| text.len() / 5 + 1).sum());
        for (at, text) in texts.iter().enumerate() {
            if at > 0 {
                self.position += self.schema.term_rules.value_distance - 1;
            }
            let before = self.position;
            if before > POSITION_MAX {
                return Err(
                    "SEARCH_LIMIT_OVER The text fields of the key have too many values".into(),
                );
            }
            if text.is_empty() && indexes_empty {
                self.position += 1;
                tokens.push(self.token_from(self.bytes.len()));
            }
            match field.no_stem {
                _ if self.language.is_chinese() => self.split_chinese(text, &mut tokens)?,
                true => self.split(field, text, None, &mut tokens)?,
                false => Stems::with(|stems| self.split(field, text, Some(stems), &mut tokens))?,
            }
            let length = (self.position - before).saturating_mul(field.frequency(false));
            self.length = self.length.saturating_add(length);
        }
        Ok(tokens)
    }

    /// The parts of a compound are indexed too, since a query may split it differently.
    fn split_chinese(&mut self, text: &[u8], tokens: &mut Vec<Token>) -> Result<(), Error> {
        chinese::words(text, &mut |_, word| {
            if self.schema.stop_words.contains(word) {
                return Ok(());
            }
            self.position += 1;
            let parts = chinese::parts(word).into_iter().map(|part| &word[part]);
            for term in [word].into_iter().chain(parts) {
                self.count_term()?;
                tokens.push(Token {
                    term: self.push(term, true),
                    position: self.position,
                });
            }
            Ok(())
        })
    }

    fn split(
        &mut self,
        field: TextField,
        text: &[u8],
        mut stems: Option<&mut Stems>,
        tokens: &mut Vec<Token>,
    ) -> Result<(), Error> {
        let (mut at, mut start, rules) = (0, self.bytes.len(), self.schema.term_rules);
        while let Some(range) = next_word(text, at, &mut self.bytes) {
            at = range.end;
            if self.schema.stop_words.contains(&self.bytes[start..]) {
                self.bytes.truncate(start);
                continue;
            }
            self.position += 1;
            self.count_term()?;
            tokens.push(self.token_from(start));
            let end = self.bytes.len();
            if let Some(stems) = &mut stems
                && end - start >= rules.stem_bytes_min as usize
            {
                stems.append(self.language, &mut self.bytes, start);
                if self.bytes.len() > end {
                    self.count_term()?;
                    tokens.push(self.token_from(end));
                }
            }
            if field.is_phonetic && end - start >= rules.sound_bytes_min as usize {
                self.add_sound(start..end, tokens)?;
            }
            start = self.bytes.len();
        }
        Ok(())
    }

    fn add_sound(&mut self, word: Range<usize>, tokens: &mut Vec<Token>) -> Result<(), Error> {
        if let Some(sound) = super::sound_of(&self.bytes[word]) {
            self.count_term()?;
            tokens.push(Token {
                term: self.push(&sound, true),
                position: self.position,
            });
        }
        Ok(())
    }

    fn tags(
        &mut self,
        field: TagField,
        indexes_empty: bool,
        texts: &[&[u8]],
    ) -> Result<SmallVec<Span, 2>, Error> {
        let mut tags = SmallVec::new();
        for tag in texts
            .iter()
            .flat_map(|text| text.split(|byte| Some(*byte) == field.separator))
        {
            let tag = if field.separator.is_some() {
                tag.trim_ascii()
            } else {
                tag
            };
            if indexes_empty || !tag.is_empty() {
                self.count_term()?;
                tags.push(self.push(tag, field.is_case_sensitive));
            }
        }
        let text = |span: &Span| &self.bytes[span.start as usize..span.end as usize];
        tags.sort_unstable_by_key(text);
        tags.dedup_by_key(|span| text(span));
        Ok(tags)
    }
}

fn wrong_type(value: Typed<'_>) -> Error {
    let reason = match value {
        Typed::String(_) => "String type can represent only TEXT, TAG or GEO field",
        Typed::Integer(_) | Typed::Float(_) => "Numeric type can represent only NUMERIC field",
        Typed::Boolean(_) => "Boolean type can represent only TAG field",
        Typed::Array => "Nested arrays can represent only VECTOR field",
        Typed::Object | Typed::Null => "Object type is not supported",
    };
    format!("SEARCH_JSON_TYPE_INVALID Invalid JSON type: {reason}").into()
}

fn strings<'a>(found: &Found<'a>, kind: FieldKind) -> Result<SmallVec<&'a [u8], 8>, Error> {
    let mut strings = SmallVec::new();
    found.each(|value| {
        strings.push(match (value, kind) {
            (Typed::String(text), _) => text,
            (Typed::Boolean(true), FieldKind::Tag(_)) => b"true",
            (Typed::Boolean(false), FieldKind::Tag(_)) => b"false",
            _ => return Err(wrong_type(value)),
        });
        Ok(())
    })?;
    Ok(strings)
}

fn numbers(found: &Found<'_>) -> Result<SmallVec<f64, 2>, Error> {
    let mut numbers = SmallVec::new();
    found.each(|value| {
        numbers.push(match (value, found) {
            (Typed::Integer(number), _) => number as f64,
            (Typed::Float(number), _) => number + 0.0,
            (_, Found::Hash(text)) => parse_number(text).ok_or_else(|| {
                format!(
                    "SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value: '{}'",
                    shown(text)
                )
            })?,
            _ => return Err(wrong_type(value)),
        });
        Ok(())
    })?;
    Ok(numbers)
}

/// The vectors that a key has for a field, one after the other.
pub(crate) fn vectors_of(
    source: &crate::schema::Source,
    field: &VectorField,
    record: &Record<'_>,
) -> Result<Vec<u8>, Error> {
    vectors(field, &Found::read(source, record)?)
}

fn vectors(field: &VectorField, found: &Found<'_>) -> Result<Vec<u8>, Error> {
    let expected = field.bytes();
    let mut out = Vec::with_capacity(expected);
    let is_nested = |node: Node<'_>| {
        node.typed() == Typed::Array
            && node
                .children()
                .next()
                .is_some_and(|(_, first)| first.typed() == Typed::Array)
    };
    match found {
        Found::Missing => {}
        Found::Hash(blob) if blob.len() == expected => out.extend_from_slice(blob),
        Found::Hash(blob) => {
            let size = blob.len();
            return Err(format!(
                "SEARCH_VECTOR_BLOB_SIZE_MISMATCH Could not add vector with blob size {size} (expected size {expected})"
            )
            .into());
        }
        Found::Json(nodes) => match nodes[..] {
            [one] if is_nested(one) => one
                .children()
                .try_for_each(|(_, node)| push_vector(field, node, &mut out))?,
            _ => nodes
                .iter()
                .try_for_each(|node| push_vector(field, *node, &mut out))?,
        },
    }
    match field.element.are_finite(&out) {
        true => Ok(out),
        false => {
            Err("SEARCH_VALUE_BAD Invalid vector: an element is infinite or not a number".into())
        }
    }
}

fn push_vector(field: &VectorField, array: Node<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
    match array.typed() {
        Typed::Null => return Ok(()),
        Typed::Array => {}
        other => return Err(wrong_type(other)),
    }
    let (mut count, expected) = (0, field.dimension);
    for (_, node) in array.children() {
        if count < expected && field.element.push(node, out).is_none() {
            return Err(format!("SEARCH_VALUE_BAD Invalid vector element at index {count}").into());
        }
        count += 1;
    }
    match count == expected {
        true => Ok(()),
        false => Err(format!(
            "SEARCH_VECTOR_LEN_BAD Invalid vector length. Expected {expected}, got {count}"
        )
        .into()),
    }
}
