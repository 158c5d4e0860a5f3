//! With `preset cache`, a replica takes over however old its copy is. An old copy has values that were deleted or changed meanwhile, so
//! the new primary deletes all its keys before it serves clients.

use super::role::empty;
use crate::command::service::replication::ancestry::is_preset_cache;
use crate::node::Node;
use crate::repl::{Doubt, Link};
use eagle_base::clock::unix_ms;
use eagle_base::position::Cause;
use eagle_core::store::{Access, DATABASES_MAX};

/// Returns true if the copy of this cache is older than a failover explains. The node has followed `link`, and is promoted for `cause`.
pub(super) fn is_found(node: &Node, link: &Link, cause: Cause) -> bool {
    let config = node.config.load();
    let failover_s = match node.cluster {
        Some(_) => (2 * config.cluster.cluster_node_timeout).div_ceil(1000),
        None => config.replication.repl_timeout.into(),
    };
    // A primary without writes is silent for a ping period.
    let limit_s = failover_s + u64::from(config.replication.repl_ping_replica_period);
    is_preset_cache(&config)
        && config.replication.replica_drop_outdated_cache
        && cause != Cause::Lossless
        && (link.is_up() || link.has_old_copy())
        && link.is_older_than(limit_s)
}

/// Deletes the keys if this node was promoted with an outdated copy. Call it without any slot locked.
pub(in crate::command) fn drop_keys(node: &Node) {
    if !node.replication.doubt.is(Doubt::Outdated) {
        return;
    }
    let (guard, mut worker) = (node.keyspace.pin(), node.keyspace.worker());
    let mut view = (node.keyspace).view(&mut worker, &guard, Access::All, unix_ms());
    // The role may have changed during the wait for the locks.
    if !node.replication.doubt.is(Doubt::Outdated) {
        return;
    }
    for db in 0..DATABASES_MAX as u8 {
        node.clients.watch.touch_if(db, |_| true);
    }
    empty(node, &mut view);
    node.tell_caches(|tracking, to| tracking.invalidate_all(None, to));
    node.replication.doubt.end(Doubt::Outdated);
    tracing::warn!("This cache was promoted with an outdated copy, so it has deleted its keys");
}
