//! SCRIPT KILL and FUNCTION KILL, for a client to which the cluster is one server: the slow script may run at any node.
//!
//! All nodes are asked at once, on dedicated connections: a pooled connection may be the one that waits for the script.
//! The command succeeds if any node has killed a script.

use super::lane::{ForwardTarget, SHUTTING_DOWN, links_max};
use crate::command::request::context::Flow;
use crate::command::route::dispatch::Dispatch;
use crate::command::run::routing::sees_one_server;
use crate::command::service::shards::{Call, patience};
use crate::node::Thread;
use bytes::Bytes;
use eagle_cluster::proxy::{Dialect, encode, failure};
use eagle_cluster::route::Route;
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::time::Duration;
use tokio::time::Instant;

impl Dispatch<'_, '_> {
    /// Kills a slow script at another node; `None` if a script is slow here, or there is no other node to ask.
    pub fn kill(&self) -> Option<Flow> {
        let (batch, session) = (&*self.batch, &*self.session);
        let (node, topology) = (&batch.thread.node, self.cluster().topology());
        // The local script may be blocking this very thread, which then must not wait for other nodes.
        if node.scripts.running.is_busy() || !sees_one_server(&batch.config, session, &topology) {
            return None;
        }
        let nodes = match session.namespace() {
            // The scripts of a namespace run at the owner of its slot.
            Some(own) => topology.owner(own.slot()).into_iter().collect(),
            None => topology.serving(),
        };
        let others = nodes.iter().filter(|node| **node != topology.myself());
        let targets: Vec<ForwardTarget> = others
            .filter_map(|node| ForwardTarget::of(&topology, Route::Moved(0, *node)))
            .collect();
        if targets.is_empty() {
            return None;
        }
        // A busy node refuses SELECT.
        let dialect = Dialect {
            db: 0,
            ..self.dialect()
        };
        let request = encode(self.request.argv);
        let asked = targets.into_iter().map(|target| {
            let (thread, request) = (batch.thread.clone(), request.clone());
            // A task of its own goes on if another node is faster.
            tokio::task::spawn_local(async move { ask(&thread, &target, dialect, request).await })
        });
        let mut replies: FuturesUnordered<_> = asked.collect();
        Some(Flow::Later(Box::pin(async move {
            let mut best = None;
            while let Some(Ok(reply)) = replies.next().await {
                if !reply.starts_with(b"-") {
                    return reply.into();
                }
                // Prefer any other error to NOTBUSY, which says nothing about the other nodes.
                if best.is_none() || !reply.starts_with(NOT_BUSY) {
                    best = Some(reply);
                }
            }
            best.map_or_else(|| SHUTTING_DOWN.to_vec(), Vec::from)
        })))
    }
}

const NOT_BUSY: &[u8] = b"-NOTBUSY";

/// The reply of one node.
async fn ask(thread: &Thread, target: &ForwardTarget, dialect: Dialect, request: Bytes) -> Bytes {
    let config = thread.node.config.snapshot();
    // A node whose script has just begun answers only once the script is slow. Assume it has our threshold.
    let threshold = Duration::from_millis(config.process.busy_reply_threshold.min(u32::MAX.into()));
    let until = Instant::now() + patience(thread);
    let call = Call {
        in_use_max: links_max(thread),
        ends_by: until + threshold,
        // If the request ran later, it might kill another script.
        is_fenced: true,
        ..Call::new(target.peer(), dialect, until)
    };
    thread.stats.forwards.add(1);
    match call.run(&thread.proxy, [request]).await {
        Ok([reply]) => reply,
        Err((fate, why)) => failure(&target.name(), fate, false, &why),
    }
}
