//! The topology: the cluster as command routing sees it. It is immutable, shared, and replaced as a whole.

use super::address::{HostName, IpText};
use super::bus::details::Details;
use super::endpoint::{Announced, Audience, Endpoint, PreferredEndpoint};
use super::{Entrance, NetworkAddress, NodeFlags, NodeId, Ports, SLOT_COUNT, SlotSet};
use crate::marks::Claim;
use eagle_base::config::client_networks::ClientNetwork;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::OnceLock;

/// The slot has no owner.
const NO_OWNER: u16 = u16::MAX;

/// The index of a node in one [`Topology`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeIndex(u16);

/// A node to which clients can be redirected.
#[derive(Clone, Debug)]
pub struct TopologyNode {
    /// The node's ID.
    pub id: NodeId,
    /// IP address; empty if unknown.
    pub ip: IpText,
    /// Host name; empty if none.
    pub host_name: HostName,
    /// The client port that other nodes use: the TLS port of a TLS cluster.
    pub port: u16,
    /// The other client port: the plain port in a TLS cluster, else the TLS port; 0 if there is none.
    pub pport: u16,
    /// The node's addresses in client networks.
    pub networks: Vec<NetworkAddress>,
    /// The flags, with role and failure.
    pub flags: NodeFlags,
    /// The primary of a replica.
    pub primary: Option<NodeIndex>,
    /// The ID of its shard, which stays the same in a failover.
    pub shard: NodeId,
    /// What the node has said about itself in its last heartbeat.
    pub details: Details,
}

/// One version of the topology.
#[derive(Clone, Debug)]
pub struct Topology {
    version: u64,
    /// See [`Topology::routes`].
    routes: u64,
    ok: bool,
    tls_cluster: bool,
    preferred_endpoint: PreferredEndpoint,
    /// This node's networks of clients.
    networks: Vec<ClientNetwork>,
    myself: NodeIndex,
    nodes: Vec<TopologyNode>,
    owners: Box<[u16]>,
    serving: Vec<NodeIndex>,
    /// The slots of each node that has some. Computed at the first use.
    held: OnceLock<BTreeMap<u16, SlotSet>>,
    migrating_to: BTreeMap<u16, NodeIndex>,
    importing_from: BTreeMap<u16, NodeIndex>,
    /// On a replica: the slots that its primary is moving key by key, each with the other node.
    open_at_primary: BTreeMap<u16, NodeIndex>,
    /// See [`Topology::is_settled`].
    settled: SlotSet,
    hidden: SlotSet,
    /// This node's config epoch, and the slots that it is receiving by atomic migration.
    my_epoch: u64,
    arriving: SlotSet,
}

impl Topology {
    /// Increases with every change. Replies cached for a version are valid as long as it stays the same.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// This node's slots, for an archive.
    pub(crate) fn my_claim(&self) -> Claim {
        Claim {
            epoch: self.my_epoch,
            owned: self.slots_of(self.myself, &SlotSet::full()),
            arriving: self.arriving.clone(),
            migrating: self.migrating_to.keys().copied().collect(),
            importing: self.importing_from.keys().copied().collect(),
        }
    }

    /// A digest of the routes of all slots. Unlike the version, it does not change with names, flags or replicas, so
    /// after such changes a client's requests need not wait for its earlier forwarded ones.
    pub fn routes(&self) -> u64 {
        self.routes
    }

    fn find_routes(&self) -> u64 {
        let mut digest = DefaultHasher::new();
        let address = |index: u16| {
            let node = self.nodes.get(usize::from(index))?;
            Some((node.id, node.ip.as_str(), node.port))
        };
        for run in self.owners.chunk_by(|a, b| a == b) {
            (run.len(), address(run[0])).hash(&mut digest);
        }
        for open in [&self.migrating_to, &self.importing_from] {
            open.len().hash(&mut digest);
            for (slot, index) in open {
                (slot, address(index.0)).hash(&mut digest);
            }
        }
        // A replica serves reads of its primary's slots.
        let primary = self.my_primary().and_then(|index| address(index.0));
        (self.ok, primary).hash(&mut digest);
        digest.finish()
    }

    /// Whether `cluster_state` is ok.
    pub fn is_ok(&self) -> bool {
        self.ok
    }

    /// This node.
    pub fn myself(&self) -> NodeIndex {
        self.myself
    }

    /// The node this one replicates.
    pub fn my_primary(&self) -> Option<NodeIndex> {
        self.node(self.myself).primary
    }

    /// The node at an index.
    pub fn node(&self, index: NodeIndex) -> &TopologyNode {
        &self.nodes[usize::from(index.0)]
    }

    /// All nodes that are not in handshake, sorted by ID.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeIndex, &TopologyNode)> {
        self.nodes
            .iter()
            .enumerate()
            .map(|(index, node)| (NodeIndex(index as u16), node))
    }

    /// The owner of `slot`, if it has one.
    pub fn owner(&self, slot: u16) -> Option<NodeIndex> {
        let owner = *self.owners.get(usize::from(slot))?;
        (owner != NO_OWNER).then_some(NodeIndex(owner))
    }

    /// The slots in `among` that `node` owns.
    pub fn slots_of(&self, node: NodeIndex, among: &SlotSet) -> SlotSet {
        let held = self.held.get_or_init(|| {
            let mut held: BTreeMap<u16, SlotSet> = BTreeMap::new();
            for (slot, owner) in (0..).zip(&self.owners) {
                held.entry(*owner).or_default().insert(slot);
            }
            held
        });
        let mut slots = held.get(&node.0).cloned().unwrap_or_default();
        slots.intersect_with(among);
        slots
    }

    /// Gives each of the `open` slots to the one node that must answer for it. Slots without an owner stay in `open`.
    pub fn divide(&self, open: &mut SlotSet) -> Vec<(NodeIndex, SlotSet)> {
        let share = |node: &NodeIndex| {
            let slots = self.slots_of(*node, open);
            open.subtract(&slots);
            (!slots.is_empty()).then_some((*node, slots))
        };
        self.serving.iter().filter_map(share).collect()
    }

    /// The slots that this node is moving key by key, each with its target.
    pub fn migrating_slots(&self) -> impl Iterator<Item = (u16, NodeIndex)> {
        self.migrating_to
            .iter()
            .map(|(slot, target)| (*slot, *target))
    }

    /// The nodes that own slots.
    pub fn serving(&self) -> Vec<NodeIndex> {
        self.serving.clone()
    }

    fn find_serving(&self) -> Vec<NodeIndex> {
        let mut serves = vec![false; self.nodes.len()];
        for owner in &self.owners {
            if let Some(serves) = serves.get_mut(usize::from(*owner)) {
                *serves = true;
            }
        }
        let serving = (0..).zip(serves).filter(|(_, serves)| *serves);
        serving.map(|(index, _)| NodeIndex(index)).collect()
    }

    /// The shards that own slots, sorted by ID, each with a 22-bit number and its primary. The number comes from the
    /// ID, or is the next free one. So it is the same on all nodes, and stays the same while no shard is added or
    /// removed.
    pub fn shards(&self) -> Vec<(u64, NodeIndex)> {
        let named = |index| {
            let name = self.node(index).shard;
            let digit = |byte: &u8| char::from(*byte).to_digit(36).unwrap_or_default() & 15;
            let digits = name.as_bytes()[..6].iter().map(digit);
            let number = digits.fold(0, |number, digit| number << 4 | u64::from(digit));
            (number >> 2, name, index)
        };
        let mut shards: Vec<(u64, NodeId, NodeIndex)> =
            self.serving().into_iter().map(named).collect();
        shards.sort_unstable();
        let mut free = 0;
        let numbered = shards.into_iter().map(|(number, _, index)| {
            let number = number.max(free);
            free = number + 1;
            (number, index)
        });
        numbered.collect()
    }

    /// Whether this node owns `slot`.
    pub fn is_mine(&self, slot: u16) -> bool {
        self.owner(slot) == Some(self.myself)
    }

    /// Whether this node's primary owns `slot`.
    pub fn is_my_primarys(&self, slot: u16) -> bool {
        self.my_primary().is_some() && self.owner(slot) == self.my_primary()
    }

    /// Whether this node or its primary owns `slot`.
    pub fn is_my_shards(&self, slot: u16) -> bool {
        self.is_mine(slot) || self.is_my_primarys(slot)
    }

    /// Whether any command with keys of `slot` can run here: this node owns the slot, it is not being moved, and
    /// `cluster_state` is ok.
    #[inline]
    pub fn is_settled(&self, slot: u16) -> bool {
        self.settled.contains(slot)
    }

    /// The slots whose keys on this node are only copies, which clients must not see.
    pub fn hidden(&self) -> &SlotSet {
        &self.hidden
    }

    /// Whether `slot` is being moved from or to this node.
    pub fn is_open(&self, slot: u16) -> bool {
        self.migrating_to.contains_key(&slot) || self.importing_from.contains_key(&slot)
    }

    /// Whether `slot` is being moved from or to this node, or its primary.
    pub fn is_open_in_shard(&self, slot: u16) -> bool {
        self.is_open(slot) || self.open_at_primary.contains_key(&slot)
    }

    /// On a replica: the other node of a slot that its primary is moving key by key.
    pub(crate) fn open_at_primary(&self, slot: u16) -> Option<NodeIndex> {
        self.open_at_primary.get(&slot).copied()
    }

    /// The node to which this one is moving `slot`.
    pub fn migrating_to(&self, slot: u16) -> Option<NodeIndex> {
        self.migrating_to.get(&slot).copied()
    }

    /// The node from which this one is importing `slot`.
    pub fn importing_from(&self, slot: u16) -> Option<NodeIndex> {
        self.importing_from.get(&slot).copied()
    }

    /// The host and port of a node, as reported to `client`.
    pub fn endpoint(&self, index: NodeIndex, client: Entrance) -> (&str, u16) {
        let told = self.told(index, self.audience(client));
        (told.host(), told.port)
    }

    /// The client ports of a node.
    pub fn ports(&self, index: NodeIndex) -> Ports {
        let node = self.node(index);
        Ports::from_bus((node.port, node.pport), self.tls_cluster)
    }

    /// The name of the client's network, if that is one of `cluster-announce-networks`.
    pub fn network_of(&self, client: Entrance) -> Option<&str> {
        self.audience(client).network()
    }

    /// The node that was reported to `client` under this host and port, if this node reaches it at a different address.
    pub fn meant_by(&self, (host, port): (&str, u16), client: Entrance) -> Option<&TopologyNode> {
        let audience = self.audience(client);
        let (_, node) = self.nodes().find(|(index, _)| {
            let told = self.told(*index, audience);
            (told.ip, told.port) == (host, port)
        })?;
        let is_other = (node.ip.as_str(), node.port) != (host, port);
        (is_other && !node.ip.is_empty() && node.port != 0).then_some(node)
    }

    fn audience(&self, client: Entrance) -> Audience<'_> {
        Audience::at(client, &self.networks, self.preferred_endpoint)
    }

    fn told(&self, index: NodeIndex, audience: Audience<'_>) -> Endpoint<'_> {
        let node = self.node(index);
        audience.endpoint(&Announced {
            ip: &node.ip,
            host_name: &node.host_name,
            ports: self.ports(index),
            networks: &node.networks,
            details: &node.details,
        })
    }
}

/// Builds a [`Topology`].
pub struct TopologyBuilder {
    topology: Topology,
}

impl TopologyBuilder {
    /// Starts with the nodes; `myself` and the primaries are indices into `nodes`.
    pub fn new(nodes: Vec<TopologyNode>, myself: usize) -> Self {
        assert!(
            nodes.len() < usize::from(NO_OWNER),
            "the bus carries at most 65535 nodes"
        );
        Self {
            topology: Topology {
                version: 0,
                routes: 0,
                ok: false,
                tls_cluster: false,
                preferred_endpoint: PreferredEndpoint::Ip,
                networks: Vec::new(),
                myself: Self::index(myself),
                nodes,
                owners: vec![NO_OWNER; usize::from(SLOT_COUNT)].into(),
                serving: Vec::new(),
                held: OnceLock::new(),
                migrating_to: BTreeMap::new(),
                importing_from: BTreeMap::new(),
                open_at_primary: BTreeMap::new(),
                settled: SlotSet::new(),
                hidden: SlotSet::new(),
                my_epoch: 0,
                arriving: SlotSet::new(),
            },
        }
    }

    /// The index of the node at a position.
    pub fn index(position: usize) -> NodeIndex {
        NodeIndex(position as u16)
    }

    /// Sets the owner of some slots.
    pub fn owner(&mut self, slots: &SlotSet, owner: NodeIndex) {
        for (first, last) in slots.ranges() {
            self.topology.owners[usize::from(first)..=usize::from(last)].fill(owner.0);
        }
    }

    /// Sets which slots are being moved.
    pub fn open_slots(
        &mut self,
        migrating_to: BTreeMap<u16, NodeIndex>,
        importing_from: BTreeMap<u16, NodeIndex>,
    ) {
        (self.topology.migrating_to, self.topology.importing_from) = (migrating_to, importing_from);
    }

    /// On a replica: sets the slots that its primary is moving key by key.
    pub(crate) fn open_at_primary(&mut self, slots: BTreeMap<u16, NodeIndex>) {
        self.topology.open_at_primary = slots;
    }

    /// Sets this node's config epoch, and the slots that it is receiving by atomic migration.
    pub(crate) fn my_state(&mut self, epoch: u64, arriving: SlotSet) {
        self.topology.my_epoch = epoch;
        self.topology.arriving = arriving;
    }

    /// Sets the [hidden](Topology::hidden) slots.
    pub fn hidden(&mut self, slots: SlotSet) {
        self.topology.hidden = slots;
    }

    /// Sets this node's networks of clients.
    pub fn networks(&mut self, networks: Vec<ClientNetwork>) {
        self.topology.networks = networks;
    }

    /// Completes the topology.
    pub fn finish(
        self,
        version: u64,
        ok: bool,
        tls_cluster: bool,
        preferred_endpoint: PreferredEndpoint,
    ) -> Topology {
        let mut topology = Topology {
            version,
            ok,
            tls_cluster,
            preferred_endpoint,
            ..self.topology
        };
        topology.serving = topology.find_serving();
        topology.routes = topology.find_routes();
        if ok {
            let is_mine = |slot: &u16| topology.is_mine(*slot);
            topology.settled = (0..SLOT_COUNT).filter(is_mine).collect();
        }
        for slot in topology
            .migrating_to
            .keys()
            .chain(topology.importing_from.keys())
        {
            topology.settled.remove(*slot);
        }
        topology
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_numbered_by_their_names() {
        let names = ["ffffff", "000001", "0000010", "123456", "abcdef"];
        let id = |name: &str| NodeId::parse(format!("{name:0<40}").as_bytes()).expect("a name");
        let node = |name: &&str| TopologyNode {
            id: id("9"),
            ip: IpText::EMPTY,
            host_name: HostName::default(),
            port: 6379,
            pport: 0,
            networks: Vec::new(),
            flags: NodeFlags::PRIMARY,
            primary: None,
            shard: id(name),
            details: Details::default(),
        };
        let mut builder = TopologyBuilder::new(names.iter().map(node).collect(), 0);
        let [first, second, third, fourth] = [0, 1, 2, 3].map(TopologyBuilder::index);
        builder.owner(&(0..8000).collect(), first);
        builder.owner(&(8000..9000).chain([16383]).collect(), second);
        builder.owner(&(9000..10000).collect(), third);
        builder.owner(&(10000..16383).collect(), fourth);
        let topology = builder.finish(1, true, false, PreferredEndpoint::Ip);
        assert_eq!(topology.serving(), [first, second, third, fourth]);
        let expected = [
            (0, second),
            (1, third),
            (0x12_3456 >> 2, fourth),
            (0xff_ffff >> 2, first),
        ];
        assert_eq!(topology.shards(), expected);
    }
}
