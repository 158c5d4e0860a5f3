//! The cursor of SCAN, HSCAN, SSCAN and ZSCAN.
//!
//! ```text
//!   | tag: 15 bits | position: 31 bits |        0 begins, and 0 is the end
//! ```
//!
//! With 46 bits it has at most 14 digits. So it survives clients that keep it in a double, and Lua, which prints 14 digits. The tag says
//! where the position is valid: in which order of a table, or in which shard. SCAN of one node has no tag.
//!
//! In a scan of a single table, such as HSCAN, the lowest three bits of the cursor's position are a counter. It says how many more times a
//! replica may restart the scan from the beginning.

use super::context::Context;
use super::errors::CommandError;

const TOO_MANY_NODES: CommandError = CommandError::new(
    "ERR invalid cursor: this scan has changed its node too often. Start it again, and send all its steps to one node",
);

const TAG_BITS: u32 = 15;
const POSITION_BITS: u32 = 31;
/// A position in a table has 48 bits. These lower ones are zero where a bucket begins, as a table has at most 2^28 buckets.
const FINE_BITS: u32 = 48 - POSITION_BITS;
/// The mask for the lowest three bits of a cursor's position. The position itself does not need these bits, so they count how many more
/// times the scan may be restarted.
const RESTARTS: u64 = 0b111;

const _: () = assert!(1 << (TAG_BITS + POSITION_BITS) <= 10u64.pow(14));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::command) struct Cursor {
    pub tag: u64,
    pub position: u64,
}

impl Cursor {
    /// `None` if the number is too long for a cursor.
    pub fn read(number: u64) -> Option<Cursor> {
        let (tag, position) = (number >> POSITION_BITS, number % (1 << POSITION_BITS));
        (tag >> TAG_BITS == 0).then_some(Cursor { tag, position })
    }

    /// `None` if a part is too long.
    pub fn number(self) -> Option<u64> {
        (self.tag >> TAG_BITS == 0 && self.position >> POSITION_BITS == 0)
            .then_some(self.tag << POSITION_BITS | self.position)
    }
}

impl Context<'_> {
    /// Runs one step of a table's scan, and returns the next cursor. `scan` gets a position, and returns the next one, or 0 at the end.
    ///
    /// A cursor that comes from another node's pool restarts the scan, because each pool orders its elements differently. After a few
    /// restarts, a replica refuses such a cursor. Otherwise a scan that alternates between the nodes of a shard would never end.
    pub(in crate::command) fn scan_table(
        &self,
        number: u64,
        scan: impl FnOnce(u64) -> u64,
    ) -> Result<u64, CommandError> {
        let own = self.node.keyspace.slot_order(0) % (1 << TAG_BITS);
        let (position, is_last_try) = match Cursor::read(number).filter(|_| number != 0) {
            None => (RESTARTS, false),
            Some(Cursor { tag, position }) if tag == own => (position, false),
            Some(Cursor { position, .. }) => match (position & RESTARTS).checked_sub(1) {
                Some(left) => (left, false),
                None => (0, self.node.replication.following.is_replica()),
            },
        };
        match scan((position & !RESTARTS) << FINE_BITS) {
            0 => Ok(0),
            _ if is_last_try => Err(TOO_MANY_NODES),
            next => Ok(own << POSITION_BITS | next >> FINE_BITS | position & RESTARTS),
        }
    }
}
