//! Users, function libraries and settings that all nodes have in common: their versions, their file, and their way to other nodes.
//!
//! `catalogue` has the rules of merging, `wire` the bytes, and `exchange` the state of a running node. The server puts the values
//! in force.

mod catalogue;
mod exchange;
mod indexes;
pub(crate) mod wire;

pub use catalogue::{Catalogue, Entry, Key, Kind, Version};
pub(crate) use exchange::Sharing;
pub use exchange::{Change, Report, State, exchange, lock};
pub use indexes::IndexCatalogue;
