//! JSON documents: their packed form, their paths, and the commands of RedisJSON and valkey-json.
//!
//! This crate knows no pool. It reads a document through [`Pieces`], and a write returns the [`Changes`] to store.

#![forbid(unsafe_code)]

mod cbor;
pub mod command;
mod document;
mod draft;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod number;
mod parse;
mod path;
mod print;
pub mod read;
mod requests;
#[cfg(test)]
mod tests;
mod value;

pub use document::Pieces;
pub use draft::Changes;
pub use parse::Parsed;
pub use print::Text;
pub use requests::{Request, Requests};

/// The text of an error reply.
pub type Error = std::borrow::Cow<'static, str>;

/// The deepest nesting of containers.
const DEPTH_MAX: usize = 128;

const TOO_MUCH_WORK: &str = "ERR the path needs too much work for the size of the document";
const REPLY_TOO_LONG: &str = "ERR the reply is too long for the size of the document";

/// Paths may select a value many times, so the length of a reply needs a bound of its own.
fn reply_bytes_max(pieces: &dyn Pieces) -> usize {
    (16 << 20) + 64 * pieces.bytes() as usize
}

/// The module whose replies and errors a command gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    Redis,
    Valkey,
}

/// How a request is treated.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    pub family: Family,
    /// Another server has accepted the request, so the limits for clients do not apply.
    pub is_trusted: bool,
}

impl Rules {
    fn is_redis(self) -> bool {
        self.family == Family::Redis
    }

    fn either<T>(self, redis: T, valkey: T) -> T {
        if self.is_redis() { redis } else { valkey }
    }

    fn error(self, redis: &'static str, valkey: &'static str) -> Error {
        self.either(redis, valkey).into()
    }

    fn depth_max(self) -> usize {
        DEPTH_MAX - usize::from(self.is_redis() && !self.is_trusted)
    }

    fn too_deep(self) -> Error {
        self.error(
            "ERR recursion limit exceeded",
            "LIMIT Document path nesting limit is exceeded",
        )
    }

    /// The error for a key of another type.
    pub fn wrong_type(self) -> &'static str {
        self.either(
            "Existing key has wrong Redis type",
            "WRONGTYPE Not a JSON document key",
        )
    }

    fn check_text(self, text: &[u8]) -> Result<(), Error> {
        match self.is_redis()
            && !self.is_trusted
            && !text.is_ascii()
            && str::from_utf8(text).is_err()
        {
            true => Err("Couldn't parse as UTF-8 string".into()),
            false => Ok(()),
        }
    }
}

/// A document in memory.
impl Pieces for Changes {
    fn piece(&self, number: u64) -> &[u8] {
        self[&number].as_deref().expect("the piece exists")
    }

    fn last_number(&self) -> u64 {
        self.last_key_value().map_or(0, |(number, _)| *number)
    }

    fn bytes(&self) -> u64 {
        self.values()
            .flatten()
            .map(|piece| piece.len() as u64)
            .sum()
    }
}
