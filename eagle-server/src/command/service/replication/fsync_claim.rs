//! A lossless node's claim, in `nodes.conf`, that its append-only files have every write that it has acknowledged.
//!
//! After a power cut, lossless failover trusts this claim. So the claim may be made late, but its withdrawal must be on the disk before the
//! first write that the files could lack.

use crate::node::Node;
use eagle_base::config::Fsync;
use eagle_cluster::lossless;

/// The directives that can make a reply leave before its write is on the disk.
pub(crate) const DIRECTIVES: &[&str] = &["appendonly", "appendfsync", "no-appendfsync-on-rewrite"];

/// Makes the claim if it is true. Call it periodically.
pub(crate) fn renew(node: &Node) {
    let Some(gate) = node.cluster.as_deref().map(lossless::gate) else {
        return;
    };
    let (log, mut earlier_end) = (&node.append_log, node.services().replication.fsynced_from());
    let waits =
        gate.is_on() && log.durable.is_awaited() && fsyncs_always(node) && !log.lacks_writes();
    // Unlike `durable`, `on_disk` has no position while the files still belong to a stream that was replaced.
    let on_disk = log.on_disk.position().filter(|_| waits);
    // Writes before `earlier_end` may have been acknowledged without waiting for an fsync.
    let has_all = earlier_end
        .zip(on_disk)
        .is_some_and(|(end, on_disk)| on_disk >= end);
    *earlier_end = on_disk.and(earlier_end.or(Some(node.keyspace.ring_head())));
    gate.set_fsynced(has_all);
}

/// Stops claiming that all acknowledged writes are fsynced, and saves that state.
/// Call it after the data were replaced, and before the new data are acknowledged.
pub(crate) fn withdraw(node: &Node) {
    let Some(cluster) = &node.cluster else {
        return;
    };
    let mut earlier_end = node.services().replication.fsynced_from();
    *earlier_end = None;
    node.append_log.doubt_on_disk();
    lossless::gate(cluster).set_fsynced(false);
    drop(earlier_end);
    // An empty action is enough: each action first reads the gate, and saves any change.
    cluster.act(|_, _| ());
}

pub(crate) fn fsyncs_always(node: &Node) -> bool {
    let persistence = &node.config.load().persistence;
    persistence.appendfsync == Fsync::Always && !persistence.no_appendfsync_on_rewrite
}
