//! The archive of a cluster or a server: snapshots, and the replication streams between them. `FORMAT.md` specifies it.
//!
//! ```text
//!   store      named objects in a directory or a bucket
//!   sealed     the form of every object: compressed, checksummed, perhaps encrypted
//!   segment    about a second of all streams; the log is a numbered row of segments
//!   catalogue  the timelines and their tracks, each the stream of one shard with its snapshots and slots
//!   timeline   the instants that can be restored, and the tracks that make up each
//!   recorder   decides which node continues which track, and makes the segments; without I/O
//!   log        an archive's objects, and a cache of segments for readers
//!   cursor     reads the requests of one track
//!   ending     the last bytes of a track, which show whether a restarted node continues it
//!   losses     the objects that a reader has found missing or damaged
//!   audit      the archiver's search for such objects
//!   retention  the objects that are no longer needed
//! ```
//!
//! Nothing here talks to a server. The commands that do are in eagle-admin.

#![forbid(unsafe_code)]

pub mod audit;
pub mod catalogue;
pub mod cursor;
mod ending;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod log;
pub mod losses;
pub mod recorder;
mod requests;
pub mod retention;
pub mod sealed;
pub mod segment;
pub mod store;
#[cfg(test)]
mod tests;
pub mod timeline;

use std::{fmt, io};

fn damaged(how: impl fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, how.to_string())
}
