//! `eagledb backup` and `eagledb restore`.
//!
//! A backup is a folder with one RDB file for each shard, and a manifest that names them with their checksums. The
//! manifest is written last: a folder without one is no backup.

mod cut;
mod feed;
mod fit;
mod folder;
mod indexes;
mod manifest;
mod restore;
mod sources;
mod stored;
mod take;

pub use restore::Restore;
pub use take::Backup;
