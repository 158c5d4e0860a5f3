//! Between MULTI and EXEC: queueing a request, and reading the queue when EXEC comes.

use crate::command::request::Request;
use crate::command::request::context::Flow;
use crate::command::request::errors::CommandError;
use crate::command::request::keys;
use crate::command::request::spec::Flags;
use crate::command::request::table::table;
use crate::command::route::forward;
use crate::command::run::batch::{Batch, refuse};
use crate::command::run::{redirect, routing};
use crate::node::Node;
use crate::session::{Queue, Session};
use eagle_cluster::Cluster;
use eagle_cluster::route::Route;
use eagle_core::resp::Writer;
use eagle_core::store::Access;

/// Adds a request to the client's transaction.
#[inline(never)]
pub(super) fn queue(
    batch: &Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
) -> Flow {
    let entry = request.entry;
    if let Some(cluster) = &batch.thread.node.cluster
        && let Err(error) = fits_cluster(cluster, batch, session, request)
    {
        refuse(batch, session, out, Some(entry), &error);
        return Flow::Done;
    }
    // If EXEC will fail anyway, the command is not kept, and does not affect the routing of EXEC.
    let is_lost = session.watched.is_touched();
    let multi = session.multi.as_mut();
    if let Some(multi) = multi.filter(|multi| !multi.aborted && !is_lost) {
        multi.add(entry.id, request.argv, entry.has(Flags::SECRETIVE));
        session.info.set_multi(Some((multi.len(), multi.bytes())));
        if multi.bytes() as u64 > batch.config.clients.client_query_buffer_limit
            && session.origin.is_client()
        {
            return end_over_limit(batch, session);
        }
    }
    out.simple("QUEUED");
    Flow::Done
}

/// Closes a client whose MULTI queue exceeds `client-query-buffer-limit`.
#[cold]
fn end_over_limit(batch: &Batch<'_>, session: &mut Session) -> Flow {
    batch.thread.stats.query_limit_disconnections.add(1);
    tracing::warn!(
        "Closing client that reached max query buffer length: id={} addr={}",
        session.info.id,
        session.info.addr
    );
    session.closing = true;
    Flow::Done
}

/// Whether the request can run at the node where its transaction will.
fn fits_cluster(
    cluster: &Cluster,
    batch: &Batch<'_>,
    session: &mut Session,
    request: &Request<'_>,
) -> Result<(), CommandError> {
    let (thread, keyspace) = (batch.thread, &batch.thread.node.keyspace);
    let topology = thread.topology(cluster);
    if redirect::is_plainly_here(&topology, &batch.config, session, request) {
        return Ok(());
    }
    let mut worker = thread.worker.borrow_mut();
    let view = keyspace.view(&mut worker, batch.guard, Access::LockFree, batch.now_ms);
    let decision = redirect::decide(&topology, &batch.config, session, request, &view);
    if routing::covers_all(&batch.config, session, &topology, request.entry) {
        Err(routing::not_in_part(request.entry))
    } else if routing::is_on(&batch.config, session) {
        forward::queue(session, request, &topology, decision)
    } else if decision != Route::Here {
        Err(redirect::refusal(
            thread,
            &session.info,
            &topology,
            decision,
        ))
    } else {
        Ok(())
    }
}

/// The requests of a queue, made of its [words](Queue::words). Scripts are looked up now: they may have changed since they were
/// queued.
pub(super) fn requests<'r>(node: &Node, queue: &Queue, words: &'r [&'r [u8]]) -> Vec<Request<'r>> {
    let read = |(id, argv)| {
        let entry = &table().entries()[id];
        let key = keys::only(entry, argv).map(|key| node.keyspace.know(key));
        Request::with_key(entry, argv, key).with_script_flags(node)
    };
    queue.commands(words).map(read).collect()
}
