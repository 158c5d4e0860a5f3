//! Which answers decide about a record (rules 9 and 10).

use crate::NodeId;
use crate::lossless::record::{NODES_MAX, Record};
use crate::state::open::ClusterState;
use std::collections::BTreeSet;

impl ClusterState {
    /// Whether `nodes` are a majority of the record's keepers, and of its former keepers. `members` are all nodes that may take
    /// the next term.
    ///
    /// If so many keepers were forgotten that no majority is left, a majority of the others decides together with all members.
    /// Only a member takes a term, and each member stores its own records. So the members know the latest record.
    pub(super) fn is_quorum(
        &self,
        record: &Record,
        members: &BTreeSet<NodeId>,
        nodes: &BTreeSet<NodeId>,
    ) -> bool {
        let is_left = |id: &&NodeId| !self.is_forgotten(id);
        let decides = |keepers: &BTreeSet<NodeId>| {
            let answered = keepers.intersection(nodes).count();
            let left = keepers.iter().filter(is_left).count();
            if left > keepers.len() / 2 {
                return answered > keepers.len() / 2;
            }
            (left == 0 || answered > left / 2)
                && members.iter().filter(is_left).all(|id| nodes.contains(id))
        };
        decides(&record.keepers)
            && (record.former_keepers.is_empty() || decides(&record.former_keepers))
    }

    /// Whether an administrator has removed this node. A node that is only unknown may be new.
    pub(super) fn is_forgotten(&self, id: &NodeId) -> bool {
        self.lossless.peer.forgotten.contains(id) && self.lookup(id).is_none() || self.has_left(id)
    }

    /// CLUSTER FORGET, here or at another node.
    pub(super) fn note_forgotten(&mut self, id: NodeId) {
        if self.own_record().is_none() || self.lossless.peer.forgotten.contains(&id) {
            return;
        }
        if self.lossless.peer.forgotten.len() == NODES_MAX {
            let mut forgotten = std::mem::take(&mut self.lossless.peer.forgotten);
            forgotten.retain(|id| self.is_in_own_record(id));
            self.lossless.peer.forgotten = forgotten;
        }
        self.lossless.peer.forgotten.insert(id);
        self.save(true);
    }

    /// A node that has joined again counts again.
    pub(super) fn drop_returned_nodes(&mut self) {
        let before = self.lossless.peer.forgotten.len();
        (self.lossless.peer.forgotten).retain(|id| !self.names.contains_key(id));
        if self.lossless.peer.forgotten.len() != before {
            self.save(true);
        }
    }

    pub(in crate::state) fn is_in_own_record(&self, id: &NodeId) -> bool {
        let names = |record: &Record| {
            record.members.contains(id) || record.all_keepers().any(|keeper| keeper == *id)
        };
        self.own_record().is_some_and(names) || self.awaited_record().as_ref().is_some_and(names)
    }

    /// The keepers and members that this primary needs and does not hear.
    pub(super) fn missing_voters(&self) -> BTreeSet<NodeId> {
        let Some(record) = self.awaited_record() else {
            return BTreeSet::new();
        };
        let is_missing = |id: &NodeId| match self.lookup(id).map(|key| self.node(key)) {
            Some(node) => node.is_unreachable() || node.refuses_connections(),
            None => !self.is_forgotten(id),
        };
        let nodes = record.all_keepers().chain(record.members.iter().copied());
        nodes.filter(is_missing).collect()
    }
}
