//! `eagledb backup` and `eagledb restore`.
//!
//! A backup is a folder, on a disk or in a bucket, with one RDB file for each shard, and a manifest that names them with their checksums. The
//! manifest is written last: a folder without one is no backup.

mod cut;
pub(crate) mod feed;
mod fit;
mod folder;
mod indexes;
mod instant;
mod manifest;
mod origin;
mod place;
mod restore;
mod revival;
mod sources;
mod stored;
mod take;

pub(crate) use fit::{REHEARSAL_END, check_standby, rehearsal_of};
pub(crate) use indexes::definitions;
pub(crate) use origin::Origin;
pub use restore::Restore;
pub(crate) use restore::libraries;
pub(crate) use stored::{Stored, StoredFile};
pub use take::Backup;
