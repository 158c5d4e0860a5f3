//! Hashes: packed while small, a table of fields when large. Fields may expire.

mod check;
pub(super) mod edit;
pub(super) mod expiry;
mod lapse;
mod merge;
pub(super) mod read;
pub(super) mod timed_table;
mod view;
