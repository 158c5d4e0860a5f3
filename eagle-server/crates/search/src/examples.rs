//! Schemas and documents from short texts, for tests and fuzzing.

use crate::document::Document;
use crate::schema::Schema;
use crate::{Error, Record, Value};

pub fn split(text: &str) -> Vec<&[u8]> {
    text.split_whitespace().map(str::as_bytes).collect()
}

pub fn schema(text: &str) -> Schema {
    Schema::parse(&split(text)).expect("the schema is valid")
}

/// A schema with each type of field. Its vectors are two bytes.
pub fn every_type() -> Schema {
    schema(
        "i SCHEMA t TEXT u TEXT NOSTEM INDEXEMPTY g TAG INDEXMISSING c TAG CASESENSITIVE INDEXEMPTY n NUMERIC p GEO \
        v VECTOR HNSW 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2",
    )
}

/// The document of the key `k`.
pub fn extract(schema: &Schema, value: Value<'_>) -> Result<Option<Document>, Error> {
    let record = Record {
        key: b"k",
        slot: 0,
        expiry: None,
        field_expiry: None,
        value,
    };
    let document = Document::extract(schema, &record, usize::MAX)?;
    assert_eq!(
        document.as_ref().map_or(0, |document| document.digest),
        crate::document::digest(schema, &record)
    );
    Ok(document)
}

/// The document of a hash that is written as `name=value&name=value`.
pub fn hash(schema: &Schema, text: impl AsRef<[u8]>) -> Result<Option<Document>, Error> {
    let pairs = text.as_ref().split(|byte| *byte == b'&');
    let pairs = pairs
        .filter_map(|pair| memchr::memchr(b'=', pair).map(|at| (&pair[..at], &pair[at + 1..])));
    extract(schema, Value::Hash(&Vec::from_iter(pairs)))
}

pub fn json(schema: &Schema, text: impl AsRef<[u8]>) -> Result<Option<Document>, Error> {
    extract(
        schema,
        Value::Json(&eagle_json::Parsed::stored(text.as_ref())?),
    )
}
