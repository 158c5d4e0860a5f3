//! The expiry cycles: remove expired keys, and expired fields of hashes, that no command has asked for.

mod fields;
mod key_dues;
mod keys;

pub(super) use key_dues::KeyDues;
pub(super) use keys::KeyCycle;
