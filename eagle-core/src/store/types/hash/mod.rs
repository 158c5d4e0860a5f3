//! Hashes: packed while small, a table of fields when large. Fields may expire.

mod check;
pub(in crate::store) mod edit;
pub(super) mod entry;
pub(in crate::store) mod expiry;
pub(in crate::store) mod flat;
mod lapse;
#[cfg(test)]
pub(super) mod laws;
mod merge;
pub(in crate::store) mod read;
pub(in crate::store) mod timed_table;
mod view;
