//! CLUSTER SLOT-STATS: finding the slot that a request counts for, and measuring what it costs.
//!
//! Counted are the bytes of the request, the time of its command, the bytes of its reply, even if the client was blocked
//! before, and the bytes that it sends to each replica. A replica counts the requests of its primary too. A script that
//! declares no keys counts for the slot that it uses, unless it may use several. `notify/deliver.rs` counts the messages of
//! shard channels, and `run/series.rs` the requests of a series.
//!
//! The status page's hot keys are sampled here too, so that a request pays one check for both: the node's tap.

use crate::command::notify::hot_keys;
use crate::command::request::Request;
use crate::command::request::spec::{Categories, Flags, Traits};
use crate::command::run::batch::{Batch, Counted};
use crate::node::Node;
use crate::session::{Origin, Session};
use eagle_metrics::SlotUsage;
use std::sync::Arc;

/// Keeps the node's tap open whenever `cluster-slot-stats-enabled` is set.
pub fn follow_slot_stats(node: &Arc<Node>) {
    let is_enabled = node.config.load().cluster.cluster_slot_stats_enabled;
    node.stats.tap.keep_open(is_enabled);
    let counts = Arc::downgrade(node);
    node.config
        .on_apply(&["cluster-slot-stats-enabled"], move |change| {
            if let Some(node) = counts.upgrade() {
                node.stats
                    .tap
                    .keep_open(change.new.cluster.cluster_slot_stats_enabled);
            }
            Ok(())
        });
}

/// Starts counting a request, if that is enabled and this node serves the request's slot. EXEC counts for the
/// slot of its queue. Call it only while the tap is open.
#[inline(never)]
pub(super) fn counted(
    batch: &Batch<'_>,
    session: &Session,
    request: &Request<'_>,
    out_bytes: usize,
) -> Option<Counted> {
    if session.origin == Origin::File {
        return None;
    }
    hot_keys::sample(&batch.thread.node, session, request);
    session.script_slot.set(None);
    session.streamed_bytes.set(0);
    session.ends_multi.set(request.is(Traits::RUNS_QUEUE));
    counted_for_slot(batch, session, request, out_bytes)
}

/// Ends the counting of a request of `request_bytes`, after which the output has `out_bytes`. Returns its slot and its cost.
#[inline(never)]
pub(crate) fn take_usage(
    batch: &mut Batch<'_>,
    session: &Session,
    request_bytes: usize,
    out_bytes: usize,
) -> Option<(u16, SlotUsage)> {
    /// MULTI has no slot until its EXEC.
    const MULTI_BYTES: usize = b"*1\r\n$5\r\nMULTI\r\n".len();
    let counted = batch.counted.take()?;
    let slot = match counted.slot {
        Counted::SLOT_OF_SCRIPT => session.script_slot.take()?,
        slot => slot,
    };
    let replicated = match session.streamed_bytes.take() {
        0 => 0,
        bytes => bytes * batch.thread.node.replication.replicas.len(),
    };
    let usage = SlotUsage {
        cpu_ns: batch.clock.nanos_since(counted.since),
        bytes_in: (request_bytes + MULTI_BYTES * usize::from(session.ends_multi.get())) as u64,
        bytes_out: (out_bytes.saturating_sub(counted.out_bytes) + replicated) as u64,
    };
    Some((slot, usage))
}

/// Like [`counted`], without a sample for the page.
#[inline]
pub(super) fn counted_for_slot(
    batch: &Batch<'_>,
    session: &Session,
    request: &Request<'_>,
    out_bytes: usize,
) -> Option<Counted> {
    if !batch.config.cluster.cluster_slot_stats_enabled {
        return None;
    }
    let topology = batch.thread.topology(batch.thread.node.cluster.as_ref()?);
    let runs_on_replica = session.origin.has_run_before() || !request.has(Flags::WRITE);
    let slot = match request.first_slot() {
        Some(slot) if topology.is_mine(slot) => slot,
        Some(slot) if topology.is_my_primarys(slot) && runs_on_replica => slot,
        None if request.entry.command.family.has(Categories::SCRIPTING) => Counted::SLOT_OF_SCRIPT,
        _ => return None,
    };
    Some(Counted {
        slot,
        since: batch.clock,
        out_bytes,
    })
}
