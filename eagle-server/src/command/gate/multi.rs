//! Between MULTI and EXEC: queueing a request, and reading the queue when EXEC comes.

use crate::command::request::Request;
use crate::command::request::context::Flow;
use crate::command::request::errors::CommandError;
use crate::command::request::keys;
use crate::command::request::spec::Flags;
use crate::command::request::table::queued_entry;
use crate::command::route::forward;
use crate::command::run::batch::{Batch, refuse};
use crate::command::run::{redirect, routing};
use crate::node::Node;
use crate::session::{Queued, Session};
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
    // What EXEC will not run is not kept, and has no part in where EXEC belongs.
    let is_lost = session.watched.is_touched();
    let multi = session.multi.as_mut();
    if let Some(multi) = multi.filter(|multi| !multi.aborted && !is_lost) {
        multi.push(Queued::new(
            entry.id,
            request.argv,
            entry.has(Flags::SECRETIVE),
        ));
        session.info.set_multi(Some((multi.len(), multi.bytes())));
        if multi.bytes() as u64 > batch.config.clients.client_query_buffer_limit
            && !session.is_primary
        {
            return end_over_limit(batch, session);
        }
    }
    out.simple("QUEUED");
    Flow::Done
}

/// Closes a client whose queue is longer than the requests that may wait to be read.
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
    let mut worker = thread.worker.borrow_mut();
    let view = keyspace.view(&mut worker, batch.guard, Access::LockFree, batch.now_ms);
    let topology = thread.topology(cluster);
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

/// The words of all queued commands, one command after the other.
pub(super) fn words(queue: &[Queued]) -> Vec<&[u8]> {
    let words = queue.iter().flat_map(|queued| queued.argv.iter());
    words.map(|word| &**word).collect()
}

/// The requests of a queue, made of its [`words`]. Scripts are looked up now: they may have changed since they were
/// queued.
pub(super) fn requests<'r>(
    node: &Node,
    queue: &[Queued],
    mut words: &'r [&'r [u8]],
) -> Vec<Request<'r>> {
    let read = |queued: &Queued| {
        let (argv, rest) = words.split_at(queued.argv.len());
        words = rest;
        let entry = queued_entry(queued);
        let key = keys::only(entry, argv).map(|key| node.keyspace.know(key));
        Request::with_key(entry, argv, key).with_script_flags(node)
    };
    queue.iter().map(read).collect()
}
