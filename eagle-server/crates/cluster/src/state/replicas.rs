//! Roles: which node is a replica of which.

use super::effect::{Effect, LogLevel};
use super::lossless::LosslessEvent;
use super::moves::MoveEvent;
use super::node::NodeKey;
use super::open::ClusterState;
use crate::bus::{Body, Header, MessageFlags, SlotClaim};
use crate::{NodeFlags, NodeId};

impl ClusterState {
    /// Whether a heartbeat was sent while its sender was still a replica, and has been overtaken by the sender's claim on the
    /// other connection. To believe it would leave the slots without an owner until the next heartbeat.
    pub(super) fn is_from_before_promotion(&self, key: NodeKey, header: &Header) -> bool {
        let node = self.node(key);
        header.primary.is_some()
            && header.config_epoch < node.config_epoch
            && self.now_ms.saturating_sub(node.promoted_ms) < self.config.node_timeout_ms
            && header.slots.intersects(&node.slots)
    }

    /// Updates a known node's role from its message.
    pub(super) fn learn_role(&mut self, key: NodeKey, header: &Header) {
        let Some(primary_id) = header.primary else {
            self.pass_open_slots_to(key, header.config_epoch, &header.slots);
            return self.become_primary(key);
        };
        if primary_id == header.sender {
            return;
        }
        let had_slots = self.node(key).slot_count > 0;
        if self.node(key).is_primary() {
            let successor = self.lookup(&primary_id);
            if successor.is_some_and(|successor| self.node(successor).primary == Some(key))
                && header.config_epoch > self.node(key).config_epoch
            {
                // Its replica has replaced it, and that node's claim has not arrived yet. The header repeats the claim.
                // Without it the slots would have no owner for a moment, and clients would get CLUSTERDOWN.
                let was_mine = self.me().primary == Some(key);
                self.on_update(&SlotClaim {
                    config_epoch: header.config_epoch,
                    owner: primary_id,
                    slots: header.slots.clone(),
                });
                if was_mine && self.me().primary == successor {
                    self.log_sub_replica(primary_id, header.sender);
                }
            }
            self.unassign_all(key);
            self.node_mut(key)
                .flags
                .set(NodeFlags::PRIMARY | NodeFlags::MIGRATE_TO, false);
            self.node_mut(key).flags |= NodeFlags::REPLICA;
            self.log(
                LogLevel::Debug,
                format!("Node {} is now a replica of {primary_id}.", header.sender),
            );
            self.slots_changed();
            self.save(false);
        }
        let Some(primary) = self
            .lookup(&primary_id)
            .filter(|primary| !self.node(*primary).in_handshake())
        else {
            return;
        };
        if self.node(key).primary != Some(primary) {
            self.attach_replica(key, primary);
            self.pending.topology = true;
            // A replica takes the answer to its ping as proof that its primary knows it, even after a crash (`joining.rs`).
            self.save(primary == self.myself);
            // A primary with slots was replaced, and the claim of its successor is still to come.
            if self.me().primary == Some(key) && !had_slots {
                self.follow_primary_of_primary();
            }
        }
    }

    /// If this node's primary has itself become a replica, follows that one's primary. Returns whether it has.
    pub(super) fn follow_primary_of_primary(&mut self) -> bool {
        let Some(former) = self.me().primary.map(|key| self.node(key)) else {
            return false;
        };
        let Some(primary) = former.primary.filter(|key| *key != self.myself) else {
            return false;
        };
        self.log_sub_replica(self.node(primary).id, former.id);
        self.become_replica_of(primary, false);
        true
    }

    fn log_sub_replica(&mut self, primary: NodeId, former: NodeId) {
        let text = format!(
            "I'm a sub-replica! Reconfiguring myself as a replica of {primary} from {former}."
        );
        self.log(LogLevel::Warning, text);
    }

    /// Records that a node is a primary, unless that is known.
    pub(super) fn become_primary(&mut self, key: NodeKey) {
        if self.node(key).is_primary() {
            return;
        }
        self.detach_replica(key);
        let (not_me, now_ms) = (key != self.myself, self.now_ms);
        let node = self.node_mut(key);
        // Votes for its replicas of an earlier time say nothing about its next failover.
        (node.promoted_ms, node.voted_ms) = (now_ms, 0);
        node.flags.set(NodeFlags::REPLICA, false);
        node.flags |= NodeFlags::PRIMARY;
        if not_me {
            node.flags |= NodeFlags::MIGRATE_TO;
        }
        self.slots_changed();
        self.save(false);
    }

    /// Records that `replica` replicates `primary`. The caller sets the flags.
    pub(super) fn attach_replica(&mut self, replica: NodeKey, primary: NodeKey) {
        self.detach_replica(replica);
        self.node_mut(replica).primary = Some(primary);
        // A replica succeeds no node, and has no successor.
        for node in self
            .nodes
            .values_mut()
            .filter(|node| node.succeeds == Some(replica))
        {
            node.succeeds = None;
        }
        self.node_mut(replica).succeeds = None;
        let node = self.node_mut(primary);
        node.replicas.push(replica);
        node.flags |= NodeFlags::MIGRATE_TO;
    }

    pub(super) fn detach_replica(&mut self, replica: NodeKey) {
        let Some(primary) = self.node_mut(replica).primary.take() else {
            return;
        };
        let node = self.node_mut(primary);
        node.replicas.retain(|key| *key != replica);
        if node.replicas.is_empty() {
            node.flags.set(NodeFlags::MIGRATE_TO, false);
        }
    }

    /// Makes this node a replica. It must not own slots any more. `succeeds`: the new primary has just replaced the
    /// old one.
    pub(super) fn become_replica_of(&mut self, primary: NodeKey, succeeds: bool) {
        let shard_id = self.node(primary).shard_id;
        let has_my_data = succeeds || shard_id.is_some() && shard_id == self.me().shard_id;
        if self.me().is_primary() || !has_my_data {
            self.slots.migrating_to.clear();
            self.slots.importing_from.clear();
        }
        if succeeds && self.me().is_primary() {
            // A Redis that hears of this node's new role before the successor's claim takes the slots for unserved.
            let successor = self.node(primary);
            let claim = SlotClaim {
                config_epoch: successor.config_epoch,
                owner: successor.id,
                slots: successor.slots.clone(),
            };
            self.broadcast(MessageFlags::default(), &Body::Update(claim));
        }
        let me = self.me_mut();
        if me.is_primary() {
            me.flags
                .set(NodeFlags::PRIMARY | NodeFlags::MIGRATE_TO, false);
            me.flags |= NodeFlags::REPLICA;
        }
        // With lossless failover, the new primary may hand back before it has replaced this node's keys.
        let keeps_data = has_my_data || self.is_lossless();
        self.notify_moves(MoveEvent::BecameReplica { keeps_data });
        if !has_my_data {
            // With any other offset, other nodes would list this replica for clients before it has the data.
            self.replication.offset = 0;
            self.notify_lossless(LosslessEvent::TakesOtherData);
        }
        // A successor may not have told its shard yet. Under another shard ID, this node would not find the record of lossless failover.
        let keeps_shard = succeeds && shard_id.is_none() && self.is_lossless();
        let shard = self.shard_of(if keeps_shard { self.myself } else { primary });
        self.attach_replica(self.myself, primary);
        self.election.abandon();
        self.begin_joining(has_my_data);
        self.end_manual();
        self.me_mut().shard_id = Some(shard);
        self.follow(primary, has_my_data);
        self.slots_changed();
        self.save(true);
        // Only a node that others know as a replica can take over, and the next heartbeats may be a second away.
        self.broadcast_pong();
    }

    /// Connects this node to its primary, at the TLS port if replication uses TLS.
    pub(super) fn follow(&mut self, primary: NodeKey, has_my_data: bool) {
        let node = self.node(primary);
        let ports = node.announced(self.config.tls_cluster).ports;
        self.effect(Effect::BecomeReplicaOf {
            primary: node.id,
            ip: node.ip.to_string(),
            port: ports.of_kind(self.config.tls_replication),
            has_my_data,
        });
    }

    /// The ID of a node's shard, as told by its primary. A node that has told none is known by its own ID.
    pub(super) fn shard_of(&self, key: NodeKey) -> NodeId {
        let node = self.node(key);
        let primary = node.primary.map_or(node, |primary| self.node(primary));
        primary.shard_id.or(node.shard_id).unwrap_or(primary.id)
    }
}
