//! With lossless failover, a node records in `nodes.conf` that its append-only files contain every write that it has acknowledged. This
//! module sets and withdraws that *claim*.
//!
//! After a power cut, lossless failover trusts this claim. Setting the claim late is therefore safe, but withdrawing it late is not. The
//! withdrawal must be on the disk before the node acknowledges a write that the files could lack.

use crate::node::Node;
use eagle_base::config::Fsync;
use eagle_cluster::Cluster;

/// The directives that decide whether a write is fsynced before its reply is sent.
pub(crate) const DIRECTIVES: &[&str] = &["appendonly", "appendfsync", "no-appendfsync-on-rewrite"];

/// Updates the node's *claim* that its append-only files contain all acknowledged writes: sets it if that is true, and clears it otherwise.
/// Call this periodically.
pub(crate) fn renew(node: &Node) {
    let Some(gate) = node.cluster.as_deref().map(Cluster::gate) else {
        return;
    };
    let (log, mut earlier_end) = (&node.files.append_log, node.replication.fsynced_from());
    let waits =
        gate.is_on() && log.durable.is_awaited() && fsyncs_always(node) && !log.lacks_writes();
    // Read the fsynced offset from `on_disk`, not from `durable`. After a full synchronisation, `on_disk` has no offset until the files
    // contain the new data.
    let on_disk = log.on_disk.position().filter(|_| waits);
    // Report the files as complete only once they are fsynced up to the offset `earlier_end`. Writes before that offset may have been
    // acknowledged without waiting for an fsync.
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
    let mut earlier_end = node.replication.fsynced_from();
    *earlier_end = None;
    node.files.append_log.doubt_on_disk();
    cluster.gate().set_fsynced(false);
    drop(earlier_end);
    // Run an empty action on the cluster state, so that `nodes.conf` is saved. Every action first reads the flag that was just cleared, and
    // saves the file if the flag has changed.
    cluster.act(|_, _| ());
}

pub(crate) fn fsyncs_always(node: &Node) -> bool {
    let persistence = &node.config.load().persistence;
    persistence.appendfsync == Fsync::Always && !persistence.no_appendfsync_on_rewrite
}
