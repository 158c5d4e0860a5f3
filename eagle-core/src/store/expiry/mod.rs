//! The expiry cycles: remove expired keys, and expired fields of hashes, that no command has asked for.

mod fields;
mod keys;
