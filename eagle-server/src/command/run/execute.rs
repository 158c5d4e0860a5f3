//! Running one command whose slots are locked: run its handler, commit, tell others.
//!
//! A command may find that it must run again: with more slots locked, or alone in a slot that it shared with other
//! writers. Then the attempt has no visible effect, and the caller is told which locks the command needs.

use super::batch::Batch;
use super::gates;
use super::invoke::{Unwound, invoke_first};
use super::lock::{Locked, PUT_OFF, Plan, SlotLocks};
use super::pause::pause;
use super::section;
use super::series::{self, Held};
use super::serve::serve;
use super::turn;
use crate::command::notify::deliver::deliver;
use crate::command::notify::end::{DeferredEvents, end};
use crate::command::notify::expired::remove_expired;
use crate::command::request::Request;
use crate::command::request::context::{Again, Context, Flow};
use crate::command::request::spec::Traits;
use crate::command::request::table::Entry;
use crate::node::Thread;
use crate::session::{Origin, Session};
use eagle_core::resp::{Mark, Writer};
use eagle_core::store::View;
use std::hint::cold_path;

/// Runs one command with what was locked for `plan`, and releases that. `is_again`: the handler has run before.
#[inline(always)]
pub(in crate::command) fn execute_locked<'b>(
    batch: &mut Batch<'b>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
    plan: &Plan,
    locked: Locked<'b>,
    is_again: bool,
) -> Result<Flow, Again> {
    let (thread, is_lock_free) = (batch.thread, plan.is_lock_free());
    if !is_lock_free && let Some(flow) = stopped_meanwhile(batch, session, request, plan) {
        cold_path();
        return Ok(flow);
    }
    let (mut worker, _right_of_way, mut section) = (locked.worker, locked.right_of_way, None);
    let (locks, lender) = match locked.locks {
        SlotLocks::Own(locks) => (locks, None),
        SlotLocks::Section(own) => {
            let lender = &**section.insert(own);
            (lender.lend(), Some(lender))
        }
    };
    // A request that runs again has other locks than the next one needs.
    let series = request
        .series
        .filter(|_| matches!(plan, Plan::LockFree | Plan::Slot(_)));
    let series = series.map(|series| {
        series::lend(series, batch);
        let is_run = lender.is_some() || batch.section.is_some();
        let slot = request.only_slot().filter(|_| is_run);
        let section = lender;
        (series, Held { slot, section })
    });
    let is_shared = !is_lock_free && locks.are_shared();
    if is_shared {
        thread.stats.shared_changes.add(1);
    }
    batch.now_ms = thread.node.storage.expiry_clock.not_before(batch.now_ms);
    let (guard, now_ms, wait_max, mark) = (batch.guard, batch.now_ms, locked.wait_max, out.mark());
    let keyspace = &thread.node.keyspace;
    // Creates the view and does nothing else: it is large, and so it is created in place.
    let view = || keyspace.view_with(locks, &mut worker, guard, now_ms, wait_max);
    let ((ended, again), deferred) =
        in_context(batch, session, out, request.entry, view, |cx, reply_at| {
            cx.is_again = is_again;
            if let Some(queue) = request.queue() {
                cold_path();
                cx.queue = queue;
            }
            request.tell(&mut cx.view, cx.session.db);
            if is_lock_free && request.may_have_several_keys() {
                cx.view.note_seen(&thread.seen);
            }
            let mut ended = invoke_first(cx, request, is_lock_free || is_shared);
            if let (Some((series, held)), Ok(Flow::Done), None) = (series, &ended, cx.again) {
                ended = Ok(series::go_on(cx, series, request, held, reply_at));
            }
            cx.replies_later = matches!(ended, Ok(Flow::Later(_)));
            (ended, cx.again)
        });
    drop(worker);
    if let Some((series, _)) = series {
        series::give_back(series, batch);
    }
    let flow = match (ended, again) {
        (Ok(flow), None) => flow,
        (Ok(_), Some(again)) => return Err(again),
        (Err(unwound), _) => {
            cold_path();
            out.truncate(mark);
            return after_unwinding(thread, session, request, plan, unwound);
        }
    };
    if let Some(deferred) = deferred {
        cold_path();
        remove_expired(thread, &deferred.met);
        deliver(&thread.node, session, out, deferred.events, None);
        return Ok(flow);
    }
    if let Some(section) = section {
        if !batch.ready.is_empty() {
            serve(batch, &section);
        }
        batch.section = Some(section);
    }
    if batch.section.is_some() && !section::goes_on(batch, locked.slot_in_run, request) {
        batch.pass_section_on();
    }
    Ok(flow)
}

/// Returns a flow if a slot transfer, a new role, a pause or CLIENT KILL came while the request waited for its locks.
#[inline(always)]
fn stopped_meanwhile(
    batch: &Batch<'_>,
    session: &mut Session,
    request: &Request<'_>,
    plan: &Plan,
) -> Option<Flow> {
    let node = &*batch.thread.node;
    if gates::is_follower(node)
        && !session.origin.has_run_before()
        && gates::check_client(node, &batch.config, session, request).is_err()
    {
        // The next attempt is refused or redirected.
        return Some(PUT_OFF);
    }
    let in_transfer = &node.peers.slots_in_transfer;
    if in_transfer.any() && request.is(Traits::MAY_WRITE) {
        cold_path();
        let is_held = match plan.slots() {
            Some(slots) => in_transfer.any_of(slots),
            None => in_transfer.any_of(&request.slots()),
        };
        if is_held {
            return Some(PUT_OFF);
        }
    }
    // No write may follow the reply to CLIENT PAUSE, or to CLIENT KILL.
    if let Some(flow) = pause(batch, session, request) {
        cold_path();
        return Some(flow);
    }
    if session.info.is_killed() && session.origin.is_client() {
        cold_path();
        session.closing = true;
        return Some(Flow::Done);
    }
    None
}

/// Decides how to retry a command that has unwound and been undone.
#[cold]
fn after_unwinding(
    thread: &Thread,
    session: &mut Session,
    request: &Request<'_>,
    plan: &Plan,
    unwound: Unwound,
) -> Result<Flow, Again> {
    let (Unwound::SlotShared, Some(slots)) = (unwound, plan.slots()) else {
        let waited = turn::wait_max(thread, session.lock_wait.turn());
        turn::miss(thread, session, request, plan, waited);
        return Ok(PUT_OFF);
    };
    thread.stats.shared_changes_refused.add(1);
    thread.node.keyspace.note_refusal(slots[0]);
    Err(Again::Alone)
}

/// Runs `work` in a context with a view, then [ends](end) the request. The context is large: it is created in place
/// and never moved. `work` also gets the start of the reply, and advances it if it runs further requests.
#[inline(always)]
pub(super) fn in_context<'a, T>(
    batch: &'a mut Batch<'_>,
    session: &'a mut Session,
    out: &'a mut Writer,
    entry: &'static Entry,
    view: impl FnOnce() -> View<'a>,
    work: impl FnOnce(&mut Context<'a>, &mut Mark) -> T,
) -> (T, Option<Box<DeferredEvents>>) {
    let thread = batch.thread;
    let is_logged = thread.node.keeps_stream() && session.origin != Origin::File;
    batch.effects.begin(is_logged);
    batch.stream.begin(is_logged);
    debug_assert!(batch.events.is_empty(), "the last request has ended");
    let mut cx = Context {
        node: &thread.node,
        thread,
        session,
        out,
        view: view(),
        entry,
        queue: &[],
        now_ms: batch.now_ms,
        clock: batch.clock,
        config: batch.config.clone(),
        effects: &mut batch.effects,
        stream: &mut batch.stream,
        events: &mut batch.events,
        may_block: true,
        again: None,
        is_again: false,
        compound: None,
        replies_later: false,
        publish_guard: None,
        ready: &mut batch.ready,
    };
    if !cx.origin().sees_expiry() {
        // A primary sends the deletions of expired keys itself, and its requests never wait.
        cx.view.set_now_ms(0);
        cx.may_block = false;
    } else if cx.session.imports && cx.config.memory.import_mode {
        cold_path();
        // In import mode, the source server decides when a key has expired.
        cx.view.set_now_ms(0);
    }
    let mut reply_at = cx.out.mark();
    let result = work(&mut cx, &mut reply_at);
    batch.clock = cx.clock;
    if !cx.is_quiet() {
        let deferred = end(&mut cx, reply_at);
        return (result, deferred);
    }
    if !cx.view.may_write() {
        // The view has no lock, no transaction and no notes, so skip the checks of its destructor.
        std::mem::forget(cx.view);
    }
    (result, None)
}
