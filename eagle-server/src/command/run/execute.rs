//! Running one command: lock its slots, run its handler, commit, tell others.
//!
//! A command may have to run again before anybody has seen anything of it: with more slots locked, or alone in a slot
//! that it shared with other writers. If others hold its slots for long, the request is put off, and other clients of
//! the thread are served.

use super::batch::{Batch, refuse};
use super::full_pool;
use super::invoke::invoke;
use super::late_slots;
use super::pause::pause_since;
use super::placement::{self, Elsewhere};
use super::plan::{Known, Plan, writes};
use super::routing::WAIT;
use super::script;
use super::section::{self, Locked};
use super::serve::serve;
use super::unwound::{Unwound, invoke_if_possible};
use crate::cluster::route::{self, Route};
use crate::command::PLACEMENT;
use crate::command::notify::deliver::deliver;
use crate::command::notify::end::{DeferredEvents, end};
use crate::command::notify::expired::remove_expired;
use crate::command::request::context::{Again, Context, Flow, Hold, SLOTS_WAIT_MAX};
use crate::command::request::keys::Slots;
use crate::command::request::table::Entry;
use crate::node::Thread;
use crate::session::Session;
use eagle_core::resp::Writer;
use eagle_core::store::View;
use std::time::{Duration, Instant};

/// Runs one command with the locks that `plan` names, if it is to run here; otherwise replies why not.
pub(in crate::command) fn execute_as(
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    entry: &'static Entry,
    argv: &[&[u8]],
    plan: &Plan,
    known: &Known<'_>,
) -> Option<Flow> {
    if session.demand.is_some() {
        return full_pool::resume(batch, session, out, entry, argv, plan, known);
    }
    let thread = batch.thread;
    let node = &*thread.node;
    // A script on this thread has the worker. The commands allowed meanwhile use no keys; the spare worker will do.
    let mut worker = match thread.worker.try_borrow_mut() {
        Ok(worker) => worker,
        Err(_) if matches!(plan, Plan::LockFree) => thread.spare_worker().borrow_mut(),
        Err(_) => {
            refuse(batch, session, out, Some(entry), &script::BUSY_SCRIPT);
            return None;
        }
    };
    // A client that waits for the same slot again and again must not delay the others of its thread each time.
    let wait_max = match thread.slots_held_at.get() {
        Some(at) if at.elapsed() < SLOTS_REST => Duration::ZERO,
        _ => SLOTS_WAIT_MAX,
    };
    let request = (entry, argv);
    let _right_of_way = match late_slots::needs_right_of_way(node, session, entry, argv) {
        false => None,
        true => match late_slots::take_right_of_way(batch, wait_max) {
            None => return Some(waited_in_vain(thread, session, wait_max)),
            right => right,
        },
    };
    let slot = section::slot_in_run(batch, plan, known, request);
    let wanted = (plan, known, slot);
    let Some(locked) = section::lock(batch, session, request, wanted, &worker, wait_max) else {
        return Some(waited_in_vain(thread, session, wait_max));
    };
    let mut section = None;
    let mut locks = match locked {
        Locked::Own(locks) => locks,
        Locked::Section(locked) => section.insert(locked).lend(),
    };
    if let Some(cluster) = &node.cluster {
        // A slot changes its owner only under its lock, so this holds as long as the slots are locked.
        let topology = thread.topology(cluster);
        if placement::must_wait(&topology, session, out) {
            return Some(WAIT);
        }
        if !placement::is_settled(&topology, session, known) {
            let (request, held) = ((entry, argv), (locks, wait_max));
            match PLACEMENT.place(&topology, batch, session, out, request, known, held) {
                Ok(kept) => locks = kept,
                Err(Elsewhere::Ended(flow)) => return flow,
                Err(Elsewhere::Belongs(decision)) => {
                    drop(worker);
                    let to = (&**topology, decision);
                    return PLACEMENT.send_away(to, batch, session, out, (entry, argv));
                }
            }
        }
    }
    if node.slots_in_transfer.any()
        && writes(session, entry)
        && node
            .slots_in_transfer
            .any_of(&plan.named_slots(entry, session, argv))
    {
        return Some(Flow::Paused(Hold {
            wait_ms: TRANSFER_WAIT_MS,
            ends_with_client: false,
        }));
    }
    if !matches!(plan, Plan::LockFree)
        && let Some(flow) = pause_since(batch, session, entry, argv)
    {
        return Some(flow);
    }
    if !matches!(plan, Plan::LockFree) && session.info.is_killed() && !session.is_primary {
        // CLIENT KILL has replied while the request waited for its slots.
        session.closing = true;
        return None;
    }
    let mark = out.mark();
    let may_unwind = match plan {
        Plan::LockFree => true,
        _ if locks.are_shared() => {
            thread.stats.shared_changes.add(1);
            true
        }
        _ => false,
    };
    batch.now_ms = node.expiry_clock.not_before(batch.now_ms);
    let (guard, now_ms, db) = (batch.guard, batch.now_ms, session.db);
    // Creates the view and does nothing else: it is large, and so it is created in place.
    let view = || {
        node.keyspace
            .view_with(locks, &mut worker, guard, now_ms, wait_max)
    };
    let ((flow, again), deferred) = in_context(batch, session, out, entry, view, |cx| {
        known.tell(&mut cx.view, db);
        if matches!(plan, Plan::LockFree) && section::reads_several(entry, known, argv) {
            cx.view.note_seen(&thread.seen);
        }
        let flow = if may_unwind {
            invoke_if_possible(cx, entry, argv)
        } else {
            Ok(invoke(cx, entry, argv))
        };
        cx.replies_later = matches!(flow, Ok(Flow::Later(_)));
        (flow, cx.again)
    });
    let flow = match flow {
        Ok(flow) => flow,
        Err(unwound) => {
            out.truncate(mark);
            let (Unwound::SlotShared, Some(slots)) = (unwound, plan.slots()) else {
                session.lock_wait.put_off();
                return Some(HELD);
            };
            drop(worker);
            thread.stats.shared_changes_refused.add(1);
            node.keyspace.note_refusal(slots[0]);
            let alone = Plan::Slots(Slots::from_slice(slots));
            return execute_as(batch, session, out, entry, argv, &alone, known);
        }
    };
    if let Some(again) = again {
        drop(worker);
        // Otherwise it would wait for itself.
        drop(section);
        out.truncate(mark);
        batch.is_again = true;
        let plan = match again {
            Again::WithAll => Plan::All,
            Again::WithKeys => Plan::Slots(known.slots(entry, argv)),
            Again::WithRoom => {
                batch.is_again = false;
                return Some(full_pool::wait(node, session, argv));
            }
            Again::AtOwnerOf(slot) => {
                batch.is_again = false;
                let cluster = node.cluster.as_ref()?;
                let topology = thread.topology(cluster);
                return match route::towards(&topology, slot) {
                    // It has come here meanwhile.
                    Route::Here => Some(WAIT),
                    there => {
                        let to = (&**topology, there);
                        PLACEMENT.send_away(to, batch, session, out, (entry, argv))
                    }
                };
            }
        };
        let flow = execute_as(batch, session, out, entry, argv, &plan, known);
        // It may have to wait for its locks, and other requests run first.
        batch.is_again = false;
        return flow;
    }
    if let Some(deferred) = deferred {
        drop(worker);
        remove_expired(thread, &deferred.met);
        deliver(node, session, out, deferred.events, None);
        return Some(flow);
    }
    if let Some(section) = section {
        drop(worker);
        if !batch.ready.is_empty() {
            serve(batch, &section);
        }
        batch.section = Some(section);
    }
    if batch.section.is_some() && !section::goes_on(batch, slot, argv) {
        batch.pass_section_on();
    }
    Some(flow)
}

/// Runs `work` in a context with a view, then [ends](end) the request. The context is large: it is created in place
/// and never moved.
#[inline(always)]
pub(in crate::command) fn in_context<'a, T>(
    batch: &'a mut Batch<'_>,
    session: &'a mut Session,
    out: &'a mut Writer,
    entry: &'static Entry,
    view: impl FnOnce() -> View<'a>,
    work: impl FnOnce(&mut Context<'a>) -> T,
) -> (T, Option<Box<DeferredEvents>>) {
    let thread = batch.thread;
    let is_logged = thread.node.keeps_stream() && !session.is_file;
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
        now_ms: batch.now_ms,
        clock: batch.clock,
        config: batch.config.clone(),
        effects: &mut batch.effects,
        stream: &mut batch.stream,
        events: &mut batch.events,
        may_block: true,
        again: None,
        is_again: std::mem::take(&mut batch.is_again),
        replies_later: false,
        publish_guard: None,
        ready: &mut batch.ready,
    };
    if cx.session.is_primary {
        // A primary sends the deletions of expired keys itself, and its requests never wait.
        cx.view.set_now_ms(0);
        cx.may_block = false;
    } else if cx.session.imports && cx.config.memory.import_mode {
        // The server whose data it copies says when a key has expired.
        cx.view.set_now_ms(0);
    }
    let reply_at = cx.out.mark();
    let result = work(&mut cx);
    batch.clock = cx.clock;
    // Most commands that only read have nothing to commit or to report.
    let is_quiet = cx.view.is_untouched()
        && cx.events.is_empty()
        && cx.effects.is_empty()
        && cx.stream.is_empty();
    if !is_quiet {
        let deferred = end(&mut cx, reply_at);
        return (result, deferred);
    }
    if !cx.view.may_write() {
        // It has no lock, no transaction and no notes, so skip the checks of its destructor.
        std::mem::forget(cx.view);
    }
    (result, None)
}

/// Puts off a request that did not get its locks within `wait_max`.
#[cold]
fn waited_in_vain(thread: &Thread, session: &mut Session, wait_max: Duration) -> Flow {
    if !wait_max.is_zero() {
        thread.slots_held_at.set(Some(Instant::now()));
    }
    session.lock_wait.put_off();
    HELD
}

/// For how long a thread does not wait for slots at all, after it has waited in vain.
const SLOTS_REST: Duration = Duration::from_millis(50);

/// The request is run again soon.
const HELD: Flow = Flow::Paused(Hold {
    wait_ms: 1,
    ends_with_client: false,
});

/// How long a writer waits before it checks again whether its slot is in transfer.
const TRANSFER_WAIT_MS: u64 = 1;
