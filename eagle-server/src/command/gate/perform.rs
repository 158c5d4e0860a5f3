//! The entrance for requests, whoever sends them: clients, a primary, an append-only file. Each passes the [gates](super::admit),
//! and is run, queued or refused.

use super::admit::{Verdict, admit, has_room};
use crate::cluster::Namespace;
use crate::cluster::proxy::is_outage;
use crate::cluster::route::Route;
use crate::command::notify::lock_wait;
use crate::command::request::context::Flow;
use crate::command::request::namespace as names;
use crate::command::request::spec::Flags;
use crate::command::request::table::{Entry, Lookup, table};
use crate::command::route::execute::execute;
use crate::command::route::forward;
use crate::command::run::batch::{Batch, refuse};
use crate::command::run::{redirect, routing};
use crate::session::{Queued, ReplyMode, Session};
use eagle_core::resp::Writer;
use eagle_core::store::Access;
use smallvec::SmallVec;

/// Commands that act on the transaction itself and are never queued, by full name: SLOWLOG RESET is no RESET.
const UNQUEUED: &[&str] = &["exec", "discard", "multi", "watch", "quit", "reset"];

/// Runs one request; its reply goes to `out`.
pub fn run(batch: &mut Batch<'_>, session: &mut Session, out: &mut Writer, argv: &[&[u8]]) -> Flow {
    match session.namespace() {
        None => run_kept(batch, session, out, argv),
        Some(namespace) => run_in(namespace, batch, session, out, argv),
    }
}

/// Runs the request of a client that lives in a namespace.
#[inline(never)]
fn run_in(
    namespace: Namespace,
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    argv: &[&[u8]],
) -> Flow {
    let Lookup::Found(entry) = table().lookup(argv) else {
        return run_kept(batch, session, out, argv);
    };
    // What runs is not what was read: neither its bytes can be given away, nor is anything known of its keys.
    session.handover.end();
    batch.known.clear();
    let words = names::kept(namespace, entry, argv);
    let argv: SmallVec<[&[u8]; 8]> = words.iter().map(|word| &**word).collect();
    let mark = out.mark();
    let flow = run_kept(batch, session, out, &argv);
    if is_outage(out.since(mark)) {
        out.truncate(mark);
        session.closing = true;
        return Flow::Done;
    }
    forward::hung_up_if_lost(&batch.thread.node, &session.info, flow)
}

/// Runs a request that names its keys as they are kept.
#[inline]
fn run_kept(
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    argv: &[&[u8]],
) -> Flow {
    if batch.section.is_some() && !has_room(&batch.thread.node, &batch.config) {
        // Keys of any slot may have to go.
        batch.end_section();
    }
    let verdict = admit(batch, session, argv);
    let node = &batch.thread.node;
    if node.tracking.any() {
        let keys_max = batch.config.clients.tracking_table_max_keys;
        node.tell_caches(|tracking, to| tracking.limit(keys_max, to));
    }
    // What the client was told until now, also by making room for its command, comes before the reply.
    if session.info.outbox.bytes() > 0 {
        for message in session.info.outbox.take() {
            out.raw(&message);
        }
    }
    match session.reply {
        ReplyMode::On => perform(batch, session, out, argv, verdict),
        _ => perform_silently(batch, session, out, argv, verdict),
    }
}

/// As [`perform`], of which the client wants no reply: no more of it is built than costs nothing.
#[cold]
fn perform_silently(
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    argv: &[&[u8]],
    verdict: Verdict,
) -> Flow {
    const REPLY_BYTES_MAX: usize = 64 * 1024;
    if session.import.is_some() {
        return super::importing::run(batch, session, out, argv);
    }
    let mut aside = Writer::new(out.protocol());
    aside.set_bytes_max(REPLY_BYTES_MAX);
    let flow = perform(batch, session, &mut aside, argv, verdict);
    out.set_protocol(aside.protocol());
    // Something is left if it was CLIENT REPLY ON.
    out.raw(aside.as_bytes());
    flow
}

/// Does what the verdict on a request says; the reply goes to `out`. A part of [`run`], on the path of every request.
#[inline(always)]
fn perform(
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    argv: &[&[u8]],
    verdict: Verdict,
) -> Flow {
    let mark = out.mark();
    let mut flow = match verdict {
        Verdict::Wait(flow) => return flow,
        Verdict::HangUp => {
            tracing::warn!(
                "Possible SECURITY ATTACK detected: HTTP is spoken to this port. Connection aborted: addr={}",
                session.info.addr
            );
            session.closing = true;
            return Flow::Done;
        }
        Verdict::Refuse(entry, error) => {
            hold_secrets(session, entry);
            // An earlier attempt may have been put off.
            lock_wait::account(batch.thread, session, &None);
            session
                .info
                .set_active(entry.map(|entry| entry.id), batch.now_ms);
            refuse(batch, session, out, entry, &error);
            if !session.in_multi() {
                session.asking &= entry.is_some_and(|entry| entry.command.name == "asking");
            }
            session.caching_said &= keeps_caching(session, entry);
            Flow::Done
        }
        Verdict::Pass(entry) => {
            hold_secrets(session, Some(entry));
            session.info.set_active(Some(entry.id), batch.now_ms);
            let flow = if session.in_multi() && !UNQUEUED.contains(&&*entry.full_name) {
                queue(batch, session, out, entry, argv)
            } else {
                execute(batch, session, out, entry, argv)
            };
            if entry.has(Flags::ADMIN) || entry.command.name == "exec" {
                // The next request of the batch already runs under what CONFIG SET has set.
                batch.config = batch.thread.config();
            }
            if let Flow::Paused { .. } = flow {
                return flow;
            }
            // Before MULTI it holds for the whole transaction.
            if session.asking && !session.in_multi() {
                session.asking = entry.command.name == "asking";
            }
            if session.caching_said {
                session.caching_said = keeps_caching(session, Some(entry));
            }
            flow
        }
    };
    match session.reply {
        ReplyMode::On => {}
        ReplyMode::Off | ReplyMode::Skip => {
            out.truncate(mark);
            flow = forward::silenced(flow);
        }
        ReplyMode::SkipNext => {
            out.truncate(mark);
            session.reply = ReplyMode::Skip;
            return flow;
        }
    }
    if session.reply == ReplyMode::Skip {
        session.reply = ReplyMode::On;
    }
    flow
}

/// Has the request wiped when it has been answered, if `entry` may have passwords among its arguments. Which of them are is
/// known only to the command itself, and only where it does not fail before it looks.
#[inline]
fn hold_secrets(session: &mut Session, entry: Option<&Entry>) {
    if entry.is_some_and(|entry| entry.has(Flags::SECRETIVE)) {
        session.hold_secrets();
    }
}

/// Whether what CLIENT CACHING said holds behind this command, too.
fn keeps_caching(session: &Session, entry: Option<&Entry>) -> bool {
    session.in_multi() || entry.is_some_and(|entry| entry.full_name.starts_with("client|"))
}

fn queue(
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    entry: &'static Entry,
    argv: &[&[u8]],
) -> Flow {
    let thread = batch.thread;
    if let Some(cluster) = &thread.node.cluster {
        let mut worker = thread.worker.borrow_mut();
        let view =
            thread
                .node
                .keyspace
                .view(&mut worker, batch.guard, Access::LockFree, batch.now_ms);
        let topology = thread.topology(cluster);
        let decision = redirect::decide(&topology, batch, session, entry, argv, &view);
        let refusal = if routing::covers_all(&batch.config, session, &topology, entry) {
            Some(routing::not_in_part(entry))
        } else if routing::is_on(&batch.config, session) {
            forward::queue(session, entry, argv, (&topology, decision)).err()
        } else {
            (decision != Route::Here)
                .then(|| redirect::refusal(thread, &session.info, &topology, decision))
        };
        if let Some(error) = refusal {
            refuse(batch, session, out, Some(entry), &error);
            return Flow::Done;
        }
    }
    // What EXEC will not run is not kept, and has no part in where EXEC belongs.
    let is_lost = session.watched.is_touched();
    let multi = session.multi.as_mut();
    if let Some(multi) = multi.filter(|multi| !multi.aborted && !is_lost) {
        multi.push(Queued::new(entry.id, argv, entry.has(Flags::SECRETIVE)));
        session.info.set_multi(Some((multi.len(), multi.bytes())));
    }
    out.simple("QUEUED");
    Flow::Done
}
