//! A cluster as the planner sees it, and the steps that change it.

use crate::address::Address;
use crate::release::Release;
use eagle_cluster::{NodeId, SlotSet};

/// The nodes of a cluster, and those that are to join it.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub nodes: Vec<Node>,
    /// Whether all nodes know each other.
    pub has_met: bool,
    /// The steps that finish open slots and running migrations.
    pub unfinished: Vec<Step>,
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub id: NodeId,
    /// Where this command reaches the node.
    pub address: Address,
    pub site: Site,
    /// The client port and the bus port that the node announces.
    pub ports: (u16, u16),
    pub release: Release,
    /// `None` if the node cannot move slots atomically.
    pub protocol: Option<Protocol>,
    /// The primary of a replica.
    pub primary: Option<NodeId>,
    pub slots: SlotSet,
    /// A replica has its primary's data.
    pub is_synced: bool,
    /// The node requires a password, but has none to send to other nodes.
    pub lacks_login: bool,
    /// The node votes in elections, and must get neither slots nor a primary.
    pub is_witness: bool,
    /// True if the node has `cluster-replicas-vote yes`.
    pub replicas_vote: bool,
    /// The node has `cluster-lossless` on.
    pub is_lossless: bool,
    /// The node does not answer. Only its ID and its address are known.
    pub is_dead: bool,
}

/// What a node may fail together with.
#[derive(Clone, Debug, Default)]
pub(crate) struct Site {
    /// `availability-zone`; empty if it is not set.
    pub zone: String,
    /// The IP address at which other nodes reach the node.
    pub machine: String,
}

/// The protocols of atomic slot migration. Both ends must have the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// Valkey 9.1 and EagleDB. The source drives the migration.
    Valkey,
    /// Redis 8.4 and later. The target drives the migration.
    Redis,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Gives slots that have no owner to a node.
    Assign(NodeId, SlotSet),
    /// Introduces all nodes to each other.
    Meet,
    /// Makes the first node of each pair a replica of the second, and waits until all have their data.
    Replicate(Vec<(NodeId, NodeId)>),
    /// Turns a replica into an empty primary.
    Detach(NodeId),
    /// Lets a replica take the place of its primary.
    HandOver {
        primary: NodeId,
        heir: NodeId,
    },
    Move(Transfer, Method),
    /// Closes slots that a node still has open, although their move is complete.
    Close(NodeId, SlotSet),
    /// Removes nodes that have no slots from the cluster, and resets those that answer.
    Forget(Vec<NodeId>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transfer {
    pub source: NodeId,
    pub target: NodeId,
    pub slots: SlotSet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    Atomic(Protocol),
    KeyByKey,
}

impl Cluster {
    pub fn find(&self, id: NodeId) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// A node that the caller has from this cluster.
    pub fn node(&self, id: NodeId) -> &Node {
        self.find(id).expect("the ID is from this cluster")
    }

    pub fn living(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !node.is_dead)
    }

    /// The living nodes that may hold data: all but the witnesses.
    pub fn holders(&self) -> impl Iterator<Item = &Node> {
        self.living().filter(|node| !node.is_witness)
    }

    pub fn witnesses(&self) -> impl Iterator<Item = &Node> {
        self.living().filter(|node| node.is_witness)
    }

    /// The primaries that have slots.
    pub fn owners(&self) -> impl Iterator<Item = &Node> {
        self.living().filter(|node| !node.slots.is_empty())
    }

    pub fn replicas_of(&self, primary: NodeId) -> impl Iterator<Item = &Node> {
        self.living()
            .filter(move |node| node.primary == Some(primary))
    }

    /// Changes the model as the step changes the cluster.
    pub fn apply(&mut self, step: &Step) {
        match step {
            Step::Assign(id, slots) => self.node_mut(*id).slots.union_with(slots),
            Step::Meet => self.has_met = true,
            Step::Replicate(pairs) => {
                for (replica, primary) in pairs {
                    let replica = self.node_mut(*replica);
                    (replica.primary, replica.is_synced) = (Some(*primary), true);
                }
            }
            Step::Detach(id) => {
                let node = self.node_mut(*id);
                (node.primary, node.is_synced) = (None, false);
            }
            Step::HandOver { primary, heir } => {
                self.node_mut(*primary).is_synced = true;
                let slots = std::mem::take(&mut self.node_mut(*primary).slots);
                self.follow(*primary, *heir);
                let heir = self.node_mut(*heir);
                (heir.primary, heir.slots) = (None, slots);
            }
            Step::Move(transfer, _) => {
                let (source, target) = (transfer.source, transfer.target);
                self.node_mut(target).slots.union_with(&transfer.slots);
                self.node_mut(source).slots.subtract(&transfer.slots);
                // A shard that loses its last slot replicates from the new owner of that slot.
                if self.node(source).slots.is_empty() {
                    for node in self.nodes.iter_mut().filter(|node| node.shard() == source) {
                        node.is_synced = false;
                    }
                    self.follow(source, target);
                }
            }
            Step::Close(..) => {}
            Step::Forget(ids) => self.nodes.retain(|node| !ids.contains(&node.id)),
        }
    }

    /// Makes `former` and its replicas replicas of `primary`.
    fn follow(&mut self, former: NodeId, primary: NodeId) {
        for node in self.nodes.iter_mut().filter(|node| node.shard() == former) {
            node.primary = Some(primary);
        }
    }

    fn node_mut(&mut self, id: NodeId) -> &mut Node {
        let found = self.nodes.iter_mut().find(|node| node.id == id);
        found.expect("the ID is from this cluster")
    }
}

impl Node {
    pub fn dead(id: NodeId, address: Address) -> Node {
        Node {
            id,
            address,
            site: Site::default(),
            ports: (0, 0),
            release: Release::EagleDb,
            protocol: None,
            primary: None,
            slots: SlotSet::new(),
            is_synced: false,
            lacks_login: false,
            is_witness: false,
            replicas_vote: false,
            is_lossless: false,
            is_dead: true,
        }
    }

    /// The primary of the node's shard, which may be the node itself.
    pub fn shard(&self) -> NodeId {
        self.primary.unwrap_or(self.id)
    }

    /// The address, or the ID of a dead node whose address another node has taken.
    pub fn name(&self) -> String {
        match self.address.port {
            0 => self.id.to_string(),
            _ => self.address.to_string(),
        }
    }

    /// How slots get from this node to `target`; `None` if the target cannot read this node's keys.
    pub fn method_to(&self, target: &Node) -> Option<Method> {
        // EagleDB authenticates with its own `requirepass` if it has no `masterauth`.
        let can_sign_in = |node: &Node| !node.lacks_login || node.release == Release::EagleDb;
        let is_readable = target.release.reads(self.release);
        is_readable.then(|| match self.protocol {
            Some(protocol)
                if target.protocol == self.protocol && can_sign_in(self) && can_sign_in(target) =>
            {
                Method::Atomic(protocol)
            }
            _ => Method::KeyByKey,
        })
    }
}

impl Site {
    /// The zone, or else the machine.
    pub fn area(&self) -> &str {
        match self.zone.is_empty() {
            true => &self.machine,
            false => &self.zone,
        }
    }

    pub fn shares_zone(&self, other: &Site) -> bool {
        !self.zone.is_empty() && self.zone == other.zone
    }

    pub fn shares_machine(&self, other: &Site) -> bool {
        self.machine == other.machine
    }
}

/// The slots that are in both sets.
pub(crate) fn common(one: &SlotSet, other: &SlotSet) -> SlotSet {
    let (mut only_in_one, mut both) = (one.clone(), one.clone());
    only_in_one.subtract(other);
    both.subtract(&only_in_one);
    both
}
