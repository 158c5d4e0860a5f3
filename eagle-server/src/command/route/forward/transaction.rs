//! Transactions on keys of another node.
//!
//! Commands are queued here, with the checks of any queued command. All keys of a transaction must be at one node; the
//! command that breaks this is refused, not only EXEC. A keyless command may be part of a forwarded transaction only if
//! it concerns neither the connection nor the node.
//!
//! EXEC sends the transaction as one request, MULTI to EXEC, over the pooled connection. If the node refuses a command
//! because the slot has moved, it has run nothing, and the whole transaction follows the redirection.
//!
//! WATCH is remembered by a node for one connection. So the first WATCH of a key elsewhere takes a [link](eagle_cluster::proxy::Link), which EXEC
//! then uses as well; DISCARD, UNWATCH and the end of the client close it. All watched keys are at the node where the
//! transaction will run. A watched key whose slot moves counts as changed, and EXEC replies null.

use super::lane::{ForwardTarget, Lane, NO_ADDRESS};
use super::owner::{dialect_of_script, keep_script};
use super::watch::{Watched, watched_apart};
use crate::command::request::Request;
use crate::command::request::context::Flow;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::namespace;
use crate::command::request::permission;
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::table::{Entry, table};
use crate::command::run::batch::Batch;
use crate::command::run::routing::{dialect, watched_elsewhere};
use crate::node::Node;
use crate::session::Session;
use bytes::Bytes;
use eagle_cluster::proxy::{ForwardedRequest, encode, encode_transaction};
use eagle_cluster::route::{CROSS_NODE_TRANSACTION, Route, TRY_AGAIN};
use eagle_cluster::{Namespace, Topology};
use eagle_core::resp::Protocol;

/// The connection of the WATCH was opened before the script was queued, so not as the client's user.
const SCRIPT_BEHIND_WATCH: CommandError = CommandError::new(
    "ERR cluster-routing proxy: a script of a user with restricted permissions is not forwarded in a transaction that watches \
     keys",
);

/// Whether a request may be queued, in proxy mode.
pub(in crate::command) fn queue(
    session: &mut Session,
    request: &Request<'_>,
    topology: &Topology,
    decision: Route,
) -> Result<(), CommandError> {
    let entry = request.entry;
    let home = namespace::home(session.namespace(), entry);
    let slot = request.first_slot().or(home);
    match decision {
        // EXEC routes the transaction again.
        Route::Refused(TRY_AGAIN) => {}
        Route::Refused(error) => return Err(CommandError::new(error)),
        _ => {}
    }
    let target = ForwardTarget::of(topology, decision);
    if target.is_none() && matches!(decision, Route::Moved(..) | Route::Ask(..)) {
        return Err(NO_ADDRESS);
    }
    let Some(multi) = &session.multi else {
        return Ok(());
    };
    if let (Some(slot), Some(of_all)) = (slot, multi.slot)
        && topology.owner(slot) != topology.owner(of_all)
    {
        return Err(CommandError::new(CROSS_NODE_TRANSACTION));
    }
    let watched = watched_elsewhere(session);
    if let Some(slot) = slot {
        // If a watched slot itself has moved meanwhile, EXEC says that the key has changed.
        let is_apart = match (&target, watched) {
            (Some(target), Some(watched)) => {
                !watched.leads_to(&target.host, target.port) && !watched.covers(slot)
            }
            (None, Some(watched)) => !watched.covers(slot),
            (Some(_), None) => {
                !session.watched.is_empty() && !session.watched.slots().any(|own| own == slot)
            }
            (None, None) => false,
        };
        if is_apart {
            return Err(watched_apart(session));
        }
    }
    if let Some(target) = &target {
        travels(session, request, target)?;
        // The first command for another node also checks those queued before it. EXEC checks all again.
        if multi.elsewhere.is_none() {
            let queue = multi.commands();
            for (id, argv) in queue.commands(&queue.words()) {
                let earlier = Request::with_key(&table().entries()[id], argv, None);
                travels(session, &earlier, target)?;
            }
        }
    } else if slot.is_none()
        && let Some(at) = multi
            .elsewhere
            .as_deref()
            .or(watched.map(|_| "another node"))
    {
        keyless(entry, at)?;
    }
    let elsewhere = target.map(|target| target.name());
    if let Some(multi) = &mut session.multi {
        multi.slot = multi.slot.or(slot);
        multi.elsewhere = elsewhere.or(multi.elsewhere.take());
    }
    Ok(())
}

/// Whether a command without keys may be part of a transaction elsewhere.
fn keyless(entry: &Entry, at: &str) -> Result<(), CommandError> {
    // Of the commands about transactions only UNWATCH is queued. It does nothing there: EXEC forgets the watched keys.
    if let Forwarding::Anywhere | Forwarding::Transaction = entry.command.forwarding() {
        return Ok(());
    }
    Err(CommandError::owned(format!(
        "ERR cluster-routing proxy: '{}' has no key and cannot be part of a transaction that runs at another node ({at})",
        entry.full_name
    )))
}

/// Whether a command may be part of a transaction at `target`.
fn travels(
    session: &Session,
    request: &Request<'_>,
    target: &ForwardTarget,
) -> Result<(), CommandError> {
    let entry = request.entry;
    let is_at_home = namespace::home(session.namespace(), entry).is_some();
    if request.first_slot().is_none() && !is_at_home {
        // A script without keys as well: it would see the other node's keys.
        return keyless(entry, &target.name());
    }
    match entry.command.forwarding() {
        Forwarding::Listen | Forwarding::Unlisten | Forwarding::Redirect | Forwarding::Errand => {
            let when = "in a transaction: run it outside of one";
            return Err(not_forwarded(entry, when));
        }
        _ => {}
    }
    Ok(())
}

/// The error for a command that cannot be forwarded: when, and what to do.
fn not_forwarded(entry: &Entry, when: &str) -> CommandError {
    CommandError::owned(format!(
        "ERR cluster-routing proxy: '{}' is not forwarded {when}",
        entry.full_name
    ))
}

/// The result of routing an EXEC.
pub(in crate::command) enum ExecOutcome {
    /// It runs here.
    Here,
    /// It runs elsewhere.
    Elsewhere(Flow),
    /// EXEC cannot be sent yet; try it again later.
    Wait,
    /// A watched key has changed.
    Changed,
    Refused(CommandError),
}

/// Sends the client's transaction to where its keys are, unless that is here.
pub(in crate::command) fn exec(
    batch: &Batch<'_>,
    session: &mut Session,
    protocol: Protocol,
    request: &Request<'_>,
    topology: &Topology,
    decision: Route,
) -> ExecOutcome {
    let Some(multi) = session.multi.as_ref().filter(|multi| !multi.aborted) else {
        return ExecOutcome::Here;
    };
    if let Route::Refused(error) = decision {
        return ExecOutcome::Refused(CommandError::new(error));
    }
    let target = ForwardTarget::of(topology, decision);
    if target.is_none() && decision != Route::Here {
        return ExecOutcome::Refused(NO_ADDRESS);
    }
    match (&target, watched_elsewhere(session)) {
        (None, None) => return ExecOutcome::Here,
        // The slot has moved since a key of it was watched.
        (Some(_), None) if !session.watched.is_empty() => return ExecOutcome::Changed,
        (None, Some(_)) if multi.slot.is_some() => return ExecOutcome::Changed,
        (Some(target), Some(watched)) if !watched.leads_to(&target.host, target.port) => {
            return ExecOutcome::Changed;
        }
        (_, Some(watched)) if watched.has_moved() => return ExecOutcome::Changed,
        _ => {}
    }
    let queue = request.commands();
    match may_be_sent(batch, session, queue, target.as_ref()) {
        Ok(()) => send(batch, session, protocol, queue, topology, target),
        Err(error) => ExecOutcome::Refused(errors::exec_aborted(&error)),
    }
}

/// Whether all commands of a transaction may go to `target`, or else to the node at which keys are watched.
fn may_be_sent(
    batch: &Batch<'_>,
    session: &Session,
    queue: &[Request<'_>],
    target: Option<&ForwardTarget>,
) -> Result<(), CommandError> {
    for queued in queue {
        match target {
            Some(target) => travels(session, queued, target)?,
            None => keyless(queued.entry, "another node")?,
        }
        permission::check(session, &batch.config, queued.entry, queued.argv)
            .map_err(permission::refusal_in_exec)?;
    }
    Ok(())
}

/// Sends a transaction as one request: on the connection that watches, or else on the pooled one to `target`.
fn send(
    batch: &Batch<'_>,
    session: &mut Session,
    protocol: Protocol,
    queue: &[Request<'_>],
    topology: &Topology,
    target: Option<ForwardTarget>,
) -> ExecOutcome {
    let node = &batch.thread.node;
    queue
        .iter()
        .for_each(|queued| keep_script(batch.thread, queued));
    let encoded = |queued| command(node, session.namespace(), queued);
    let commands: Vec<Bytes> = queue.iter().map(encoded).collect();
    let bytes = encode_transaction(&commands);
    let is_read = queue.iter().all(|queued| queued.entry.has(Flags::READONLY));
    let runs_script = queue.iter().any(|queued| queued.entry.runs_script());
    let usual = dialect(session, protocol);
    let dialect = match dialect_of_script(session, protocol, runs_script) {
        Ok(dialect) => dialect,
        Err(error) => return ExecOutcome::Refused(errors::exec_aborted(&error)),
    };
    let Some(watched) = watched_elsewhere(session).cloned() else {
        let Some(target) = target else {
            return ExecOutcome::Here;
        };
        if session.order.must_wait(topology.routes(), dialect) {
            return ExecOutcome::Wait;
        }
        let lane = Lane {
            peer: target.peer(),
            asking: target.asking,
            dialect,
            routes: topology.routes(),
        };
        let shape = |request: ForwardedRequest| request.transaction(commands.len());
        let flow = lane.send(batch, session, bytes, is_read, shape);
        if let Flow::Paused { .. } = flow {
            return ExecOutcome::Wait;
        }
        session.discard(&node.watch, node.keyspace.watchers());
        return ExecOutcome::Elsewhere(flow);
    };
    if dialect != usual {
        return ExecOutcome::Refused(errors::exec_aborted(&SCRIPT_BEHIND_WATCH));
    }
    if session.order.under_way() > 0 {
        return ExecOutcome::Wait;
    }
    batch.thread.stats.forwards.add(1);
    if let Some(target) = target.as_ref().filter(|_| !is_read) {
        session.order.note_write_at(target.peer());
    }
    let asking = target.is_some_and(|target| target.asking);
    let sent = Watched::new(batch, watched, dialect);
    session.discard(&node.watch, node.keyspace.watchers());
    let answers = commands.len() + 2;
    ExecOutcome::Elsewhere(Flow::Later(Box::pin(async move {
        sent.exec(bytes, answers, asking).await.into()
    })))
}

/// Encodes a queued command. EVALSHA of a script that this node knows becomes EVAL: the other node could not load the
/// script in the middle of a transaction.
fn command(node: &Node, lives_in: Option<Namespace>, queued: &Request<'_>) -> Bytes {
    let (entry, mut words) = (queued.entry, queued.argv.to_vec());
    let is_by_sha = queued.is(Traits::SCRIPT_BY_SHA);
    let named = is_by_sha
        .then(|| node.scripts.sources.named(words[1]))
        .flatten();
    if let Some((_, source)) = &named {
        words[0] = match entry.has(Flags::READONLY) {
            true => b"EVAL_RO",
            false => b"EVAL",
        };
        words[1] = source.body();
    }
    encode(&namespace::said(lives_in, entry, &words))
}
