//! What the node does by itself, or on a command: eviction, snapshots, replication, ending.

pub mod append_log;
pub(crate) mod backup;
pub mod confirmation;
pub mod ending;
pub mod evict;
pub(crate) mod feeds;
pub(crate) mod foreign_keys;
pub mod headroom;
pub mod health;
pub(crate) mod key_names;
pub mod key_sizes;
pub(crate) mod leftovers;
pub mod libraries;
pub mod moves;
pub(crate) mod own_files;
pub mod pool_file;
pub(crate) mod replacement;
pub(crate) mod replication;
pub mod saving;
pub(crate) mod search;
pub(crate) mod sentinel;
pub(crate) mod shards;
pub(crate) mod sharing;
pub(crate) mod standby;
pub mod step_down;
pub(crate) mod unclean_pool;
