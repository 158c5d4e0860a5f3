//! The first contact with a node, and changes of its address.
//!
//! ```text
//!  CLUSTER MEET / MEET from unknown      tick             PONG (with the node's real ID)
//!  ------------------------------> HANDSHAKE --connect--> ------------------------------> settled
//!                                  random ID              ID known already: handshake dropped
//!                                  older than max(T, 1 s): dropped
//!  settled -- heartbeat with another ID on the link to it --> NOADDR (kept, but not connected to)
//! ```

use super::effect::{LinkId, LogLevel};
use super::node::{NODES_MAX, Node, NodeKey};
use super::open::ClusterState;
use crate::address::IpText;
use crate::bus::Header;
use crate::{NodeFlags, NodeId};

/// The shortest time limit for a handshake, in milliseconds.
const HANDSHAKE_TIMEOUT_MS_MIN: u64 = 1000;

/// The most nodes in handshake at one time. Each MEET creates a node here, and costs its sender nothing.
const HANDSHAKES_MAX: usize = 1024;

impl ClusterState {
    /// Creates a node in handshake for an address, unless there is one.
    pub(super) fn start_handshake(
        &mut self,
        ip: IpText,
        port: u16,
        pport: u16,
        cport: u16,
        flags: NodeFlags,
    ) {
        let mut handshakes = self.nodes.values().filter(|node| node.in_handshake());
        let full = self.nodes.len() >= NODES_MAX;
        if full
            || handshakes.clone().count() >= HANDSHAKES_MAX
            || handshakes.any(|node| (node.ip, node.cport) == (ip, cport))
        {
            return;
        }
        let name = NodeId::random(&mut self.rng);
        let mut node = Node::new(name, NodeFlags::HANDSHAKE | flags, self.now_ms);
        (node.ip, node.port, node.pport, node.cport) = (ip, port, pport, cport);
        self.add_node(node);
    }

    fn handshake_timeout_ms(&self) -> u64 {
        self.config.node_timeout_ms.max(HANDSHAKE_TIMEOUT_MS_MIN)
    }

    pub(super) fn handshake_expired(&self, node: &Node) -> bool {
        node.in_handshake()
            && self.now_ms.saturating_sub(node.created_ms) > self.handshake_timeout_ms()
    }

    /// Whether it is clearly too early for the timeout of a handshake whose link was opened at this time.
    pub(super) fn is_before_handshake_timeout(&self, opened_ms: u64) -> bool {
        self.now_ms.saturating_sub(opened_ms) < self.handshake_timeout_ms() / 4 * 3
    }

    /// Sends another MEET to a node that has answered CLUSTER MEET, but whose own handshake has timed out: it has never connected
    /// to this node, or has sent one ping and closed the link after the timeout. Any other node gets none, since that would undo
    /// CLUSTER FORGET and RESET.
    pub(super) fn repeat_meet(&mut self, key: NodeKey, link: LinkId) {
        let node = self.node(key);
        let is_due = |due_ms| self.now_ms > due_ms;
        if node.inbound.is_none() && node.meet_again_ms.is_some_and(is_due) {
            self.node_mut(key).meet_again_ms =
                Some(self.now_ms.saturating_add(self.handshake_timeout_ms()));
            let text = format!(
                "Sending MEET to node {} again: it has not connected to this node.",
                self.named(key)
            );
            self.log(LogLevel::Notice, text);
            self.send_meet(link);
        }
    }

    /// The sender's address: the announced one, or else that of the socket.
    pub(super) fn address_of(&self, link: LinkId, header: &Header) -> IpText {
        if !header.ip.is_empty() {
            return header.ip;
        }
        let Some(entry) = self.links.get(&link) else {
            return IpText::EMPTY;
        };
        if entry.peer_ip.is_empty() {
            entry.node.map_or(IpText::EMPTY, |key| self.node(key).ip)
        } else {
            entry.peer_ip
        }
    }

    /// Handles a MEET from an unknown node.
    pub(super) fn meet_stranger(&mut self, link: LinkId, header: &Header) {
        let ip = self.address_of(link, header);
        if !ip.is_empty() && header.cport != 0 {
            self.start_handshake(ip, header.port, header.pport, header.cport, NodeFlags::NONE);
            self.save(false);
        }
    }

    /// Whether `cluster-announce-ip` is set, so that other nodes ignore the address from which this node connects.
    pub(crate) fn announces_ip(&self) -> bool {
        self.config.announce_ip.is_some()
    }

    /// Learns this node's own address from the socket on which the MEET arrived.
    pub(super) fn learn_own_ip(&mut self, link: LinkId) {
        let Some(local_ip) = self.links.get(&link).map(|entry| entry.local_ip) else {
            return;
        };
        if self.config.announce_ip.is_some() || local_ip.is_empty() || local_ip == self.me().ip {
            return;
        }
        self.me_mut().ip = local_ip;
        self.log(
            LogLevel::Warning,
            format!("IP address for this node updated to {local_ip}"),
        );
        self.pending.topology = true;
        self.save(false);
    }

    /// Completes a handshake: the first heartbeat on the link tells the node's ID. If the node was forgotten before,
    /// it may be added again.
    pub(super) fn complete_handshake(&mut self, key: NodeKey, link: LinkId, header: &Header) {
        let now_ms = self.now_ms;
        if let Some(known) = self.lookup(&header.sender) {
            if known != self.myself {
                self.node_mut(known).met_ms = now_ms;
                self.update_address(known, link, header);
            }
            self.remove_node(key);
            self.save(false);
            return;
        }
        self.blacklist.remove(&header.sender);
        let role = header.flags.only(NodeFlags::PRIMARY | NodeFlags::REPLICA);
        let again_ms = now_ms.saturating_add(self.handshake_timeout_ms());
        let node = self.node_mut(key);
        node.met_ms = now_ms;
        node.meet_again_ms = node.flags.contains(NodeFlags::MEET).then_some(again_ms);
        // CLUSTER MEET names only one client port.
        if node.port == header.port {
            node.pport = header.pport;
        }
        let made_up = std::mem::replace(&mut node.id, header.sender);
        node.flags
            .set(NodeFlags::HANDSHAKE | NodeFlags::MEET, false);
        node.flags |= if role.bits().count_ones() == 1 {
            role
        } else {
            NodeFlags::PRIMARY
        };
        self.names.remove(&made_up);
        self.names.insert(header.sender, key);
        self.log(
            LogLevel::Debug,
            format!("Handshake with node {} completed.", header.sender),
        );
        self.slots_changed();
        self.save(false);
    }

    /// Another node answers at this node's address. The node is kept without an address; gossip may bring a new one.
    pub(super) fn lose_address(&mut self, key: NodeKey, link: LinkId, found: &NodeId) {
        let name = self.named(key);
        let node = self.node_mut(key);
        node.flags |= NodeFlags::NOADDR;
        (node.ip, node.port, node.pport, node.cport) = (IpText::EMPTY, 0, 0, 0);
        node.networks.clear();
        self.log(
            LogLevel::Notice, format!("PONG contains mismatching sender ID: {found} answers for node {name}, which has no address now."),
        );
        self.close_link(link);
        self.pending.topology = true;
        self.save(false);
    }

    /// Takes over a node's new address, seen on an inbound link. The outbound link is opened again.
    pub(super) fn update_address(&mut self, key: NodeKey, link: LinkId, header: &Header) {
        let ip = self.address_of(link, header);
        let node = self.node(key);
        let announced = (ip, header.port, header.pport, header.cport);
        let unchanged = announced == (node.ip, node.port, node.pport, node.cport);
        if node.outbound == Some(link) || unchanged || ip.is_empty() || header.cport == 0 {
            return;
        }
        self.reconnect(key);
        let node = self.node_mut(key);
        (node.ip, node.port, node.pport, node.cport) = announced;
        node.flags.set(NodeFlags::NOADDR, false);
        let (id, port) = (node.id, node.port);
        self.log(
            LogLevel::Warning,
            format!("Address updated for node {id}, now {ip}:{port}"),
        );
        if self.me().primary == Some(key) {
            self.follow(key, true);
        }
        self.slots_changed();
        self.save(false);
    }
}
