//! SCRIPT KILL and FUNCTION KILL, for a client to which the cluster is one server: the slow script may run at any node.
//!
//! All are asked at once, on connections of their own: the pooled ones may be those on which the script was sent. One that has
//! ended a script is enough.

use super::lane::{ForwardTarget, SHUTTING_DOWN};
use crate::command::request::context::Flow;
use crate::command::run::batch::Batch;
use crate::command::run::routing::{dialect, sees_one_server};
use crate::node::Thread;
use crate::session::Session;
use bytes::Bytes;
use eagle_cluster::proxy::{Dialect, Fate, encode, failure};
use eagle_cluster::route::Route;
use eagle_core::resp::Protocol;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// Ends a slow script at another node; `None` if one is slow here, or there is no other node to ask.
pub(in crate::command) fn kill(
    batch: &Batch<'_>,
    session: &Session,
    protocol: Protocol,
    argv: &[&[u8]],
) -> Option<Flow> {
    let node = &batch.thread.node;
    let topology = node.cluster.as_ref()?.topology();
    // This thread may be the one that the script holds up: it must not have to wait for others then.
    if node.scripts.running.is_busy() || !sees_one_server(&batch.config, session, &topology) {
        return None;
    }
    let nodes = match session.namespace() {
        // Its scripts run where its keys are.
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
        ..dialect(session, protocol)
    };
    let request = encode(argv);
    let (told, mut replies) = mpsc::unbounded_channel();
    for target in targets {
        let (thread, request, told) = (batch.thread.clone(), request.clone(), told.clone());
        tokio::task::spawn_local(async move {
            // Nobody waits for it any more if another node was faster.
            let _ = told.send(ask(&thread, &target, dialect, &request).await);
        });
    }
    drop(told);
    Some(Flow::Later(Box::pin(async move {
        let mut best = None;
        while let Some(reply) = replies.recv().await {
            if !reply.starts_with(b"-") {
                return reply.into();
            }
            // That a node runs none says nothing of the others.
            if best.is_none() || !reply.starts_with(NOT_BUSY) {
                best = Some(reply);
            }
        }
        best.map_or_else(|| SHUTTING_DOWN.to_vec(), Vec::from)
    })))
}

const NOT_BUSY: &[u8] = b"-NOTBUSY";

/// The reply of one node.
async fn ask(
    thread: &Rc<Thread>,
    target: &ForwardTarget,
    dialect: Dialect,
    request: &[u8],
) -> Bytes {
    let config = thread.node.config.snapshot();
    // A node whose script has just begun answers when that is slow. Its threshold is taken to be ours.
    let threshold = Duration::from_millis(config.process.busy_reply_threshold.min(u32::MAX.into()));
    let config = &config.cluster;
    let until = Instant::now() + Duration::from_millis(config.cluster_proxy_timeout);
    let in_use_max = config.cluster_proxy_dedicated_connections as usize;
    let failed = |fate, why: &str| failure(&target.name(), fate, false, why);
    let link = thread
        .proxy
        .take_link(target.peer(), dialect, in_use_max, until);
    let mut link = match link.await {
        Ok(link) => link,
        Err(error) => return failed(Fate::NotRun, &error.to_string()),
    };
    thread.stats.forwards.add(1);
    let reply = timeout_at(until + threshold, async {
        link.send(request).await?;
        link.receive().await
    });
    match reply.await {
        Ok(Ok(reply)) => {
            thread.proxy.give_back(link);
            reply
        }
        // Later, it might end another script.
        Ok(Err(error)) => {
            thread.proxy.abandon(link);
            failed(Fate::Unknown, &error.to_string())
        }
        Err(_) => {
            thread.proxy.abandon(link);
            failed(Fate::Unknown, "no answer in time")
        }
    }
}
