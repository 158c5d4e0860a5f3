//! The parts of replication that concern the whole node. `docs/architecture.md` lists the other parts, and describes a full
//! synchronisation.
//!
//! - `primary`: a primary's periodic work for its replicas.
//! - `follow`: becoming a replica, and a primary again.
//! - `failover`: the command FAILOVER.
//! - `ancestry`: records where this node's data came from, and decides whether a primary may overwrite it.
//! - `kept_copy`: saves this node's data to a file before a primary that has lost writes overwrites it.
//! - `lost_data`: stops a primary that has returned without data which its replica has.
//! - `fsync_claim`: records whether the append-only files contain all acknowledged writes.
//! - `older_replicas`: replicas of other versions.

pub(crate) mod ancestry;
pub mod failover;
pub mod follow;
pub(crate) mod fsync_claim;
pub(crate) mod kept_copy;
pub(crate) mod lost_data;
pub(crate) mod older_replicas;
pub mod primary;
