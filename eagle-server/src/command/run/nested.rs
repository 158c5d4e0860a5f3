//! Running commands inside another one: those of a transaction, of a script, and of ARCHIVE APPLY.
//!
//! Two rules make such a [compound request](Compound) happen whole or not at all:
//!
//! 1. It reads the node's gates and its user's rules once, under its locks. Only its own commands change them for it.
//! 2. A refusal that Redis would not make [aborts](Context::abort) it. Any other error undoes only its command, as in Redis.

use super::gates;
use super::invoke::invoke_within;
use super::script_time;
use crate::command::request::Request;
use crate::command::request::compound::Compound;
use crate::command::request::context::{Context, Flow, reply_error};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Flags, Traits};
use crate::command::service::evict::can_evict;
use crate::node::Node;
use crate::session::Rights;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    Transaction,
    Script,
    Archive,
}

/// Lets `work` [call] commands. If this fails, the handler must return the error, so that their changes are undone.
pub(super) fn enclose<'a, T>(
    cx: &mut Context<'a>,
    caller: Caller,
    work: impl FnOnce(&mut Context<'a>) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let is_outermost = cx.compound.is_none();
    if is_outermost {
        cx.compound = Some(present_state(cx));
        cx.session.fixed_rights = Some(Rights::of(&cx.session.user));
    }
    let (db, stream) = (cx.db(), cx.stream.mark());
    let outer = (cx.entry, cx.may_block, cx.session.in_exec);
    cx.may_block = false;
    cx.session.in_exec |= caller != Caller::Script;
    let steps = cx.view.begin_steps();
    let outer_steps = std::mem::replace(&mut state(cx).steps, steps);

    let outcome = work(cx);

    state(cx).steps = outer_steps;
    (cx.entry, cx.may_block, cx.session.in_exec) = outer;
    let outcome = state(cx).aborted.clone().map_or(outcome, Err);
    let is_undone = outcome.is_err() || cx.again.is_some();
    if is_undone {
        cx.stream.rewind(&stream);
    }
    if cx.db() != db && (is_undone || caller != Caller::Transaction) {
        cx.session.select(db);
    }
    if is_outermost {
        if !is_undone {
            script_time::record(cx.node, state(cx));
        }
        (cx.compound, cx.session.fixed_rights) = (None, None);
        note_peak(cx);
    }
    outcome
}

/// Lets `used_memory_peak` show the room that a large request has taken. The commit frees much of it, before any sample sees it.
#[inline]
fn note_peak(cx: &Context<'_>) {
    const NOTED_BYTES_MIN: u64 = 64 << 10;
    let taken = cx.view.taken_bytes();
    if taken >= NOTED_BYTES_MIN {
        cx.node
            .stats
            .used_peak
            .note(cx.node.bounded_bytes() + taken);
    }
}

#[inline]
pub(super) fn state<'c>(cx: &'c mut Context<'_>) -> &'c mut Compound {
    cx.compound.as_mut().expect("the caller is enclosed")
}

fn present_state(cx: &Context<'_>) -> Compound {
    let (node, config) = (cx.node, &**cx.config);
    let open = Compound {
        topology_version: topology_version(node),
        ..Compound::default()
    };
    if cx.origin().has_run_before() {
        return open;
    }
    Compound {
        closed: gates::closed(node, config),
        // Not while keys can be evicted: the gate has made room, other threads have written since, and eviction goes on.
        lacks_memory: config.memory.maxmemory != 0
            && node.bounded_bytes() > config.memory.maxmemory
            && !node.ignores_maxmemory(config)
            && !can_evict(node, config),
        ..open
    }
}

#[inline]
pub(super) fn topology_version(node: &Node) -> Option<u64> {
    Some(node.cluster.as_deref()?.shared_topology().version())
}

/// The error of a gate that was closed for `request` when the compound request began.
#[inline]
pub(super) fn refusal(cx: &Context<'_>, request: &Request<'_>) -> Option<CommandError> {
    gates::refusal(&cx.compound.as_ref()?.closed, &cx.config, request).cloned()
}

/// Runs one command, and writes its reply.
#[inline]
pub(super) fn call(cx: &mut Context<'_>, caller: Caller, request: &Request<'_>) {
    let was_in_script = cx.session.in_script;
    // Each command has its secrets at other positions.
    let redacted = cx.session.take_redacted();
    cx.entry = request.entry;
    cx.session.in_script = caller == Caller::Script;
    let flow = match changes_more_than_keys(request) {
        true => call_irreversible(cx, request),
        false => invoke_within(cx, request),
    };
    if let Flow::Later(_) | Flow::Forwarded(_) = flow {
        let error = CommandError::new(match caller {
            Caller::Script => "ERR This Redis command is not allowed from script",
            _ => "ERR Command not allowed inside a transaction",
        });
        reply_error(cx.thread, cx.out, &error);
    }
    cx.session.take_redacted();
    cx.session.put_redacted(redacted);
    cx.session.in_script = was_in_script;
    if let Some(compound) = &mut cx.compound {
        cx.view.end_step(&mut compound.steps);
    }
}

/// Whether a command may change settings, libraries, indexes or another server.
#[inline]
fn changes_more_than_keys(request: &Request<'_>) -> bool {
    let entry = request.entry;
    !entry.is(Traits::OF_VALUES)
        && (entry.has(Flags::ADMIN)
            || entry.is(Traits::SENDS_KEYS)
            || entry.has(Flags::WRITE) && !request.has_keys())
}

/// Later commands get the gates and rules that this one changes, but not those that other clients have changed before it.
#[cold]
fn call_irreversible(cx: &mut Context<'_>, request: &Request<'_>) -> Flow {
    let look = |cx: &mut Context<'_>| {
        cx.config = cx.thread.config();
        (present_state(cx), Rights::of(&cx.session.user))
    };
    let before = request.has(Flags::ADMIN).then(|| look(cx));
    let flow = invoke_within(cx, request);
    state(cx).is_irreversible = true;
    if let Some((before, old_rights)) = before {
        let (after, rights) = look(cx);
        if after.closed != before.closed {
            state(cx).closed = after.closed;
        }
        state(cx).lacks_memory &= after.lacks_memory;
        if rights != old_rights {
            cx.session.fixed_rights = Some(rights);
        }
    }
    flow
}
