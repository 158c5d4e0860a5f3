//! Which node of a cluster runs a request. This is decided while the request has its slots locked.
//!
//! Nearly all requests have all keys in one slot that this node owns and that is not being moved. These need no further
//! check ([`is_settled`]). All others are [placed](place).

use super::forward::{self, ExecOutcome};
use crate::command::request::Request;
use crate::command::request::context::{Again, Flow, reply_error};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{Flags, Traits};
use crate::command::run::batch::{Batch, refuse};
use crate::command::run::lock::Locked;
use crate::command::run::redirect;
use crate::command::run::routing::{self, WAIT, dialect};
use crate::command::service::search::spreading;
use crate::node::Thread;
use crate::session::Session;
use eagle_cluster::route::{self, CROSS_NODE, Route, TRY_AGAIN};
use eagle_cluster::{Cluster, Topology};
use eagle_core::resp::{Mark, Writer};

/// Whether a request that runs now could overtake an earlier one of the client, which was forwarded.
#[inline]
pub(super) fn would_overtake(topology: &Topology, session: &Session, out: &Writer) -> bool {
    let order = &session.order;
    order.under_way() > 0 && order.must_wait(topology.routes(), dialect(session, out.protocol()))
}

/// Whether a request certainly runs here.
#[inline]
pub(super) fn is_settled(topology: &Topology, session: &Session, request: &Request<'_>) -> bool {
    let slot = request.only_slot();
    let is_settled = slot.is_some_and(|slot| {
        topology.is_settled(slot) || session.is_primary && !topology.is_open_in_shard(slot)
    });
    if is_settled {
        session.order.stop_retrying();
    }
    is_settled
}

/// Whether a key of the request is in a slot that is being moved. Such a key may leave between the check whether it is
/// here and the command, unless the request has the slot for itself alone.
#[inline]
fn is_moving(topology: &Topology, request: &Request<'_>) -> bool {
    match request.only_key() {
        Some(key) => topology.is_open_in_shard(key.slot()),
        None => request
            .keys()
            .any(|key| topology.is_open_in_shard(key.slot)),
    }
}

/// A request without locks, during which slots may move. If the topology has changed, the reply may be wrong about a
/// migrated key, and the request runs again with locks.
pub(super) struct UnlockedRead<'c> {
    cluster: &'c Cluster,
    /// The version of the topology before the request.
    version: u64,
    reply: Mark,
}

impl<'c> UnlockedRead<'c> {
    #[inline]
    pub(super) fn begin(
        thread: &Thread,
        cluster: &'c Cluster,
        out: &Writer,
        request: &Request<'_>,
    ) -> Result<UnlockedRead<'c>, Again> {
        let version = cluster.shared_topology().version();
        if is_moving(&thread.topology(cluster), request) {
            return Err(Again::Alone);
        }
        Ok(UnlockedRead {
            cluster,
            version,
            reply: out.mark(),
        })
    }

    #[inline]
    pub(super) fn end(
        self,
        out: &mut Writer,
        request: &Request<'_>,
        flow: &Flow,
    ) -> Result<(), Again> {
        let holds = self.cluster.shared_topology().version() == self.version
            || matches!(flow, Flow::Paused(_))
            || !request.entry.has(Flags::READONLY)
            || !request.has_keys();
        if holds {
            return Ok(());
        }
        out.truncate(self.reply);
        Err(Again::Alone)
    }
}

/// What has been decided about a request.
pub(super) enum Place<'b> {
    /// It runs here, and still has its locks.
    Here(Locked<'b>),
    /// It has been forwarded, redirected or refused, or it must wait.
    Elsewhere(Flow),
}

/// Decides where a request runs that is not settled. If that is not here, it is unlocked and sent away.
#[inline(never)]
pub(super) fn place<'b>(
    topology: &Topology,
    batch: &Batch<'b>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
    locked: Locked<'b>,
) -> Result<Place<'b>, Again> {
    if !locked.is_exclusive() && is_moving(topology, request) {
        return Err(Again::Alone);
    }
    let (locked, decision) = locked.look(batch, |view| {
        redirect::decide(topology, &batch.config, session, request, view)
    });
    if let Some(flow) = forward::tries_again(batch, session, decision) {
        return Ok(Place::Elsewhere(flow));
    }
    let forwards = routing::is_on(&batch.config, session);
    let is_here = match request.entry.command.forwarding() {
        _ if !forwards => decision == Route::Here,
        // All its slots were here a moment ago, or it would have been split.
        Forwarding::Split { .. } if decision == Route::Refused(CROSS_NODE) => {
            return Ok(Place::Elsewhere(WAIT));
        }
        Forwarding::Transaction if request.is(Traits::RUNS_QUEUE) => {
            let outcome =
                forward::exec(batch, session, out.protocol(), request, topology, decision);
            let flow = sent_transaction(batch.thread, session, out, outcome);
            return Ok(flow.map_or(Place::Here(locked), Place::Elsewhere));
        }
        // WATCH inside MULTI runs here, where its handler rejects it.
        Forwarding::Transaction if session.in_multi() => true,
        Forwarding::Unlisten => true,
        _ => decision == Route::Here,
    };
    if is_here && search_must_wait(topology, batch.thread, session, request) {
        return Ok(Place::Elsewhere(WAIT));
    }
    if is_here {
        return Ok(Place::Here(locked));
    }
    drop(locked);
    let flow = send_away(topology, decision, batch, session, out, request);
    Ok(Place::Elsewhere(flow))
}

/// A search must find the client's earlier writes at other nodes, and needs the cluster's present definitions.
fn search_must_wait(
    topology: &Topology,
    thread: &Thread,
    session: &Session,
    request: &Request<'_>,
) -> bool {
    request.is(Traits::SEARCHES)
        && !session.is_primary
        && (session.order.under_way() > 0 || spreading::must_wait(thread, topology))
}

/// The flow of an EXEC in proxy mode; `None` if it runs here.
fn sent_transaction(
    thread: &Thread,
    session: &mut Session,
    out: &mut Writer,
    outcome: ExecOutcome,
) -> Option<Flow> {
    match outcome {
        ExecOutcome::Here => return None,
        ExecOutcome::Elsewhere(flow) => return Some(flow),
        ExecOutcome::Wait => return Some(WAIT),
        ExecOutcome::Changed => out.null_array(),
        ExecOutcome::Refused(error) => reply_error(thread, out, &error),
    }
    session.discard(&thread.node.watch, thread.node.keyspace.watchers());
    Some(Flow::Done)
}

/// Refuses a request that a gate has allowed only at other nodes, and that belongs here after all.
#[cold]
pub(super) fn refuse_here(
    batch: &Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
) -> Flow {
    let error = CommandError::quoting(&[session.refusal_here.as_deref().unwrap_or_default()]);
    let following = &batch.thread.node.following;
    // This replica has been elected meanwhile.
    if error == errors::READ_ONLY && (following.is_recast() || !following.is_replica()) {
        return WAIT;
    }
    refuse(batch, session, out, Some(request.entry), &error);
    Flow::Done
}

/// Replies to a script or transaction that was undone, as routing does if some of the keys have migrated.
#[cold]
pub(super) fn refuse_for_now(
    batch: &Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
) -> Flow {
    redirected(batch, session, out, request, &CommandError::new(TRY_AGAIN))
}

/// Sends a script that declares no keys to the owner of `slot`, which one of its calls needs.
#[cold]
pub(super) fn send_to_owner(
    batch: &Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
    slot: u16,
) -> Flow {
    let Some(cluster) = &batch.thread.node.cluster else {
        return Flow::Done;
    };
    let topology = batch.thread.topology(cluster);
    match route::towards(&topology, slot) {
        // The slot has moved here meanwhile.
        Route::Here => WAIT,
        there => send_away(&topology, there, batch, session, out, request),
    }
}

/// Forwards a request to its node, or replies a redirection, or why it runs nowhere.
fn send_away(
    topology: &Topology,
    decision: Route,
    batch: &Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
) -> Flow {
    let thread = batch.thread;
    let sent: Result<Flow, CommandError> = match routing::is_on(&batch.config, session) {
        true => forward::forward(batch, session, out.protocol(), request, topology, decision),
        false => Err(redirect::refusal(thread, &session.info, topology, decision)),
    };
    sent.unwrap_or_else(|error| redirected(batch, session, out, request, &error))
}

fn redirected(
    batch: &Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    request: &Request<'_>,
    error: &CommandError,
) -> Flow {
    let node = &batch.thread.node;
    if request.is(Traits::RUNS_QUEUE) {
        // Clients follow a redirection of EXEC only if it is not wrapped in EXECABORT.
        session.discard(&node.watch, node.keyspace.watchers());
        reply_error(batch.thread, out, error);
    } else {
        refuse(batch, session, out, Some(request.entry), error);
    }
    Flow::Done
}
