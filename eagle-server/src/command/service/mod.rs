//! What the node does by itself, or on a command: eviction, snapshots, following a primary, failover, ending.

pub mod append_log;
pub(crate) mod backup;
pub mod confirmation;
pub mod ending;
pub mod evict;
pub mod failover;
pub(crate) mod feeds;
pub mod follow;
pub mod headroom;
pub mod health;
pub(crate) mod key_names;
pub mod key_sizes;
pub mod libraries;
pub mod moves;
pub(crate) mod older_replicas;
pub(crate) mod own_files;
pub mod pool_file;
pub(crate) mod replacement;
pub mod replication;
pub mod saving;
pub(crate) mod search;
pub(crate) mod sentinel;
pub(crate) mod shards;
pub(crate) mod sharing;
pub(crate) mod standby;
pub mod step_down;
