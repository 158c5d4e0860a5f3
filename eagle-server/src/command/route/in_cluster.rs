//! Running a command on a node of a cluster: here, on another node, or nowhere.

use super::forward;
use crate::cluster::route::{CROSS_NODE, Route};
use crate::cluster::{Cluster, Topology};
use crate::command::request::context::Flow;
use crate::command::request::context::reply_error;
use crate::command::request::errors::CommandError;
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::Flags;
use crate::command::request::table::Entry;
use crate::command::run::batch::{Batch, refuse};
use crate::command::run::execute::execute_as;
use crate::command::run::placement::{Elsewhere, Placement, Words};
use crate::command::run::plan::{Known, Plan, plan_known};
use crate::command::run::redirect;
use crate::command::run::routing::{self, WAIT};
use crate::node::Node;
use crate::session::Session;
use eagle_core::resp::Writer;
use eagle_core::store::Locks;
use std::time::Duration;

/// Runs one command, here or elsewhere, but does not serve the clients blocked on what it changes. `None` means that
/// it is done.
#[inline(never)]
pub(in crate::command) fn execute_in(
    cluster: &Cluster,
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    entry: &'static Entry,
    argv: &[&[u8]],
) -> Option<Flow> {
    if !routing::is_on(&batch.config, session) {
        return run_here(cluster, batch, session, out, entry, argv);
    }
    match forward::track(batch, session, entry, argv) {
        Err(flow) => Some(flow),
        Ok(None) => match forward::pass_on(cluster, batch, session, out.protocol(), entry, argv) {
            Some(flow) => Some(flow),
            None => execute_anywhere(cluster, batch, session, out, entry, argv),
        },
        Ok(Some(tracked)) => {
            let flow = execute_anywhere(cluster, batch, session, out, entry, argv);
            flow.map(|flow| tracked.behind(flow))
        }
    }
}

/// Runs one command of a client whose commands for other nodes are forwarded.
fn execute_anywhere(
    cluster: &Cluster,
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    entry: &'static Entry,
    argv: &[&[u8]],
) -> Option<Flow> {
    if let Some(ended) = forward::listen(batch, session, out.protocol(), entry, argv) {
        return begun(batch, session, out, entry, ended);
    }
    if let Some(flow) = forward::subscribe_to_events(batch, session, out.protocol(), entry, argv) {
        return Some(flow);
    }
    if let Some(flow) = forward::split(batch, session, out, entry, argv) {
        return Some(flow);
    }
    if let Some(flow) = forward::run_in_motion(batch, session, out.protocol(), entry, argv) {
        return Some(flow);
    }
    if let Some(flow) = forward::confirm(batch, session, out.protocol(), entry, argv) {
        return Some(flow);
    }
    if let Some(flow) = forward::kill(batch, session, out.protocol(), entry, argv) {
        return Some(flow);
    }
    if let Some(ended) = forward::whole(cluster, batch, session, out, entry, argv) {
        return begun(batch, session, out, entry, ended);
    }
    // Clients that get the message must find everything the publisher wrote before. Its earlier writes may still
    // be under way to other nodes.
    let publishes = entry.has(Flags::PUBSUB) && entry.has(Flags::MAY_REPLICATE);
    if publishes && session.order.under_way() > 0 {
        return Some(WAIT);
    }
    run_here(cluster, batch, session, out, entry, argv)
}

/// What becomes of a command that other nodes were to do: an error is the reply.
fn begun(
    batch: &Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    entry: &'static Entry,
    ended: Result<Flow, CommandError>,
) -> Option<Flow> {
    match ended {
        Ok(flow) => Some(flow),
        Err(error) => {
            refuse(batch, session, out, Some(entry), &error);
            None
        }
    }
}

/// Runs one command if its keys are here, or sends it to their node. `None` means that it is done.
pub(in crate::command) fn run_here(
    cluster: &Cluster,
    batch: &mut Batch<'_>,
    session: &mut Session,
    out: &mut Writer,
    entry: &'static Entry,
    argv: &[&[u8]],
) -> Option<Flow> {
    let before = cluster.shared_topology().version();
    let (mut plan, known) = plan_known(batch, entry, session, argv);
    if matches!(plan, Plan::LockFree) {
        let slots = || known.slots(entry, argv);
        let topology = batch.thread.topology(cluster);
        let is_open = match known.only_slot() {
            Some(slot) => topology.is_open(slot),
            None => slots().iter().any(|slot| topology.is_open(*slot)),
        };
        // In a slot that is being moved, a key may leave between the check whether it is here and the read.
        if is_open {
            plan = Plan::Slots(slots());
        } else {
            let mark = out.mark();
            let flow = execute_as(batch, session, out, entry, argv, &Plan::LockFree, &known);
            // Nothing was locked: if slots have moved meanwhile, the reply may be wrong about a key that has left.
            if cluster.shared_topology().version() == before
                || matches!(flow, Some(Flow::Forwarded(_) | Flow::Paused { .. }))
                || !entry.has(Flags::READONLY)
                || slots().is_empty()
            {
                return flow;
            }
            out.truncate(mark);
            plan = Plan::Slots(slots());
        }
    }
    match execute_as(batch, session, out, entry, argv, &plan, &known) {
        Some(Flow::Blocked(blocked)) if routing::is_on(&batch.config, session) => {
            let protocol = out.protocol();
            let followed = forward::follow(batch, session, protocol, entry, argv, *blocked);
            Some(Flow::Blocked(Box::new(followed)))
        }
        flow => flow,
    }
}

/// Decides, for the layer below, which node runs a request.
pub(in crate::command) struct Nodes;

impl Placement for Nodes {
    #[inline(never)]
    fn place<'a, 'b: 'a>(
        &self,
        topology: &Topology,
        batch: &Batch<'b>,
        session: &mut Session,
        out: &mut Writer,
        (entry, argv): Words<'_>,
        known: &Known<'a>,
        (locks, wait_max): (Locks<'a>, Duration),
    ) -> Result<Locks<'a>, Elsewhere> {
        let (thread, guard) = (batch.thread, batch.guard);
        let node: &'b Node = &thread.node;
        let mut view = node
            .keyspace
            .look_with(locks, guard, batch.now_ms, wait_max);
        if let Some(key) = known.one() {
            view.know(*key);
        }
        let decision = redirect::decide(topology, batch, session, entry, argv, &view);
        if let Some(flow) = forward::tries_again(batch, session, decision) {
            return Err(Elsewhere::Ended(Some(flow)));
        }
        let forwards = routing::is_on(&batch.config, session);
        let may_be_split = matches!(entry.command.forwarding(), Forwarding::Split { .. });
        if forwards && may_be_split && decision == Route::Refused(CROSS_NODE) {
            // All its slots were here a moment ago, or it would have been split.
            return Err(Elsewhere::Ended(Some(WAIT)));
        }
        if forwards && entry.command.name == "exec" {
            use forward::ExecOutcome;
            let ended = match forward::exec(batch, session, out.protocol(), (topology, decision)) {
                ExecOutcome::Here => return Ok(view.into_locks()),
                ExecOutcome::Elsewhere(flow) => Some(flow),
                ExecOutcome::Wait => Some(WAIT),
                ExecOutcome::Changed => {
                    session.discard(&node.watch, node.keyspace.watchers());
                    out.null_array();
                    None
                }
                ExecOutcome::Refused(error) => {
                    session.discard(&node.watch, node.keyspace.watchers());
                    reply_error(thread, out, &error);
                    None
                }
            };
            return Err(Elsewhere::Ended(ended));
        }
        if decision == Route::Here || forwards && forward::answers_here(session, entry) {
            Ok(view.into_locks())
        } else {
            Err(Elsewhere::Belongs(decision))
        }
    }

    #[inline(never)]
    fn send_away(
        &self,
        (topology, decision): (&Topology, Route),
        batch: &Batch<'_>,
        session: &mut Session,
        out: &mut Writer,
        (entry, argv): Words<'_>,
    ) -> Option<Flow> {
        let thread = batch.thread;
        let error = if routing::is_on(&batch.config, session) {
            let to = (topology, decision);
            match forward::forward(batch, session, out.protocol(), entry, argv, to) {
                Ok(flow) => return Some(flow),
                Err(error) => error,
            }
        } else {
            redirect::refusal(thread, &session.info, topology, decision)
        };
        if entry.command.name == "exec" {
            let node = &thread.node;
            session.discard(&node.watch, node.keyspace.watchers());
            reply_error(thread, out, &error);
        } else {
            refuse(batch, session, out, Some(entry), &error);
        }
        None
    }
}
