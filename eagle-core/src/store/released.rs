//! The names that released versions have, for programs that link this crate. No other file uses them.

pub use super::{
    ExpiredField as MetField, ExpiredKey as MetKey, FoundExpired as Met, HashedKey as KnownKey,
    HashedKeys as KnownKeys, KeyInfo as Entry, ReadSet as Seen,
};
