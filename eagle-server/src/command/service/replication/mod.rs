//! The parts of replication that concern the whole node. `docs/architecture.md` lists the other parts, and describes a full
//! synchronisation.
//!
//! - `primary`: a primary's periodic work for its replicas.
//! - `follow`: becoming a replica, and a primary again.
//! - `failover`: the command FAILOVER.
//! - `ancestry`, `kept_copy`, `fsync_claim`: how good this node's copy is, and saving it before it is replaced.
//! - `older_replicas`: replicas of other versions.

pub(crate) mod ancestry;
pub mod failover;
pub mod follow;
pub(crate) mod fsync_claim;
pub(crate) mod kept_copy;
pub(crate) mod older_replicas;
pub mod primary;
