//! Time series: their stored form, their commands, and their fields in files.
//!
//! A series consists of numbered pieces of bytes: its labels, its [`Head`], and its chunks of samples. This crate reads them through
//! [`Pieces`] and changes them through [`Keys`], so it needs no pool. `eagle-core/FORMAT.md` specifies the bytes.

mod aggregate;
mod buckets;
pub mod by_label;
mod chunk;
pub mod commands;
pub mod cursor;
mod edit;
pub mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod head;
mod labels;
mod options;
mod range;
mod reply;
pub mod rules;
mod series;
#[cfg(test)]
mod tests;
mod wire;

pub use head::{Head, Policy, Settings};
pub use series::{FIRST_CHUNK, HEAD, LABELS, Series};

use eagle_core::store::StoreError;

/// The latest timestamp.
pub const TIME_MAX: u64 = i64::MAX as u64;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Sample {
    pub time: u64,
    pub value: f64,
}

/// Why a command has failed. The caller undoes its changes and its reply.
#[derive(Debug, PartialEq)]
pub enum Error {
    Arity,
    Text(&'static str),
    Store(StoreError),
    /// Another client holds a key at the other end of a rule.
    Held,
    /// The key at the other end of a rule may be on another node.
    Apart,
}

pub type Result<T> = std::result::Result<T, Error>;

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Error {
        Error::Store(error)
    }
}

/// An error with the prefix that most errors of these commands have.
macro_rules! refusal {
    ($text:literal) => {
        $crate::Error::Text(concat!("ERR TSDB: ", $text))
    };
}
use refusal;

/// The arguments of a command, without its name.
pub type Words<'w> = &'w [&'w [u8]];

/// The pieces of one series.
pub trait Pieces {
    /// The first piece with this number or a higher one.
    fn at_or_after(&self, number: u64) -> Option<(u64, &[u8])>;
    /// The last piece with this number or a lower one.
    fn at_or_before(&self, number: u64) -> Option<(u64, &[u8])>;
}

impl Pieces for eagle_core::store::types::series::SeriesRef<'_> {
    #[inline]
    fn at_or_after(&self, number: u64) -> Option<(u64, &[u8])> {
        self.piece_from(number)
            .inspect(|(_, piece)| eagle_budget::spend_bytes(piece.len()))
    }

    #[inline]
    fn at_or_before(&self, number: u64) -> Option<(u64, &[u8])> {
        self.piece_up_to(number)
            .inspect(|(_, piece)| eagle_budget::spend_bytes(piece.len()))
    }
}

/// A rule that `ts-compaction-policy` gives to new series.
pub struct DefaultRule {
    pub aggregator: &'static str,
    pub duration: u64,
    pub retention: u64,
    pub alignment: u64,
}

/// The keys of one database, and the server around them.
pub trait Keys {
    /// Fails with [`StoreError::WrongType`] if the key has another type.
    fn get(&self, key: &[u8]) -> Result<Option<impl Pieces>>;
    /// Writes pieces, in ascending order, and removes those that are `None`.
    fn write(&mut self, key: &[u8], pieces: &[(u64, Option<&[u8]>)]) -> Result<()>;
    /// Overwrites parts of one piece.
    fn patch(&mut self, key: &[u8], number: u64, parts: &[(usize, &[u8])]) -> Result<()>;
    /// Overwrites the parts of the last piece that `decide` returns. That gets the head and the last piece, unless the key is missing.
    fn patch_end<Part: AsRef<[u8]>>(
        &mut self,
        key: &[u8],
        decide: impl FnOnce(&[u8], (u64, &[u8])) -> Option<[(usize, Part); 2]>,
    ) -> Result<()>;
    /// Locks `other`, which the command need not have named. Returns false if no rule may join it with `key`.
    fn reach(&mut self, key: &[u8], other: &[u8]) -> Result<bool>;
    /// Whether a write must be refused because this key is missing, and may be on another node.
    fn may_be_elsewhere(&self, key: &[u8]) -> bool;
    fn memory_usage(&self, key: &[u8]) -> u64;
    /// The name by which the client knows a key.
    fn shown<'k>(&self, key: &'k [u8]) -> &'k [u8];
    fn notify(&mut self, event: &'static str, key: &[u8]);
    /// Whether [`Keys::replicate`] has any effect.
    fn is_replicated(&self) -> bool;
    /// Sends a request to replicas in the place of the command.
    fn replicate(&mut self, words: &[&[u8]]);
    /// Reports a change that a rule has made, as a request that does no harm if it is run after the command.
    fn note_derived(&mut self, words: &[&[u8]]);
    /// Takes back those reports for keys that the command itself has written too, since their order is lost.
    fn forget_derived<'k>(&mut self, keys: impl Iterator<Item = &'k [u8]>);
    /// Whether the command comes from a primary or from an append-only file.
    fn is_following(&self) -> bool;
    fn now(&self) -> u64;
    fn defaults(&self) -> Settings;
    fn default_rules(&self) -> Vec<DefaultRule>;
}
