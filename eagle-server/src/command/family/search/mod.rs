//! The FT commands. `docs/search-cluster.md` describes how a cluster answers them.
//!
//! ```text
//!   query, define --Search--> gather --a share of the slots--> shard, on this node or by FT._SHARD
//! ```

mod config;
mod cursor;
mod define;
mod dictionary;
mod documents;
mod erase;
mod flush;
mod gather;
mod later;
mod message;
mod names;
mod query;
mod rows;
mod shard;
mod temporary;

pub(super) use flush::{drop_flushed, drop_in_namespace, leave_cluster};
pub(super) use later::spread_after;
pub(super) use rows::FAMILY;
pub(crate) use temporary::drop_idle;

use crate::command::request::errors::CommandError;

pub(super) fn error(text: eagle_search::Error) -> CommandError {
    CommandError::quoting(&[text.as_bytes()])
}
