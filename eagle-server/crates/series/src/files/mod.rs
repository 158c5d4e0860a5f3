//! The fields of a series in Redis's files and payloads.
//!
//! ```text
//!   series   key, retention, chunk size, encoding, last time, last value, samples, policy, [source], IGNORE, labels, rules, chunks
//!   rule     target, duration, alignment, aggregator, start of the open bucket, whether that has samples, the aggregator's state
//! ```

mod load;
mod save;

pub use load::{Input, load};
pub use save::{Field, Saving, version_of};

/// The latest version, that of Redis 8.6 and later.
pub const VERSION: u16 = 9;
/// The oldest version that is read.
pub const VERSION_MIN: u16 = 2;

const UNCOMPRESSED: u64 = 1;
const COMPRESSED: u64 = 2;

/// The first release of the module that is known to read a version, as in MODULE LIST.
pub fn first_reader(version: u16) -> u32 {
    match version {
        ..7 => 0,
        7 => 11000,
        8 => 11200,
        _ => 80600,
    }
}
