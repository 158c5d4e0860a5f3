//! Encodes two facts in a replication ID: when and why its *term* began. A term is the part of the replication stream that has this ID. The
//! pool, the files and other servers already store and forward the ID, so they carry both facts without knowing of them.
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

/// The reason why a primary took a new replication ID, and so began a new term. The index of the variant is stored as a digit of the ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The primary has restarted and still has all its data.
    Restart,
    /// The data may have changed without a record in the stream, for example while there was no backlog.
    Gap,
    /// A replica was promoted by an ordinary failover. As in Redis, the last writes of the old primary may be lost.
    Failover,
    /// A replica was promoted by a lossless failover, so it has every acknowledged write.
    Lossless,
    /// The node may lack acknowledged writes, as after a power cut.
    Loss,
    /// An administrator has replaced the data.
    Restore,
}

impl Cause {
    /// Returns the cause that the replication ID `id` encodes, or `None` if another server or an earlier release made the ID.
    pub fn of(id: &str) -> Option<Cause> {
        parse(id).map(|(_, cause)| cause)
    }

    /// Returns true if this cause leaves the same node as the primary, as a restart does. The new term then keeps the number of the
    /// previous one. So a primary that was replaced cannot make its data look newer than its successor's by restarting.
    pub(super) fn keeps_primary(self) -> bool {
        matches!(self, Cause::Restart | Cause::Gap)
    }

    /// Returns true if this cause may itself change the data, without a command in the replication stream. The start of the new term then
    /// counts as a write.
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

/// Returns `text` as a string if it has the form of a replication ID (40 hex digits).
pub fn parse_id(text: &[u8]) -> Option<&str> {
    let is_id = text.len() == ID_BYTES && text.iter().all(u8::is_ascii_hexdigit);
    str::from_utf8(text).ok().filter(|_| is_id)
}
