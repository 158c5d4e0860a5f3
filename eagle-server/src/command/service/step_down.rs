//! Lets a cluster primary hand its slots to a replica: at SHUTDOWN SAFE or FAILOVER, when its pool is damaged, or when its disk fails.

use super::replication::primary;
use super::saving;
use crate::node::Node;
use crate::node::shutdown::{Scheduled, ShutdownRequest};
use crate::session::{PauseMode, PausedBy};
use eagle_base::clock::steady_ms;
use eagle_base::config::EvictionPolicy;
use eagle_core::pmem::Lack;
use eagle_core::store::SLOTS;
use eagle_persist::aof::Mode;
use std::time::{Duration, Instant};

/// How long to wait for a replica to say that it has all changes.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// How long to wait for a replica to be elected. It asks for votes after one second at most, if none is ahead of it.
const ELECTION_MAX: Duration = Duration::from_secs(3);

/// How long to wait for a replica that has all changes to become synchronous. That takes half a second, if the voters answer.
const JOINING_MAX: Duration = Duration::from_secs(3);

fn has_slots(node: &Node) -> bool {
    node.cluster.as_ref().is_some_and(|cluster| {
        let topology = cluster.topology();
        (0..SLOTS as u16).any(|slot| topology.is_mine(slot))
    })
}

/// Returns true if this node could accept writes as a primary: no MISCONF error applies, and its disk is not full. This function locks
/// neither a slot nor the cluster state.
pub(crate) fn can_write(node: &Node) -> bool {
    let config = node.config.load();
    let lacks_files = || {
        let figures = node.files.append_log.figures();
        figures.mode == Mode::First && figures.past.has_failed
    };
    // A cache can evict keys to make room. So its disk counts as full only if a write was recently refused for lack of room.
    let is_full = || {
        node.keyspace.lack() == Lack::Disk
            && node.keyspace.headroom().is_short()
            && (config.memory.maxmemory_policy == EvictionPolicy::NoEviction
                || node.stats.health.pool_refusals.are_recent(steady_ms()))
    };
    !(node.is_damaged()
        || saving::write_refusal(node, &config).is_some()
        || lacks_files()
        || is_full())
}

/// Whether the server must not end, since it was to end only if the cluster does not need it.
pub fn keeps_from_ending(node: &Node, request: ShutdownRequest) -> bool {
    if !request.safe || !has_slots(node) {
        return false;
    }
    match request.force {
        true => tracing::warn!(
            "This node is a primary with slots. Exiting anyway, which may take the cluster down."
        ),
        false => tracing::warn!("This node is a primary with slots, can't exit safely."),
    }
    !request.force
}

/// Tells lossless failover whether writes are paused for a shutdown.
pub(super) fn set_ending(node: &Node, is_ending: bool) {
    if let Some(cluster) = &node.cluster {
        cluster.gate().set_ending(is_ending);
    }
}

/// Waits until lossless failover has made a replica synchronous. A replica that has just returned would otherwise count as one that lacks
/// writes, and the shard would wait for this node. Writes must be paused.
pub(super) fn await_synchronous_replica(node: &Node, scheduled: Scheduled) {
    let Some(cluster) = &node.cluster else { return };
    wait_until(JOINING_MAX, || {
        !cluster.act(|state, _| state.awaits_first_member())
            || !node.process.shutdown.stands(scheduled)
    });
}

/// Has a replica take the slots now, and not only after `cluster-node-timeout`. Writes must be paused.
pub fn hand_over(node: &Node, scheduled: Scheduled) {
    let stands = || node.process.shutdown.stands(scheduled);
    if !has_slots(node) {
        return;
    }
    if !has_successor(node) {
        tracing::warn!(
            "Unable to find a replica to perform the auto failover on shutdown: none has all changes."
        );
    } else if stands() {
        tracing::info!("Asking the cluster for a failover before exiting.");
        await_election(node, stands);
    }
}

/// Returns true if this node has become a replica after [`hand_over`]. It waits briefly, because the node changes its role a moment after
/// the cluster state has changed.
pub(super) fn has_handed_over(node: &Node) -> bool {
    let is_demoted = node
        .cluster
        .as_ref()
        .is_some_and(|cluster| cluster.topology().my_primary().is_some());
    is_demoted && wait_until(ANSWER_MAX, || node.replication.following.is_replica())
}

/// Asks the cluster to fail this primary over to a replica, without shutting down. `cause` is written to the log. Returns true if a
/// failover was requested.
pub(crate) fn yield_slots(node: &Node, cause: &str) -> bool {
    if !has_slots(node) || node.replication.replicas.is_empty() {
        return false;
    }
    // A shutdown pauses the writers too, and ends its pause.
    let _held = node.process.shutdown.hold_dataset();
    if node.process.shutdown.is_scheduled() {
        return false;
    }
    let pause = &node.clients.pause;
    pause.start(PausedBy::Server, u64::MAX, PauseMode::Write, steady_ms());
    let asks = has_successor(node);
    if asks {
        tracing::warn!("Asking the cluster for a failover, as {cause}");
        await_election(node, || !node.process.shutdown.is_scheduled());
    }
    pause.end(PausedBy::Server);
    asks
}

/// Whether a replica says in time that it has all changes.
fn has_successor(node: &Node) -> bool {
    let head = node.keyspace.ring_head();
    primary::ask_for_acks(node, head);
    !node.replication.replicas.is_empty()
        && wait_until(ANSWER_MAX, || {
            node.replication.replicas.count_acked(head) > 0
        })
}

/// Asks for a failover, and waits for it as long as that `is_wanted`.
fn await_election(node: &Node, is_wanted: impl Fn() -> bool) {
    if let Some(cluster) = &node.cluster {
        cluster.act(|state, _| state.announce_own_end());
    }
    if !wait_until(ELECTION_MAX, || !has_slots(node) || !is_wanted()) {
        tracing::warn!("No replica has been elected yet.");
    }
}

/// Whether the condition holds in time.
fn wait_until(time_max: Duration, condition: impl Fn() -> bool) -> bool {
    let started = Instant::now();
    while !condition() {
        if started.elapsed() >= time_max {
            return false;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    true
}
