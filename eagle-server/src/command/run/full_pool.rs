//! Commands that find the pool full. Such a command is undone before any of its changes is visible. Then:
//!
//! - a command that frees room runs again at once, with the pool's reserve;
//! - any other waits while [room is made](crate::command::service::headroom), and then runs again. So does the whole
//!   script or transaction that it is a part of;
//! - it is refused only when no more room can be made, or if it is part of a transaction that cannot run twice. Its script or
//!   transaction is aborted then.

use super::batch::Batch;
use super::lock::Plan;
use crate::command::request::Request;
use crate::command::request::context::{Again, Context, Flow};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::table::Entry;
use crate::command::service::evict::Evictor;
use crate::command::service::{headroom, unclean_pool};
use crate::memory::pressure::{self, Demand};
use crate::node::Node;
use crate::session::{Multi, Session};

/// The request is run again soon. Meanwhile its thread must leave the epoch, or freed memory cannot be reused.
pub(in crate::command) const WAIT_FOR_ROOM: Flow = Flow::again_after(1);

/// Whether a command may use the reserve: it is one that Redis allows above `maxmemory`.
pub(super) fn frees_room(entry: &Entry) -> bool {
    entry.has(Flags::WRITE) && !entry.has(Flags::DENYOOM) && may_run_twice(entry)
}

/// Has the request wait for room and run again, unless that is impossible or of no use.
pub(super) fn put_off(cx: &mut Context<'_>, entry: &Entry) {
    let keyspace = &cx.node.keyspace;
    let is_futile = match cx.session.granted {
        Some(demand) => demand.is_last,
        None => {
            cx.node.storage.pressure.is_exhausted(keyspace.used_bytes()) && !keyspace.has_trash()
        }
    };
    if !is_futile && may_run_twice(entry) && cx.session.may_repeat_request() {
        cx.again = Some(Again::WithRoom);
    }
}

/// Notes what a request that was [put off](put_off) waits for.
pub(in crate::command) fn wait(node: &Node, session: &mut Session, argv: &[&[u8]]) -> Flow {
    unclean_pool::give_way(node);
    let bytes = request_bytes(session, argv);
    session.demand = Some(headroom::demand(node, bytes, session.granted));
    WAIT_FOR_ROOM
}

/// Call before a request that has waited for room. Returns whether there is room now; if so, call [`end_resumed`] after
/// the request.
#[cold]
pub(in crate::command) fn resume(
    batch: &mut Batch<'_>,
    session: &mut Session,
    plan: &Plan,
) -> bool {
    // The request that waited may have been refused since, and this is another.
    let mut demand = session.demand.take().filter(|_| !plan.is_lock_free());
    if let Some(demand) = demand.as_mut()
        && !is_met(batch, demand)
    {
        session.demand = Some(*demand);
        return false;
    }
    session.granted = demand;
    true
}

/// Call after a resumed request. If the request was put off again, it keeps its claim to the room.
#[cold]
pub(in crate::command) fn end_resumed(session: &mut Session, flow: &Flow) {
    let granted = session.granted.take();
    if matches!(flow, Flow::Paused(_)) {
        session.demand = session.demand.or(granted);
    }
}

fn is_met(batch: &mut Batch<'_>, demand: &mut Demand) -> bool {
    batch.end_section();
    // If a script on this thread has the worker, the request is refused for that.
    Evictor::of_thread(batch.thread, |evictor| evictor.meet(&batch.config, demand)).unwrap_or(true)
}

/// Notes that a command is refused for room. Returns the error, which says what the pool lacks.
pub(in crate::command) fn refusal(node: &Node, demand: Option<Demand>) -> CommandError {
    let (keyspace, lack) = (&node.keyspace, node.keyspace.lack());
    // A large request that does not fit does not prove the pool full for small ones.
    if demand.is_some() && keyspace.headroom().is_short() {
        node.storage.pressure.note_exhausted(keyspace.used_bytes());
    }
    node.tell_of_full_pool(lack);
    let reason = pressure::reason(lack);
    CommandError::owned(format!("{}: {reason}", errors::POOL_FULL.text()))
}

/// The bytes of a request's arguments, with those of the transaction that it may end.
pub(in crate::command) fn request_bytes(session: &Session, argv: &[&[u8]]) -> u64 {
    let queued = session.multi.as_ref().map_or(0, Multi::bytes);
    (queued + argv.iter().map(|word| word.len()).sum::<usize>()) as u64
}

/// Whether a transaction leaves no trace if it is undone: its commands concern keys, and nothing else.
pub(super) fn may_repeat(queue: &[Request<'_>]) -> bool {
    queue.iter().map(|request| request.entry).all(|entry| {
        let command = entry.command;
        let is_about_keys =
            !command.keys.is_empty() && (entry.has(Flags::WRITE) || entry.has(Flags::READONLY));
        // A message is sent only after the commit.
        let publishes = entry.has(Flags::PUBSUB.with(Flags::MAY_REPLICATE));
        let is_harmless = publishes || entry.runs_script() || entry.is(Traits::REPEATABLE);
        is_about_keys && may_run_twice(entry) || is_harmless
    })
}

/// MIGRATE has sent its keys by the time that it changes anything, and DEBUG RELOAD has dropped the data.
fn may_run_twice(entry: &Entry) -> bool {
    !entry.is(Traits::SENDS_KEYS) && !entry.has(Flags::ADMIN)
}
