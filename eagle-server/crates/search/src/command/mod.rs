//! The commands that query an index.
//!
//! A request is a plan of steps over rows. Each shard runs the steps up to the first sorting or grouping, and returns its best
//! rows or the states of its groups. The node that was asked merges these parts, and runs the other steps.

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
}

impl Partial {
    /// The version of the encoding. It must change with the types above, and with the division of a plan's steps.
    const VERSION: u8 = 1;

    pub fn encode(&self) -> Vec<u8> {
        bincode::serialize(&(Partial::VERSION, self)).expect("all sequences have a length")
    }

    pub fn decode(bytes: &[u8]) -> Result<Partial, Error> {
        let body = bytes.strip_prefix(&[Partial::VERSION]).ok_or(MISMATCH)?;
        bincode::deserialize(body).map_err(|_| MISMATCH.into())
    }
}

/// The result of a request.
pub enum Outcome {
    Reply(Reply),
    /// Its first [`Cursor::read`] gives the reply.
    Cursor(Cursor),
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

    /// If false, [`Request::finish`] needs no parts.
    pub fn needs_shards(&self) -> bool {
        !matches!(self.command, Command::Explain { .. })
    }

    pub fn has_cursor(&self) -> bool {
        matches!(self.command, Command::Aggregate(Some(_)))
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
