//! Where a command runs: here, at another node of the cluster, at several, or nowhere.

mod dispatch;
pub(in crate::command) mod execute;
pub(in crate::command) mod forward;
mod in_cluster;
mod proxy;
