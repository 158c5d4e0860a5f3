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

/// Earlier starts are forgotten.
const STARTS_MAX: usize = 32;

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
    /// A random number for each start in this directory, the oldest first.
    pub starts: Vec<u32>,
    /// The last primary's latest one.
    pub primary_start: Option<u32>,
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

    pub fn add_start(&mut self) {
        self.starts
            .drain(..self.starts.len().saturating_sub(STARTS_MAX - 1));
        self.starts.push(rand::random());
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
            starts: parse_starts(words.next()),
            primary_start: parse_starts(words.next()).pop(),
        })
    }
}

impl fmt::Display for Ancestry {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{:x} {:x} {:x} {:x} {:x} {:x} {} {} {}",
            self.pool,
            self.family,
            self.origin,
            self.accepted,
            self.primary,
            self.shard,
            self.loaded,
            starts_text(&self.starts),
            starts_text(self.primary_start.as_slice())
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
    /// See [`Ancestry::starts`].
    pub starts: Vec<u32>,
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
            starts: parse_starts(words.next()),
        })
    }

    pub fn reply(&self) -> String {
        let starts = starts_text(&self.starts);
        format!(
            "OK {:x} {:x} {} {:x} {starts}",
            self.family, self.origin, self.extent, self.last_primary
        )
    }
}

/// A dash, and each number after a comma.
fn starts_text(starts: &[u32]) -> String {
    (starts.iter()).fold("-".to_owned(), |text, start| format!("{text},{start}"))
}

fn parse_starts(word: Option<&str>) -> Vec<u32> {
    let numbers = word.unwrap_or_default().split(',');
    numbers.filter_map(|number| number.parse().ok()).collect()
}

fn hex(word: Option<&str>) -> Option<u128> {
    u128::from_str_radix(word?, 16).ok()
}
