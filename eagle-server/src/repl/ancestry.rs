//! The part of a node's [position](eagle_base::position) that must outlast its data: the earlier terms, and the servers that it belongs with.
//!
//! A node stores it in `<dbfilename>.ancestry`, and a primary tells it to its replicas. Both texts are those of release 0.4.0.

use eagle_base::position::{Cause, Position};
use std::fmt;
use xxhash_rust::xxh3::xxh3_128;

/// A replica adds this to `REPLCONF capa`. A primary that knows it replies with its [`Ancestry`].
pub(crate) const CAPABILITY: &[u8] = b"eagledb-ancestry";

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Ancestry {
    /// A random number that replicas take over from their primary. It relates two copies after one has lost all its terms.
    pub family: u128,
    /// A hash of the last primary's node ID, or outside a cluster of its address.
    pub primary: u128,
    /// The position when its last term began, or the primary's when the link came up.
    pub position: Position,
    /// Only the file has the other fields. This one is the ID of the pool that it describes.
    pub pool: u128,
    /// A hash of the ID of the last primary's shard, or 0.
    pub shard: u128,
    /// The pool was filled from files or began empty, and has not been linked to another node since.
    pub is_reloaded: bool,
    /// The data had to be kept, and that has failed. Until it succeeds, no other data may replace them.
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

    /// Later releases may add words.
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

    /// A replica of 0.4.0 compares its position with its primary's only when this number has changed. Only a failover leaves it as it is.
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
