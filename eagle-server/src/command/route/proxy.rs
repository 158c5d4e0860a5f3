//! The request of a client whose commands are forwarded (`cluster-routing proxy`): its row says which way it takes.

use super::execute::run_or_send;
use super::forward;
use crate::command::request::Request;
use crate::command::request::context::Flow;
use crate::command::request::forwarding::{Forwarding, Gather};
use crate::command::request::spec::Flags;
use crate::command::run::batch::{Batch, refuse};
use crate::command::run::routing::{WAIT, shares_libraries};
use crate::session::Session;
use eagle_cluster::Cluster;
use eagle_core::resp::Writer;
use std::sync::Arc;

/// Runs one command, here or at other nodes.
#[inline(never)]
pub(super) fn execute(
    cluster: &Cluster,
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
) -> Flow {
    if !forward::is_tracked(session) {
        return by_row(cluster, batch, session, out, request);
    }
    let topology = Arc::clone(&cluster.topology());
    forward::track(&topology, batch, session, request, |batch, session| {
        by_row(cluster, batch, session, out, request)
    })
}

fn by_row(
    cluster: &Cluster,
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
) -> Flow {
    let protocol = out.protocol();
    // `None`: this request takes the loop, like that of any other client.
    let taken = match request.entry.command.forwarding() {
        Forwarding::Owner | Forwarding::Script | Forwarding::Wait(_) => {
            forward::pass_on(cluster, batch, session, protocol, request)
        }
        Forwarding::Split { words, merge } => {
            forward::pass_on(cluster, batch, session, protocol, request).or_else(|| {
                forward::split(cluster, batch, session, out, request, words, merge).map(Ok)
            })
        }
        Forwarding::Whole(gather) | Forwarding::Tally(gather) => {
            forward::whole(cluster, batch, session, out, request, gather)
        }
        Forwarding::Library if shares_libraries(session, &cluster.topology(), request) => {
            forward::whole(cluster, batch, session, out, request, Gather::First)
        }
        Forwarding::Listen => forward::listen(batch, session, protocol, request),
        Forwarding::Events { are_patterns } => {
            forward::subscribe_to_events(batch, session, protocol, request, are_patterns).map(Ok)
        }
        Forwarding::Confirm => forward::confirm(batch, session, protocol, request.argv).map(Ok),
        Forwarding::Kill => forward::kill(batch, session, protocol, request.argv).map(Ok),
        // Whether these go elsewhere is decided under the lock.
        Forwarding::Errand
        | Forwarding::Transaction
        | Forwarding::Redirect
        | Forwarding::Unlisten
        | Forwarding::Library
        | Forwarding::Anywhere
        | Forwarding::Here => None,
    };
    let flow = match taken {
        Some(Ok(flow)) => flow,
        Some(Err(error)) => {
            refuse(batch, session, out, Some(request.entry), &error);
            Flow::Done
        }
        // Clients that get the message must find everything the publisher wrote before. Its earlier writes may still
        // be under way to other nodes.
        None if request.has(Flags::PUBSUB.with(Flags::MAY_REPLICATE))
            && session.order.under_way() > 0 =>
        {
            WAIT
        }
        None => run_or_send(batch, session, out, request),
    };
    match flow {
        Flow::Blocked(blocked) => {
            let followed = forward::follow(batch, session, protocol, request, *blocked);
            Flow::Blocked(Box::new(followed))
        }
        flow => flow,
    }
}
