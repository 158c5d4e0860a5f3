//! Flows whose reply comes later: awaiting that reply, and changing it.

use crate::command::request::blocking::Blocked;
use crate::command::request::context::{Flow, Hold};
use crate::node::Node;
use crate::session::ClientInfo;
use bytes::Bytes;
use eagle_cluster::proxy::is_outage;
use eagle_core::resp::Writer;
use std::pin::Pin;
use std::sync::Arc;

pub(super) type Pending = Pin<Box<dyn Future<Output = Bytes>>>;

/// The reply of a command that has run with the writer `out`, or why it must run again.
pub(super) fn reply_of(flow: Flow, out: &mut Writer) -> Result<Pending, Hold> {
    Ok(match flow {
        Flow::Done => Box::pin(std::future::ready(out.take())),
        Flow::Forwarded(reply) => reply,
        Flow::Later(reply) => Box::pin(async { reply.await.into() }),
        Flow::Blocked(blocked) => Box::pin(async { blocked.answer().await.reply.into() }),
        Flow::Replica(_) => unreachable!("only SYNC and PSYNC make replicas"),
        Flow::Paused(hold) => return Err(hold),
    })
}

pub(super) async fn in_turn(replies: Vec<Pending>) -> Vec<Bytes> {
    let mut done = Vec::with_capacity(replies.len());
    for reply in replies {
        done.push(reply.await);
    }
    done
}

/// Shows `change` the reply when it has come. If that returns another, the client gets this one.
pub(super) fn changed(flow: Flow, change: impl FnOnce(&[u8]) -> Option<Vec<u8>> + 'static) -> Flow {
    match flow {
        Flow::Forwarded(reply) => Flow::Forwarded(Box::pin(async {
            let reply = reply.await;
            change(&reply).map_or(reply, Bytes::from)
        })),
        Flow::Later(reply) => Flow::Later(Box::pin(async {
            let reply = reply.await;
            change(&reply).unwrap_or(reply)
        })),
        Flow::Blocked(blocked) => Flow::Blocked(Box::new(Blocked::elsewhere(async {
            let mut answer = blocked.answer().await;
            answer.reply = change(&answer.reply).unwrap_or(answer.reply);
            answer
        }))),
        other => other,
    }
}

/// Makes the client's later commands wait for the reply, if the request `may_repeat`. So does a multi-key write: if its keys
/// are half migrated, it is sent again, and must not overwrite a later command's changes.
pub(super) fn alone_if(may_repeat: bool, flow: Flow) -> Flow {
    match flow {
        Flow::Forwarded(reply) if may_repeat => {
            Flow::Later(Box::pin(async { reply.await.to_vec() }))
        }
        other => other,
    }
}

/// Closes the connection of a client that sees a standalone Redis if the node with its keys is lost. Client libraries
/// handle that like a server restart, but do not understand cluster errors.
pub(in crate::command) fn hung_up_if_lost(
    node: &Arc<Node>,
    client: &Arc<ClientInfo>,
    flow: Flow,
) -> Flow {
    let (node, client) = (node.clone(), client.clone());
    changed(flow, move |reply| {
        is_outage(reply).then(|| {
            node.clients.registry.end(&client);
            Vec::new()
        })
    })
}

/// The flow of a command whose reply the client does not want.
pub(in crate::command) fn silenced(flow: Flow) -> Flow {
    match flow {
        Flow::Blocked(blocked) => Flow::Blocked(Box::new(blocked.silenced())),
        other => changed(other, |_| Some(Vec::new())),
    }
}
