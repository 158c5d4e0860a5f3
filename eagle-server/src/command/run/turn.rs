//! Decides whether a request may try to lock its slots now, and how long its thread may wait for them.
//!
//! A request that cannot lock its slots is tried again later, and keeps its place in the keyspace's lock queue. After a short time it
//! *claims* (reserves) the slots, and later requests must let it go first. The request loses its place if it has to wait for anything other
//! than locks (`session/lock_wait.rs`).

use super::batch::Batch;
use super::lock::{Plan, stand_in_slot};
use super::section;
use crate::command::request::Request;
use crate::command::request::context::SLOTS_WAIT_MAX;
use crate::command::request::spec::Traits;
use crate::node::{Node, Thread};
use crate::session::{Origin, Session};
use eagle_core::store::{Access, Turn};
use std::time::{Duration, Instant};

/// After a wait for slot locks has timed out, the thread avoids such waits for this many times the length of one wait. Otherwise clients
/// that keep waiting for a slot would delay the thread's other clients again and again.
const REST_FACTOR: u32 = 5;

/// How long a request waits for the locks of slots that it has reserved (*claimed*). The wait can be short: only background work ignores
/// reservations, and it locks a slot only briefly.
const CLAIMANT_WAIT_MAX: Duration = Duration::from_millis(1);

/// The shortest possible wait for a slot lock. It is not zero, because zero has a special meaning: a read with that value must not lock a
/// slot that another request has reserved.
const LEAST_WAIT: Duration = Duration::from_nanos(1);

/// Returns how long a request may wait for its slots while other requests are queued for locks. Returns `None` if it must let an earlier
/// request go first.
#[cold]
pub(super) fn ask(
    batch: &Batch<'_>,
    session: &Session,
    request: &Request<'_>,
    plan: &Plan,
) -> Option<Duration> {
    let (node, turn) = (&*batch.thread.node, session.lock_wait.turn());
    let wait_max = wait_max(batch.thread, turn);
    // A request that is replayed from a file ignores the slot reservations (*claims*) of other requests. The reservation may belong to the
    // command that is loading the file on this same thread, so the wait would never end.
    if !node.keyspace.has_claims() || session.origin == Origin::File {
        return Some(wait_max);
    }
    let slot_in_run = section::slot_in_run(batch, request, plan);
    let continues_run = (batch.section.as_ref().zip(slot_in_run))
        .is_some_and(|(section, slot)| section.covers(&[slot]));
    let must_yield = |access: Access<'_>| node.keyspace.must_yield(turn, access);
    let yields = !continues_run
        && match request.is(Traits::USES_VARIABLES) {
            // Let an earlier request go first, whichever slot it has reserved. This request may lock any slot while it runs, and it cannot
            // step back then.
            true => must_yield(Access::All),
            false => with_slots(node, session.info.id, request, plan, must_yield),
        };
    match yields {
        false => Some(wait_max),
        // A read that takes no lock may run although another request has reserved its slot, because it delays nobody. If it needs the lock
        // after all, for a large string, the zero wait makes it give up.
        true if plan.is_lock_free() && !section::goes_on(batch, slot_in_run, request) => {
            Some(Duration::ZERO)
        }
        true => None,
    }
}

/// Puts a request into the lock queue. Call it after the request has let an earlier one go first, or has failed to lock its slots. `waited`
/// is how long it has waited.
#[cold]
pub(super) fn miss(
    thread: &Thread,
    session: &mut Session,
    request: &Request<'_>,
    plan: &Plan,
    waited: Duration,
) {
    with_slots(&thread.node, session.info.id, request, plan, |access| {
        let (turn, access) = session.lock_wait.miss(access);
        miss_slots(thread, turn, access, waited)
    });
}

pub(super) fn miss_slots(thread: &Thread, turn: &mut Turn, access: Access<'_>, waited: Duration) {
    if waited > LEAST_WAIT {
        thread.slots_held_at.set(Some(Instant::now()));
    }
    thread.node.keyspace.miss_turn(turn, access, waited);
}

/// How long the thread may wait for slots now.
pub(super) fn wait_max(thread: &Thread, turn: &Turn) -> Duration {
    let wait_max = match turn.has_claims() {
        true => CLAIMANT_WAIT_MAX,
        false => SLOTS_WAIT_MAX,
    };
    match thread.slots_held_at.get() {
        Some(at) if at.elapsed() < REST_FACTOR * wait_max => LEAST_WAIT,
        _ => wait_max,
    }
}

/// Whether the thread currently avoids waiting for slots, because a recent wait timed out.
pub(in crate::command) fn is_resting(thread: &Thread) -> bool {
    thread.node.keyspace.has_lock_queue() && wait_max(thread, &Turn::default()) == LEAST_WAIT
}

/// Calls `work` with the slots that must be free for a request to run.
fn with_slots<T>(
    node: &Node,
    client_id: u64,
    request: &Request<'_>,
    plan: &Plan,
    work: impl FnOnce(Access<'_>) -> T,
) -> T {
    match plan.slots() {
        Some([]) => work(Access::Slots(&[stand_in_slot(client_id)])),
        Some(slots) => {
            let wider = node.clients.blocked.destinations.widen(slots);
            work(Access::Slots(wider.as_deref().unwrap_or(slots)))
        }
        None if plan.is_lock_free() && request.has_keys() => work(Access::Slots(&request.slots())),
        None => work(Access::All),
    }
}
