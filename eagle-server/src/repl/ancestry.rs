//! The part of a node's [position](eagle_base::position) that must survive the loss of its data: the earlier terms, and the servers that
//! the node is related to.
//!
//! A node stores it in `<dbfilename>.ancestry`, and a primary sends it to its replicas. Both formats are those of release 0.4.0.

use eagle_base::position::{Cause, Position};
use std::fmt;
use xxhash_rust::xxh3::xxh3_128;

/// A replica adds this to `REPLCONF capa`. A primary that knows it replies with its [`Ancestry`].
pub(crate) const CAPABILITY: &[u8] = b"eagledb-ancestry";

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Ancestry {
    /// A random number that replicas inherit from their primary. It shows that two copies are related, even after one has lost all its
    /// terms.
    pub family: u128,
    /// A hash of the last primary's node ID, or outside a cluster of its address.
    pub primary: u128,
    /// The position when its last term began, or the primary's when the link came up.
    pub position: Position,
    /// The ID of the pool that the file describes. This field and the following ones are only in the file, and are not sent to replicas.
    pub pool: u128,
    /// A hash of the ID of the last primary's shard, or 0.
    pub shard: u128,
    /// The pool was filled from files or began empty, and has not been linked to another node since.
    pub is_reloaded: bool,
    /// Saving a kept copy of the data was necessary, and has failed. Until it succeeds, no other data may replace them.
    pub must_keep: bool,
}

impl Ancestry {
    pub fn parse(text: &str) -> Option<Ancestry> {
        let mut words = text.split_ascii_whitespace();
        let [pool, family, origin, accepted, primary, shard] = [(); 6].map(|()| hex(words.next()));
        Some(Ancestry {
            family: family?,
            primary: primary?,
            position: Position::parse(words.next()?)?,
            pool: pool?,
            shard: shard?,
            is_reloaded: origin? == pool?,
            must_keep: accepted? == 0,
        })
    }

    /// Parses a primary's reply. Later releases may append fields.
    pub fn parse_reply(reply: &[u8]) -> Option<Ancestry> {
        let text = str::from_utf8(reply.strip_prefix(b"+OK ")?).ok()?;
        let mut words = text.split(' ');
        Some(Ancestry {
            family: hex(words.next())?,
            position: Position::parse(words.nth(1)?)?,
            primary: hex(words.next())?,
            ..Ancestry::default()
        })
    }

    pub fn reply(&self) -> String {
        let (family, position, primary) = (self.family, &self.position, self.primary);
        format!("OK {family:x} {:x} {position} {primary:x}", self.origin())
    }

    /// A number for replicas of 0.4.0, which compare their position with the primary's only when it has changed. Only a failover leaves it
    /// unchanged.
    fn origin(&self) -> u128 {
        let mut ids = self.position.terms.iter().map(|(id, _)| id.as_str());
        let is_failover = |id| matches!(Cause::of(id), Some(Cause::Failover | Cause::Lossless));
        xxh3_128(ids.rfind(|id| !is_failover(id)).unwrap_or("").as_bytes())
    }
}

impl fmt::Display for Ancestry {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = if self.is_reloaded {
            self.pool
        } else {
            self.origin()
        };
        let accepted = if self.must_keep { 0 } else { origin };
        for number in [
            self.pool,
            self.family,
            origin,
            accepted,
            self.primary,
            self.shard,
        ] {
            write!(out, "{number:x} ")?;
        }
        self.position.fmt(out)
    }
}

fn hex(word: Option<&str>) -> Option<u128> {
    u128::from_str_radix(word?, 16).ok()
}
