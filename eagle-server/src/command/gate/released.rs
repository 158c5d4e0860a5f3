//! Functions that earlier releases had, in terms of today's. The server does not call them.

use super::{multi, slot_usage};
use crate::command::request::Request;
use crate::command::request::context::Context;
use crate::command::request::spec::Traits;
use crate::command::request::table::{Lookup, table};
use crate::command::run::batch::{Batch, Counted};
use crate::command::run::transaction::run_queue;
use crate::command::service::ending::wants_snapshot;
use crate::node::Node;
use crate::node::shutdown::ShutdownRequest;
use crate::session::{Queue, Queued, Session};

/// Starts counting a request, if that is enabled and this node serves the request's slot. EXEC counts for the slot of
/// its queue.
#[doc(hidden)]
pub fn counted(
    batch: &Batch<'_>,
    session: &Session,
    argv: &[&[u8]],
    out_bytes: usize,
) -> Option<Counted> {
    let entry = match table().lookup(argv) {
        Lookup::Found(entry) if entry.command.accepts(argv.len()) => entry,
        _ => return None,
    };
    let (queued, words, queue);
    let request = match &session.multi {
        Some(open) if entry.is(Traits::RUNS_QUEUE) => {
            queued = open.commands().clone();
            words = queued.words();
            queue = multi::requests(&batch.thread.node, &queued, &words);
            Request::transaction(entry, argv, &queue)
        }
        _ => Request::with_key(entry, argv, None),
    };
    slot_usage::counted_for_slot(batch, session, &request, out_bytes)
        .filter(|counted| counted.slot != Counted::SLOT_OF_SCRIPT)
}

/// Runs the queue of a transaction inside the view of EXEC.
#[doc(hidden)]
pub fn run_queued(cx: &mut Context<'_>, queue: &[Queued]) {
    let queue = &Queue::of(queue);
    let words = queue.words();
    // The keys do not live as long as the view, so the view hashes them again.
    let (savepoint, reply_at) = (cx.view.savepoint(), cx.out.mark());
    if let Err(error) = run_queue(cx, &multi::requests(cx.node, queue, &words), |_, _| {}) {
        cx.view.rollback_to(savepoint);
        cx.out.truncate(reply_at);
        *cx.events = Default::default();
        cx.out.error(error.as_bytes());
    }
}

/// Whether a snapshot is asked for before the server ends.
#[doc(hidden)]
pub fn is_wanted_at_shutdown(node: &Node, request: ShutdownRequest) -> bool {
    wants_snapshot(node, request)
}
