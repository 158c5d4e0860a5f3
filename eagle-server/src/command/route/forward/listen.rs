//! Subscriptions to messages that only other nodes publish: their shard channels and keyspace events. This node
//! subscribes at those nodes for its clients, through its [relay](eagle_cluster::proxy::Relay).
//!
//! The client sees no difference: it is registered in this node's broker like any subscriber, and relayed messages are
//! delivered like local ones. A client that subscribed in proxy mode keeps its subscription if the slot moves, from
//! this node or between others; the relay follows the slot.

use crate::command::notify::caches::tell_of_elsewhere;
use crate::command::notify::deliver::{deliver_event, deliver_published};
use crate::command::request::context::Flow;
use crate::command::request::errors::CommandError;
use crate::command::request::permission::may_access_channel;
use crate::command::route::dispatch::Dispatch;
use crate::command::run::routing::{WAIT, listen_elsewhere, scope_events};
use crate::command::service::feeds;
use crate::node::{Node, Thread};
use crate::pubsub::{Confirmation, Topic};
use crate::session::{ClientInfo, ReplyMode};
use eagle_acl::Identity;
use eagle_cluster::proxy::{Channel, Host, Login, Owner, Subject};
use eagle_cluster::route::{DOWN, UNBOUND};
use eagle_core::resp::{Protocol, Writer};
use eagle_core::store::key_slot;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Dispatch<'_, '_> {
    /// Subscribes to channels of which some are served by other nodes; nothing if the command is to run here, in the
    /// usual way.
    pub fn listen(&self) -> Option<Result<Flow, CommandError>> {
        let (batch, session, request) = (&*self.batch, &*self.session, self.request);
        if session.in_multi() {
            return None;
        }
        let (node, topology) = (&batch.thread.node, self.cluster().topology());
        let slots = || request.routed().map(|channel| channel.slot);
        let first = request.first_slot()?;
        session.info.follows_slots.store(true, Ordering::Relaxed);
        if topology.is_my_shards(first) && slots().all(|slot| slot == first) {
            return None;
        }
        if !topology.is_ok() && !batch.config.cluster.cluster_allow_pubsubshard_when_down {
            return Some(Err(CommandError::new(DOWN)));
        }
        if slots().any(|slot| topology.owner(slot).is_none()) {
            return Some(Err(CommandError::new(UNBOUND)));
        }
        if session.order.under_way() > 0 {
            return Some(Ok(WAIT));
        }
        let names = request.argv[1..].iter();
        let abroad = names.filter(|name| !topology.is_my_shards(key_slot(name)));
        let subjects = abroad.map(|name| Subject::Shard(Channel::from(*name)));
        scope_events(node, &batch.config, session, Topic::ShardChannel, &[]);
        Some(Ok(self.subscribe(Topic::ShardChannel, subjects.collect())))
    }

    /// Subscribes to channels or patterns that bring keyspace events, for a client that hears those of all nodes; nothing if
    /// the command is to run here, in the usual way.
    pub fn subscribe_to_events(&self, are_patterns: bool) -> Option<Flow> {
        let topic = match are_patterns {
            true => Topic::Pattern,
            false => Topic::Channel,
        };
        let (batch, session) = (&*self.batch, &*self.session);
        if session.in_multi() {
            return None;
        }
        let (node, names) = (&batch.thread.node, &self.request.argv[1..]);
        let patterns = scope_events(node, &batch.config, session, topic, names);
        let subjects = feeds::events(node, &patterns);
        if subjects.is_empty() {
            return None;
        }
        if session.order.under_way() > 0 {
            return Some(WAIT);
        }
        Some(self.subscribe(topic, subjects))
    }

    fn subscribe(&self, topic: Topic, subjects: Vec<Subject>) -> Flow {
        let (thread, names) = (self.batch.thread, self.request.argv[1..].iter());
        thread.stats.forwards.add(1);
        let listener = Listener {
            thread: thread.clone(),
            info: self.session.info.clone(),
            user: self.session.user.clone(),
            reply_mode: self.session.reply,
            protocol: self.out.protocol(),
            topic,
            names: names.map(|name| Channel::from(*name)).collect(),
        };
        Flow::Later(Box::pin(listener.subscribe(subjects)))
    }
}

/// A client that is subscribed once the relay has subscribed at the other nodes for it.
struct Listener {
    thread: Rc<Thread>,
    info: Arc<ClientInfo>,
    user: Arc<Identity>,
    reply_mode: ReplyMode,
    protocol: Protocol,
    topic: Topic,
    names: Vec<Channel>,
}

impl Listener {
    /// The reply: a confirmation for each name.
    async fn subscribe(self, subjects: Vec<Subject>) -> Vec<u8> {
        let (node, info, topic) = (&*self.thread.node, &self.info, self.topic);
        let held = match topic {
            Topic::ShardChannel => node.peers.relay.listen(subjects).await,
            // A node that is down must not cost the client the events of the others.
            _ => Ok(node.peers.relay.try_to_listen(subjects).await),
        };
        let held = match held {
            Ok(held) => held,
            Err(why) => {
                node.stats.errors.record("CLUSTERDOWN");
                return format!("-CLUSTERDOWN forwarding failed: {why}\r\n").into_bytes();
            }
        };
        let mut out = Writer::new(self.protocol);
        let scope = info.subscriptions.event_scope();
        for name in &self.names {
            let count = node.clients.broker.subscribe(info, topic, name);
            Confirmation::Subscribed.write(&mut out, topic, Some(scope.said(name)), count);
        }
        info.subscriptions.set_subscribed();
        if topic != Topic::ShardChannel {
            listen_elsewhere(node, info);
        }
        // The user may have lost permission for a channel while the relay subscribed.
        let is_pattern = topic == Topic::Pattern;
        let is_allowed = |name: &Channel| may_access_channel(&self.user, name, is_pattern);
        if !self.names.iter().all(is_allowed) {
            node.clients.registry.end(info);
        }
        drop(held);
        if let (Topic::ShardChannel, Some(cluster)) = (topic, &node.cluster) {
            // A slot of this node may have left meanwhile.
            let topology = cluster.topology();
            let left = |name: &&Channel| !topology.is_my_shards(key_slot(name));
            node.peers
                .relay
                .adopt(self.names.iter().filter(left).cloned());
        }
        if self.reply_mode == ReplyMode::On {
            out.take().into()
        } else {
            // Confirmations are messages; they come also to a client that wants no replies.
            node.send(info, out.take());
            Vec::new()
        }
    }
}

/// This node, as its relay sees it.
struct RelayHost(Rc<Thread>);

impl Host for RelayHost {
    fn owner(&self, channel: &[u8]) -> Owner {
        let slot = key_slot(channel);
        let Some(cluster) = &self.0.node.cluster else {
            return Owner::Nobody;
        };
        let topology = cluster.topology();
        if topology.is_my_shards(slot) {
            return Owner::Here;
        }
        let owner = topology.owner(slot);
        let address = owner.and_then(|index| feeds::address(&topology, index));
        address.map_or(Owner::Nobody, |(host, port)| Owner::At(host, port))
    }

    fn listeners(&self, channel: &[u8]) -> usize {
        self.0.node.clients.broker.shard_listeners(channel)
    }

    fn deliver(&self, channel: &[u8], payload: &[u8]) {
        deliver_published(&self.0.node, channel, payload, true);
    }

    fn lost(&self, channel: &[u8]) {
        let node = &*self.0.node;
        node.clients
            .broker
            .lose_channel(channel, &mut |client, message| node.send(client, message));
    }

    fn events(&self) -> Option<Vec<Subject>> {
        let node = &self.0.node;
        let (patterns, caches) = (
            node.peers.event_listeners.wanted_patterns(),
            feeds::has_caches(node),
        );
        (caches || !patterns.is_empty()).then(|| {
            let mut subjects = feeds::events(node, &patterns);
            if caches {
                subjects.extend(feeds::changes(node));
            }
            subjects
        })
    }

    fn changed(&self, keys: Option<&[&[u8]]>) {
        tell_of_elsewhere(&self.0.node, keys);
    }

    fn deliver_event(&self, channel: &[u8], payload: &[u8]) {
        deliver_event(&self.0.node, channel, payload);
    }

    fn login(&self) -> Login {
        self.0.node.login()
    }

    fn time_max(&self) -> Duration {
        Duration::from_millis(self.0.node.config.load().cluster.cluster_proxy_timeout)
    }
}

/// Runs the node's relay forever. Returns at once if another thread runs it already.
pub async fn serve_relay(thread: Rc<Thread>) {
    let node: Arc<Node> = thread.node.clone();
    if node.cluster.is_some() && node.peers.relay.begin() {
        node.peers
            .relay
            .clone()
            .serve(Rc::new(RelayHost(thread)))
            .await;
    }
}
