//! Users, function libraries, settings and index definitions that all nodes have in common.
//!
//! `catalogue` has the rules of merging, `spread` the state machine, `wire` the bytes, and `file` the storage. There are two
//! transports: `exchange` on the bus, and the server's FT._SYNC on client ports. The server puts the values in force.
//! `revocations` keeps revoked logins from returning, `edits` decides between a shared value and the node's own files, and `keyring`
//! changes the bus secret.

mod catalogue;
pub mod edits;
mod exchange;
pub mod file;
mod holders;
mod keyring;
#[cfg(test)]
mod laws;
mod passwords;
pub mod revocations;
mod spread;
pub(crate) mod wire;

pub use catalogue::{Catalogue, Entry, Key, Kind, Version};
pub(crate) use exchange::Sharing;
pub use exchange::{Report, State, Topics};
pub use holders::Holder;
pub use keyring::{Keyring, Peer};
pub use passwords::{Closing, Passwords};
pub use spread::{Change, Contact, RETRY_PAUSE, Spread, Subject};
pub use wire::{entries, read_entries};
