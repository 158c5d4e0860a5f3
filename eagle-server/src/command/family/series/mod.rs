//! Time series. `eagle_series` has the commands; this folder joins them to the pool, to files and to other nodes.

pub(in crate::command) mod by_label;
mod entry;
mod files;
mod keys;
mod moving;
mod read;
mod rows;

pub(super) use entry::TYPE;
pub(super) use keys::follow_rename;
