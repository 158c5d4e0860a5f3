//! The query language.

#[cfg(any(test, feature = "fuzzing"))]
mod evaluate;
mod explain;
mod lexer;
mod parse;
mod pattern;
mod proximity;
#[cfg(test)]
mod tests;
mod tree;

pub use tree::{Knn, Node, NumberRange, Pattern, Policy, Proximity, Query, ShapeTest, VectorRange};

use crate::text::Language;

/// The arguments of a command that change the meaning of its query.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// 1 to 4. Zero stands for 1.
    pub dialect: u8,
    /// The names and values of PARAMS.
    pub params: &'a [(&'a [u8], &'a [u8])],
    /// `search-min-prefix`; `None` stands for its default.
    pub affix_bytes_min: Option<usize>,
    pub verbatim: bool,
    /// EXPANDER SYNONYM: words stand for their synonyms, but not for their stems and sounds.
    pub no_stems: bool,
    pub no_stop_words: bool,
    pub language: Option<Language>,
    pub slop: Option<u32>,
    pub in_order: bool,
    /// The names of INFIELDS. Without any, all text fields are searched.
    pub in_fields: &'a [&'a [u8]],
}

/// The length of a unit of distance.
pub fn meters_per(unit: &[u8]) -> Option<f64> {
    let units = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];
    units
        .into_iter()
        .find_map(|(name, meters)| unit.eq_ignore_ascii_case(name.as_bytes()).then_some(meters))
}
