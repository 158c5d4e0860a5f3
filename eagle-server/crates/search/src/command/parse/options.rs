//! The options that several commands have.

use super::Parser;
use crate::Error;
use crate::arguments::{Arguments, invalid, keyword};
use crate::command::{Scoring, Tuning};
use crate::index::Scorer;
use crate::query::{self, Node, Query};
use crate::text::{Language, shown};

#[derive(Default)]
pub(super) struct Options<'a> {
    pub dialect: Option<u8>,
    pub timeout_ms: Option<u64>,
    pub params: Vec<(&'a [u8], &'a [u8])>,
    /// Without the dialect and the parameters.
    pub query: query::Options<'a>,
    /// FILTER and GEOFILTER. The meaning of an error depends on the dialect, which may come later.
    pub restrictions: Vec<Result<Node, Error>>,
    pub scorer: Option<&'a [u8]>,
    tanh_factor: Option<u32>,
    payload: &'a [u8],
    in_keys: Option<Arguments<'a>>,
}

impl Options<'_> {
    pub fn scoring(&self, defaults: &Tuning) -> Result<Scoring, Error> {
        let name = self.scorer.unwrap_or(&defaults.scorer);
        match (
            Scorer::parse(name),
            self.tanh_factor.unwrap_or(defaults.tanh_factor),
        ) {
            (Some(Scorer::Bm25StdTanh(_)), factor) => {
                Ok(Scoring::Index(Scorer::Bm25StdTanh(factor.into())))
            }
            (Some(scorer), _) => Ok(Scoring::Index(scorer)),
            _ if name == b"HAMMING" => Ok(Scoring::Hamming(self.payload.to_vec())),
            _ => Err(format!("SEARCH_QUERY_BAD No such scorer {}", shown(name)).into()),
        }
    }
}

impl Parser<'_> {
    pub fn dialect(&self) -> u8 {
        self.options.dialect.unwrap_or(self.settings.dialect)
    }

    /// Reads the values of an option that all commands have. Returns false for another name.
    pub fn general_option(&mut self, name: &str) -> Result<bool, Error> {
        match name {
            "PARAMS" => self.params()?,
            "TIMEOUT" => {
                let timeout = self.words.number(name);
                self.options.timeout_ms =
                    Some(timeout.map_err(|_| invalid("TIMEOUT requires a non negative integer"))?);
            }
            "FORMAT" => {
                let format = self.words.word(name)?;
                self.layout.is_expanded = match keyword(format).as_str() {
                    "EXPAND" => true,
                    "STRING" => false,
                    _ => {
                        return Err(invalid(format!(
                            "FORMAT {} is not supported",
                            shown(format)
                        )));
                    }
                }
            }
            "EXPLAINSCORE" => {
                return Err(invalid(
                    "EXPLAINSCORE is supported only on FT.SEARCH and FT.HYBRID",
                ));
            }
            "WITHRAWIDS" => return Err(invalid("WITHRAWIDS is not supported")),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// The same for the options of FT.SEARCH and FT.AGGREGATE that concern the query.
    pub fn query_option(&mut self, name: &str) -> Result<bool, Error> {
        let (words, options) = (&mut self.words, &mut self.options);
        match name {
            "VERBATIM" => options.query.verbatim = true,
            "NOSTOPWORDS" => options.query.no_stop_words = true,
            "INORDER" => options.query.in_order = true,
            "SLOP" => options.query.slop = words.number::<i32>(name)?.try_into().ok(),
            "INFIELDS" => options.query.in_fields = words.counted(name)?.rest(),
            "INKEYS" => options.in_keys = Some(words.counted(name)?),
            "SCORER" => options.scorer = Some(words.word(name)?),
            "BM25STD_TANH_FACTOR" => options.tanh_factor = Some(words.within(name, 1..=10_000)?),
            "LANGUAGE" => {
                let language = words.word(name)?;
                let unknown = || format!("SEARCH_QUERY_BAD No such language {}", shown(language));
                options.query.language = Some(Language::parse(language).ok_or_else(unknown)?);
            }
            "DIALECT" => {
                let dialect = words.within(name, 1..=4);
                options.dialect = Some(dialect.map_err(|_| {
                    invalid("DIALECT requires a non negative integer >=1 and <= 4")
                })?);
            }
            "PAYLOAD" => options.payload = words.word(name)?,
            "EXPANDER" if words.accept("DEFAULT") => {}
            "EXPANDER" if words.accept("SYNONYM") => options.query.no_stems = true,
            "EXPANDER" => {
                return Err(invalid(format!(
                    "EXPANDER {} is not supported",
                    shown(words.word(name)?)
                )));
            }
            // The count is always exact.
            "WITHCOUNT" | "WITHOUTCOUNT" => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn params(&mut self) -> Result<(), Error> {
        let params = &mut self.options.params;
        if !params.is_empty() {
            return Err("SEARCH_ADD_ARGS Multiple PARAMS are not allowed. Parameters can be defined only once".into());
        }
        let (pairs @ [_, ..], []) = self.words.counted("PARAMS")?.rest().as_chunks() else {
            return Err("SEARCH_ADD_ARGS Parameters must be specified in PARAM VALUE pairs".into());
        };
        params.extend(pairs.iter().map(|&[name, value]| (name, value)));
        params.sort_unstable_by_key(|param| param.0);
        match params.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            Some(pair) => {
                Err(format!("SEARCH_ADD_ARGS Duplicate parameter `{}`", shown(pair[0].0)).into())
            }
            None => Ok(()),
        }
    }

    /// Parses a query, once all options have been read.
    pub fn query(&mut self, text: &[u8]) -> Result<Query, Error> {
        let options = query::Options {
            dialect: self.dialect(),
            params: &self.options.params,
            affix_bytes_min: Some(self.settings.tuning.affix_bytes_min),
            ..self.options.query
        };
        let mut query = Query::parse(text, self.schema, &options)?;
        if let Some(keys) = self.options.in_keys.take() {
            let mut keys: Vec<_> = keys
                .map(|key| [&self.settings.key_prefix, key].concat())
                .collect();
            keys.sort_unstable();
            keys.dedup();
            query.restrict(Node::Keys(keys));
        }
        for node in std::mem::take(&mut self.options.restrictions) {
            query.restrict(if self.dialect() == 1 {
                node.unwrap_or(Node::Nothing)
            } else {
                node?
            });
        }
        Ok(query)
    }
}

/// The offset and the count of LIMIT.
pub(super) fn limit(words: &mut Arguments, results_max: usize) -> Result<(usize, usize), Error> {
    let mut words = words
        .group(2, "LIMIT")
        .map_err(|_| invalid("LIMIT requires two arguments"))?;
    let mut number = || {
        words
            .number("LIMIT")
            .map_err(|_| invalid("LIMIT needs two numeric arguments"))
    };
    let problem = match (number()?, number()?) {
        (1.., 0) => "The `offset` of the LIMIT must be 0 when `num` is 0".into(),
        (_, count) if count > results_max => format!("LIMIT exceeds maximum of {results_max}"),
        (offset, _) if offset > results_max => format!("OFFSET exceeds maximum of {results_max}"),
        limit => return Ok(limit),
    };
    Err(format!("SEARCH_LIMIT_OVER {problem}").into())
}
