//! The pause of a move: writers of its slots wait, and all others go on.

use crate::command::request::Request;
use crate::command::request::spec::Flags;
use crate::node::Node;
use eagle_cluster::Cluster;
use eagle_cluster::moves::Job;
use eagle_core::store::{Access, Turn};
use std::time::Duration;

/// How long to wait for slots that others have locked. Their other users wait meanwhile.
pub(super) const LOCK_WAIT_MAX: Duration = Duration::from_millis(2);

/// Has writers of the job's slots wait from now on. None is still writing when this returns true. False means that some slot
/// is busy: try again.
pub(super) fn begin(node: &Node, cluster: &Cluster, job: &Job, turn: &mut Turn) -> bool {
    let slots: Vec<u16> = job.slots.iter().collect();
    let Some(_locks) = (node.keyspace).try_lock_in_turn(turn, Access::Slots(&slots), LOCK_WAIT_MAX)
    else {
        return false;
    };
    if node.peers.slots_in_transfer.any_of(&slots) {
        return false;
    }
    *job.pause.lock() = Some(node.peers.slots_in_transfer.hold(&slots));
    cluster.jobs.paused.lock().union_with(&job.slots);
    true
}

/// Ends the pause, if there is one, as soon as its slots can be locked.
pub(super) fn end_soon(node: &Node, cluster: &Cluster, job: &Job) {
    let mut turn = Turn::default();
    while !end(node, cluster, job, &mut turn) {
        std::thread::sleep(LOCK_WAIT_MAX);
    }
}

/// Ends the pause, if there is one. Returns false if that must be tried again.
pub(super) fn end(node: &Node, cluster: &Cluster, job: &Job, turn: &mut Turn) -> bool {
    let mut pause = job.pause.lock();
    let Some(claim) = &*pause else {
        return true;
    };
    // A writer asks who owns its slot and then whether it is paused, both with the slot locked. It must not get the old
    // answer to the first question and the new one to the second.
    let slots = Access::Slots(claim.slots());
    let Some(_locks) = node.keyspace.try_lock_in_turn(turn, slots, LOCK_WAIT_MAX) else {
        return false;
    };
    cluster.jobs.paused.lock().subtract(&job.slots);
    *pause = None;
    true
}

/// A paused slot that this call of a script would change. The script has locked it. Requests that name their keys have waited
/// before they began.
#[inline]
pub(in crate::command) fn paused_slot(node: &Node, call: &Request<'_>) -> Option<u16> {
    if !node.peers.slots_in_transfer.any() || !call.has(Flags::WRITE) {
        return None;
    }
    let paused = node.cluster.as_ref()?.jobs.paused.lock();
    call.slots().into_iter().find(|slot| paused.contains(*slot))
}
