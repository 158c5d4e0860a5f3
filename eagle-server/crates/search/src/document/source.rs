//! Reading the values that a schema names from a key.

use crate::expression;
use crate::schema::{FieldId, FieldKind, Filter, Property, Schema, Source};
use crate::text::parse_number;
use crate::{Error, Record, Value};
use eagle_json::read::{Node, Typed};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The values of a [`Source`] in one key.
pub(super) enum Found<'a> {
    Missing,
    Hash(&'a [u8]),
    /// At least one.
    Json(SmallVec<Node<'a>, 1>),
}

impl<'a> Found<'a> {
    pub fn read(source: &'a Source, record: &Record<'a>) -> Result<Found<'a>, Error> {
        Ok(match (record.value, &source.path) {
            (Value::Hash(pairs), None) => {
                let pair = pairs.iter().find(|(name, _)| *name == source.text);
                pair.map_or(Found::Missing, |(_, value)| Found::Hash(value))
            }
            (Value::Json(pieces), Some(path)) => {
                let mut nodes = SmallVec::new();
                path.select(pieces, &mut nodes)?;
                if nodes.is_empty() {
                    Found::Missing
                } else {
                    Found::Json(nodes)
                }
            }
            _ => Found::Missing,
        })
    }

    pub fn first(&self) -> Typed<'a> {
        match self {
            Found::Missing => Typed::Null,
            Found::Hash(text) => Typed::String(text),
            Found::Json(nodes) => nodes[0].typed(),
        }
    }

    pub fn number(&self) -> Option<f64> {
        match (self, self.first()) {
            (Found::Hash(text), _) => parse_number(text),
            (_, Typed::Integer(number)) => Some(number as f64),
            (_, Typed::Float(number)) => Some(number),
            _ => None,
        }
    }

    /// Visits the values that are not null. A single array stands for its elements.
    pub fn each(&self, mut visit: impl FnMut(Typed<'a>) -> Result<(), Error>) -> Result<(), Error> {
        let mut visit = |value| {
            if value == Typed::Null {
                Ok(())
            } else {
                visit(value)
            }
        };
        match self {
            Found::Json(nodes) if nodes.len() == 1 && self.first() == Typed::Array => nodes[0]
                .children()
                .try_for_each(|(_, node)| visit(node.typed())),
            Found::Json(nodes) => nodes.iter().try_for_each(|node| visit(node.typed())),
            _ => visit(self.first()),
        }
    }
}

/// The most bytes that an index reads from one key. A value counts once for each field that selects it.
const SOURCE_BYTES_MAX: usize = 64 << 20;

/// All that a schema reads from a key.
pub(super) struct Sources<'a> {
    pub fields: SmallVec<Found<'a>, 8>,
    pub language: Found<'a>,
    pub score: Found<'a>,
    pub digest: u64,
    /// The size of the values of text and tag fields.
    pub text_bytes: usize,
}

impl<'a> Sources<'a> {
    /// `None`: the key is no document of the index.
    pub fn read(schema: &'a Schema, record: &Record<'a>) -> Result<Option<Sources<'a>>, Error> {
        let is_hash = matches!(record.value, Value::Hash(_));
        if is_hash != (schema.on == crate::schema::KeyType::Hash) || !schema.covers(record.key) {
            return Ok(None);
        }
        // As in Redis, a filter that cannot be evaluated does not hold.
        if let Some(filter) = &schema.filter
            && !passes(filter, schema, record).unwrap_or(false)
        {
            return Ok(None);
        }
        let (mut digest, mut fields, mut text_bytes) = (Digest::default(), SmallVec::new(), 0);
        for field in &schema.fields {
            let before = digest.bytes;
            fields.push(digest.read(&field.source, record)?);
            if matches!(field.kind, FieldKind::Text(_) | FieldKind::Tag(_)) {
                text_bytes += digest.bytes - before;
            }
        }
        let mut optional = |source: &'a Option<Source>| match source {
            Some(source) => digest.read(source, record),
            None => Ok(Found::Missing),
        };
        let (language, score) = (
            optional(&schema.language_field)?,
            optional(&schema.score_field)?,
        );
        Ok(Some(Sources {
            fields,
            language,
            score,
            digest: digest.hash.max(1),
            text_bytes,
        }))
    }
}

/// Whether the document with this digest is still that of the key. It is if it only lacks added fields, which the key lacks too.
pub fn has_digest(schema: &Schema, record: &Record<'_>, wanted: u64) -> bool {
    let Ok(Some(sources)) = Sources::read(schema, record) else {
        return false;
    };
    let of_first = |count: usize| {
        let mut digest = Digest::default();
        let fields = schema.fields[..count].iter().map(|field| &field.source);
        for source in fields
            .chain(&schema.language_field)
            .chain(&schema.score_field)
        {
            digest.read(source, record).ok()?;
        }
        Some(digest.hash.max(1))
    };
    let adds_nothing = |id: &FieldId| {
        matches!(sources.fields[*id], Found::Missing) && !schema.fields[*id].indexes_missing
    };
    let mut counts = (1..schema.fields.len()).rev().take_while(adds_nothing);
    sources.digest == wanted || counts.any(|count| of_first(count) == Some(wanted))
}

#[derive(Default)]
struct Digest {
    hash: u64,
    bytes: usize,
}

impl Digest {
    fn add(&mut self, tag: u8, bytes: &[u8]) {
        // The tag is spread over the seed, so that no change of a short value undoes a change of the tag.
        let seed = self.hash ^ u64::from(tag).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.hash = xxh3_64_with_seed(bytes, seed);
        self.bytes += 1 + bytes.len();
    }

    fn read<'a>(&mut self, source: &'a Source, record: &Record<'a>) -> Result<Found<'a>, Error> {
        let found = Found::read(source, record)?;
        match &found {
            Found::Missing => self.add(0, b""),
            Found::Hash(text) => self.add(1, text),
            Found::Json(nodes) => {
                self.add(2, &(nodes.len() as u64).to_le_bytes());
                for node in nodes {
                    node.packed(&mut |tag, bytes| self.add(tag, bytes));
                    self.check_size()?;
                }
            }
        }
        self.check_size().map(|()| found)
    }

    fn check_size(&self) -> Result<(), Error> {
        match self.bytes > SOURCE_BYTES_MAX {
            true => Err(format!(
                "SEARCH_LIMIT_OVER The indexed values of a key are limited to {SOURCE_BYTES_MAX} bytes"
            )
            .into()),
            false => Ok(()),
        }
    }
}

fn passes(filter: &Filter, schema: &Schema, record: &Record<'_>) -> Result<bool, Error> {
    use expression::Value;
    let value = |property: &Property| {
        let (source, is_numeric) = match property {
            Property::Key => return Ok(Value::text(record.key)),
            Property::Field(id) => (
                &schema.fields[*id].source,
                schema.fields[*id].kind == FieldKind::Numeric,
            ),
            Property::Other(source) => (source, false),
        };
        let found = Found::read(source, record)?;
        Ok(match (&found, found.first()) {
            (Found::Missing, _) => Value::Missing,
            (Found::Json(nodes), Typed::Array | Typed::Object) => {
                Value::text(&nodes[0].print()?[..])
            }
            (_, Typed::String(text)) if !is_numeric => Value::text(text),
            (_, Typed::Boolean(is_true)) => Value::Number(is_true.into()),
            _ => found.number().map_or(Value::Null, Value::Number),
        })
    };
    let values: Result<SmallVec<_, 4>, Error> = filter.properties.iter().map(value).collect();
    filter.expression.holds(&values?)
}
