//! The end of all waits when this node becomes a replica: it takes no writes any more, and has no replicas that
//! acknowledge them, so nothing else would end them.

use super::{Task, fail};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::Flags;
use crate::node::{Node, Thread};
use crate::session::{ClientInfo, WaitEnd};
use std::sync::atomic::Ordering::Relaxed;

const FORCED: CommandError = CommandError::new(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);

/// Ends all waits and their connections. Clients that CLIENT PAUSE holds go on waiting, as in Redis.
pub fn disconnect_all(node: &Node) {
    for client in node.clients.all() {
        client.end_wait(WaitEnd::RoleChanged);
    }
    for waiter in node.blocked.all() {
        // Who waits at another node has no keys here.
        if waiter.keys().is_empty() {
            continue;
        }
        let task = waiter.task.downcast_ref::<Task>();
        let only_reads = task.is_some_and(|task| !task.entry.has(Flags::WRITE));
        if only_reads && node.cluster.is_none() && waiter.client.readonly.load(Relaxed) {
            // It has agreed to read from a replica.
            continue;
        }
        match redirection(node, &waiter.client) {
            Some(error) => fail(node, &waiter, &error, false),
            None => fail(node, &waiter, &FORCED, true),
        };
    }
}

/// The error that names this replica's primary, if the client follows such errors (CLIENT CAPA REDIRECT). A cluster has
/// redirections of its own.
pub fn redirection(node: &Node, client: &ClientInfo) -> Option<CommandError> {
    if !client.takes_redirects.load(Relaxed) || node.cluster.is_some() {
        return None;
    }
    let primary = &node.following.link()?.primary;
    Some(CommandError::owned(format!(
        "REDIRECT {}:{}",
        primary.host, primary.port
    )))
}

/// The reply to a WAIT that was ended early, if that is an error.
pub fn wait_refusal(thread: &Thread, client: &ClientInfo, why: WaitEnd) -> Option<Vec<u8>> {
    let error = match why {
        WaitEnd::TimedOut => return None,
        WaitEnd::Unblocked => errors::UNBLOCKED,
        WaitEnd::RoleChanged => {
            client.end_after_reply();
            FORCED
        }
    };
    thread.stats.error_replies.add(1);
    thread.node.errors.record(error.code());
    Some(format!("-{}\r\n", error.text()).into_bytes())
}
