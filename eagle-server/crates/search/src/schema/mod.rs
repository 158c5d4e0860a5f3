//! The definition of an index: the keys that it covers, and its fields.

mod field;

pub use field::{
    Algorithm, Element, Field, FieldId, FieldKind, Hnsw, Metric, TagField, TextField, TextFields,
    VectorField,
};

use crate::text::{Language, StopWords};

/// The type of the keys that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Hash,
    Json,
}

/// A field of a hash, or a path in a JSON document.
#[derive(Clone, Debug, PartialEq)]
pub struct Source {
    pub text: Vec<u8>,
    /// Present in an index of JSON documents.
    pub path: Option<eagle_json::read::Path>,
}

/// The definition of an index.
#[derive(Clone, Debug, PartialEq)]
pub struct Schema {
    pub name: Vec<u8>,
    pub aliases: Vec<Vec<u8>>,
    pub on: KeyType,
    /// Never empty. The empty prefix covers all keys.
    pub prefixes: Vec<Vec<u8>>,
    pub fields: Vec<Field>,
    pub language: Language,
    pub language_field: Option<Source>,
    pub score: f64,
    pub score_field: Option<Source>,
    pub payload_field: Option<Source>,
    pub stop_words: StopWords,
    /// NOOFFSETS: queries use no positions.
    pub no_offsets: bool,
    /// NOHL
    pub no_highlights: bool,
    /// NOFIELDS: queries cannot name text fields.
    pub no_fields: bool,
    /// NOFREQS: each term counts once in a document.
    pub no_frequencies: bool,
    /// MAXTEXTFIELDS. Only FT.INFO shows it.
    pub max_text_fields: bool,
    /// INDEXALL. Only FT.INFO shows it.
    pub indexes_all: bool,
    /// SKIPINITIALSCAN
    pub skips_scan: bool,
}

impl Schema {
    /// Whether the key has one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// The field that queries know by this name.
    pub fn field(&self, name: &[u8]) -> Option<FieldId> {
        self.fields.iter().position(|field| field.name == name)
    }

    /// Whether both make the same documents: they differ at most in name and aliases.
    pub fn indexes_like(&self, other: &Schema) -> bool {
        let renamed = Schema {
            name: self.name.clone(),
            aliases: self.aliases.clone(),
            ..other.clone()
        };
        *self == renamed
    }
}
