//! The commands that query an index.
//!
//! A request is a plan of steps over rows. Each shard runs the steps up to the first sorting or grouping, and returns its best
//! rows or the states of its groups. The node that was asked merges these parts, and runs the other steps.

mod collect;
pub mod document;
mod fields_used;
mod finish;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod group;
mod highlight;
mod hybrid;
mod load;
mod output;
mod parse;
mod plan;
mod profile;
mod reducer;
mod row;
mod run;
mod scan;
mod spelling;
#[cfg(test)]
mod tests;

pub use output::Cursor;

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::index::{Frequencies, Index, Scope, Scorer};
use crate::query::Query;
use crate::schema::{FieldId, Schema, Source};
use crate::{Error, Keys, Reply};
use plan::{Origin, Plan};

const MISMATCH: &str = "SEARCH_INDEX_MISMATCH The reply of a shard does not fit the query";

/// The properties of the client and of the server that a request depends on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Settings {
    pub resp3: bool,
    /// The dialect of a query without DIALECT.
    pub dialect: u8,
    /// The highest offset and count of FT.SEARCH and FT.HYBRID.
    pub search_results_max: usize,
    /// The most rows that FT.AGGREGATE returns.
    pub aggregate_results_max: usize,
    /// The bytes that the rows and groups of a request may take on one node.
    pub memory_max: usize,
    /// The prefix of a namespace. The client sees keys without it.
    pub key_prefix: Vec<u8>,
    /// Nodes send it after the rest of their message, where those of earlier versions do not look.
    #[serde(skip)]
    pub tuning: Tuning,
}

/// The directives that change the results of a query.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tuning {
    /// A shorter prefix, suffix or infix matches nothing.
    pub affix_bytes_min: usize,
    /// The most terms that a pattern stands for on one shard.
    pub expansions_max: Option<usize>,
    /// For a query without SCORER, and one without BM25STD_TANH_FACTOR.
    pub scorer: Vec<u8>,
    pub tanh_factor: u32,
    /// Present if a query that runs out of time returns what it has found: the time for one without TIMEOUT.
    pub returns_after_ms: Option<u64>,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning {
            affix_bytes_min: 2,
            expansions_max: None,
            scorer: "BM25STD".into(),
            tanh_factor: 4,
            returns_after_ms: None,
        }
    }
}

/// Why a result may lack matches.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Warnings {
    is_late: bool,
    /// The same for VSIM of FT.HYBRID.
    is_vsim_late: bool,
    has_cut_patterns: bool,
}

impl Warnings {
    fn add(&mut self, other: Warnings) {
        self.is_late |= other.is_late;
        self.is_vsim_late |= other.is_vsim_late;
        self.has_cut_patterns |= other.has_cut_patterns;
    }

    /// `late` is the text for the scan of the query.
    fn reply(self, late: &'static str) -> Reply {
        let texts = [
            self.is_late.then_some(late),
            self.is_vsim_late
                .then_some("Timeout limit was reached (VSIM)"),
            self.has_cut_patterns
                .then_some("Max prefix expansions limit was reached"),
        ];
        Reply::Array(texts.into_iter().flatten().map(Reply::Simple).collect())
    }
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            resp3: false,
            dialect: 1,
            search_results_max: 1_000_000,
            aggregate_results_max: 1 << 31,
            memory_max: 1 << 30,
            key_prefix: Vec::new(),
            tuning: Tuning::default(),
        }
    }
}

/// The documents that one run of a request answers for.
pub struct Shard<'a> {
    pub index: &'a Index,
    pub keys: &'a dyn Keys,
    pub scope: &'a Scope<'a>,
    /// Those of all shards. Without them, the index uses its own.
    pub frequencies: Option<&'a Frequencies>,
    /// Whether no other part will be merged with this one.
    pub is_alone: bool,
    /// Whether the run must give a result, even if keys have changed since the state of the index.
    pub is_last_try: bool,
}

/// A shard's part of a result.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Partial {
    /// The rows before any limit.
    total: u64,
    rows: Vec<row::Row>,
    /// The result of VSIM in FT.HYBRID.
    nearest: Vec<row::Row>,
    groups: Vec<group::Group>,
    tags: Vec<Vec<u8>>,
    /// The documents that match the query, and the time of the run, for FT.PROFILE.
    matches: u64,
    time: Duration,
    /// They follow the rest, where nodes of earlier versions do not look, and send nothing.
    #[serde(skip)]
    warnings: Warnings,
}

impl Partial {
    /// The version of the encoding. It must change with the types above, and with the division of a plan's steps.
    const VERSION: u8 = 1;

    pub fn encode(&self) -> Vec<u8> {
        bincode::serialize(&(Partial::VERSION, self, self.warnings))
            .expect("all sequences have a length")
    }

    pub fn decode(bytes: &[u8]) -> Result<Partial, Error> {
        let body = bytes.strip_prefix(&[Partial::VERSION]).ok_or(MISMATCH)?;
        let with_warnings =
            bincode::deserialize(body).map(|(part, warnings)| Partial { warnings, ..part });
        with_warnings
            .or_else(|_| bincode::deserialize(body))
            .map_err(|_| MISMATCH.into())
    }
}

/// The result of a request.
pub enum Outcome {
    Reply(Reply),
    /// Its first [`Cursor::read`] gives the reply.
    Cursor(Cursor),
    /// FT.HYBRID with WITHCURSOR: the rankings by text and by vector. The reply has only their IDs, and the warnings.
    Rankings(Box<[Cursor; 2]>, Reply),
}

enum Scoring {
    Index(Scorer),
    /// Compares the payload of each key with this one. The index has no payloads.
    Hamming(Vec<u8>),
}

enum Command {
    Search(highlight::Highlights),
    Aggregate(Option<output::Paging>),
    Hybrid(Box<hybrid::Hybrid>),
    Explain { as_lines: bool },
    TagValues(FieldId),
    Spellcheck(spelling::Spellcheck),
}

impl Command {
    fn has_cursor(&self) -> bool {
        match self {
            Command::Aggregate(paging) => paging.is_some(),
            Command::Hybrid(hybrid) => hybrid.paging.is_some(),
            _ => false,
        }
    }
}

/// FT.SEARCH, FT.AGGREGATE, FT.HYBRID, FT.PROFILE, FT.EXPLAIN, FT.EXPLAINCLI, FT.TAGVALS or FT.SPELLCHECK, ready to run.
pub struct Request {
    schema: Arc<Schema>,
    settings: Settings,
    command: Command,
    query: Query,
    scoring: Scoring,
    plan: Plan,
    layout: output::Layout,
    /// Whether a JSON path gives all its values, as in dialect 3.
    shows_all_values: bool,
    timeout_ms: Option<u64>,
    started: Instant,
    profile: Option<profile::Profile>,
}

impl Request {
    /// The value of TIMEOUT. Zero means no limit.
    pub fn timeout_ms(&self) -> Option<u64> {
        self.timeout_ms
    }

    /// The time after which a shard ends its scan, and returns the matches so far. `None` if it fails at its deadline instead.
    pub fn returns_after(&self) -> Option<Duration> {
        let default_ms = self.settings.tuning.returns_after_ms?;
        let ms = self.timeout_ms.unwrap_or(default_ms);
        (ms > 0).then(|| Duration::from_millis(ms))
    }

    /// If false, [`Request::finish_with`] needs no parts.
    pub fn needs_shards(&self) -> bool {
        !matches!(self.command, Command::Explain { .. })
    }

    pub fn has_cursor(&self) -> bool {
        self.command.has_cursor()
    }

    /// Whether scores would depend on the sharding without the sum of all shards' [`Request::frequencies`].
    pub fn needs_frequencies(&self) -> bool {
        self.needs_shards()
            && self.is_scored()
            && self.scorer().is_some_and(Scorer::needs_frequencies)
    }

    fn scorer(&self) -> Option<Scorer> {
        match self.scoring {
            Scoring::Index(scorer) => Some(scorer),
            Scoring::Hamming(_) => None,
        }
    }

    /// The field or path of a column that is read from keys.
    fn source(&self, column: usize) -> Option<&Source> {
        match (&self.plan.columns[column], &self.scoring) {
            (Origin::Stored { source, .. }, _) => Some(source),
            (Origin::Score, Scoring::Hamming(_)) => self.schema.payload_field.as_ref(),
            _ => None,
        }
    }

    fn is_scored(&self) -> bool {
        self.plan.position(&Origin::Score).is_some()
    }

    /// The column of the scores, if they are to be divided by the best one of all shards.
    fn normalized_score(&self) -> Option<usize> {
        self.plan
            .position(&Origin::Score)
            .filter(|_| self.scorer() == Some(Scorer::Bm25StdNorm))
    }

    pub fn frequencies(&self, shard: &Shard) -> Result<Frequencies, Error> {
        shard.index.frequencies(&self.query, shard.scope)
    }
}
