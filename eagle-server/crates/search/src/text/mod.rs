//! Words.

/// The language of a text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Language(u8);

/// The words that are not indexed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StopWords;
