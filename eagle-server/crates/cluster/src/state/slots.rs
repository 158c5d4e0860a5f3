//! The owners of slots, and how claims of other nodes change them.
//!
//! A claim consists of a node, its config epoch and its slots. The claiming node gets a slot if
//!
//! - the slot has no owner,
//! - its owner has stopped claiming it, or
//! - the claim has a higher epoch than the owner.
//!
//! Slots that this node is importing do not go to a third node in this way: that is up to the administrator who moves them.
//!
//! Heartbeats of one node arrive on two connections and may overtake each other. So an owner may seem to have stopped
//! claiming a slot that it has just taken. Other nodes then assign the slot to its former owner until the next
//! heartbeat (as in Redis). A node never loses its own slots in this way. If the epochs of the heartbeats differ, their order
//! is known, and the older one is not believed.

use super::effect::{LinkId, LogLevel};
use super::lossless::LosslessEvent;
use super::moves::MoveEvent;
use super::node::{Node, NodeKey};
use super::open::ClusterState;
use crate::bus::{Body, Header, MessageFlags, SlotClaim};
use crate::{NodeFlags, SLOT_COUNT, SlotSet};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(super) struct SlotTable {
    owners: Box<[Option<NodeKey>]>,
    /// Slots that their owner did not claim in its last heartbeat.
    pub owner_not_claiming: SlotSet,
    /// Those of them that it did not claim in a new epoch, so it has certainly given them up. They must not be passed on,
    /// saved or inherited as its slots: with the new epoch, that would take them from their real owner.
    given_up: SlotSet,
    pub migrating_to: BTreeMap<u16, NodeKey>,
    pub importing_from: BTreeMap<u16, NodeKey>,
}

impl SlotTable {
    pub fn new() -> Self {
        Self {
            owners: vec![None; usize::from(SLOT_COUNT)].into(),
            owner_not_claiming: SlotSet::new(),
            given_up: SlotSet::new(),
            migrating_to: BTreeMap::new(),
            importing_from: BTreeMap::new(),
        }
    }

    pub fn owner(&self, slot: u16) -> Option<NodeKey> {
        self.owners[usize::from(slot)]
    }

    /// The slots of a node, without those that it has given up.
    pub fn kept_by(&self, node: &Node) -> SlotSet {
        let mut slots = node.slots.clone();
        slots.subtract(&self.given_up);
        slots
    }

    fn note_claimed(&mut self, slot: u16) {
        self.owner_not_claiming.remove(slot);
        self.given_up.remove(slot);
    }

    fn is_unclaimed(&self, slot: u16) -> bool {
        self.owner(slot).is_none() || self.owner_not_claiming.contains(slot)
    }
}

impl ClusterState {
    /// Assigns a slot to a node, whoever had it.
    pub(super) fn assign_slot(&mut self, slot: u16, key: NodeKey) {
        if let Some(former) = self.unassign_slot(slot)
            && self.node(former).slot_count == 0
        {
            let is_failover = self.node(key).succeeds == Some(former)
                || self.shard_of(key) == self.shard_of(former);
            self.node_mut(former).is_retiring = !is_failover && former != self.myself;
        }
        self.slots.owners[usize::from(slot)] = Some(key);
        let node = self.node_mut(key);
        node.slots.insert(slot);
        node.slot_count += 1;
        if node.slot_count == 1 && self.nodes.values().any(|node| !node.replicas.is_empty()) {
            self.node_mut(key).flags |= NodeFlags::MIGRATE_TO;
        }
    }

    /// Removes a slot's owner; returns it.
    pub(super) fn unassign_slot(&mut self, slot: u16) -> Option<NodeKey> {
        let owner = self.slots.owners[usize::from(slot)].take()?;
        self.slots.note_claimed(slot);
        let node = self.node_mut(owner);
        node.slots.remove(slot);
        node.slot_count -= 1;
        Some(owner)
    }

    /// Returns the slots that their recorded owner no longer claims. Slots that this node is importing are left out, because it ignores the
    /// claims of other nodes for those slots.
    pub fn unclaimed_slots(&self) -> SlotSet {
        let unclaimed = self.slots.owner_not_claiming.iter();
        unclaimed
            .filter(|slot| !self.slots.importing_from.contains_key(slot))
            .collect()
    }

    /// Removes all slots from a node.
    pub(super) fn unassign_all(&mut self, key: NodeKey) {
        let slots: Vec<u16> = self.node(key).slots.iter().collect();
        for slot in slots {
            self.unassign_slot(slot);
        }
    }

    /// Records that a primary has a new config epoch, in which it claims these slots.
    pub(super) fn learn_epoch(&mut self, key: NodeKey, config_epoch: u64, claimed: &SlotSet) {
        let node = self.node_mut(key);
        node.config_epoch = config_epoch;
        let mut given_up = node.slots.clone();
        given_up.subtract(claimed);
        self.slots.owner_not_claiming.union_with(&given_up);
        self.slots.given_up.union_with(&given_up);
        self.pending.topology = true;
        self.save(true);
    }

    /// Whether a node's claim differs from the recorded one.
    pub(super) fn is_new_claim(&self, claimant: NodeKey, claimed: &SlotSet) -> bool {
        self.node(claimant).slots != *claimed || self.slots.owner_not_claiming.intersects(claimed)
    }

    /// Applies a node's claim.
    pub(super) fn apply_claim(&mut self, claimant: NodeKey, config_epoch: u64, claimed: &SlotSet) {
        if claimant == self.myself {
            return;
        }
        let my_primary = self.me().primary.unwrap_or(self.myself);
        let is_overtaken = config_epoch < self.node(claimant).config_epoch;
        self.notify_moves(MoveEvent::Claimed(claimant, claimed));
        let (defended, yielded) = (self.defended_from(claimant), self.yielded_to(claimant));
        let withholds = self.withholds_from(claimant, config_epoch, claimed);
        let mut taken_from_us = SlotSet::new();
        let mut moved = false;
        let mut wanted = claimed.clone();
        wanted.subtract(&self.node(claimant).slots);
        if !is_overtaken {
            let mut kept = self.node(claimant).slots.clone();
            kept.intersect_with(claimed);
            self.slots.owner_not_claiming.subtract(&kept);
            self.slots.given_up.subtract(&kept);
            let mut unclaimed = self.node(claimant).slots.clone();
            unclaimed.subtract(claimed);
            self.slots.owner_not_claiming.union_with(&unclaimed);
        }
        for slot in wanted.iter() {
            let owner = self.slots.owner(slot);
            if is_overtaken && owner.is_some() || !self.heeds_claim(claimant, slot) {
                continue;
            }
            let is_mine = owner == Some(self.myself);
            let outdone = owner.is_some_and(|owner| {
                let epoch = self.node(owner).config_epoch;
                epoch < config_epoch || epoch == config_epoch && is_mine && yielded.contains(slot)
            });
            if !outdone && !self.slots.is_unclaimed(slot) || is_mine && withholds {
                continue;
            }
            if is_mine && defended.contains(slot) {
                self.notify_moves(MoveEvent::Contested(config_epoch));
                continue;
            }
            if owner == Some(my_primary) {
                taken_from_us.insert(slot);
            }
            self.assign_slot(slot, claimant);
            moved = true;
        }
        if moved {
            self.slots_changed();
            // No fsync: after a power cut, the other nodes tell it again.
            self.save(false);
        }
        if !taken_from_us.is_empty() {
            self.notify_moves(MoveEvent::ShardLostSlots);
            self.notify_lossless(LosslessEvent::ShardLostSlots);
        }
        self.act_on_taken(my_primary, claimant, &taken_from_us, claimed.len());
    }

    /// Decides this node's role after `claimant`, which claims `claimed_count` slots, has taken these from its shard.
    fn act_on_taken(
        &mut self,
        my_primary: NodeKey,
        claimant: NodeKey,
        taken_from_us: &SlotSet,
        claimed_count: usize,
    ) {
        let all_is_ours = taken_from_us.len() == claimed_count;
        let is_other_shard = self.shard_of(claimant) != self.shard_of(self.myself);
        // On a primary: its import has failed after the claim, and may begin again. On a replica: the slots are moving, and
        // the replica goes wherever its primary goes.
        let were_copies = is_other_shard && self.copies_in_use().contains_all(taken_from_us);
        let has_lost_all = !taken_from_us.is_empty() && self.node(my_primary).slot_count == 0;
        // The shard's other slots went to an elected replica, which did not get these because they were moving.
        let were_moving = self
            .moves()
            .iter()
            .any(|one| one.slots.intersects(taken_from_us));
        let may_be_replaced = were_moving || self.node(my_primary).is_failed();
        let successor = (has_lost_all && may_be_replaced)
            .then(|| self.successor_of(my_primary))
            .flatten();
        let follow =
            has_lost_all && !were_copies && (self.config.allow_replica_migration || all_is_ours);
        // Open slots stay open if another replica has replaced the primary, as the migrations continue with that node.
        let keeps_open_slots = follow && all_is_ours && self.me().is_replica();
        if let Some(primary) = successor.or(follow.then_some(claimant)) {
            let id = self.node(primary).id;
            self.log(
                LogLevel::Warning,
                format!("All slots went to {id}: reconfiguring myself as its replica."),
            );
            self.become_replica_of(primary, all_is_ours && primary == claimant);
            if is_other_shard && primary != claimant {
                // This node may be elected again before its new primary has replaced its keys.
                self.notify_moves(MoveEvent::ReplicaLost(taken_from_us));
            }
        } else if self.me().is_primary() {
            self.notify_moves(MoveEvent::PrimaryLost(claimant, taken_from_us));
            if !taken_from_us.is_empty() {
                self.log_if_empty(claimant);
            }
        } else if !self.follow_primary_of_primary() && is_other_shard && !taken_from_us.is_empty() {
            self.notify_moves(MoveEvent::ReplicaLost(taken_from_us));
        }
        if !keeps_open_slots {
            (self.slots.migrating_to).retain(|slot, _| !taken_from_us.contains(*slot));
        }
    }

    /// Call it when this primary has lost slots to `owner`, and stays a primary.
    pub(super) fn log_if_empty(&mut self, owner: NodeKey) {
        if self.me().slot_count == 0 {
            let text = format!(
                "My last slot went to {}. I am now an empty primary.",
                self.named(owner)
            );
            self.log(LogLevel::Notice, text);
        }
    }

    /// A primary with slots that was elected in place of this one, or else is of its shard.
    fn successor_of(&self, primary: NodeKey) -> Option<NodeKey> {
        let shard = self.shard_of(primary);
        let mut others = self.nodes.iter().filter(|(key, _)| **key != primary);
        let found = others.find(|(_, node)| {
            node.serves_slots() && (node.succeeds == Some(primary) || node.shard_id == Some(shard))
        });
        found.map(|(key, _)| *key)
    }

    /// If the sender claims a slot that another node owns with a higher epoch, tells it so.
    pub(super) fn correct_stale_claim(&mut self, sender: NodeKey, header: &Header) {
        if let Some(link) = self.node(sender).outbound {
            self.correct_on(link, sender, header);
        }
    }

    /// Like [`Self::correct_stale_claim`], on a given link.
    pub(super) fn correct_on(&mut self, link: LinkId, sender: NodeKey, header: &Header) {
        let mut foreign = header.slots.clone();
        foreign.subtract(&self.node(sender).slots);
        let stale = foreign.iter().find_map(|slot| {
            let owner = self
                .slots
                .owner(slot)
                .filter(|_| !self.slots.is_unclaimed(slot))?;
            (self.node(owner).config_epoch > header.config_epoch).then_some(owner)
        });
        let Some(owner) = stale else {
            return;
        };
        let node = self.node(owner);
        let mut claim = SlotClaim {
            config_epoch: node.config_epoch,
            owner: node.id,
            slots: node.slots.clone(),
        };
        claim.slots.subtract(&self.slots.owner_not_claiming);
        let (sender, owner) = (self.named(sender), self.named(owner));
        let text = format!(
            "Node {sender} has old slots configuration, sending an UPDATE message about {owner}"
        );
        self.log(LogLevel::Verbose, text);
        self.send(link, MessageFlags::default(), &Body::Update(claim));
    }

    /// Applies an UPDATE: another node corrects what this one knows about a third.
    pub(super) fn on_update(&mut self, claim: &SlotClaim) {
        let Some(owner) = self.lookup(&claim.owner) else {
            return;
        };
        let node = self.node(owner);
        if owner == self.myself || node.in_handshake() || node.config_epoch >= claim.config_epoch {
            return;
        }
        self.witness_epoch(claim.config_epoch);
        self.pass_open_slots_to(owner, claim.config_epoch, &claim.slots);
        self.become_primary(owner);
        self.learn_epoch(owner, claim.config_epoch, &claim.slots);
        self.slots_changed();
        self.apply_claim(owner, claim.config_epoch, &claim.slots);
    }
}
