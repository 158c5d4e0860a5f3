//! Running the queue of a transaction, inside the view of its EXEC.

use super::full_pool;
use super::invoke::invoke_within;
use crate::command::request::Request;
use crate::command::request::context::{Again, Context, Flow, reply_error};
use crate::command::request::errors::CommandError;
use crate::command::request::permission;
use crate::command::request::spec::Flags;
use crate::session::Multi;
use eagle_acl::DenialContext;
use eagle_core::store::{HashedKey, View};

/// Runs a transaction, and ends it and the client's watches. If it is undone to run again, both stay for the next
/// EXEC.
pub(in crate::command) fn run_transaction(cx: &mut Context<'_>, multi: Multi) {
    if !super::linked_keys::lock_for_queue(cx) {
        (cx.session.multi, cx.again) = (Some(multi), Some(Again::WithAll));
        return;
    }
    let (node, db, stream) = (cx.node, cx.session.db, cx.stream.mark());
    let queue = std::mem::take(&mut cx.queue);
    if !full_pool::may_repeat(queue) {
        cx.session.discard(&node.watch, node.keyspace.watchers());
        return run_queue(cx, queue, View::know);
    }
    cx.session.exec_may_repeat = true;
    run_queue(cx, queue, View::know);
    cx.session.exec_may_repeat = false;
    if cx.again.is_some() {
        cx.stream.rewind(&stream);
        cx.session.select(db);
        cx.session.multi = Some(multi);
    } else {
        cx.session.discard(&node.watch, node.keyspace.watchers());
    }
}

/// A command that fails undoes only itself, as in Redis. `know` gives the view a key that is hashed already.
pub(in crate::command) fn run_queue<'a, 'r>(
    cx: &mut Context<'a>,
    queue: &[Request<'r>],
    know: impl Fn(&mut View<'a>, HashedKey<'r>),
) {
    cx.out.array(queue.len());
    let exec = cx.entry;
    cx.session.in_exec = true;
    if cx.node.cluster.is_some() {
        cx.session.exec_slot = queue.iter().find_map(Request::first_slot);
    }
    let may_block = std::mem::replace(&mut cx.may_block, false);
    for request in queue {
        let (entry, argv) = (request.entry, request.argv);
        cx.entry = entry;
        if let Err(denial) = permission::check(cx.session, &cx.config, entry, argv) {
            let context = DenialContext::Transaction;
            permission::note_denial(cx.node, cx.session, entry, argv, denial, context, cx.now_ms);
            reply_error(cx.thread, cx.out, &permission::refusal_in_exec(denial));
            continue;
        }
        // Each command has its secrets at other argument positions.
        cx.session.take_redacted();
        if let Some(key) = request.only_key() {
            know(&mut cx.view, *key);
        }
        // A command that replies later cannot do so from inside a transaction.
        if let Flow::Later(_) | Flow::Forwarded(_) = invoke_within(cx, request) {
            let error = CommandError::new("ERR Command not allowed inside a transaction");
            reply_error(cx.thread, cx.out, &error);
        }
        if cx.again.is_some() {
            break;
        }
        if entry.has(Flags::ADMIN) {
            // What CONFIG SET has changed applies to the next command.
            cx.config = cx.thread.config();
        }
    }
    cx.session.take_redacted();
    cx.session.in_exec = false;
    cx.may_block = may_block;
    cx.entry = exec;
}
