//! CLIENT TRACKING of keys that other nodes have.
//!
//! A client that keeps copies of keys is told when they change. Only the node that has a key knows that. So this one listens there
//! for all changes, by its [relay](eagle_cluster::proxy::Relay), and tells its clients as it does of its own keys.
//!
//! A reply may be older than a change that this node has heard of already, and the client would keep what is out of date. So the
//! keys are remembered before the request is sent. Those that are not any more when the reply comes have changed meanwhile: the
//! client is told so again, behind the reply.

use super::listen::others_with_keys;
use crate::command::request::Request;
use crate::command::request::blocking::Blocked;
use crate::command::request::context::Flow;
use crate::command::request::spec::Flags;
use crate::command::run::batch::Batch;
use crate::command::run::routing::WAIT;
use crate::node::Node;
use crate::session::{CachingFlags, ClientInfo, Session};
use crate::tracking::Delivery;
use bytes::Bytes;
use eagle_cluster::proxy::Subject;
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

const UNHEARD: &[u8] =
    b"-CLUSTERDOWN forwarding failed: this node cannot hear which keys change at all others\r\n";

/// The keys of other nodes of which a client may keep what it reads now.
pub(in crate::command) struct TrackedKeys {
    node: Arc<Node>,
    client: Arc<ClientInfo>,
    keys: Vec<Box<[u8]>>,
}

/// Whether any client keeps copies of keys of other nodes.
pub(super) fn has_caches(node: &Node) -> bool {
    let caches = |client: &ClientInfo| client.caching.flags().has(CachingFlags::ON);
    node.caching_clients.keep(caches)
}

/// What is to be heard for such clients.
pub(super) fn changes_elsewhere(node: &Node) -> impl Iterator<Item = Subject> + use<> {
    others_with_keys(node).into_iter().map(Subject::Changes)
}

/// Remembers the keys of other nodes that a command is about to read, for a client that keeps copies. An error is what becomes of
/// the command instead.
pub(in crate::command) fn track(
    batch: &Batch<'_>,
    session: &Session,
    request: &Request<'_>,
) -> Result<Option<TrackedKeys>, Flow> {
    let flags = session.info.caching.flags();
    if !flags.has(CachingFlags::ON) || session.is_part || session.order.is_split() {
        return Ok(None);
    }
    let is_wanted = if flags.has(CachingFlags::OPTIN) {
        session.caching_said
    } else {
        !(flags.has(CachingFlags::OPTOUT) && session.caching_said)
    };
    let node = &batch.thread.node;
    let Some(cluster) = node.cluster.as_ref().filter(|_| is_wanted) else {
        return Ok(None);
    };
    let topology = batch.thread.topology(cluster);
    let reads =
        |command: &&Request<'_>| command.entry.has(Flags::READONLY) || command.entry.runs_script();
    let keys = request
        .commands()
        .iter()
        .filter(reads)
        .flat_map(Request::keys);
    let elsewhere = keys.filter(|key| !topology.is_settled(key.slot));
    let all: Vec<Box<[u8]>> = elsewhere.map(|key| key.name.into()).collect();
    if all.is_empty() {
        return Ok(None);
    }
    node.caching_clients.add(&session.info);
    if !changes_elsewhere(node).all(|subject| node.relay.is_settled(&subject)) {
        node.relay.look();
        let time_max = Duration::from_millis(batch.config.cluster.cluster_proxy_timeout);
        return Err(match session.order.may_retry(time_max) {
            true => WAIT,
            false => Flow::Later(Box::pin(async { UNHEARD.to_vec() })),
        });
    }
    session.order.stop_retrying();
    for key in &all {
        node.tracking.remember(&session.info, key);
    }
    Ok(Some(TrackedKeys {
        node: node.clone(),
        client: session.info.clone(),
        keys: all,
    }))
}

impl TrackedKeys {
    /// The flow of the command that reads them.
    pub(in crate::command) fn behind(self, flow: Flow) -> Flow {
        match flow {
            Flow::Forwarded(reply) => Flow::Forwarded(Box::pin(async move {
                let reply = reply.await;
                match self.changed_since() {
                    told if told.is_empty() => reply,
                    told => Bytes::from([&reply, &told[..]].concat()),
                }
            })),
            Flow::Later(reply) => Flow::Later(Box::pin(async move {
                let mut reply = reply.await;
                reply.extend(self.changed_since());
                reply
            })),
            Flow::Blocked(blocked) => Flow::Blocked(Box::new(Blocked::elsewhere(async move {
                let mut answer = blocked.answer().await;
                answer.reply.extend(self.changed_since());
                answer
            }))),
            other => other,
        }
    }

    /// The message that some of the keys have changed since they were remembered; empty if none has.
    fn changed_since(&self) -> Vec<u8> {
        let is_stale = |key: &&[u8]| !self.node.tracking.is_remembered(&self.client, key);
        let names = self.keys.iter().map(|key| &**key);
        let stale: Vec<&[u8]> = names.filter(is_stale).collect();
        if stale.is_empty() {
            return Vec::new();
        }
        let told = RefCell::default();
        let delivery = Delivery {
            clients: &self.node.clients,
            send: &|to, message| {
                if to.target.id == self.client.id {
                    *told.borrow_mut() = message.to_vec();
                } else {
                    self.node.send(to.target, message);
                }
            },
        };
        let tracking = &self.node.tracking;
        tracking.tell_again(&self.client, &stale, &delivery);
        told.into_inner()
    }
}
