//! The replication ID of a term encodes when and why the term began. So the pool, the files and other servers pass both facts on, without
//! needing to understand them.
//!
//! ```text
//!   20 hex digits   random
//!   11              the term's number: the Unix time in milliseconds at which its node became the primary
//!    1              the cause
//!    8              a hash of those 32 digits, which the random ID of another server or an earlier release does not match
//! ```

use crate::propagation::label::ID_BYTES;
use xxhash_rust::xxh3::xxh3_64;

const NUMBER_MAX: u64 = (1 << 44) - 1;

/// Why a term began. The order is that of the digit in the ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The primary has started again with all its data.
    Restart,
    /// The data may have changed without a record in the stream, for example while there was no backlog.
    Gap,
    /// A replica was promoted. As in Redis, that gives up the last writes of its primary.
    Failover,
    /// By the rules of lossless failover, the node has every acknowledged write.
    Lossless,
    /// The node may lack acknowledged writes, as after a power cut.
    Loss,
    /// An administrator has replaced the data.
    Restore,
}

impl Cause {
    /// `None` for the ID of another server or of an earlier release.
    pub fn of(id: &str) -> Option<Cause> {
        parse(id).map(|(_, cause)| cause)
    }

    /// Whether the same node stays the primary. Such a term keeps the number of the previous term, so a replaced primary cannot get ahead
    /// by restarting.
    pub(super) fn keeps_primary(self) -> bool {
        matches!(self, Cause::Restart | Cause::Gap)
    }

    /// Whether the beginning of such a term counts as a write.
    pub(super) fn changes_data(self) -> bool {
        matches!(self, Cause::Gap | Cause::Restore)
    }
}

pub(super) fn id(number: u64, cause: Cause, random: u128) -> String {
    let (random, number) = (random >> 48, number.min(NUMBER_MAX));
    let head = format!("{random:020x}{number:011x}{}", cause as u8);
    format!("{head}{:08x}", xxh3_64(head.as_bytes()) as u32)
}

pub(super) fn parse(id: &str) -> Option<(u64, Cause)> {
    use Cause::{Failover, Gap, Loss, Lossless, Restart, Restore};
    let hex = |from, to| u64::from_str_radix(id.get(from..to)?, 16).ok();
    let cause = *[Restart, Gap, Failover, Lossless, Loss, Restore].get(hex(31, 32)? as usize)?;
    let hash = xxh3_64(&id.as_bytes()[..32]) as u32;
    (hex(32, ID_BYTES)? == u64::from(hash)).then_some((hex(20, 31)?, cause))
}

/// The text as a replication ID, if it is one.
pub fn parse_id(text: &[u8]) -> Option<&str> {
    let is_id = text.len() == ID_BYTES && text.iter().all(u8::is_ascii_hexdigit);
    str::from_utf8(text).ok().filter(|_| is_id)
}
