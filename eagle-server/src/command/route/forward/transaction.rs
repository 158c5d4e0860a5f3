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
use super::owner::{dialect_of_script, encode_for_owner, keep_script};
use super::watch::{Watched, watched_apart};
use crate::command::request::Request;
use crate::command::request::conditions;
use crate::command::request::context::Flow;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::namespace;
use crate::command::request::permission;
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::table::{Entry, table};
use crate::command::route::dispatch::Dispatch;
use crate::command::run::routing::{WAIT, watched_elsewhere};
use crate::node::Node;
use crate::session::Session;
use bytes::Bytes;
use eagle_cluster::Topology;
use eagle_cluster::proxy::{ForwardedRequest, encode, encode_transaction};
use eagle_cluster::route::{CROSS_NODE_TRANSACTION, Route, TRY_AGAIN};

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
    use Forwarding::{Anywhere, Owner, Split, Transaction, Wait};
    // Commands of these kinds may be part of a forwarded transaction. The only queued `Transaction` command is UNWATCH, which has no effect
    // there. An `Owner`, `Split` or `Wait` command lacks keys only if its arguments are wrong. Such a command fails on any node, and must
    // not abort the transaction.
    if let Anywhere | Transaction | Owner | Split { .. } | Wait(_) = entry.command.forwarding() {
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
            Err(CommandError::owned(format!(
                "ERR cluster-routing proxy: '{}' is not forwarded in a transaction: run it outside of one",
                entry.full_name
            )))
        }
        _ => Ok(()),
    }
}

impl Dispatch<'_, '_> {
    /// Sends the client's transaction to where its keys are; `None` if it runs here.
    pub fn exec(&mut self, topology: &Topology, decision: Route) -> Option<Flow> {
        let session = &*self.session;
        let multi = session.multi.as_ref().filter(|multi| !multi.aborted)?;
        if let Route::Refused(error) = decision {
            return Some(self.refuse(&CommandError::new(error)));
        }
        let target = ForwardTarget::of(topology, decision);
        if target.is_none() && decision != Route::Here {
            return Some(self.refuse(&NO_ADDRESS));
        }
        // Whether the slot of a watched key has moved.
        let has_changed = match (&target, watched_elsewhere(session)) {
            (None, None) => return None,
            (Some(_), None) => !session.watched.is_empty(),
            (None, Some(watched)) => multi.slot.is_some() || watched.has_moved(),
            (Some(target), Some(watched)) => {
                !watched.leads_to(&target.host, target.port) || watched.has_moved()
            }
        };
        let flow = if has_changed {
            self.out.null_array();
            Flow::Done
        } else {
            let sent = self.send_transaction(topology, target);
            sent.unwrap_or_else(|error| self.refuse(&errors::exec_aborted(&error)))
        };
        if !matches!(flow, Flow::Paused(_)) {
            self.end_transaction();
        }
        Some(flow)
    }

    /// Sends a transaction as one request: on the connection that watches, or else on the pooled one to `target`.
    fn send_transaction(
        &self,
        topology: &Topology,
        target: Option<ForwardTarget>,
    ) -> Result<Flow, CommandError> {
        let (batch, session, queue) = (&*self.batch, &*self.session, self.request.commands());
        let (tested, queue) = conditions::split(self.request.argv, queue);
        conditions::check_access(session, self.request.entry, tested)?;
        for queued in queue {
            match &target {
                Some(target) => travels(session, queued, target)?,
                None => keyless(queued.entry, "another node")?,
            }
            permission::check(session, &batch.config, queued.entry, queued.argv)
                .map_err(permission::refusal_in_exec)?;
        }
        for queued in queue {
            keep_script(batch.thread, queued);
        }
        let encoded = |queued| command(&batch.thread.node, session, queued);
        let commands: Vec<Bytes> = queue.iter().map(encoded).collect::<Result<_, _>>()?;
        let bytes = match self.request.argv {
            [_] => encode_transaction(&commands),
            exec => [&[encode(&[b"MULTI"])], &commands[..], &[encode(exec)]]
                .concat()
                .concat()
                .into(),
        };
        let is_read = queue.iter().all(|queued| queued.entry.has(Flags::READONLY));
        let runs_script = queue.iter().any(|queued| queued.entry.runs_script());
        let dialect = dialect_of_script(session, self.dialect(), runs_script)?;
        let asking = target.as_ref().is_some_and(|target| target.asking);
        let Some(watched) = watched_elsewhere(session).cloned() else {
            let target = target.ok_or(NO_ADDRESS)?;
            if session.order.must_wait(topology.routes(), dialect) {
                return Ok(WAIT);
            }
            let lane = Lane::new(topology, target.peer(), dialect);
            let shape = |sent: ForwardedRequest| sent.transaction(commands.len()).asking(asking);
            return Ok(lane.send(batch, session, bytes, is_read, shape));
        };
        if dialect != self.dialect() {
            return Err(SCRIPT_BEHIND_WATCH);
        }
        if session.order.under_way() > 0 {
            return Ok(WAIT);
        }
        if let Some(target) = target.filter(|_| !is_read) {
            session.order.note_write_at(target.peer());
        }
        let (sent, answers) = (Watched::new(batch, watched, dialect), commands.len() + 2);
        Ok(Flow::Later(Box::pin(async move {
            sent.exec(bytes, answers, asking).await.into()
        })))
    }
}

/// Encodes a queued command. EVALSHA of a script that this node knows becomes EVAL: the other node could not load the
/// script in the middle of a transaction.
fn command(node: &Node, session: &Session, queued: &Request<'_>) -> Result<Bytes, CommandError> {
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
    encode_for_owner(session, entry, &words)
}
