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
pub mod query;
mod reply;
pub mod schema;
pub mod text;

pub use keys::{Keys, Record, Slots, Value};
pub use reply::Reply;

use std::time::Instant;

/// The text of an error reply.
pub type Error = std::borrow::Cow<'static, str>;

/// The time by which a query must have ended, if there is one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Deadline(pub Option<Instant>);

impl Deadline {
    /// Fails once the time is up. It reads the clock, so loops call it once in many steps.
    pub fn check(self) -> Result<(), Error> {
        match self.0.is_some_and(|end| Instant::now() >= end) {
            true => Err("Timeout limit was reached".into()),
            false => Ok(()),
        }
    }
}
