//! Making imported keys as safe as the target can, before the source gives them up: clients may have had them confirmed by
//! WAIT, WAITAOF or SAVE, and the source deletes them.

use super::begin::has_keys;
use super::{Failure, wait_until};
use crate::command::service::pool_file;
use crate::command::service::replication::primary::ask_for_acks;
use crate::command::service::saving::{self, SaveError};
use crate::node::Node;
use eagle_base::config::Config;
use eagle_cluster::lossless::Confirmation;
use eagle_cluster::moves::Job;
use eagle_cluster::{Cluster, NodeFlags, Topology};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// How long to wait for replicas to sync their append-only files. With `appendfsync everysec` they do so within a second,
/// and report it within another. With `appendfsync no` they never do.
const REPLICA_SYNC_WAIT_MAX: Duration = Duration::from_secs(3);

/// What must be made safe.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    /// All keys, while the source still serves them.
    Keys,
    /// The changes since then, while the source's writers wait. The source limits that time.
    LastChanges,
}

/// Whether this node keeps data on disk in a form that survives a power cut.
pub(super) fn is_saved(config: &Config) -> bool {
    config.persistence.appendonly || saving::file(config).exists()
}

/// Waits until all that this node has now is in its synced append-only file, or else in a snapshot, and at its replicas.
pub(super) fn secure(
    node: &Arc<Node>,
    cluster: &Cluster,
    job: &Job,
    part: Part,
) -> Result<(), Failure> {
    let head = node.keyspace.ring_head();
    // The replicas and the disk work at the same time.
    ask_for_acks(node, head);
    sync_append_log(node, job, head)?;
    await_replicas(node, cluster, job, head)?;
    // A synchronous replica that is marked as failed may still be elected.
    let gate = cluster.gate();
    wait_until(node, job, || {
        Ok(gate.confirm(gate.ticket(), head, eagle_base::clock::steady_ms) == Confirmation::Given)
    })?;
    if let Some(error) = pool_file::refusal(node) {
        let why = format!("The target cannot write its pool: {}", error.text());
        return Err(Failure::Lasting(why));
    }
    if part == Part::Keys && job.slots.iter().any(has_keys(&node.keyspace)) {
        save_snapshot(node, job)?;
        let (replicas, began) = (&node.replication.replicas, Instant::now());
        wait_until(node, job, || {
            let is_synced = replicas.count_synced(head) >= replicas.count_synced(0);
            Ok(is_synced || began.elapsed() >= REPLICA_SYNC_WAIT_MAX)
        })?;
    }
    Ok(())
}

fn sync_append_log(node: &Node, job: &Job, head: u64) -> Result<(), Failure> {
    let log = &node.files.append_log;
    wait_until(node, job, || {
        if let Some(error) = log.failure() {
            return Err(Failure::Lasting(format!(
                "The target cannot write its append-only file: {error}"
            )));
        }
        let is_synced = !log.is_on() || log.on_disk.position() >= Some(head);
        if !is_synced {
            log.sync_soon();
        }
        Ok(is_synced)
    })
}

/// Any replica may be elected, so each must have the keys. One that has failed is excused if another has them, as that one
/// goes first in an election.
fn await_replicas(node: &Node, cluster: &Cluster, job: &Job, head: u64) -> Result<(), Failure> {
    let (replicas, mut connected_at) = (&node.replication.replicas, Instant::now());
    let (mut known, mut is_told) = (replicas.len(), false);
    wait_until(node, job, || {
        let (needed, names) = replicas_needed(&cluster.topology());
        if replicas.count_acked(head) >= needed.max(replicas.count_online()) {
            return Ok(true);
        }
        if std::mem::replace(&mut known, replicas.len()) < known {
            ask_for_acks(node, head);
        }
        // A replica that is in a full synchronisation may take any time.
        if known >= needed && replicas.count_online() < known {
            connected_at = Instant::now();
        }
        let waited_s = connected_at.elapsed().as_secs();
        if waited_s >= 1 && !std::mem::replace(&mut is_told, true) {
            tracing::warn!("{job} waits until the keys are at the target's replicas ({names})");
        }
        match waited_s >= node.config.load().replication.repl_timeout.into() {
            false => Ok(false),
            true => Err(Failure::Lasting(format!(
                "The keys have not reached the target's replicas ({names}). Start the replicas, or CLUSTER FORGET them"
            ))),
        }
    })
}

/// How many replicas must have the keys, and the IDs of all.
fn replicas_needed(topology: &Topology) -> (usize, String) {
    let nodes = topology.nodes().map(|(_, node)| node);
    let mine = nodes.filter(|node| node.primary == Some(topology.myself()));
    let (mut working, mut names) = (0, Vec::new());
    for node in mine {
        working += usize::from(!node.flags.contains(NodeFlags::FAIL));
        names.push(node.id.to_string());
    }
    (working.max(names.len().min(1)), names.join(", "))
}

/// Without an append-only file, only a snapshot keeps the keys over a power cut.
fn save_snapshot(node: &Arc<Node>, job: &Job) -> Result<(), Failure> {
    if node.files.append_log.is_on() || job.source_is_unsaved.load(Relaxed) {
        return Ok(());
    }
    if node.config.load().persistence.save.is_empty() {
        tracing::warn!(
            "{job}: this node has neither appendonly nor save points, so a power cut would lose keys that the source may \
             have on disk"
        );
        return Ok(());
    }
    let failed = |why: &dyn std::fmt::Display| {
        Failure::Lasting(format!("The target cannot write a snapshot: {why}"))
    };
    // A snapshot that has begun already may lack keys. Any later one has them, also one of another job.
    let (saving, earlier) = (&node.files.saving, node.files.saving.current());
    let is_earlier = |(progress, _): (Arc<_>, u64)| {
        (earlier.as_ref()).is_some_and(|(earlier, _)| Arc::ptr_eq(earlier, &progress))
    };
    wait_until(node, job, || Ok(!saving.current().is_some_and(is_earlier)))?;
    let (saves, mut has_begun) = (saving.past().saves, false);
    wait_until(node, job, || {
        let is_writing = saving.is_writing();
        if saving.past().saves > saves || is_writing {
            return Ok(!is_writing || saving.past().saves > saves);
        }
        if has_begun && saving.has_failed() {
            return Err(failed(&"its log tells why"));
        }
        match saving::in_background(node) {
            Ok(_) => has_begun = true,
            Err(SaveError::Busy) => {}
            Err(SaveError::Failed(error)) => return Err(failed(&error)),
        }
        Ok(false)
    })
}
