//! The end of all waits when this node becomes a replica: it takes no writes any more, and has no replicas that
//! acknowledge them, so nothing else would end them.

use super::{Task, fail};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::Flags;
use crate::node::{Node, Thread};
use crate::session::{ClientInfo, WaitEnd, Waiter};
use eagle_cluster::Entrance;
use eagle_cluster::route::{self, Route};
use eagle_core::store::key_slot;
use std::sync::atomic::Ordering::Relaxed;

const FORCED: CommandError = CommandError::new(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);

/// Ends all waits and their connections. Clients that CLIENT PAUSE holds go on waiting, as in Redis.
pub fn disconnect_all(node: &Node) {
    for client in node.clients.registry.all() {
        client.end_wait(WaitEnd::RoleChanged);
    }
    let redirects_in_cluster = node.dialect().keeps_blocked_readers;
    for waiter in node.clients.blocked.all() {
        // Who waits at another node has no keys here.
        if waiter.keys().is_empty() {
            continue;
        }
        if reads_from_replicas(&waiter) && (node.cluster.is_none() || redirects_in_cluster) {
            continue;
        }
        let moved = || moved(node, &waiter).filter(|_| redirects_in_cluster);
        match redirection(node, &waiter.client).or_else(moved) {
            Some(error) => fail(node, &waiter, &error, false),
            None => fail(node, &waiter, &FORCED, true),
        };
    }
}

/// Whether a blocked client only reads, and has agreed to read from a replica.
pub(in crate::command) fn reads_from_replicas(waiter: &Waiter) -> bool {
    let task = waiter.task.downcast_ref::<Task>();
    task.is_some_and(|task| !task.entry.has(Flags::WRITE)) && waiter.client.readonly.load(Relaxed)
}

/// The redirection of a blocked client to the node that owns its slot.
fn moved(node: &Node, waiter: &Waiter) -> Option<CommandError> {
    let (topology, slot) = (
        node.cluster.as_ref()?.topology(),
        key_slot(waiter.keys().first()?),
    );
    let client = Entrance {
        has_tls: waiter.client.is_tls,
        local: waiter.client.laddr.parse().ok(),
    };
    let route = Route::Moved(slot, topology.owner(slot)?);
    route::redirection(&topology, route, client).map(CommandError::owned)
}

/// The error that names this replica's primary, if the client follows such errors (CLIENT CAPA REDIRECT). A cluster has
/// redirections of its own.
pub fn redirection(node: &Node, client: &ClientInfo) -> Option<CommandError> {
    if !client.takes_redirects.load(Relaxed) || node.cluster.is_some() {
        return None;
    }
    let primary = &node.replication.following.link()?.primary;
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
    thread.node.stats.errors.record(error.code());
    Some(format!("-{}\r\n", error.text()).into_bytes())
}
