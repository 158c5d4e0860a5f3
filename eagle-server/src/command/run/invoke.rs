//! Calling the handler of a command, with its statistics, MONITOR, its effects, and undoing it if it fails. All
//! commands come here, including those of transactions and scripts.

use super::{full_pool, section};
use crate::acl::DenialContext;
use crate::clock::Moment;
use crate::command::notify::account::account_slow;
use crate::command::notify::monitor::{Shown, shown};
use crate::command::request::args::Args;
use crate::command::request::context::{Again, Context, Flow, Outcome, reply_error};
use crate::command::request::effect::Effects;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::keys;
use crate::command::request::permission;
use crate::command::request::spec::Flags;
use crate::command::request::table::{Entry, queued_entry};
use crate::command::service::follow;
use crate::session::{CachingFlags, Multi, Queued};

/// Runs the handler of `entry`, replies its error if it fails, and updates the statistics. The changes are kept only
/// if it succeeds.
pub(in crate::command) fn invoke(
    cx: &mut Context<'_>,
    entry: &'static Entry,
    argv: &[&[u8]],
) -> Flow {
    let started = cx.clock;
    let mark = cx.out.mark();
    let is_again = std::mem::take(&mut cx.is_again);
    if !is_again {
        cx.count_uses(entry, argv);
    }
    let savepoint = cx.view.savepoint();
    let events = cx.events.begin(mark);
    let dirty = cx.view.dirty();
    // Without a replication stream, effects are not kept, so this command needs no list of its own.
    let is_wanted = cx.stream.is_wanted();
    let outer = is_wanted.then(|| std::mem::replace(cx.effects, Effects::new(true)));
    // With a lock, the keys read are remembered after the command: its client must not be told of changes by the
    // command itself (PFCOUNT stores its result). Without a lock they must be remembered before, or a change in
    // between would be missed.
    let caches = cx.session.info.caching.flags().has(CachingFlags::ON);
    if caches && !cx.view.may_write() {
        cx.remember_reads(entry, argv);
    }
    let monitored = cx.node.monitors.any();
    if monitored && shown(entry) == Shown::Before && !is_again {
        cx.show(argv);
    }
    let mut outcome = (entry.command.handler)(cx, Args::new(argv, entry.name_words()));
    if is_pool_full(&outcome) {
        if full_pool::frees_room(entry) {
            cx.view.rollback_to(savepoint.clone());
            cx.events.rewind(&events);
            *cx.effects = Effects::new(is_wanted);
            cx.out.truncate(mark);
            outcome = full_pool::with_reserve(cx, entry, argv);
        }
        if is_pool_full(&outcome) {
            full_pool::put_off(cx, entry);
        }
    }
    if cx.view.saw_expired() || cx.view.has_met() {
        cx.node.expiry_clock.note(cx.now_ms);
    }
    if !cx.view.may_write() && cx.again.is_none() && section::must_lock(cx, entry) {
        cx.again = Some(Again::WithKeys);
    }
    if cx.again.is_some() {
        cx.view.rollback_to(savepoint);
        cx.events.rewind(&events);
        *cx.effects = outer.unwrap_or_else(|| Effects::new(false));
        cx.stream.put_off();
        return Flow::Done;
    }
    let counters = &cx.thread.stats.commands[entry.id];
    let flow = outcome.unwrap_or_else(|mut error| {
        cx.view.rollback_to(savepoint);
        cx.events.rewind(&events);
        *cx.effects = Effects::new(is_wanted);
        cx.out.truncate(mark);
        if error == errors::POOL_FULL {
            cx.stream.refuse();
            error = full_pool::refusal(cx.node, cx.session.granted, cx.now_ms);
        }
        counters.failed.add(1);
        reply_error(cx.thread, cx.out, &cx.error_said(error));
        Flow::Done
    });
    if caches && cx.view.may_write() {
        cx.remember_reads(entry, argv);
    }
    cx.end_events(&events, entry, argv);
    if let Some(outer) = outer {
        let has_changed = cx.view.dirty() != dirty && entry.has(Flags::WRITE);
        cx.flow_effects(argv, has_changed);
        *cx.effects = outer;
        // A command that runs others has only their effects.
        cx.effects.none();
    } else {
        follow::note_written(cx, entry, argv);
    }
    cx.clock = Moment::now();
    let nanos = cx.clock.nanos_since(started);
    counters.record(nanos);
    if cx.config.monitoring.latency_tracking {
        counters.latencies.record(nanos);
    }
    cx.thread.stats.commands_processed.add(1);
    let reply_at = (!matches!(flow, Flow::Blocked(_))).then_some(mark);
    account_slow(cx, entry, argv, nanos, reply_at);
    if monitored && shown(entry) == Shown::After {
        cx.show(argv);
    }
    flow
}

#[inline]
fn is_pool_full(outcome: &Outcome) -> bool {
    matches!(outcome, Err(error) if *error == errors::POOL_FULL)
}

/// Runs a transaction, and ends it and the client's watches. If it must wait for room instead, both stay for the next
/// EXEC.
pub(in crate::command) fn run_transaction(cx: &mut Context<'_>, multi: Multi) {
    let (node, db, stream) = (cx.node, cx.session.db, cx.stream.mark());
    if !full_pool::may_repeat(&multi) {
        cx.session.discard(&node.watch, node.keyspace.watchers());
        return run_queued(cx, multi.queue());
    }
    cx.session.exec_may_repeat = true;
    run_queued(cx, multi.queue());
    cx.session.exec_may_repeat = false;
    if cx.again == Some(Again::WithRoom) {
        cx.stream.rewind(&stream);
        cx.session.select(db);
        cx.session.multi = Some(multi);
    } else {
        cx.session.discard(&node.watch, node.keyspace.watchers());
    }
}

/// Runs the queue of a transaction inside the view of EXEC. A command that fails undoes only
/// itself, as in Redis.
pub fn run_queued(cx: &mut Context<'_>, queue: &[Queued]) {
    cx.out.array(queue.len());
    let exec = cx.entry;
    cx.session.in_exec = true;
    if cx.node.cluster.is_some() {
        let slot = |queued: &Queued| keys::routed_slot(queued_entry(queued), &queued.words());
        cx.session.exec_slot = queue.iter().find_map(slot);
    }
    let may_block = std::mem::replace(&mut cx.may_block, false);
    for queued in queue {
        cx.entry = queued_entry(queued);
        let words = queued.words();
        if let Err(denial) = permission::check(cx.session, &cx.config, cx.entry, &words) {
            permission::note_denial(
                cx.node,
                cx.session,
                cx.entry,
                &words,
                denial,
                DenialContext::Transaction,
                cx.now_ms,
            );
            reply_error(cx.thread, cx.out, &permission::refusal_in_exec(denial));
            continue;
        }
        // The secrets of one are at other positions than those of the next.
        cx.session.take_redacted();
        // A command that replies later cannot do so from inside a transaction.
        if let Flow::Later(_) | Flow::Forwarded(_) = invoke(cx, queued_entry(queued), &words) {
            reply_error(
                cx.thread,
                cx.out,
                &CommandError::new("ERR Command not allowed inside a transaction"),
            );
        }
        if cx.again == Some(Again::WithRoom) {
            break;
        }
        if cx.entry.has(Flags::ADMIN) {
            // What CONFIG SET has changed applies to the next command.
            cx.config = cx.thread.config();
        }
    }
    cx.session.take_redacted();
    cx.session.in_exec = false;
    cx.may_block = may_block;
    cx.entry = exec;
}
