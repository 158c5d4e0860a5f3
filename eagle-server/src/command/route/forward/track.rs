//! CLIENT TRACKING of keys that other nodes have.
//!
//! Only the node that has a key knows when it changes. So this node has [`feeds`] of all changes at the others, and sends invalidations as
//! for its own keys. Three rules keep caches fresh:
//!
//! 1. A feed that begins or ends flushes the caches that may have keys of other nodes.
//! 2. Keys are tracked before the request is sent. A key that is no longer tracked when the reply arrives has changed meanwhile, and its
//!    invalidation is sent again, after the reply.
//! 3. An invalidation also follows a reply that may come from a node without a feed. So no read fails for lack of a feed.

use super::flows::changed;
use crate::command::request::context::Flow;
use crate::command::request::spec::Flags;
use crate::command::request::{Request, RoutedWord};
use crate::command::route::dispatch::Dispatch;
use crate::command::run::routing::WAIT;
use crate::command::service::feeds;
use crate::node::Node;
use crate::session::{CachingFlags, ClientInfo, Session};
use crate::tracking::{Delivery, tell_to_flush};
use eagle_cluster::proxy::{Order, is_outage};
use std::cell::RefCell;
use std::sync::Arc;

/// The keys that a forwarded request reads, and that its client may cache.
struct TrackedKeys {
    node: Arc<Node>,
    client: Arc<ClientInfo>,
    order: Arc<Order>,
    /// `None` if only the node that runs the request knows them.
    keys: Option<Vec<Box<[u8]>>>,
    /// The [`course`] before the request, if the keys' nodes had feeds then.
    heard_at: Option<(u64, u64)>,
}

/// Whether the client may cache what its present request reads.
#[inline]
pub(in crate::command) fn is_tracked(session: &Session) -> bool {
    session.info.caching.wants_keys(session.caching_said)
        && !session.is_part
        && !session.order.is_split()
}

impl Dispatch<'_, '_> {
    /// Lets `run` run a request that [is tracked](is_tracked), and tracks the keys that it reads at other nodes.
    pub fn track(&mut self, run: impl FnOnce(&mut Self) -> Flow) -> Flow {
        let (node, request) = (&self.batch.thread.node, self.request);
        let (session, topology) = (&*self.session, &*Arc::clone(&self.cluster().topology()));
        let reads = |command: &&Request<'_>| {
            command.entry.has(Flags::READONLY) || command.entry.runs_script()
        };
        let keys = || {
            request
                .commands()
                .iter()
                .filter(reads)
                .flat_map(Request::keys)
        };
        let is_here = |key: &RoutedWord<'_>| topology.is_settled(key.slot);
        let mut is_heard = true;
        for key in keys().filter(|key| !is_here(key)) {
            if !feeds::join(node, &session.info, true) {
                return WAIT;
            }
            node.clients.tracking.remember(&session.info, key.name);
            let ends = [topology.owner(key.slot), topology.migrating_to(key.slot)];
            is_heard &= ends
                .into_iter()
                .flatten()
                .all(|end| feeds::hears(node, topology, end));
        }
        let before = (topology.version(), session.order.detours());
        let flow = run(self);
        let session = &*self.session;
        if matches!(flow, Flow::Done | Flow::Paused(_)) {
            return flow;
        }
        let is_broadcast = session.info.caching.flags().has(CachingFlags::BCAST);
        // Any script may read keys that it has not declared.
        let hides_keys = |command: &Request<'_>| command.entry.runs_script();
        let are_known = is_broadcast || !request.commands().iter().any(hides_keys);
        let has_moved = course(node, &session.order) != Some(before);
        let elsewhere = keys().filter(|key| has_moved || !is_here(key));
        let tracked = TrackedKeys {
            node: node.clone(),
            client: session.info.clone(),
            order: session.order.clone(),
            keys: are_known.then(|| elsewhere.map(|key| key.name.into()).collect()),
            heard_at: is_heard.then_some(before),
        };
        if tracked.keys.as_ref().is_some_and(Vec::is_empty) {
            return flow;
        }
        changed(flow, move |reply| {
            let told = tracked.invalidation(reply);
            (!told.is_empty()).then(|| [reply, &told[..]].concat())
        })
    }
}

/// While this stays the same, requests are answered by the nodes that the topology names.
fn course(node: &Node, order: &Order) -> Option<(u64, u64)> {
    Some((node.cluster.as_ref()?.topology().version(), order.detours()))
}

impl TrackedKeys {
    /// The invalidation that must follow the reply; empty if the client may keep all of it.
    fn invalidation(&self, reply: &[u8]) -> Vec<u8> {
        let tracking = &self.node.clients.tracking;
        let is_heard = self.heard_at == course(&self.node, &self.order);
        let is_stale = |key: &&[u8]| !is_heard || !tracking.is_remembered(&self.client, key);
        let names = self.keys.iter().flatten().map(|key| &**key);
        let stale: Vec<&[u8]> = names.filter(is_stale).collect();
        if self.keys.is_some() && stale.is_empty() || is_outage(reply) {
            return Vec::new();
        }
        let told = RefCell::default();
        let delivery = Delivery {
            clients: &self.node.clients.registry,
            send: &|to, message| {
                if to.target.id == self.client.id {
                    *told.borrow_mut() = message.to_vec();
                } else {
                    self.node.send(to.target, message);
                }
            },
        };
        match self.keys {
            Some(_) => tracking.tell_again(&self.client, &stale, &delivery),
            None => tell_to_flush(&self.client, &delivery),
        }
        told.into_inner()
    }
}
