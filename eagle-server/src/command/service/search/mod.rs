//! The node's own work for search: threads, and the definitions of indexes on all nodes of a cluster.

pub(in crate::command) mod definitions;
pub(in crate::command) mod peers;
mod reconciling;
pub(in crate::command) mod shared;
pub(in crate::command) mod spreading;
pub(in crate::command) mod threads;

pub(crate) use shared::restore;
pub(crate) use spreading::watch;
