//! A schema as the arguments of FT.CREATE, and its stored form.
//!
//! The stored form is a version byte and three lists: those arguments, the aliases, and pairs of a synonym group and a term.
//! A list is a count and its strings, and a string is a length and its bytes. Both numbers have 32 bits, little-endian.

use super::{Algorithm, Field, FieldKind, Schema, Synonyms, TermRules};
use crate::Error;

const VERSION: u8 = 1;
const DAMAGED: &str = "The index definition is damaged";

/// Arguments that are being collected.
#[derive(Default)]
pub(crate) struct Words(pub Vec<Vec<u8>>);

impl Words {
    pub fn word(&mut self, word: impl AsRef<[u8]>) {
        self.0.push(word.as_ref().to_vec());
    }

    pub fn flag(&mut self, name: &str, is_set: bool) {
        self.0.extend(is_set.then(|| name.into()));
    }

    pub fn pair(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.word(name);
        self.word(value);
    }

    pub fn number(&mut self, name: &str, value: impl ToString) {
        self.pair(name, value.to_string());
    }

    pub fn optional(&mut self, name: &str, value: Option<impl AsRef<[u8]>>) {
        if let Some(value) = value {
            self.pair(name, value);
        }
    }

    pub fn list(&mut self, name: &str, values: &[impl AsRef<[u8]>]) {
        self.number(name, values.len());
        values.iter().for_each(|value| self.word(value));
    }

    pub(super) fn field(&mut self, field: &Field) {
        self.word(&field.source.text);
        self.pair("AS", &field.name);
        self.word(field.kind.name());
        match field.kind {
            FieldKind::Text(text) => {
                self.number("WEIGHT", text.weight);
                self.flag("NOSTEM", text.no_stem);
                self.optional("PHONETIC", text.is_phonetic.then_some("dm:en"));
            }
            FieldKind::Tag(tag) => {
                self.optional("SEPARATOR", tag.separator.map(|byte| [byte]));
                self.flag("CASESENSITIVE", tag.is_case_sensitive);
            }
            FieldKind::Vector(vector) => {
                let mut options = Words::default();
                options.pair("TYPE", vector.element.name());
                options.number("DIM", vector.dimension);
                options.pair("DISTANCE_METRIC", vector.metric.name());
                if let Algorithm::Hnsw(hnsw) = vector.algorithm {
                    hnsw.write(&mut options);
                }
                self.list(vector.algorithm.name(), &options.0);
            }
            FieldKind::Shape(coordinates) => self.word(coordinates.name()),
            FieldKind::Numeric | FieldKind::Geo => {}
        }
        self.flag("WITHSUFFIXTRIE", field.has_suffix_trie);
        self.flag("INDEXEMPTY", field.indexes_empty);
        self.flag("INDEXMISSING", field.indexes_missing);
        self.flag("SORTABLE", field.is_sortable);
        self.flag("UNF", field.is_unnormalized);
        self.flag("NOINDEX", !field.is_indexed);
    }
}

impl Schema {
    /// The arguments after `FT.CREATE` that make this schema, without its aliases and synonyms.
    pub fn words(&self) -> Vec<Vec<u8>> {
        let mut words = Words::default();
        words.word(&self.name);
        self.term_rules.write(&mut words);
        words.pair("ON", self.on.name());
        words.list("PREFIX", &self.prefixes);
        words.optional("FILTER", self.filter.as_ref().map(|filter| &filter.text));
        words.pair("LANGUAGE", self.language.name());
        words.number("SCORE", self.score);
        for (name, source) in [
            ("LANGUAGE_FIELD", &self.language_field),
            ("SCORE_FIELD", &self.score_field),
            ("PAYLOAD_FIELD", &self.payload_field),
        ] {
            words.optional(name, source.as_ref().map(|source| &source.text));
        }
        self.options().for_each(|option| words.word(option));
        words.flag("SKIPINITIALSCAN", self.skips_scan);
        words.optional(
            "TEMPORARY",
            self.idle_seconds_max.map(|seconds| seconds.to_string()),
        );
        words.optional("INDEXALL", self.indexes_all.then_some("ENABLE"));
        if let Some(stop_words) = self.stop_words.custom() {
            words.list("STOPWORDS", stop_words);
        }
        words.word("SCHEMA");
        self.fields.iter().for_each(|field| words.field(field));
        words.0
    }

    /// The options that FT.INFO lists, in its order.
    pub(crate) fn options(&self) -> impl Iterator<Item = &'static str> {
        let options = [
            ("NOFREQS", self.no_frequencies),
            ("NOFIELDS", self.no_fields),
            ("NOOFFSETS", self.no_offsets),
            ("NOHL", self.no_highlights),
            ("MAXTEXTFIELDS", self.max_text_fields),
        ];
        options
            .into_iter()
            .filter_map(|(name, is_set)| is_set.then_some(name))
    }

    pub fn encode(&self) -> Vec<u8> {
        if let Some(dictionary) = &self.dictionary {
            return dictionary.encode(&self.name);
        }
        let mut out = vec![VERSION];
        for list in [&self.words(), &self.aliases] {
            put_list(&mut out, list.len(), list.iter().map(Vec::as_slice));
        }
        let pairs = self.synonyms.pairs();
        put_list(
            &mut out,
            2 * pairs.len(),
            pairs.flat_map(|(group, term)| [group, term]),
        );
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Schema, Error> {
        if let [super::dictionary::FORM, rest @ ..] = bytes {
            return super::Dictionary::decode(rest).ok_or("The dictionary is damaged".into());
        }
        let Some((&VERSION, mut rest)) = bytes.split_first() else {
            return Err("The index definition has an unknown version".into());
        };
        let lists = [(); 3].map(|()| take_list(&mut rest));
        let ([Some(words), Some(aliases), Some(synonyms)], []) = (lists, rest) else {
            return Err(DAMAGED.into());
        };
        let mut schema = Schema::read(&words, TermRules::DEFAULT)?;
        schema.aliases = aliases.into_iter().map(<[u8]>::to_vec).collect();
        schema.synonyms = Synonyms::from_pairs(synonyms.as_chunks().0).ok_or(DAMAGED)?;
        Ok(schema)
    }
}

fn put_list<'a>(out: &mut Vec<u8>, count: usize, words: impl Iterator<Item = &'a [u8]>) {
    out.extend_from_slice(&(count as u32).to_le_bytes());
    for word in words {
        out.extend_from_slice(&(word.len() as u32).to_le_bytes());
        out.extend_from_slice(word);
    }
}

fn take_list<'a>(rest: &mut &'a [u8]) -> Option<Vec<&'a [u8]>> {
    let number =
        |rest: &mut &[u8]| Some(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?) as usize);
    (0..number(rest)?)
        .map(|_| number(rest).and_then(|len| rest.split_off(..len)))
        .collect()
}
