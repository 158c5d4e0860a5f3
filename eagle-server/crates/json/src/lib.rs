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
use eagle_protocol::Family;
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

/// How a request is treated.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    pub family: Family,
    /// Another server has accepted the request, so the limits for clients do not apply.
    pub is_trusted: bool,
}

impl std::ops::Deref for Rules {
    type Target = Family;

    #[inline]
    fn deref(&self) -> &Family {
        &self.family
    }
}

impl Rules {
    fn depth_max(self) -> usize {
        DEPTH_MAX - usize::from(self.depth_limit_is_exclusive() && !self.is_trusted)
    }

    fn check_text(self, text: &[u8]) -> Result<(), Error> {
        let is_checked = self.requires_utf8() && !self.is_trusted && !text.is_ascii();
        if is_checked && str::from_utf8(text).is_err() {
            return Err("Couldn't parse as UTF-8 string".into());
        }
        Ok(())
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
