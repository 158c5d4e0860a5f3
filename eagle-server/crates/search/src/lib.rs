//! Search: schemas, documents, queries, indexes and results.
//!
//! This crate knows no pool and no socket. It reads keys through [`Keys`], and an index is a set of immutable byte strings
//! that the server stores.

#![forbid(unsafe_code)]

mod arguments;
pub mod command;
pub mod document;
#[cfg(any(test, feature = "fuzzing"))]
mod examples;
pub mod expression;
pub mod foreign;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod index;
pub mod info;
mod keys;
pub mod limits;
pub mod query;
mod reply;
pub mod schema;
pub mod shape;
pub mod suggest;
pub mod text;

pub use eagle_protocol::Reply;
pub use keys::{Keys, Record, Slots, Value};
pub use limits::Deadline;
pub use reply::written;

/// The text of an error reply.
pub type Error = std::borrow::Cow<'static, str>;
