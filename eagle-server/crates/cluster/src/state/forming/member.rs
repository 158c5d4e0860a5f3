//! The work of a member: it finds nodes that have moved, admits new replicas, and forgets nodes that were replaced.
//!
//! Each member forgets by itself, and tells no other node. A member with an old view could otherwise make all nodes forget
//! one that has since become a primary. A forgotten node that returns asks to be admitted, like a new replica.

use super::message::{ADMIT, MODULE, Stage};
use super::probes::{Answer, bus_address};
use super::progress::Report;
use crate::address::IpText;
use crate::bus::{Body, GossipEntry, Header, MessageFlags};
use crate::state::node::{NODES_MAX, Node, NodeKey};
use crate::state::{ClusterState, LinkId, LogLevel};
use crate::{NodeFlags, NodeId};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// How many forgotten nodes are remembered, so that gossip does not add them again.
const GHOSTS_MAX: usize = 1024;

impl ClusterState {
    /// One round of a node that is not empty.
    pub(super) fn keep_membership(&mut self) -> Option<Report> {
        (self.forming.attempt, self.forming.table) = (None, None);
        self.ask_for_admission();
        self.find_way_back();
        self.forget_ghosts();
        self.missing_data().or_else(|| self.other_cluster())
    }

    /// Whether the link to a node is open, and the node is not suspected.
    pub(super) fn is_linked(&self, key: NodeKey) -> bool {
        let node = self.node(key);
        !node.is_unreachable() && node.outbound.is_some_and(|link| self.is_open(link))
    }

    /// The seeds that are not the address of a working node.
    pub(super) fn targets_of_member(&self) -> Vec<SocketAddr> {
        let working =
            (self.nodes.iter()).filter(|(key, _)| **key == self.myself || self.is_linked(**key));
        let known: BTreeSet<SocketAddr> = working
            .filter_map(|(_, node)| bus_address(&node.ip, node.cport))
            .collect();
        let unknown = self.seed_addresses().filter(|seed| !known.contains(seed));
        unknown.collect()
    }

    /// A node has asked or answered on a probe. If it is known and cannot be reached, it has moved to the probe's address.
    pub(super) fn note_address(&mut self, id: &NodeId, link: LinkId, header: &Header) {
        if let Some(key) = self.lookup(id)
            && key != self.myself
            && !self.is_linked(key)
        {
            self.update_address(key, link, header);
        }
    }

    /// A replica asks each node that has no link to it. That node may not know it.
    fn ask_for_admission(&mut self) {
        if !self.me().is_replica() {
            return;
        }
        let strangers =
            (self.nodes.values()).filter(|node| node.inbound.is_none() && !node.in_handshake());
        let links = strangers.filter_map(|node| Some((node.id, node.outbound?)));
        let open: Vec<(NodeId, LinkId)> = links.filter(|(_, link)| self.is_open(*link)).collect();
        for (id, link) in open {
            let body = Body::Module {
                module: MODULE,
                kind: ADMIT,
                payload: Bytes::copy_from_slice(id.as_bytes()),
            };
            self.send(link, MessageFlags::default(), &body);
        }
    }

    /// Adds a replica that knows this node and follows a known one. A primary is never admitted: an administrator may have
    /// forgotten it, and given its slots to another node.
    pub(super) fn on_admit(&mut self, link: LinkId, header: &Header, payload: &[u8]) {
        if payload == self.my_id().as_bytes()
            && self.stage() != Stage::Empty
            && header.primary.is_some_and(|id| self.lookup(&id).is_some())
        {
            let ports = (header.port, header.pport, header.cport);
            self.admit(
                header.sender,
                NodeFlags::REPLICA,
                self.address_of(link, header),
                ports,
            );
        }
    }

    /// All nodes that this one knows may have been replaced while it was away. Then it adds a seed that still knows it.
    fn find_way_back(&mut self) {
        let mut others = self.nodes.iter().filter(|(key, _)| **key != self.myself);
        if self.nodes.len() == 1 || !others.all(|(_, node)| node.is_unreachable()) {
            return;
        }
        let is_new =
            |answer: &&Answer| answer.status.knows_you && self.lookup(&answer.status.id).is_none();
        let found = self.answers().find(is_new).cloned();
        if let Some(answer) = found {
            let role = answer
                .primary
                .map_or(NodeFlags::PRIMARY, |_| NodeFlags::REPLICA);
            let ports = (answer.port, answer.pport, answer.cport);
            self.admit(answer.status.id, role, answer.ip, ports);
        }
    }

    /// `ports`: the client port, the other client port, and the bus port.
    fn admit(&mut self, id: NodeId, role: NodeFlags, ip: IpText, ports: (u16, u16, u16)) {
        if self.lookup(&id).is_some() || self.is_blacklisted(&id) || self.nodes.len() >= NODES_MAX {
            return;
        }
        let mut node = Node::new(id, role, self.now_ms);
        (node.ip, (node.port, node.pport, node.cport)) = (ip, ports);
        self.add_node(node);
        let text = format!("cluster-form: adding node {id} at {ip}:{}.", ports.0);
        self.log(LogLevel::Notice, text);
        self.slots_changed();
        self.save(false);
    }

    /// Forgets failed nodes without slots, once other nodes have taken their places. While a primary is down, any of them
    /// may have the last copy of its keys, so none is forgotten.
    pub(super) fn forget_ghosts(&mut self) {
        let is_dead = |(key, node): &(&NodeKey, &Node)| {
            // A node is never marked FAIL here if the voters have forgotten it first.
            let silent_ms = self
                .now_ms
                .saturating_sub(node.data_received_ms.max(node.created_ms));
            let is_gone = self.is_absent(**key)
                || node.is_unreachable() && silent_ms > 3 * self.config.node_timeout_ms;
            is_gone
                && !node.serves_slots()
                && !node.is_witness()
                && self.me().primary != Some(**key)
        };
        let dead: Vec<(&NodeKey, &Node)> = self.nodes.iter().filter(is_dead).collect();
        let owners = || self.nodes.values().filter(|node| node.serves_slots());
        if dead.is_empty() || !self.health.ok || owners().any(Node::is_unreachable) {
            return;
        }
        let working =
            || (self.nodes.values()).filter(|node| !node.is_unreachable() && !node.in_handshake());
        let wanted = owners().count() * (1 + usize::from(self.forming.shape.1));
        let has_enough =
            self.forming.is_on && working().filter(|node| !node.is_witness()).count() >= wanted;
        let has_heir = |dead: &Node| match dead.host_name.as_str() {
            "" => dead.flags.contains(NodeFlags::NOADDR),
            _ => working().any(|node| node.host_name == dead.host_name),
        };
        let replaced = dead.iter().filter(|(_, node)| has_enough || has_heir(node));
        let ghosts: Vec<(NodeKey, NodeId)> = replaced.map(|(key, node)| (**key, node.id)).collect();
        for (key, id) in ghosts {
            let text =
                format!("cluster-form: forgetting node {id}, which has failed and was replaced.");
            self.log(LogLevel::Notice, text);
            self.remove_node(key);
            self.save(false);
            if self.forming.ghosts.len() == GHOSTS_MAX {
                self.forming.ghosts.pop_front();
            }
            self.forming.ghosts.push_back(id);
        }
    }

    /// Whether gossip is about a node that this one has forgotten, and that the sender does not reach either.
    pub(in crate::state) fn is_ghost(&self, entry: &GossipEntry) -> bool {
        entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL)
            && self.forming.ghosts.contains(&entry.id)
    }

    /// Reports a replica that has no copy of the data, and cannot get one.
    fn missing_data(&self) -> Option<Report> {
        let primary = self.node(self.me().primary?);
        if !primary.is_unreachable()
            || !primary.serves_slots()
            || self.replication.data_age_ms.is_some()
        {
            return None;
        }
        let mut replicas = primary.replicas.iter().map(|key| self.node(*key));
        let holder = replicas
            .find(|node| node.id != self.my_id() && !node.is_unreachable() && node.offset > 0);
        let (id, count) = (primary.id, primary.slot_count);
        let way = if self.is_lossless() {
            "TAKEOVER"
        } else {
            "FORCE"
        };
        Some(Report::Waiting(match holder {
            Some(holder) => format!(
                "a failover from the primary {id} to its replica {}",
                holder.id
            ),
            None => format!(
                "a node with the keys of {count} slots: their primary {id} is down, and this node has no copy. If all copies \
                 are lost, CLUSTER FAILOVER {way} on this node serves the slots without their keys"
            ),
        }))
    }

    /// Reports a seed that is not empty, and has nothing in common with this node's cluster.
    fn other_cluster(&self) -> Option<Report> {
        let is_known = |id: &NodeId| self.lookup(id).is_some();
        let foreign = self.answers().find(|answer| {
            let status = &answer.status;
            status.stage != Stage::Empty
                && !status.knows_you
                && !is_known(&status.id)
                && !answer.primary.as_ref().is_some_and(is_known)
        })?;
        Some(Report::Conflict(format!(
            "the seed at {} belongs to another cluster, or has keys of its own. The two are not merged",
            foreign.asked
        )))
    }
}
