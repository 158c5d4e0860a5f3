//! Slot locks that a request shares with the requests before and after it.
//!
//! In Redis some sequences of commands run without interruption, and clients rely on that. Here such commands share a
//! [section](eagle_core::store::Section), which keeps the slot locked, so that nobody else comes in between:
//!
//! - *A run*: requests of one packet that follow each other and concern the same slot, such as `SET k 1`, `GET k`,
//!   `DEL k`. One lock for all of them is also cheaper than one for each. If they only read, the section only keeps
//!   writers out: the requests read without locks of their own, as always, and so may others. A read that must run again with
//!   the lock, as for an expired key, upgrades the section.
//! - *A change and the blocked clients that it serves*: a client that pushes to a list for which another client waits
//!   never sees the element in the list.
//!
//! A section is passed from request to request in [`Batch::section`], and from one connection to the next if both have sent
//! several requests for the slot. It ends with the batch, or before a request that needs other locks. Nothing may wait while
//! there is one.

use super::batch::Batch;
use super::lock::{Plan, SlotLocks, lock_alone};
use crate::command::request::Request;
use crate::command::request::series::Series;
use crate::command::request::spec::{Flags, Scope};
use crate::session::Session;
use eagle_core::store::{Access, Worker};
use std::time::Duration;

/// How long an upgrade waits for other runs of reads. They wait for nothing, but their threads may have been preempted.
const UPGRADE_WAIT_MAX: Duration = Duration::from_secs(1);

/// The slot of a request, if it has only one and may be part of a run.
#[inline]
pub(super) fn slot_in_run(batch: &Batch<'_>, request: &Request<'_>, plan: &Plan) -> Option<u16> {
    let may_be_run = batch.section.is_some() || batch.known.has_run();
    may_be_run.then(|| only_slot(request, plan)).flatten()
}

fn only_slot(request: &Request<'_>, plan: &Plan) -> Option<u16> {
    let only = |slots: &[u16]| (slots.len() == 1).then(|| slots[0]);
    match plan {
        Plan::Slot([slot]) => Some(*slot),
        Plan::Slots(slots) => only(slots),
        Plan::LockFree if request.may_have_several_keys() => only(&request.slots()),
        Plan::LockFree => request.only_slot(),
        Plan::All => None,
    }
}

/// Whether the request after this one, or after its series, concerns the same slot.
#[inline]
pub(super) fn goes_on(batch: &Batch<'_>, slot: Option<u16>, request: &Request<'_>) -> bool {
    slot.is_some_and(|slot| {
        if request
            .series
            .is_some_and(|series| series.is_next_in_run.get())
        {
            return true;
        }
        let of_series = request.series.and_then(Series::last_word);
        batch
            .known
            .goes_on(slot, of_series.unwrap_or(last_word(request)))
    })
}

/// The word by which the requests in a read buffer are told apart.
fn last_word<'r>(request: &Request<'r>) -> &'r [u8] {
    request.argv.last().copied().unwrap_or_default()
}

/// Whether a request changes nothing but expired keys and fields, even if it has the lock.
fn is_plain_read(request: &Request<'_>) -> bool {
    request.entry.command.scope == Scope::LockFree && request.entry.has(Flags::READONLY)
}

/// Locks the slot of a request that is part of a run: by the section of the requests before it, or by a new one that
/// the following requests will use too. `None` if another thread holds the slot for long.
#[inline(never)]
pub(super) fn lock<'b>(
    batch: &mut Batch<'b>,
    session: &Session,
    request: &Request<'_>,
    plan: &Plan,
    slot: u16,
    worker: &Worker,
    wait_max: Duration,
) -> Option<SlotLocks<'b>> {
    let keyspace = &batch.thread.node.keyspace;
    let only_looks = plan.is_lock_free();
    let look = || {
        let locks = keyspace.try_lock(Access::LockFree, wait_max);
        locks.map(SlotLocks::Own)
    };
    if let Some(section) = batch.section.take()
        && section.covers(&[slot])
        && (!section.is_for_reads() || only_looks || is_plain_read(request))
    {
        if section.may_write() {
            return Some(SlotLocks::Section(section));
        }
        if only_looks {
            batch.section = Some(section);
            return look();
        }
        let section = section.upgrade(UPGRADE_WAIT_MAX)?;
        batch.look_at_clock(session.db);
        return Some(SlotLocks::Section(section));
    }
    let end = last_word(request);
    if !batch.known.goes_on(slot, end) {
        return lock_alone(batch, session, request, plan, worker, wait_max);
    }
    if only_looks && batch.known.only_reads(slot, end) {
        let section = keyspace.reading_section(slot, worker, wait_max)?;
        batch.section = Some(Box::new(section));
        batch.look_at_clock(session.db);
        return look();
    }
    let destinations = &batch.thread.node.clients.blocked.destinations;
    let locks = destinations.lock(keyspace, &[slot], wait_max)?;
    batch.look_at_clock(session.db);
    let section = keyspace.section(locks, worker);
    Some(SlotLocks::Section(Box::new(section)))
}
