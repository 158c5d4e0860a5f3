//! Checks whether a replica would be elected if this primary, or all nodes of a zone, failed now.

use crate::NodeFlags;
use crate::lossless::Obstacle;
use crate::state::node::Node;
use crate::state::open::ClusterState;
use std::collections::BTreeSet;

fn answers(node: &Node) -> bool {
    !node.is_unreachable() && !node.refuses_connections()
}

impl ClusterState {
    /// Returns the reason why no replica would be elected if this primary failed now. It is checked only for a primary that has slots and a
    /// reachable replica.
    pub fn failover_obstacle(&self) -> Option<Obstacle> {
        let me = self.me();
        if let Some(primary) = me.primary.map(|key| self.node(key)) {
            // A replica predicts a failed failover only if its primary is not EagleDB. An EagleDB primary makes that prediction for its
            // shard itself.
            let is_blocked = self.lossless.settings.replicas_vote
                && primary.serves_slots()
                && primary.is_foreign()
                && self.lack_of_votes(primary, None).is_some();
            return is_blocked.then_some(Obstacle::ForeignPrimary);
        }
        let replicas = me.replicas.iter().map(|key| self.node(*key));
        let mut heirs: Vec<&Node> = replicas.filter(|node| answers(node)).collect();
        if !me.serves_slots() || heirs.is_empty() {
            return None;
        }
        if let Some(obstacle) = self.lack_of_votes(me, None) {
            return Some(obstacle);
        }
        heirs.retain(|node| !node.flags.contains(NodeFlags::NOFAILOVER));
        if heirs.is_empty() {
            return Some(Obstacle::Forbidden);
        }
        if self.is_lossless() {
            let record = self.committed_record();
            heirs.retain(|node| record.is_some_and(|record| record.members.contains(&node.id)));
            if heirs.is_empty() {
                return Some(Obstacle::Asynchronous);
            }
            if !self.follows_voters() {
                return Some(Obstacle::ChangingQuorum);
            }
        }
        // Check the loss of whole zones only if the shard has a replica in another zone, because only then is it expected to survive one.
        // In that case, check every zone that has voters, not only this node's zone. Without the votes of another zone, this node could
        // lose its majority.
        let is_spread = heirs
            .iter()
            .any(|node| node.details.zone != me.details.zone);
        let voters = self
            .nodes
            .values()
            .filter(|node| is_spread && node.is_voter());
        let zones: BTreeSet<&str> = voters
            .map(|node| &*node.details.zone)
            .filter(|zone| !zone.is_empty())
            .collect();
        zones
            .into_iter()
            .find_map(|zone| self.lack_of_votes(me, Some(zone)))
    }

    fn lack_of_votes(&self, primary: &Node, zone: Option<&str>) -> Option<Obstacle> {
        let is_lost =
            |node: &Node| zone.map_or(node.id == primary.id, |zone| *node.details.zone == *zone);
        let is_left = |node: &&Node| node.is_voter() && answers(node) && !is_lost(node);
        let (left, needed) = (self.nodes.values().filter(is_left).count(), self.quorum());
        let zone = zone.map(str::to_owned);
        (left < needed).then_some(Obstacle::Votes { left, needed, zone })
    }
}
