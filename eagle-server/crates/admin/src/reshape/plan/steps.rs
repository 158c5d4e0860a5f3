//! A plan, and the parts that the commands build theirs from.

use super::model::{Cluster, Method, Node, Step, Transfer, common};
use super::placement::{self, Shard};
use crate::outcome::{Failure, fail};
use eagle_cluster::{NodeId, SlotSet};

#[derive(Debug)]
pub(crate) struct Plan {
    pub steps: Vec<Step>,
    /// The cluster after these steps.
    pub after: Cluster,
}

impl Plan {
    /// A plan without steps.
    pub(super) fn empty(cluster: &Cluster) -> Plan {
        Plan {
            steps: Vec::new(),
            after: cluster.clone(),
        }
    }

    /// Lets all nodes meet, and finishes the moves that have begun.
    pub(super) fn catch_up(&mut self) {
        if !self.after.has_met {
            self.push(Step::Meet);
        }
        for step in std::mem::take(&mut self.after.unfinished) {
            self.push(step);
        }
    }

    pub(super) fn push(&mut self, step: Step) {
        self.after.apply(&step);
        self.steps.push(step);
    }

    pub(super) fn forget(&mut self, is_due: impl Fn(&Node) -> bool) {
        let due = self.after.nodes.iter().filter(|node| is_due(node));
        let ids: Vec<NodeId> = due.map(|node| node.id).collect();
        if !ids.is_empty() {
            self.push(Step::Forget(ids));
        }
    }

    /// Spreads `replicas` over the shards of `primaries`. The other replicas of these shards stay; they count unless they
    /// are among `leaving`.
    pub(super) fn place(
        &mut self,
        replicas: &[NodeId],
        primaries: &[NodeId],
        leaving: &[NodeId],
    ) -> Result<(), Failure> {
        let pairs = self.homes(replicas, primaries, leaving).into_iter();
        // New replicas get their data before any replica gives up the data that it has.
        let (new, moved) = pairs.partition(|(replica, primary)| {
            (self.after.node(*replica).primary).is_none_or(|present| present == *primary)
        });
        self.replicate(new)?;
        self.replicate(moved)
    }

    /// Each of `replicas` with the primary that `place` gives it.
    pub(super) fn homes(
        &self,
        replicas: &[NodeId],
        primaries: &[NodeId],
        leaving: &[NodeId],
    ) -> Vec<(NodeId, NodeId)> {
        let cluster = &self.after;
        let is_kept = |node: &&Node| !replicas.contains(&node.id) && !leaving.contains(&node.id);
        let shard = |id: &NodeId| Shard {
            primary: cluster.node(*id),
            kept: cluster.replicas_of(*id).filter(is_kept).collect(),
        };
        let shards: Vec<Shard<'_>> = primaries.iter().map(shard).collect();
        let nodes: Vec<&Node> = replicas.iter().map(|id| cluster.node(*id)).collect();
        let homes = placement::place(&nodes, &shards).into_iter();
        let homes = homes.map(|home| primaries[home]);
        replicas.iter().copied().zip(homes).collect()
    }

    /// Makes the first node of each pair a replica of the second, unless it is one and has the data.
    pub(super) fn replicate(&mut self, mut pairs: Vec<(NodeId, NodeId)>) -> Result<(), Failure> {
        pairs.retain(|(replica, primary)| {
            let replica = self.after.node(*replica);
            replica.primary != Some(*primary) || !replica.is_synced
        });
        for (replica, primary) in &pairs {
            let (replica, primary) = (self.after.node(*replica), self.after.node(*primary));
            let (name, primary_name) = (replica.name(), primary.name());
            if replica.lacks_login {
                return fail(format!(
                    "{name} has `requirepass` but no `masterauth`, so it cannot replicate from {primary_name}; set \
                     `masterauth` on every node"
                ));
            }
            if replica.primary != Some(primary.id) && !replica.release.reads(primary.release) {
                return fail(format!(
                    "{name} ({}) cannot be a replica of {primary_name} ({}), because it cannot read its data",
                    replica.release, primary.release
                ));
            }
        }
        if !pairs.is_empty() {
            self.push(Step::Replicate(pairs));
        }
        Ok(())
    }

    /// Moves slots from `sources` to the primaries of `wanted`, until each has the slots that are listed for it.
    pub(super) fn move_slots(
        &mut self,
        sources: &[NodeId],
        wanted: &[(NodeId, SlotSet)],
    ) -> Result<(), Failure> {
        let mut transfers = Vec::new();
        for &source in sources {
            let own = &self.after.node(source).slots;
            for (target, slots) in wanted {
                if *target != source && own.intersects(slots) {
                    transfers.push(Transfer {
                        source,
                        target: *target,
                        slots: common(own, slots),
                    });
                }
            }
        }
        while !transfers.is_empty() {
            // A primary that gives away its last slot becomes a replica, so it must get its new slots first.
            let is_awaited = |id| transfers.iter().any(|transfer| transfer.target == id);
            let is_safe = |Transfer { source, slots, .. }: &Transfer| {
                !is_awaited(*source) || self.after.node(*source).slots != *slots
            };
            // In a circle of such primaries, each keeps the slots that it has.
            let Some(next) = transfers.iter().position(is_safe) else {
                break;
            };
            self.transfer(transfers.remove(next))?;
        }
        Ok(())
    }

    /// Moves slots directly, or else through a primary that can exchange keys with both ends.
    fn transfer(&mut self, transfer: Transfer) -> Result<(), Failure> {
        let source = self.after.node(transfer.source);
        let target = self.after.node(transfer.target);
        if let Some(method) = source.method_to(target) {
            self.push(Step::Move(transfer, method));
            return Ok(());
        }
        let way = |relay: &Node| -> Option<(NodeId, Method, Method)> {
            Some((relay.id, source.method_to(relay)?, relay.method_to(target)?))
        };
        let Some((relay, first, second)) = self.after.owners().find_map(way) else {
            return fail(format!(
                "slots cannot move from {} ({}) to {} ({}), which cannot read its keys, and there is no EagleDB \
                 primary with slots to pass them on",
                source.name(),
                source.release,
                target.name(),
                target.release
            ));
        };
        let (mut there, mut on) = (transfer.clone(), transfer);
        (there.target, on.source) = (relay, relay);
        self.push(Step::Move(there, first));
        self.push(Step::Move(on, second));
        Ok(())
    }
}
