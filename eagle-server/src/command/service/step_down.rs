//! SHUTDOWN SAFE and FAILOVER: what a primary of a cluster does about its slots when it ends.

use super::replication;
use crate::node::Node;
use crate::node::shutdown::{Scheduled, ShutdownRequest};
use eagle_core::store::SLOTS;
use std::time::{Duration, Instant};

/// How long to wait for a replica to say that it has all changes.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// How long to wait for a replica to be elected. It asks for votes after one second at most, if none is ahead of it.
const ELECTION_MAX: Duration = Duration::from_secs(3);

fn has_slots(node: &Node) -> bool {
    node.cluster.as_ref().is_some_and(|cluster| {
        let topology = cluster.topology();
        (0..SLOTS as u16).any(|slot| topology.is_mine(slot))
    })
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

/// Has a replica take the slots now, and not only after `cluster-node-timeout`. Writes must be paused.
pub fn hand_over(node: &Node, scheduled: Scheduled) {
    let Some(cluster) = node.cluster.as_ref().filter(|_| has_slots(node)) else {
        return;
    };
    let stands = || node.shutdown.stands(scheduled);
    let head = node.keyspace.ring_head();
    replication::ask_for_acks(node, head);
    let is_in_step = || node.replicas.count_acked(head) > 0;
    if node.replicas.is_empty() || !wait_until(ANSWER_MAX, is_in_step) {
        tracing::warn!(
            "Unable to find a replica to perform the auto failover on shutdown: none has all changes."
        );
        return;
    }
    if !stands() {
        return;
    }
    tracing::info!("Asking the cluster for a failover before exiting.");
    cluster.act(|state, _| state.announce_own_end());
    if !wait_until(ELECTION_MAX, || !has_slots(node) || !stands()) {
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
