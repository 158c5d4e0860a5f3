//! Users, function libraries, settings and index definitions that all nodes have in common.
//!
//! `catalogue` has the rules of merging, `spread` the state machine, `wire` the bytes, and `file` the storage. There are two
//! transports: `exchange` on the bus, and the server's FT._SYNC on client ports. The server puts the values in force.

mod catalogue;
mod exchange;
pub mod file;
mod passwords;
mod spread;
pub(crate) mod wire;

pub use catalogue::{Catalogue, Entry, Key, Kind, Version};
pub(crate) use exchange::Sharing;
pub use exchange::{Report, State, exchange, lock};
pub use passwords::Passwords;
pub use spread::{Change, Contact, RETRY_PAUSE, Spread, Subject};
pub use wire::{entries, read_entries};
