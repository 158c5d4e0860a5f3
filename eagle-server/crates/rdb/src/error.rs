//! Why bytes could not be decoded. There is one variant for each case that callers handle differently.

use std::fmt;

use super::module;

/// Why a value could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// No server writes such bytes. The text says what is wrong, for the log.
    Corrupt(&'static str),
    /// A type that this server does not have, so the end of the value is unknown.
    UnsupportedType(u8),
    /// Data of a module, with the ID of its type.
    Module(u64),
    /// A collection without elements. It was read to its end, so a loader can skip the key, but such a value cannot
    /// exist.
    EmptyCollection,
    /// The value goes on after the bytes read so far. Only for a cursor over part of a file.
    Incomplete,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DecodeError::Corrupt(what) => write!(f, "integrity check failed: {what}"),
            DecodeError::UnsupportedType(byte) => write!(f, "unsupported value type {byte}"),
            DecodeError::Module(id) => {
                let name = module::name(*id);
                write!(
                    f,
                    "data of the module type '{name}'{}",
                    module::explained(&name)
                )
            }
            DecodeError::EmptyCollection => f.write_str("empty collection"),
            DecodeError::Incomplete => f.write_str("the value goes on"),
        }
    }
}

impl std::error::Error for DecodeError {}
