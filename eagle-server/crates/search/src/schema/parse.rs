//! The arguments of FT.CREATE and FT.ALTER.

use super::{
    Algorithm, Compression, Element, Field, FieldKind, Filter, Hnsw, KeyType, Metric, Property,
    Schema, Source, Synonyms, TagField, TermRules, TextField, TextFields, Vamana, VectorField,
};
use crate::Error;
use crate::arguments::{Arguments, bad_arguments};
use crate::expression::Expression;
use crate::shape::Coordinates;
use crate::text::{Language, StopWords, parse_number, shown};

const FIELDS_MAX: usize = 1024;
const DIMENSION_MAX: usize = 32_768;
pub(super) const M_MAX: usize = 512;
pub(super) const EF_CONSTRUCTION_MAX: usize = 4096;
pub(super) const EF_RUNTIME_MAX: usize = 1_000_000;
const DEFINITION_BYTES_MAX: usize = 1 << 20;
const VALKEY_PUNCTUATION: &str = r#",.<>{}[]"':;!@#$%^&*()-+=~/\|?"#;

fn unsupported(feature: &str) -> Error {
    format!("SEARCH_OPTION_BAD {feature} is not supported").into()
}

fn take_default(args: &mut Arguments<'_>, option: &str, default: &str) -> Result<(), Error> {
    match args.accept(default) {
        true => Ok(()),
        false => Err(unsupported(&format!("{option} other than the default"))),
    }
}

fn check_size(words: &[impl AsRef<[u8]>]) -> Result<(), Error> {
    let bytes: usize = words.iter().map(|word| 4 + word.as_ref().len()).sum();
    match bytes > DEFINITION_BYTES_MAX {
        true => Err(format!(
            "SEARCH_LIMIT_OVER An index definition is limited to {DEFINITION_BYTES_MAX} bytes"
        )
        .into()),
        false => Ok(()),
    }
}

impl Schema {
    /// Reads the arguments after `FT.CREATE`. The first is the name.
    #[cfg(any(test, feature = "fuzzing"))]
    pub fn parse(args: &[&[u8]]) -> Result<Schema, Error> {
        Schema::parse_with(args, TermRules::DEFAULT)
    }

    /// The same, with the rules that hold unless the arguments name others.
    pub fn parse_with(args: &[&[u8]], term_rules: TermRules) -> Result<Schema, Error> {
        Schema::read(args, term_rules)?.within_size()
    }

    /// The stored form must pass this parser again.
    fn within_size(self) -> Result<Schema, Error> {
        check_size(&self.words()).map(|()| self)
    }

    pub(super) fn read(args: &[&[u8]], term_rules: TermRules) -> Result<Schema, Error> {
        check_size(args)?;
        let mut args = Arguments::new(args);
        let mut schema = Schema::named(args.word("the index name")?);
        schema.term_rules = term_rules;
        let (mut language_field, mut score_field, mut payload_field) = (None, None, None);
        let mut no_stem = false;
        loop {
            let word = args.next().ok_or("SEARCH_PARSE_ARGS No schema found")?;
            match &word.to_ascii_uppercase()[..] {
                b"SCHEMA" => break,
                b"ON" if args.accept("HASH") => schema.on = KeyType::Hash,
                b"ON" if args.accept("JSON") => schema.on = KeyType::Json,
                b"ON" => return Err("SEARCH_ADD_ARGS Invalid rule type".into()),
                b"PREFIX" => {
                    schema.prefixes = args
                        .counted("PREFIX")?
                        .rest()
                        .iter()
                        .map(|prefix| prefix.to_vec())
                        .collect()
                }
                b"FILTER" => {
                    let text = args.word("FILTER")?;
                    schema.filter = Some(Filter {
                        text: text.to_vec(),
                        expression: Expression::parse(text)?,
                        properties: Vec::new(),
                    });
                }
                b"LANGUAGE" => {
                    let name = args.word("LANGUAGE")?;
                    let refusal = || {
                        format!(
                            "SEARCH_ADD_ARGS Invalid language: `{}` is not supported",
                            shown(name)
                        )
                    };
                    schema.language = Language::parse(name).ok_or_else(refusal)?;
                }
                b"SCORE" => {
                    let score = parse_number(args.word("SCORE")?);
                    schema.score = score
                        .filter(|score| (0.0..=1.0).contains(score))
                        .ok_or("SEARCH_ADD_ARGS Invalid score")?;
                }
                b"LANGUAGE_FIELD" => language_field = Some(args.word("LANGUAGE_FIELD")?),
                b"SCORE_FIELD" => score_field = Some(args.word("SCORE_FIELD")?),
                b"PAYLOAD_FIELD" => payload_field = Some(args.word("PAYLOAD_FIELD")?),
                b"STOPWORDS" => {
                    schema.stop_words = StopWords::new(args.counted("STOPWORDS")?.rest())
                }
                b"NOOFFSETS" => (schema.no_offsets, schema.no_highlights) = (true, true),
                b"NOHL" => schema.no_highlights = true,
                b"NOFIELDS" => schema.no_fields = true,
                b"NOFREQS" => schema.no_frequencies = true,
                b"MAXTEXTFIELDS" => schema.max_text_fields = true,
                b"SKIPINITIALSCAN" => schema.skips_scan = true,
                b"INDEXALL" if args.accept("ENABLE") => schema.indexes_all = true,
                b"INDEXALL" if args.accept("DISABLE") => schema.indexes_all = false,
                b"INDEXALL" => {
                    return Err(
                        "SEARCH_ADD_ARGS Invalid argument for `INDEXALL`, use ENABLE/DISABLE"
                            .into(),
                    );
                }
                // They have no effect in Redis either.
                b"ASYNC" | b"NOSCOREIDX" => {}
                // These four are Valkey's.
                b"NOSTEM" => no_stem = true,
                b"NOSTOPWORDS" => schema.stop_words = StopWords::new(&[]),
                b"WITHOFFSETS" => (schema.no_offsets, schema.no_highlights) = (false, false),
                b"PUNCTUATION" => take_default(&mut args, "PUNCTUATION", VALKEY_PUNCTUATION)?,
                b"TEMPORARY" if args.accept("-1") => schema.idle_seconds_max = None,
                b"TEMPORARY" => schema.idle_seconds_max = Some(args.number("TEMPORARY")?),
                option if schema.term_rules.read(option, &mut args)? => {}
                _ => {
                    return Err(format!(
                        "SEARCH_ARG_UNRECOGNIZED Unknown argument `{}`",
                        shown(word)
                    )
                    .into());
                }
            }
        }
        if schema.max_text_fields && schema.no_fields {
            return Err("SEARCH_QUERY_BAD MAXTEXTFIELDS cannot be used with NOFIELDS".into());
        }
        if schema.prefixes.is_empty() {
            schema.prefixes.push(Vec::new());
        }
        let source = |text: Option<&[u8]>| text.map(|text| schema.source(text, text)).transpose();
        (
            schema.language_field,
            schema.score_field,
            schema.payload_field,
        ) = (
            source(language_field)?,
            source(score_field)?,
            source(payload_field)?,
        );
        schema.with_fields(args, no_stem)
    }

    /// Reads the arguments after `FT.ALTER` and the name: `[SKIPINITIALSCAN] SCHEMA ADD field ...`.
    pub fn alter(&self, args: &[&[u8]]) -> Result<Schema, Error> {
        check_size(args)?;
        let mut args = Arguments::new(args);
        let skips_scan = args.accept("SKIPINITIALSCAN");
        if !args.accept("SCHEMA") {
            return Err("ALTER must be followed by SCHEMA".into());
        }
        if !args.accept("ADD") {
            return Err("Unknown action passed to ALTER SCHEMA".into());
        }
        Schema {
            skips_scan,
            ..self.clone()
        }
        .with_fields(args, false)?
        .within_size()
    }

    pub(super) fn named(name: &[u8]) -> Schema {
        Schema {
            name: name.to_vec(),
            aliases: Vec::new(),
            synonyms: Synonyms::default(),
            dictionary: None,
            on: KeyType::Hash,
            prefixes: Vec::new(),
            filter: None,
            fields: Vec::new(),
            language: Language::default(),
            language_field: None,
            score: 1.0,
            score_field: None,
            payload_field: None,
            stop_words: StopWords::default(),
            term_rules: TermRules::DEFAULT,
            no_offsets: false,
            no_highlights: false,
            no_fields: false,
            no_frequencies: false,
            max_text_fields: false,
            indexes_all: false,
            skips_scan: false,
            idle_seconds_max: None,
        }
    }

    fn source(&self, text: &[u8], attribute: &[u8]) -> Result<Source, Error> {
        let invalid = |_| {
            let [path, attribute, index] = [text, attribute, &self.name].map(shown);
            format!(
                "SEARCH_PATH_BAD Invalid JSONPath '{path}' in attribute '{attribute}' in index '{index}'"
            )
        };
        let path = (self.on == KeyType::Json).then(|| Source::parse_path(text));
        Ok(Source {
            text: text.to_vec(),
            path: path.transpose().map_err(invalid)?,
        })
    }

    fn with_fields(mut self, mut args: Arguments<'_>, no_stem: bool) -> Result<Schema, Error> {
        if args.rest().is_empty() {
            return Err("SEARCH_PARSE_ARGS Fields arguments are missing".into());
        }
        while let Some(source) = args.next() {
            if self.fields.len() == FIELDS_MAX {
                return Err(
                    format!("SEARCH_LIMIT_OVER Schema is limited to {FIELDS_MAX} fields").into(),
                );
            }
            let mut field = self.parse_field(source, &mut args)?;
            if let FieldKind::Text(text) = &mut field.kind {
                text.no_stem |= no_stem;
            }
            self.fields.push(field);
        }
        if let Some(mut filter) = self.filter.take() {
            let property = |name: &Vec<u8>| match self.field(name) {
                Some(field) => Ok(Property::Field(field)),
                None if name == b"__key" => Ok(Property::Key),
                None => self.source(name, name).map(Property::Other),
            };
            filter.properties = filter
                .expression
                .properties()
                .iter()
                .map(property)
                .collect::<Result<_, _>>()?;
            self.filter = Some(filter);
        }
        Ok(self)
    }

    fn parse_field(&self, source: &[u8], args: &mut Arguments<'_>) -> Result<Field, Error> {
        if source == b"AS" {
            return Err("SEARCH_PARSE_ARGS AS must follow the name of a field".into());
        }
        let name = match args.accept("AS") {
            true => args
                .next()
                .ok_or("SEARCH_PARSE_ARGS AS requires an argument")?,
            false => source,
        };
        if self.field(name).is_some() {
            return Err(format!(
                "SEARCH_QUERY_BAD Duplicate field in schema - {}",
                shown(name)
            )
            .into());
        }
        let mut field = Field {
            name: name.to_vec(),
            source: self.source(source, name)?,
            kind: self.parse_kind(name, args)?,
            is_sortable: false,
            is_unnormalized: false,
            is_indexed: true,
            indexes_missing: false,
            indexes_empty: false,
            has_suffix_trie: false,
        };
        while parse_option(&mut field, args)? {}
        field.is_unnormalized |= field.is_sortable
            && match field.kind {
                _ if self.on == KeyType::Json => true,
                FieldKind::Tag(tag) => tag.is_case_sensitive,
                kind => kind == FieldKind::Numeric,
            };
        if field.indexes_missing && !field.is_indexed {
            let name = shown(name);
            return Err(format!(
                "SEARCH_PARSE_ARGS Field cannot be defined with both `NOINDEX` and `INDEXMISSING` `{name}`"
            )
            .into());
        }
        Ok(field)
    }

    fn parse_kind(&self, name: &[u8], args: &mut Arguments<'_>) -> Result<FieldKind, Error> {
        let Some(word) = args.next() else {
            return Err(format!(
                "SEARCH_PARSE_ARGS Field `{}` does not have a type",
                shown(name)
            )
            .into());
        };
        Ok(match &word.to_ascii_uppercase()[..] {
            b"TEXT" => {
                let number = self.text_fields().count() as u8;
                if u32::from(number) == TextFields::BITS {
                    return Err(format!(
                        "SEARCH_LIMIT_OVER Schema is limited to {number} TEXT fields"
                    )
                    .into());
                }
                FieldKind::Text(TextField {
                    number,
                    weight: 1.0,
                    no_stem: false,
                    is_phonetic: false,
                })
            }
            b"TAG" => FieldKind::Tag(TagField {
                separator: (self.on == KeyType::Hash).then_some(b','),
                is_case_sensitive: false,
            }),
            b"NUMERIC" => FieldKind::Numeric,
            b"GEO" => FieldKind::Geo,
            b"VECTOR" => FieldKind::Vector(parse_vector(args)?),
            b"GEOSHAPE" => {
                let mut all = Coordinates::ALL.into_iter();
                let named = all.find(|coordinates| args.accept_option(coordinates.name()));
                FieldKind::Shape(named.unwrap_or(Coordinates::Spherical))
            }
            _ => {
                return Err(format!(
                    "SEARCH_PARSE_ARGS Invalid field type for field `{}`",
                    shown(name)
                )
                .into());
            }
        })
    }
}

/// Takes one option of a field, if there is another.
fn parse_option(field: &mut Field, args: &mut Arguments<'_>) -> Result<bool, Error> {
    use FieldKind::{Tag, Text, Vector};
    // After SORTABLE or NOINDEX, Redis takes a word like `weight` for the name of the next field.
    let is_early = !field.is_sortable && field.is_indexed;
    match &mut field.kind {
        _ if args.accept_option("INDEXMISSING") => field.indexes_missing = true,
        Vector(_) => return Ok(false),
        Text(text) if is_early && args.accept_option("WEIGHT") => {
            text.weight = args.within("weight", 0.0..=f64::MAX)?
        }
        Text(text) if args.accept_option("NOSTEM") => text.no_stem = true,
        Text(text) if is_early && args.accept_option("PHONETIC") => {
            // All four stand for the same rules, in Redis too.
            match args
                .next()
                .ok_or("SEARCH_PARSE_ARGS PHONETIC requires an argument")?
            {
                b"dm:en" | b"dm:fr" | b"dm:pt" | b"dm:es" => text.is_phonetic = true,
                _ => {
                    return Err(bad_arguments(
                        "PHONETIC",
                        "Matcher Format: dm:en, dm:fr, dm:pt or dm:es",
                    ));
                }
            }
        }
        Tag(tag) if is_early && args.accept_option("SEPARATOR") => {
            match args
                .next()
                .ok_or("SEARCH_PARSE_ARGS SEPARATOR requires an argument")?
            {
                [separator] => tag.separator = Some(*separator),
                other => {
                    let other = shown(other);
                    return Err(format!(
                        "SEARCH_PARSE_ARGS Tag separator must be a single character. Got `{other}`"
                    )
                    .into());
                }
            }
        }
        Tag(tag) if args.accept_option("CASESENSITIVE") => tag.is_case_sensitive = true,
        Text(_) if args.accept_option("NOSUFFIXTRIE") => field.has_suffix_trie = false,
        Text(_) | Tag(_) if args.accept_option("WITHSUFFIXTRIE") => field.has_suffix_trie = true,
        Text(_) | Tag(_) if args.accept_option("INDEXEMPTY") => field.indexes_empty = true,
        _ if args.accept_option("SORTABLE") => {
            field.is_sortable = true;
            field.is_unnormalized |= args.accept_option("UNF");
        }
        _ if args.accept_option("NOINDEX") => field.is_indexed = false,
        _ => return Ok(false),
    }
    Ok(true)
}

fn parse_vector(args: &mut Arguments<'_>) -> Result<VectorField, Error> {
    const OPTION: &str = "vector similarity algorithm";
    const GRAPH: Hnsw = Hnsw {
        m: 16,
        ef_construction: 200,
        ef_runtime: 10,
        epsilon: 0.01,
        compression: Compression::NONE,
        vamana: None,
    };
    let mut algorithm = match &args.word(OPTION)?.to_ascii_uppercase()[..] {
        b"FLAT" => Algorithm::Flat,
        b"HNSW" => Algorithm::Hnsw(GRAPH),
        b"SVS-VAMANA" => Algorithm::Hnsw(Hnsw {
            vamana: Some(Vamana::DEFAULT),
            ..GRAPH
        }),
        _ => return Err(bad_arguments(OPTION, "Unknown argument")),
    };
    let name = algorithm.name();
    let mut args = args.counted("vector similarity number of parameters")?;
    let (mut element, mut dimension, mut metric) = (None, None, None);
    while let Some(word) = args.next() {
        let keyword = shown(word).to_ascii_uppercase();
        let option = &format!("vector similarity {name} index `{keyword}`");
        if let Algorithm::Hnsw(hnsw) = &mut algorithm
            && hnsw.read_vamana(&keyword, option, &mut args)?
        {
            continue;
        }
        match (&keyword[..], &mut algorithm) {
            ("TYPE", _) => element = Some(args.choice(option, &Element::ALL, Element::name)?),
            ("DIM", _) => dimension = Some(args.within(option, 1..=DIMENSION_MAX)?),
            ("DISTANCE_METRIC", _) => {
                metric = Some(args.choice(option, &Metric::ALL, Metric::name)?)
            }
            // They only tune the allocations of Redis.
            ("INITIAL_CAP", _) | ("BLOCK_SIZE", Algorithm::Flat) => {
                _ = args.within(option, 0..=usize::MAX)?
            }
            ("M", Algorithm::Hnsw(hnsw)) if name == "HNSW" => {
                hnsw.m = args.within(option, 2..=M_MAX)?
            }
            ("EF_CONSTRUCTION", Algorithm::Hnsw(hnsw)) if name == "HNSW" => {
                hnsw.ef_construction = args.within(option, 1..=EF_CONSTRUCTION_MAX)?
            }
            ("EF_RUNTIME", Algorithm::Hnsw(hnsw)) if name == "HNSW" => {
                hnsw.ef_runtime = args.within(option, 1..=EF_RUNTIME_MAX)?
            }
            ("COMPRESSION", Algorithm::Hnsw(hnsw)) => {
                hnsw.compression.name = Some(args.choice(option, &["SQ8"], |name| name)?)
            }
            ("TRAINING_THRESHOLD", Algorithm::Hnsw(hnsw)) => {
                hnsw.compression.training_threshold = Some(args.number(option)?)
            }
            ("EPSILON", Algorithm::Hnsw(hnsw)) => {
                hnsw.epsilon = args.within(option, 0.0..=f64::MAX)?
            }
            _ => return Err(bad_arguments(&format!("algorithm {name}"), shown(word))),
        }
    }
    let missing = |option| {
        format!(
            "SEARCH_PARSE_ARGS Missing mandatory parameter: cannot create {name} index without specifying {option} argument"
        )
    };
    let element = element.ok_or_else(|| missing("TYPE"))?;
    if let Algorithm::Hnsw(hnsw) = algorithm {
        hnsw.check(element)?;
    }
    Ok(VectorField {
        algorithm,
        element,
        dimension: dimension.ok_or_else(|| missing("DIM"))?,
        metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
    })
}
