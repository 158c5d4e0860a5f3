//! Changing what becomes of a reply that comes later.

use crate::command::request::blocking::Blocked;
use crate::command::request::context::Flow;
use crate::node::Node;
use crate::session::ClientInfo;
use bytes::Bytes;
use eagle_cluster::proxy::is_outage;
use std::sync::Arc;

/// Has the client's later commands wait for the reply of this one, which writes several keys. Those may be half moved, so
/// that it has to be sent again, and must not change then what a later one has written.
pub(super) fn alone(flow: Flow) -> Flow {
    match flow {
        Flow::Forwarded(reply) => Flow::Later(Box::pin(async { reply.await.to_vec() })),
        other => other,
    }
}

/// The flow of a command of a client that knows one Redis. If the node that has its keys is lost its connection ends, as with a
/// server that is restarted: libraries know what to do then, and know no errors of clusters.
pub(in crate::command) fn hung_up_if_lost(
    node: &Arc<Node>,
    client: &Arc<ClientInfo>,
    flow: Flow,
) -> Flow {
    let (node, client) = (node.clone(), client.clone());
    let hang_up = move |reply: &[u8]| {
        let is_lost = is_outage(reply);
        if is_lost {
            node.clients.end(&client);
        }
        is_lost
    };
    match flow {
        Flow::Forwarded(reply) => Flow::Forwarded(Box::pin(async move {
            let reply = reply.await;
            match hang_up(&reply) {
                true => Bytes::new(),
                false => reply,
            }
        })),
        Flow::Later(reply) => Flow::Later(Box::pin(async move {
            let reply = reply.await;
            match hang_up(&reply) {
                true => Vec::new(),
                false => reply,
            }
        })),
        Flow::Blocked(blocked) => Flow::Blocked(Box::new(Blocked::elsewhere(async move {
            let mut answer = blocked.answer().await;
            if hang_up(&answer.reply) {
                answer.reply.clear();
            }
            answer
        }))),
        other => other,
    }
}

/// The flow of a command whose reply the client does not want.
pub(in crate::command) fn silenced(flow: Flow) -> Flow {
    match flow {
        Flow::Forwarded(reply) => Flow::Forwarded(Box::pin(async {
            reply.await;
            Bytes::new()
        })),
        Flow::Later(reply) => Flow::Later(Box::pin(async {
            reply.await;
            Vec::new()
        })),
        Flow::Blocked(blocked) => Flow::Blocked(Box::new(blocked.silenced())),
        other => other,
    }
}
