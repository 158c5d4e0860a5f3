//! The definition of an index: the keys that it covers, and its fields.

mod change;
mod dictionary;
mod field;
mod parse;
mod stored;
mod synonyms;
mod term_rules;
#[cfg(test)]
mod tests;
mod vamana;
mod vector;

pub use dictionary::{Dictionary, dictionary_requests};
pub use field::{
    Algorithm, Element, Field, FieldId, FieldKind, Hnsw, Metric, TagField, TextField, TextFields,
    VectorField,
};
pub(crate) use stored::Words;
pub use synonyms::Synonyms;
pub use term_rules::TermRules;
pub(crate) use vamana::COMPRESSIONS;
pub use vamana::{Compression, Vamana};

use crate::Error;
use crate::expression::Expression;
use crate::text::{Language, StopWords, is_word_byte};
use eagle_json::read::Path;

/// The type of the keys that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Hash,
    Json,
}

impl KeyType {
    pub fn name(self) -> &'static str {
        match self {
            KeyType::Hash => "HASH",
            KeyType::Json => "JSON",
        }
    }
}

/// A field of a hash, or a path in a JSON document.
#[derive(Clone, Debug, PartialEq)]
pub struct Source {
    pub text: Vec<u8>,
    /// Present in an index of JSON documents.
    pub path: Option<Path>,
}

impl Source {
    /// In search, `$name` stands for `$.name`. The JSON commands read it as a member that begins with `$`.
    pub(crate) fn parse_path(text: &[u8]) -> Result<Path, Error> {
        match text {
            [b'$', rest @ ..] if rest.first().copied().is_some_and(is_word_byte) => {
                Path::parse(&[b"$.", rest].concat())
            }
            _ => Path::parse(text),
        }
    }
}

/// The condition on the keys of an index.
#[derive(Clone, Debug, PartialEq)]
pub struct Filter {
    pub text: Vec<u8>,
    pub(crate) expression: Expression,
    /// One for each property of the expression.
    pub(crate) properties: Vec<Property>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Property {
    Key,
    Field(FieldId),
    Other(Source),
}

/// The definition of an index.
#[derive(Clone, Debug, PartialEq)]
pub struct Schema {
    pub name: Vec<u8>,
    pub aliases: Vec<Vec<u8>>,
    pub synonyms: Synonyms,
    /// Present if this definition is no index, but keeps a dictionary.
    pub dictionary: Option<Dictionary>,
    pub on: KeyType,
    /// Never empty. The empty prefix covers all keys.
    pub prefixes: Vec<Vec<u8>>,
    pub filter: Option<Filter>,
    pub fields: Vec<Field>,
    pub language: Language,
    pub language_field: Option<Source>,
    pub score: f64,
    pub score_field: Option<Source>,
    pub payload_field: Option<Source>,
    pub stop_words: StopWords,
    pub term_rules: TermRules,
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
    /// SKIPINITIALSCAN, in the last command that could have asked to read all keys.
    pub skips_scan: bool,
    /// TEMPORARY: the index and its keys are deleted when it has not been used for so long.
    pub idle_seconds_max: Option<u64>,
}

impl Schema {
    /// Whether the key has one of the prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.dictionary.is_none() && self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// The field that queries know by this name.
    pub fn field(&self, name: &[u8]) -> Option<FieldId> {
        self.fields.iter().position(|field| field.name == name)
    }

    pub fn text_fields(&self) -> impl Iterator<Item = (&Field, TextField)> {
        self.fields.iter().filter_map(|field| match field.kind {
            FieldKind::Text(text) => Some((field, text)),
            _ => None,
        })
    }
}
