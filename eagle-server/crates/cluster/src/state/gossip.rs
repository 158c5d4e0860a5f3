//! Heartbeats: sends gossip, and learns from the gossip of other nodes.

use super::effect::{LinkId, LogLevel};
use super::links::Direction;
use super::node::{NODES_MAX, Node, NodeKey};
use super::open::ClusterState;
use crate::bus::{Body, Extension, GossipEntry, Heartbeat, MessageFlags};
use crate::{NodeFlags, NodeId};
use rand::seq::IndexedRandom;

/// A pong time in gossip may be this far ahead of the local clock, in milliseconds.
const CLOCK_TOLERANCE_MS: u64 = 500;

/// An unknown node with one of these flags is not added, because its ID or address is not reliable.
const UNRELIABLE: NodeFlags = NodeFlags::HANDSHAKE.with(NodeFlags::NOADDR);

/// Flags taken over from gossip about an unknown node. PFAIL and the like are only the sender's opinion.
const ADOPTED: NodeFlags = NodeFlags::PRIMARY
    .with(NodeFlags::REPLICA)
    .with(NodeFlags::FAIL)
    .with(NodeFlags::MIGRATE_TO)
    .with(NodeFlags::NOFAILOVER);

/// The most forgotten nodes to include in one heartbeat.
const FORGOTTEN_MAX: usize = 64;

impl ClusterState {
    pub(super) fn send_ping(&mut self, link: LinkId) {
        let Some(entry) = self.links.get(&link) else {
            return;
        };
        if let (Direction::Outbound, Some(key)) = (entry.direction, entry.node) {
            self.node_mut(key).ping_sent_ms = self.now_ms;
            let text = format!(
                "Sending ping packet to node {} on outbound link",
                self.named(key)
            );
            self.log(LogLevel::Debug, text);
        }
        let body = Body::Ping(self.heartbeat(link));
        self.send(link, MessageFlags::default(), &body);
    }

    /// Sends a ping even if the last one is unanswered. The node gets no extra time for its answer.
    pub(super) fn ping_again(&mut self, link: LinkId) {
        let Some(key) = self.links.get(&link).and_then(|entry| entry.node) else {
            return;
        };
        let ping_sent_ms = self.node(key).ping_sent_ms;
        self.send_ping(link);
        if ping_sent_ms != 0 {
            self.node_mut(key).ping_sent_ms = ping_sent_ms;
        }
    }

    pub(super) fn send_pong(&mut self, link: LinkId) {
        let body = Body::Pong(self.heartbeat(link));
        self.send(link, MessageFlags::default(), &body);
    }

    pub(super) fn send_meet(&mut self, link: LinkId) {
        let body = Body::Meet(self.heartbeat(link));
        self.send(link, MessageFlags::default(), &body);
    }

    /// Tells all nodes at once what has changed about this one.
    pub(super) fn broadcast_pong(&mut self) {
        for link in self.settled_links() {
            self.send_pong(link);
        }
    }

    fn heartbeat(&mut self, link: LinkId) -> Heartbeat {
        let peer = self.links.get(&link).and_then(|entry| entry.node);
        let mut extensions = self.extensions_for(peer);
        extensions.extend(self.networks_for(link));
        Heartbeat {
            gossip: self.choose_gossip(peer),
            extensions,
        }
    }

    /// Selects the gossip for a heartbeat: by default a tenth of the nodes, at least three, at random, and all nodes in PFAIL,
    /// because a failure must spread fast.
    fn choose_gossip(&mut self, peer: Option<NodeKey>) -> Vec<GossipEntry> {
        let fresh = self.nodes.len().saturating_sub(2);
        let wanted = (self.nodes.len() * self.config.gossip_percent / 100)
            .max(3)
            .min(fresh);
        let speakable = |key: &NodeKey, node: &Node| {
            // Of a node without an address, only the failure is worth telling: its replicas need a quorum for that.
            let is_told = !node.flags.contains(NodeFlags::NOADDR) || node.is_unreachable();
            *key != self.myself && Some(*key) != peer && !node.in_handshake() && is_told
        };
        let (suspects, healthy): (Vec<_>, Vec<_>) = self
            .nodes
            .iter()
            .filter(|(key, node)| speakable(key, node))
            .partition(|(_, node)| node.flags.contains(NodeFlags::PFAIL));
        let worth_telling: Vec<&Node> = healthy
            .into_iter()
            .map(|(_, node)| node)
            .filter(|node| node.outbound.is_some() || node.slot_count > 0)
            .collect();
        let drawn = worth_telling.sample(&mut self.rng, wanted).copied();
        let suspects = suspects.into_iter().map(|(_, node)| node);
        drawn
            .chain(suspects)
            .take(usize::from(u16::MAX))
            .map(|node| gossip_entry(node, |at_ms| self.wall_time(at_ms)))
            .collect()
    }

    /// The host name is sent to all nodes, as by Redis 7.0. Later extensions go only to nodes that have shown that
    /// they know them: older ones log a warning for every unknown extension.
    fn extensions_for(&self, peer: Option<NodeKey>) -> Vec<Extension> {
        let me = self.me();
        let mut extensions = Vec::new();
        if !me.host_name.as_str().is_empty() {
            extensions.push(Extension::HostName(me.host_name.clone()));
        }
        let Some(peer) = peer.map(|peer| self.node(peer)) else {
            return extensions;
        };
        extensions.extend(self.details_for(peer));
        if !peer.extensions {
            return extensions;
        }
        if !me.human_name.as_str().is_empty() {
            extensions.push(Extension::HumanName(me.human_name.clone()));
        }
        // The remaining whole seconds. They shrink each time the news is passed on, so it dies out.
        let left_s = |until_ms: &u64| until_ms.saturating_sub(self.now_ms) / 1000;
        let listed = self.blacklist.iter();
        let forgotten = listed.map(|(id, until_ms)| (*id, left_s(until_ms)));
        let mut forgotten = Vec::from_iter(forgotten.filter(|(_, ttl_s)| *ttl_s > 0));
        if forgotten.len() > FORGOTTEN_MAX {
            // All entries may end together, so they take turns.
            let first = xxhash_rust::xxh3::xxh3_64(&self.now_ms.to_le_bytes());
            let first = first as usize % forgotten.len();
            forgotten.rotate_left(first);
            forgotten.truncate(FORGOTTEN_MAX);
        }
        let told = forgotten.into_iter();
        extensions.extend(told.map(|(id, ttl_s)| Extension::ForgottenNode { id, ttl_s }));
        extensions.push(Extension::ShardId(self.shard_of(self.myself)));
        extensions
    }

    /// Learns from the gossip in a heartbeat. `sender` is `None` for a MEET from an unknown node; then no nodes are
    /// added.
    pub(super) fn digest_gossip(&mut self, sender: Option<NodeKey>, gossip: &[GossipEntry]) {
        for entry in gossip {
            match self.lookup(&entry.id) {
                Some(key) if key != self.myself => self.digest_known(sender, key, entry),
                Some(_) => {}
                None => self.digest_unknown(sender, entry),
            }
        }
    }

    fn digest_known(&mut self, sender: Option<NodeKey>, key: NodeKey, entry: &GossipEntry) {
        let suspected = entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL);
        self.node_mut(key).is_suspicion_old &= !entry.flags.contains(NodeFlags::FAIL);
        let may_report = |key: &NodeKey| self.node(*key).is_primary() || self.node(*key).is_voter();
        if let Some(reporter) = sender.filter(may_report) {
            if !suspected {
                self.withdraw_failure_report(key, reporter);
            } else if self.config.dialect.takes_reports_after_failure || !self.node(key).is_failed()
            {
                self.log_new_report(key, reporter);
                self.add_failure_report(key, reporter);
                self.consider_failed(key);
            }
        }
        if suspected {
            return;
        }
        let node = self.node(key);
        if !node.is_unreachable() && node.ping_sent_ms == 0 && self.failure_reports(key) == 0 {
            // Taking over the sender's pong time for the node saves a ping. The tolerance keeps a wrong clock from
            // doing much harm.
            let pong_received_ms = (u64::from(entry.pong_received_s) * 1000)
                .saturating_sub_signed(self.wall_offset_ms);
            if pong_received_ms <= self.now_ms + CLOCK_TOLERANCE_MS {
                let node = self.node_mut(key);
                node.pong_received_ms = node.pong_received_ms.max(pong_received_ms);
            }
        }
        let node = self.node(key);
        let moved = (node.ip, node.port, node.cport) != (entry.ip, entry.port, entry.cport);
        if node.is_unreachable()
            && moved
            && !entry.flags.contains(NodeFlags::NOADDR)
            && !entry.ip.is_empty()
        {
            self.reconnect(key);
            let node = self.node_mut(key);
            (node.ip, node.port, node.cport, node.pport) =
                (entry.ip, entry.port, entry.cport, entry.pport);
            node.flags.set(NodeFlags::NOADDR, false);
            self.pending.topology = true;
            if self.me().primary == Some(key) {
                self.follow(key, true);
            }
        }
    }

    fn log_new_report(&mut self, key: NodeKey, reporter: NodeKey) {
        let mut reports = self.node(key).failure_reports.iter();
        if !reports.any(|report| report.reporter == reporter) {
            let (reporter, node) = (self.named(reporter), self.named(key));
            let text = format!("Node {reporter} reported node {node} as not reachable.");
            self.log(LogLevel::Verbose, text);
        }
    }

    /// Adds an unknown node from the gossip of a known node.
    fn digest_unknown(&mut self, sender: Option<NodeKey>, entry: &GossipEntry) {
        let usable =
            !entry.flags.intersects(UNRELIABLE) && !entry.ip.is_empty() && entry.cport != 0;
        if sender.is_none()
            || !usable
            || self.nodes.len() >= NODES_MAX
            || self.is_blacklisted(&entry.id)
            || self.is_ghost(entry)
        {
            return;
        }
        let mut flags = entry.flags.only(ADOPTED);
        if flags.contains(NodeFlags::PRIMARY) == flags.contains(NodeFlags::REPLICA) {
            flags = flags.with(NodeFlags::PRIMARY).without(NodeFlags::REPLICA);
        }
        let mut node = Node::new(entry.id, flags, self.now_ms);
        (node.ip, node.port, node.cport, node.pport) =
            (entry.ip, entry.port, entry.cport, entry.pport);
        if node.is_failed() {
            node.failed_ms = self.now_ms;
        }
        self.add_node(node);
        self.slots_changed();
        self.save(false);
    }

    /// Applies the sender's extensions. If the host name is missing, the node no longer has one.
    pub(super) fn digest_extensions(
        &mut self,
        sender: NodeKey,
        flags: NodeFlags,
        message_flags: MessageFlags,
        extensions: &[Extension],
    ) {
        let beyond_host_name = extensions
            .iter()
            .any(|extension| !matches!(extension, Extension::HostName(_)));
        let speaks = message_flags.contains(MessageFlags::EXT_DATA)
            && (beyond_host_name || extensions.is_empty() || flags.contains(NodeFlags::EXTENSIONS));
        let mut host_name = Default::default();
        let mut human_name = Default::default();
        for extension in extensions {
            match extension {
                Extension::HostName(name) => host_name = name.clone(),
                Extension::HumanName(name) => human_name = name.clone(),
                Extension::ShardId(shard_id) => self.learn_shard(sender, *shard_id),
                Extension::ForgottenNode { id, ttl_s } => {
                    self.forget_with_others(sender, id, *ttl_s)
                }
                Extension::Networks(_) | Extension::Unknown { .. } => {}
            }
        }
        let node = self.node_mut(sender);
        node.extensions = speaks;
        node.human_name = human_name;
        if node.host_name != host_name {
            node.host_name = host_name;
            self.pending.topology = true;
            self.save(false);
        }
    }

    fn learn_shard(&mut self, sender: NodeKey, shard_id: NodeId) {
        let node = self.node_mut(sender);
        if node.shard_id.replace(shard_id) != Some(shard_id) {
            self.pending.topology = true;
        }
    }

    /// CLUSTER FORGET was run on another node: forget the node here too, unless it is this node or its primary, or
    /// has been met again since. No correct node asks to be forgotten itself, so that is ignored.
    fn forget_with_others(&mut self, sender: NodeKey, id: &NodeId, ttl_s: u64) {
        let Some(key) = self.lookup(id) else { return };
        if key == sender || key == self.myself || self.me().primary == Some(key) {
            return;
        }
        let ttl_ms = ttl_s.saturating_mul(1000).min(self.config.forget_ms);
        let forgotten_ms = self.now_ms.saturating_sub(self.config.forget_ms - ttl_ms);
        if forgotten_ms < self.node(key).met_ms {
            return;
        }
        self.log(
            LogLevel::Notice,
            format!("Node {id} was forgotten by another node; forgetting it for {ttl_s} s."),
        );
        self.blacklist_node(*id, ttl_ms);
        self.remove_node(key);
        self.save(false);
    }
}

fn gossip_entry(node: &Node, wall_time: impl Fn(u64) -> u64) -> GossipEntry {
    let seconds = |ms: u64| u32::try_from(wall_time(ms) / 1000).unwrap_or(u32::MAX);
    GossipEntry {
        id: node.id,
        ping_sent_s: seconds(node.ping_sent_ms),
        pong_received_s: seconds(node.pong_received_ms),
        ip: node.ip,
        port: node.port,
        cport: node.cport,
        flags: node.flags,
        pport: node.pport,
    }
}
