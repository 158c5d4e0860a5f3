//! With lossless failover, a node records in `nodes.conf` that its append-only files contain every write that it has acknowledged. This
//! module sets and withdraws that *claim*.
//!
//! After a power cut, lossless failover trusts this claim. So it is safe to set the claim late. But its withdrawal must be on the disk
//! before the first write that the files could lack.

use crate::node::Node;
use eagle_base::config::Fsync;
use eagle_cluster::lossless;

/// The directives whose change can allow a reply to be sent before its write is on the disk.
pub(crate) const DIRECTIVES: &[&str] = &["appendonly", "appendfsync", "no-appendfsync-on-rewrite"];

/// Sets the claim if the append-only files contain all acknowledged writes, and clears it otherwise. Call this periodically.
pub(crate) fn renew(node: &Node) {
    let Some(gate) = node.cluster.as_deref().map(lossless::gate) else {
        return;
    };
    let (log, mut earlier_end) = (&node.append_log, node.services().replication.fsynced_from());
    let waits =
        gate.is_on() && log.durable.is_awaited() && fsyncs_always(node) && !log.lacks_writes();
    // Use `on_disk`, not `durable`, because `on_disk` has no position while the files still belong to a replication stream that was
    // replaced.
    let on_disk = log.on_disk.position().filter(|_| waits);
    // The claim holds only once the files are synced up to `earlier_end`. Writes before that offset may have been acknowledged without
    // waiting for an fsync.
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
    // Run an empty action to save `nodes.conf`. Every action on the cluster state first reads the gate, and saves any change that it finds
    // there.
    cluster.act(|_, _| ());
}

pub(crate) fn fsyncs_always(node: &Node) -> bool {
    let persistence = &node.config.load().persistence;
    persistence.appendfsync == Fsync::Always && !persistence.no_appendfsync_on_rewrite
}
