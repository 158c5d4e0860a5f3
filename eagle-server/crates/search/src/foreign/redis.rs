//! The records `ft_index0` and `scdtype00` in the files of Redis.
//!
//! ```text
//! record   count, indexes
//! index    name, flags, count, fields, rule, (stop words), (synonyms), timeout, count, aliases
//! field    name, optional path, type, options, sort position, the type's settings
//! rule     key type, count, prefixes, optional filter and fields of language, score and payload, score, language, INDEXALL
//!
//! scdtype00   count, then for each dictionary: name, count, then for each term: text, score
//! ```

use super::{DAMAGED, numbered, parse, refusal};
use crate::Error;
use crate::schema::{COMPRESSIONS, Dictionary, Element, Metric, Schema, Words};
use crate::shape::Coordinates;
use std::ops::RangeInclusive;

/// From RediSearch 2.0 on.
const VERSIONS: RangeInclusive<u16> = 17..=28;
const SINCE_PATH: u16 = 18;
const SINCE_BLOB_SIZE: u16 = 20;
const SINCE_MULTI_VALUE: u16 = 21;
const SINCE_COORDINATES: u16 = 23;
const SINCE_INDEX_ALL: u16 = 24;
/// This version also drops the sizes of allocations.
const SINCE_EPSILON: u16 = 25;
const SINCE_RERANK: u16 = 27;
const SINCE_COMPRESSION: u16 = 28;

const HAS_STOP_WORDS: u64 = 0x8;
const HAS_SYNONYMS: u64 = 0x100;
/// Options that clear a flag of the index.
const CLEARING: [(u64, &str); 4] = [
    (0x1, "NOOFFSETS"),
    (0x2, "NOFIELDS"),
    (0x10, "NOFREQS"),
    (0x40, "NOHL"),
];
const HAS_FIELD_SETS: u64 = 0x2;
const IS_WIDE: u64 = 0x80;
const IS_TEMPORARY: u64 = 0x200;
const IS_PHONETIC: u64 = 0x8;
/// In the order of FT.CREATE.
const FIELD_OPTIONS: [(u64, &str); 7] = [
    (0x2, "NOSTEM"),
    (0x40, "WITHSUFFIXTRIE"),
    (0x100, "INDEXEMPTY"),
    (0x200, "INDEXMISSING"),
    (0x1, "SORTABLE"),
    (0x21, "UNF"),
    (0x4, "NOINDEX"),
];
const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german greek hindi hungarian \
    italian indonesian irish lithuanian nepali norwegian portuguese romanian russian spanish swedish tamil turkish \
    armenian serbian yiddish tagalog malay";

/// A value in the record of a module.
#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    Number(u64),
    Double(f64),
    String(Vec<u8>),
}

/// The indexes in a record, with their aliases and synonyms. All belong to database 0.
///
/// A new version often changes only the records of a few indexes. So a record of a later version is read if each of its values fits the
/// latest known layout.
pub fn redis_indexes(version: u16, items: &[Item]) -> Result<Vec<Schema>, Error> {
    let unknown = || format!("version {version} of ft_index0 is not supported").into();
    match version {
        _ if VERSIONS.contains(&version) => known_indexes(version, items),
        _ if version > *VERSIONS.end() => known_indexes(version, items).map_err(|_| unknown()),
        _ => Err(unknown()),
    }
}

fn known_indexes(version: u16, items: &[Item]) -> Result<Vec<Schema>, Error> {
    let mut reader = Reader { version, items };
    let schemas = reader.list(|reader| {
        let name = reader.text()?;
        reader.index(name).map_err(|error| refusal(name, &error))
    })?;
    if reader.items.is_empty() {
        Ok(schemas)
    } else {
        Err(DAMAGED.into())
    }
}

/// The definitions for the dictionaries of FT.SPELLCHECK in a record. All belong to database 0.
pub fn redis_dictionaries(version: u16, items: &[Item]) -> Result<Vec<Schema>, Error> {
    if version != 1 {
        return Err(format!("version {version} of scdtype00 is not supported").into());
    }
    let mut reader = Reader { version, items };
    let schemas = reader.list(|reader| {
        let name = reader.text()?;
        let terms =
            reader.list(|reader| reader.text().and_then(|term| reader.double().and(Ok(term))))?;
        let schema = Dictionary::default()
            .with(&terms)
            .and_then(|all| all.into_definition(name));
        let schema = schema.map_err(|error| refusal(name, &error))?;
        Ok((!terms.is_empty()).then_some(schema))
    })?;
    match reader.items {
        [] => Ok(schemas.into_iter().flatten().collect()),
        _ => Err(DAMAGED.into()),
    }
}

struct Reader<'a> {
    version: u16,
    items: &'a [Item],
}

impl<'a> Reader<'a> {
    fn number(&mut self) -> Result<u64, Error> {
        match self.items.split_off_first() {
            Some(Item::Number(number)) => Ok(*number),
            _ => Err(DAMAGED.into()),
        }
    }

    fn skip_number_if(&mut self, is_present: bool) -> Result<(), Error> {
        if is_present {
            self.number().map(drop)
        } else {
            Ok(())
        }
    }

    fn double(&mut self) -> Result<f64, Error> {
        match self.items.split_off_first() {
            Some(Item::Double(number)) => Ok(*number),
            _ => Err(DAMAGED.into()),
        }
    }

    /// A string without its closing zero.
    fn text(&mut self) -> Result<&'a [u8], Error> {
        match self.items.split_off_first() {
            Some(Item::String(text)) => Ok(text.strip_suffix(b"\0").unwrap_or(text)),
            _ => Err(DAMAGED.into()),
        }
    }

    fn optional_text(&mut self) -> Result<Option<&'a [u8]>, Error> {
        (self.number()? != 0).then(|| self.text()).transpose()
    }

    fn list<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        (0..self.number()?).map(|_| read(self)).collect()
    }

    fn index(&mut self, name: &[u8]) -> Result<Schema, Error> {
        let (mut words, mut fields, flags) = (Words::default(), Words::default(), self.number()?);
        words.word(name);
        // SKIPINITIALSCAN is not taken over: Redis too indexes all keys that it loads.
        CLEARING
            .iter()
            .for_each(|(flag, option)| words.flag(option, flags & flag == 0));
        words.flag(
            "MAXTEXTFIELDS",
            flags & IS_WIDE != 0 && flags & HAS_FIELD_SETS != 0,
        );
        self.list(|reader| reader.field(&mut fields))?;
        self.rule(&mut words)?;
        if flags & HAS_STOP_WORDS != 0 {
            words.list("STOPWORDS", &self.list(Self::text)?);
        }
        words.word("SCHEMA");
        words.0.extend(fields.0);
        let mut schema = parse(&words)?;
        if flags & HAS_SYNONYMS != 0 {
            let pairs = self.list(|reader| {
                let term = reader.text()?;
                reader.list(|reader| Ok((reader.text()?, term)))
            })?;
            schema.synonyms.add_pairs(pairs.into_iter().flatten())?;
        }
        let idle_ms_max = self.number()?;
        schema.idle_seconds_max = (flags & IS_TEMPORARY != 0).then(|| idle_ms_max.div_ceil(1000));
        schema.aliases = self.list(|reader| Ok(reader.text()?.to_vec()))?;
        Ok(schema)
    }

    fn rule(&mut self, words: &mut Words) -> Result<(), Error> {
        words.pair("ON", self.text()?);
        words.list("PREFIX", &self.list(Self::text)?);
        for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
            words.optional(option, self.optional_text()?);
        }
        words.number("SCORE", self.double()?);
        words.pair(
            "LANGUAGE",
            numbered(
                &Vec::from_iter(LANGUAGES.split(' ')),
                self.number()?,
                "language",
            )?,
        );
        if self.version >= SINCE_INDEX_ALL && self.number()? != 0 {
            words.pair("INDEXALL", "ENABLE");
        }
        Ok(())
    }

    fn field(&mut self, words: &mut Words) -> Result<(), Error> {
        let name = self.text()?;
        let path = if self.version >= SINCE_PATH {
            self.optional_text()?
        } else {
            None
        };
        words.word(path.unwrap_or(name));
        words.pair("AS", name);
        let (kind, options, _sort_position) = (self.number()?, self.number()?, self.number()?);
        match kind {
            0x1 => {
                let (_id, weight) = (self.number()?, self.double()?);
                words.word("TEXT");
                words.number("WEIGHT", weight);
                words.optional("PHONETIC", (options & IS_PHONETIC != 0).then_some("dm:en"));
            }
            0x2 => words.word("NUMERIC"),
            0x4 => words.word("GEO"),
            0x8 => {
                words.word("TAG");
                words.flag("CASESENSITIVE", self.number()? & 1 != 0);
                words.optional(
                    "SEPARATOR",
                    Some(self.text()?).filter(|text| !text.is_empty()),
                );
            }
            0x10 => self.vector(words)?,
            0x20 => {
                let number = match self.version >= SINCE_COORDINATES {
                    true => self.number()?,
                    false => 0,
                };
                words.pair(
                    "GEOSHAPE",
                    numbered(&Coordinates::ALL, number, "coordinate system")?.name(),
                );
            }
            _ => return Err(format!("field type {kind} is not supported").into()),
        }
        FIELD_OPTIONS
            .iter()
            .for_each(|(bits, option)| words.flag(option, options & bits == *bits));
        Ok(())
    }

    fn vector(&mut self, words: &mut Words) -> Result<(), Error> {
        /// A buffer before an index of another algorithm.
        const TIERED: u64 = 2;
        let has_sizes = self.version < SINCE_EPSILON;
        self.skip_number_if(self.version >= SINCE_BLOB_SIZE)?;
        let (mut algorithm, mut threshold) = (self.number()?, 0);
        if algorithm == TIERED {
            (algorithm, threshold) = (self.number()?, self.number()?);
        }
        let mut options = Words::default();
        options.pair(
            "TYPE",
            numbered(&Element::ALL, self.number()?, "vector type")?.name(),
        );
        options.number("DIM", self.number()?);
        options.pair(
            "DISTANCE_METRIC",
            numbered(&Metric::ALL, self.number()?, "metric")?.name(),
        );
        self.skip_number_if(self.version >= SINCE_MULTI_VALUE)?;
        self.skip_number_if(has_sizes)?;
        let algorithm = numbered(
            &["FLAT", "HNSW", "TIERED", "SVS-VAMANA"],
            algorithm,
            "algorithm",
        )?;
        match algorithm {
            "FLAT" => self.skip_number_if(has_sizes)?,
            "HNSW" => {
                for option in ["M", "EF_CONSTRUCTION", "EF_RUNTIME"] {
                    options.number(option, self.number()?);
                }
                if !has_sizes {
                    self.epsilon(&mut options)?;
                }
                if self.version >= SINCE_COMPRESSION {
                    let (compression, threshold) = (self.number()?, self.number()?);
                    // SQ8 is the only one.
                    if compression != 0 {
                        options.pair("COMPRESSION", "SQ8");
                        options.number("TRAINING_THRESHOLD", threshold);
                    }
                }
                self.skip_number_if(self.version >= SINCE_RERANK)?;
            }
            "SVS-VAMANA" => self.vamana(threshold, &mut options)?,
            _ => return Err(format!("{algorithm} is not supported").into()),
        }
        words.word("VECTOR");
        words.list(algorithm, &options.0);
        Ok(())
    }

    /// Zero stands for the default.
    fn epsilon(&mut self, options: &mut Words) -> Result<(), Error> {
        let epsilon = Some(self.double()?).filter(|epsilon| *epsilon != 0.0);
        options.optional("EPSILON", epsilon.map(|epsilon| epsilon.to_string()));
        Ok(())
    }

    fn vamana(&mut self, threshold: u64, options: &mut Words) -> Result<(), Error> {
        // An option with the value zero was not given.
        let text = |number: u64| (number != 0).then(|| number.to_string());
        // A compression changes no result here, so an unknown one is left out.
        let bits = self.number()?;
        let compression = COMPRESSIONS.iter().find(|(own, _)| *own == bits);
        for option in ["GRAPH_MAX_DEGREE", "CONSTRUCTION_WINDOW_SIZE"] {
            options.optional(option, text(self.number()?));
        }
        let reduced = self.number()?;
        if let Some((_, name)) = compression {
            options.pair("COMPRESSION", name);
            options.optional("TRAINING_THRESHOLD", text(threshold));
            options.optional("REDUCE", text(reduced));
        }
        options.optional("SEARCH_WINDOW_SIZE", text(self.number()?));
        self.epsilon(options)
    }
}
