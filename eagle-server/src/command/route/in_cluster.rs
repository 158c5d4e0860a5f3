//! Which node of a cluster runs a request. This is decided while the request has its slots locked.
//!
//! Nearly all requests have all keys in one slot that this node owns and that is not being moved. These need no further
//! check ([`is_settled`]). All others are [placed](Dispatch::place).

use super::dispatch::Dispatch;
use crate::command::request::Request;
use crate::command::request::context::{Again, Flow};
use crate::command::request::errors::CommandError;
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{Flags, Traits};
use crate::command::run::batch::refuse;
use crate::command::run::lock::Locked;
use crate::command::run::redirect;
use crate::command::run::routing::{self, WAIT, dialect};
use crate::command::service::search::spreading;
use crate::node::Thread;
use crate::session::Session;
use eagle_base::config::Config;
use eagle_cluster::route::{self, CROSS_NODE, Route};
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
pub(super) fn is_settled(
    topology: &Topology,
    config: &Config,
    session: &Session,
    request: &Request<'_>,
) -> bool {
    let is_settled = match request.only_slot() {
        Some(slot) => {
            topology.is_settled(slot)
                || !session.origin.is_routed() && !topology.is_open_in_shard(slot)
        }
        None => {
            !request.is(Traits::SEARCHES)
                && redirect::is_plainly_here(topology, config, session, request)
        }
    };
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

impl<'b> Dispatch<'_, 'b> {
    /// Decides where a request runs that is not settled. If that is not here, it is unlocked and sent away.
    #[inline(never)]
    pub fn place(&mut self, topology: &Topology, locked: Locked<'b>) -> Result<Place<'b>, Again> {
        let (batch, session, request) = (&*self.batch, &*self.session, self.request);
        if !locked.is_exclusive() && is_moving(topology, request) {
            return Err(Again::Alone);
        }
        let (locked, decision) = locked.look(batch, |view| {
            redirect::decide(topology, &batch.config, session, request, view)
        });
        if let Some(flow) = self.tries_again(decision) {
            return Ok(Place::Elsewhere(flow));
        }
        let is_here = match request.entry.command.forwarding() {
            _ if !routing::is_on(&batch.config, session) => decision == Route::Here,
            // All its slots were here a moment ago, or it would have been split.
            Forwarding::Split { .. } if decision == Route::Refused(CROSS_NODE) => {
                return Ok(Place::Elsewhere(WAIT));
            }
            Forwarding::Transaction if request.is(Traits::RUNS_QUEUE) => {
                let flow = self.exec(topology, decision);
                return Ok(flow.map_or(Place::Here(locked), Place::Elsewhere));
            }
            // WATCH inside MULTI runs here, where its handler rejects it.
            Forwarding::Transaction if session.in_multi() => true,
            Forwarding::Unlisten => true,
            _ => decision == Route::Here,
        };
        if !is_here {
            drop(locked);
            return Ok(Place::Elsewhere(self.send_away(topology, decision)));
        }
        // A search must find the client's earlier writes at other nodes, and needs the cluster's present definitions.
        if request.is(Traits::SEARCHES)
            && session.origin.is_routed()
            && (session.order.under_way() > 0 || spreading::must_wait(batch.thread, topology))
        {
            return Ok(Place::Elsewhere(WAIT));
        }
        Ok(Place::Here(locked))
    }

    /// Refuses a request that a gate has allowed only at other nodes, and that belongs here after all.
    #[cold]
    pub fn refuse_here(&mut self) -> Flow {
        let (batch, session) = (&*self.batch, &mut *self.session);
        let error = CommandError::quoting(&[session.refusal_here.as_deref().unwrap_or_default()]);
        if routing::awaits_promotion(&batch.thread.node, &error) {
            return WAIT;
        }
        refuse(batch, session, self.out, Some(self.request.entry), &error);
        Flow::Done
    }

    /// Sends a script that declares no keys to the owner of `slot`, which one of its calls needs.
    #[cold]
    pub fn send_to_owner(&mut self, slot: u16) -> Flow {
        let topology = self.batch.thread.topology(self.cluster());
        match route::towards(&topology, slot) {
            // The slot has moved here meanwhile.
            Route::Here => WAIT,
            there => self.send_away(&topology, there),
        }
    }

    /// Forwards a request to its node, or replies a redirection, or why it runs nowhere.
    fn send_away(&mut self, topology: &Topology, decision: Route) -> Flow {
        let sent = match routing::is_on(&self.batch.config, self.session) {
            true => self.forward(topology, decision),
            false => Err(self.redirection(topology, decision)),
        };
        sent.unwrap_or_else(|error| self.refuse(&error))
    }

    pub fn redirection(&self, topology: &Topology, decision: Route) -> CommandError {
        redirect::refusal(self.batch.thread, &self.session.info, topology, decision)
    }
}
