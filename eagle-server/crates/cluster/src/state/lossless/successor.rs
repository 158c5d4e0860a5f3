//! A primary that is replaced while it has slots that its successor does not know of, as after a crash during an import.
//!
//! A primary that loses all its slots becomes a replica, and keeps its keys. This one would stay a primary, delete the keys of the
//! lost slots, and compete with its successor for the shard's record. So it keeps all its slots and takes no term, until one of two
//! things is known:
//!
//! - The successor has begun a term, so it has every write. This node gives up the slots that the successor claims, and starts a
//!   new shard with the rest.
//! - The successor may lack writes, and asks this node to take over. This node takes a term, and then a higher epoch.

use crate::state::effect::LogLevel;
use crate::state::moves::MoveEvent;
use crate::state::node::NodeKey;
use crate::state::open::ClusterState;
use crate::state::rounds::Round;
use crate::{NodeId, SlotSet};

#[derive(Debug)]
pub(super) struct Successor {
    /// Saved.
    pub id: NodeId,
    /// It has asked this node to take over.
    has_resigned: bool,
    /// The round that must show that no other node has this node's slots, and until when its answers count.
    round: Option<(Round, u64)>,
    is_loss_logged: bool,
}

impl Successor {
    pub fn new(id: NodeId) -> Successor {
        Successor {
            id,
            has_resigned: false,
            round: None,
            is_loss_logged: false,
        }
    }
}

impl ClusterState {
    /// Takes note of a claim before it is applied. Returns whether this node keeps its slots for now, although the claim is better.
    pub(in crate::state) fn withholds_from(
        &mut self,
        claimant: NodeKey,
        config_epoch: u64,
        claimed: &SlotSet,
    ) -> bool {
        let (me, node) = (self.me(), self.node(claimant));
        // Recognise the node that has replaced this primary by its ID. After a restart, the ID saved in `nodes.conf` may be all that this
        // node knows of it.
        let is_known =
            (self.lossless.primary.successor.as_ref()).is_some_and(|known| known.id == node.id);
        let is_successor = self.is_lossless()
            && config_epoch >= me.config_epoch
            && claimed.intersects(&me.slots)
            && !node.is_foreign()
            && (is_known
                || node.succeeds == Some(self.myself)
                || self.shard_of(claimant) == self.my_shard());
        if !is_successor || claimed.contains_all(&me.slots) {
            return false;
        }
        let id = node.id;
        if !is_known {
            self.lossless.primary.successor = Some(Successor::new(id));
            self.leave_term();
            self.save(true);
            let text = format!(
                "Lossless failover: {id} was elected in place of this node, but not for all its slots."
            );
            self.log(LogLevel::Warning, text);
        }
        !self.is_superseded()
    }

    /// Whether another node has begun a later term than this one, and so had all the writes of this node's terms.
    fn is_superseded(&self) -> bool {
        self.own_record().is_some_and(|record| {
            record.term.primary != Some(self.my_id()) && record.term > self.known_term()
        })
    }

    /// Whether this primary must leave the shard's record to its successor.
    pub(super) fn gives_way(&self) -> bool {
        let successor = self.lossless.primary.successor.as_ref();
        successor.is_some_and(|successor| !successor.has_resigned || self.is_superseded())
    }

    pub(in crate::state) fn has_successor(&self) -> bool {
        self.lossless.primary.successor.is_some()
    }

    /// A new epoch would take the slots back from the successor.
    pub(in crate::state) fn successor_allows_raise(&self) -> bool {
        !self.has_successor() || self.held_term().is_some()
    }

    pub(super) fn note_resignation(&mut self, sender: NodeId) {
        if let Some(successor) = &mut self.lossless.primary.successor {
            successor.has_resigned |= successor.id == sender;
        }
    }

    pub(super) fn ask_successor_again(&mut self) {
        if let Some(successor) = &mut self.lossless.primary.successor {
            successor.round = None;
        }
    }

    pub(super) fn tick_successor(&mut self) {
        let Some(successor) = &self.lossless.primary.successor else {
            return;
        };
        let me = self.me();
        let is_open = |key: &NodeKey| {
            let node = self.node(*key);
            self.is_lossless()
                && me.serves_slots()
                && node.primary != Some(self.myself)
                && node.config_epoch >= me.config_epoch
        };
        match self.lookup(&successor.id).filter(is_open) {
            None => {
                self.lossless.primary.successor = None;
                self.save(true);
            }
            Some(key) if self.held_term().is_some() => {
                self.notify_moves(MoveEvent::Contested(self.node(key).config_epoch));
            }
            Some(key) if self.is_superseded() && self.owns_the_rest(key) => self.keep_the_rest(),
            Some(_) => {}
        }
    }

    /// Whether the successor and a majority of the voters have answered, and none has reported a better claim.
    fn owns_the_rest(&mut self, key: NodeKey) -> bool {
        let (now_ms, timeout_ms) = (self.now_ms, self.config.node_timeout_ms);
        let Some(successor) = &mut self.lossless.primary.successor else {
            return false;
        };
        successor.round.take_if(|(_, until_ms)| now_ms > *until_ms);
        let (round, _) = *(successor.round)
            .get_or_insert_with(|| (self.rounds.begin(), now_ms + timeout_ms / 2));
        let mine = self.me().slots.clone();
        self.rounds.asks_again = true;
        // Not `&&`: all nodes are asked at the same time.
        let is_agreed = self.poll_majority(round)
            & self.poll(key, round, |answer| !answer.slots.intersects(&mine));
        self.rounds.asks_again = false;
        is_agreed
    }

    fn keep_the_rest(&mut self) {
        if self.is_complete() {
            return self.start_shard();
        }
        // Its imports stay unconfirmed, so their sources keep the keys.
        if let Some(successor) = &mut self.lossless.primary.successor
            && !std::mem::replace(&mut successor.is_loss_logged, true)
        {
            let text = "Lossless failover: this node has lost its data, and no other node of its shard has its remaining slots. \
                        Stop it, and run CLUSTER FORGET for it at the other nodes. The log of the slots' source then says how to go on.";
            self.log(LogLevel::Warning, text);
        }
    }

    /// Takes a new shard ID, and so a record of its own.
    pub(super) fn start_shard(&mut self) {
        let shard = NodeId::random(&mut self.rng);
        self.me_mut().shard_id = Some(shard);
        self.lossless.primary.successor = None;
        // From now on, a claim of the successor is that of another shard.
        for node in self.nodes.values_mut() {
            node.succeeds.take_if(|former| *former == self.myself);
        }
        self.leave_term();
        self.slots_changed();
        self.save(true);
        self.broadcast_pong();
        let text = format!(
            "Lossless failover: this node's shard has another primary. This node starts the new shard {shard}."
        );
        self.log(LogLevel::Warning, text);
    }

    /// The other primaries that have this node's shard ID.
    pub(super) fn namesakes(&self) -> impl Iterator<Item = NodeKey> {
        let shard = Some(self.my_shard());
        let nodes = self.nodes.iter();
        nodes
            .filter(move |(key, node)| {
                **key != self.myself && node.is_primary() && node.shard_id == shard
            })
            .map(|(key, _)| *key)
    }

    /// A replaced primary that has stayed a primary without slots needs a shard of its own before it imports any.
    pub(super) fn leave_shard_to_import(&mut self) {
        let imports = self.moves().iter().any(|one| !one.stage.is_outgoing())
            || !self.slots.importing_from.is_empty();
        if imports
            && self.me().is_primary()
            && self.me().slot_count == 0
            && self.namesakes().any(|key| self.node(key).slot_count > 0)
        {
            self.start_shard();
        }
    }
}
