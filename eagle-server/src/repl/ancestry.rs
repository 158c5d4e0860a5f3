//! Where a node's data come from. By that a replica can tell that its primary has lost data since both were last linked.
//!
//! Data that begin in a new pool, empty or from files, have the ID of that pool as their *origin*. Replicas take over the origin with the
//! data, so it outlasts restarts and failovers. The *family* is the first origin, and outlasts the pool too.

use eagle_persist::extent::Extent;
use std::fmt;

/// A replica adds this to `REPLCONF capa`. A primary that knows it replies with an [`Announcement`].
pub(crate) const CAPABILITY: &[u8] = b"eagledb-ancestry";

/// The data had to be kept, and that failed. Until it succeeds, no other data may replace them.
pub(crate) const NOT_KEPT: u128 = 0;

/// The content of `<dbfilename>.ancestry`.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Ancestry {
    pub pool: u128,
    pub family: u128,
    pub origin: u128,
    /// Data of this origin may replace those of this node. It is the origin at the last link or write, or
    /// [`NOT_KEPT`].
    pub accepted: u128,
    /// A hash of the last primary's node ID, or outside a cluster of its address.
    pub primary: u128,
    /// A hash of the ID of that primary's shard, or 0.
    pub shard: u128,
    /// The extent of the files that the pool was loaded from. Its last ID is that of the pool's stream just after the load.
    pub loaded: Extent,
}

impl Ancestry {
    pub fn new(pool: u128, origin: u128) -> Ancestry {
        Ancestry {
            pool,
            family: origin,
            origin,
            accepted: origin,
            ..Ancestry::default()
        }
    }

    pub fn parse(text: &str) -> Option<Ancestry> {
        let mut words = text.split_ascii_whitespace();
        Some(Ancestry {
            pool: hex(words.next())?,
            family: hex(words.next())?,
            origin: hex(words.next())?,
            accepted: hex(words.next())?,
            primary: hex(words.next())?,
            shard: hex(words.next())?,
            loaded: Extent::parse(words.next()?)?,
        })
    }
}

impl fmt::Display for Ancestry {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{:x} {:x} {:x} {:x} {:x} {:x} {}",
            self.pool,
            self.family,
            self.origin,
            self.accepted,
            self.primary,
            self.shard,
            self.loaded
        )
    }
}

/// A primary's description of its data. Later releases may add words.
pub(crate) struct Announcement {
    pub family: u128,
    pub origin: u128,
    pub extent: Extent,
    /// See [`Ancestry::primary`].
    pub last_primary: u128,
    /// The replication ID that its present one continues.
    pub previous_id: Option<String>,
}

impl Announcement {
    pub fn parse(reply: &[u8]) -> Option<Announcement> {
        let mut words = str::from_utf8(reply.strip_prefix(b"+OK ")?)
            .ok()?
            .split(' ');
        Some(Announcement {
            family: hex(words.next())?,
            origin: hex(words.next())?,
            extent: Extent::parse(words.next()?)?,
            last_primary: hex(words.next())?,
            previous_id: words.next().filter(|id| *id != "-").map(str::to_owned),
        })
    }

    pub fn reply(&self) -> String {
        let previous_id = self.previous_id.as_deref().unwrap_or("-");
        format!(
            "OK {:x} {:x} {} {:x} {previous_id}",
            self.family, self.origin, self.extent, self.last_primary
        )
    }
}

fn hex(word: Option<&str>) -> Option<u128> {
    u128::from_str_radix(word?, 16).ok()
}
