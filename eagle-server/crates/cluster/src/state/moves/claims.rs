//! Claims of moving slots. No node writes to such slots until the claim is *confirmed*, so a lost claim loses no write.
//!
//! The target makes a claim when the source has [granted](super) the slots. The source makes one to take the slots back from
//! a target that has failed. The *peer* is the other node of the move.
//!
//! ```text
//!   wanted --- a new epoch ---> made (saved, then broadcast) --- a round of answers ---> confirmed
//!      '--- too late ---> lost <--- a better claim ---'
//! ```
//!
//! A claim is confirmed by a [round](crate::state::rounds) of pings that carry it, if within half a node timeout
//!
//! 1. a majority of the voters has answered, so no replica with an older view can be elected;
//! 2. this node's replicas show the slots as their primary's, so a failover keeps them;
//! 3. no node of the peer's shard shows the slots as that shard's; and
//! 4. the source has given the slots up, in an epoch below this node's. If the peer is absent, this node's epoch must
//!    instead be the highest that the majority knows. The peer [reserved](super::raise) its epoch at a majority, so the
//!    peer's epoch is then lower.
//!
//! Nodes that have failed and are silent need not answer. An unconfirmed claim survives a restart.
//!
//! For half a node timeout after the target asked for the slots, its claim is *fresh*: the source's shard cannot have
//! held an election, and the source cannot have taken the slots back, as both take a node timeout. The target makes a
//! claim only while it is fresh, and only then defends it against the source, which may have raised its epoch for
//! another move.

use super::Handover;
use crate::moves::{Move, Stage};
use crate::state::effect::LogLevel;
use crate::state::node::NodeKey;
use crate::state::open::ClusterState;
use crate::state::rounds::Round;
use crate::{NodeId, SlotSet};

/// The longest time for which a claim is fresh, in milliseconds. A Valkey source resumes serving the slots after twice
/// this time.
const FRESH_MS_MAX: u64 = 5000;

#[derive(Clone, Debug)]
pub(super) struct Claim {
    name: NodeId,
    peer: NodeId,
    slots: SlotSet,
    step: Step,
    /// This node is the source.
    takes_back: bool,
    fresh_until_ms: u64,
    round: Round,
    /// Answers in `round` count until this time. After that, a failover may have replaced this node.
    round_until_ms: u64,
    /// The config epoch must get above this one.
    floor: Option<u64>,
    /// The source has given the slots up.
    is_released: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Wanted,
    Made,
    Confirmed,
    Lost,
}

/// Slots whose claim was just confirmed. A third node may still pass on an old claim of the source's shard.
#[derive(Debug)]
pub(super) struct Taken {
    slots: SlotSet,
    source: NodeId,
    shard: NodeId,
    until_ms: u64,
}

impl Claim {
    fn is_open(&self) -> bool {
        matches!(self.step, Step::Wanted | Step::Made)
    }
}

impl ClusterState {
    /// Begins to claim the slots of an import that the source has granted. This node asked for them at `asked_ms`. The caller
    /// must hold writers of the slots until the claim is settled.
    pub fn take_move(
        &mut self,
        name: NodeId,
        asked_ms: u64,
        now_ms: u64,
    ) -> Result<(), &'static str> {
        self.now_ms = now_ms;
        let is_import = |one: &&Move| one.stage == Stage::Import;
        let one = self.moves.find(name).filter(is_import);
        let one = one.cloned().ok_or("The migration has ended")?;
        self.check(&one)?;
        self.is_steady()?;
        let fresh_until_ms = asked_ms + self.fresh_ms();
        if now_ms > fresh_until_ms {
            return Err("The slots were granted too late to be taken safely");
        }
        self.add_claim(&one, Step::Wanted, fresh_until_ms);
        self.advance_moves();
        Ok(())
    }

    /// The outcome of an import's claim: `Done` if this node may serve the slots. Any result but `Open` ends the move.
    pub fn settle_import(&mut self, name: NodeId) -> Handover {
        let handover = match self.claim_step(name) {
            Some(Step::Wanted | Step::Made) => return Handover::Open,
            Some(Step::Confirmed) => Handover::Done,
            Some(Step::Lost) | None => Handover::Lost,
        };
        self.drop_claim(name);
        self.end_moves(|other| other == name);
        handover
    }

    /// Starts a claim to take granted slots back, unless one exists. Returns whether this node may serve the slots
    /// again.
    pub(super) fn take_back(&mut self, one: &Move) -> bool {
        if !self.has_claim(one.name) {
            self.add_claim(one, Step::Made, 0);
            self.advance_moves();
        }
        self.has_confirmed_claim(one.name)
    }

    pub(super) fn has_confirmed_claim(&self, name: NodeId) -> bool {
        self.claim_step(name) == Some(Step::Confirmed)
    }

    /// Panics if a claim's move has ended, since only the move holds the writers of the slots.
    pub(super) fn check_claims(&self) {
        for claim in &self.moves.claims {
            let stage = if claim.takes_back {
                Stage::Granted
            } else {
                Stage::Import
            };
            let holds = |one: &Move| one.stage == stage && one.slots.contains_all(&claim.slots);
            assert!(
                self.moves.find(claim.name).is_some_and(holds),
                "rules 1 and 2: no key changes until the claim is settled"
            );
        }
    }

    /// At startup: drops the saved imports, except those whose slots were already claimed. Their claims resume.
    pub(super) fn resume_claims(&mut self) {
        for one in std::mem::take(&mut self.moves.saved.moves) {
            let is_claimed = one.stage == Stage::Import && self.me().slots.intersects(&one.slots);
            if is_claimed {
                self.add_claim(&one, Step::Made, 0);
                if let Some(source) = self.lookup(&one.peer) {
                    let source = self.node_mut(source);
                    source.is_retiring = source.is_primary() && source.slot_count == 0;
                }
            }
            if is_claimed || one.stage != Stage::Import {
                self.moves.saved.moves.push(one);
            }
        }
    }

    pub(super) fn fresh_ms(&self) -> u64 {
        (self.config.node_timeout_ms / 2).min(FRESH_MS_MAX)
    }

    fn add_claim(&mut self, one: &Move, step: Step, fresh_until_ms: u64) {
        let claim = Claim {
            name: one.name,
            peer: one.peer,
            slots: one.slots.clone(),
            step,
            takes_back: one.stage.is_outgoing(),
            fresh_until_ms,
            round: Round::default(),
            round_until_ms: 0,
            floor: None,
            is_released: false,
        };
        self.moves.claims.push(claim);
    }

    fn claim_step(&self, name: NodeId) -> Option<Step> {
        let mut claims = self.moves.claims.iter();
        claims.find(|one| one.name == name).map(|one| one.step)
    }

    pub(super) fn has_claim(&self, name: NodeId) -> bool {
        self.claim_step(name).is_some()
    }

    pub(super) fn drop_claim(&mut self, name: NodeId) {
        self.moves.claims.retain(|claim| claim.name != name);
    }

    /// Advances all claims, and the raising of the epoch.
    pub(super) fn advance_moves(&mut self) {
        self.advance_claims();
        let epoch = self.me().config_epoch;
        self.advance_raise();
        if self.me().config_epoch != epoch {
            self.advance_claims();
        }
    }

    fn advance_claims(&mut self) {
        let mut claims = std::mem::take(&mut self.moves.claims);
        for claim in claims.iter_mut().filter(|claim| claim.is_open()) {
            claim.step = match claim.step {
                Step::Wanted if self.may_make(claim) => Step::Wanted,
                Step::Made if self.me().slots.intersects(&claim.slots) => self.confirm(claim),
                _ => Step::Lost,
            };
        }
        self.moves.claims = claims;
    }

    fn may_make(&self, claim: &Claim) -> bool {
        let source = self.lookup(&claim.peer).map(|key| self.node(key));
        self.now_ms <= claim.fresh_until_ms
            && self.check_move(claim.name).is_ok()
            && self.is_steady().is_ok()
            && source.is_some_and(|source| !source.is_unreachable())
    }

    /// Checks the four conditions at the head of this file.
    fn confirm(&mut self, claim: &mut Claim) -> Step {
        claim.slots.intersect_with(&self.me().slots);
        if self.has_successor() {
            return Step::Made;
        }
        if self.now_ms > claim.round_until_ms {
            claim.round = self.rounds.begin();
            claim.round_until_ms = self.now_ms + self.config.node_timeout_ms / 2;
        }
        let (round, slots) = (claim.round, &claim.slots);
        let (replicas, others) = (self.me().replicas.clone(), self.shard_of_peer(claim));
        // Not `&&`: all nodes are asked at the same time.
        let is_known = self.poll_majority(round)
            & self.poll_all(&replicas, round, |answer| answer.slots.contains_all(slots))
            & self.poll_all(&others, round, |answer| !answer.slots.intersects(slots));
        if !is_known {
            return Step::Made;
        }
        let source = self.lookup(&claim.peer).filter(|_| !claim.takes_back);
        let answer = source.and_then(|source| self.rounds.answer(source, round));
        if let Some(answer) = answer.filter(|answer| !answer.slots.intersects(slots))
            && !claim.is_released
        {
            (claim.is_released, claim.floor) = (true, Some(answer.config_epoch));
        }
        let mine = self.me().config_epoch;
        let is_my_replica = source.is_some_and(|source| replicas.contains(&source));
        if !claim.is_released && !is_my_replica {
            // Raise the epoch at least once: the peer may have this node's current epoch.
            let is_highest = claim.floor.is_some() && mine == self.current_epoch;
            if !is_highest && claim.floor < Some(mine) {
                claim.floor = Some(self.current_epoch);
            }
        }
        if claim.floor >= Some(mine) {
            return Step::Made;
        }
        self.note_confirmed(claim, source);
        Step::Confirmed
    }

    fn note_confirmed(&mut self, claim: &Claim, source: Option<NodeKey>) {
        debug_assert!(
            self.me().is_primary() && self.me().slots.contains_all(&claim.slots),
            "rule 2: only the owner's claim is confirmed"
        );
        if claim.takes_back {
            let name = claim.name;
            let text = format!(
                "The target of slot migration {name} is gone or has given up: its slots stay here."
            );
            return self.log(LogLevel::Warning, text);
        }
        self.unmark_copies(&claim.slots);
        self.moves.taken.push(Taken {
            slots: claim.slots.clone(),
            source: claim.peer,
            shard: source.map_or(claim.peer, |key| self.shard_of(key)),
            until_ms: self.now_ms + self.config.node_timeout_ms,
        });
    }

    /// The peer, its replicas and its primary, but none of this node's shard.
    fn shard_of_peer(&self, claim: &Claim) -> Vec<NodeKey> {
        let Some(peer) = self.lookup(&claim.peer) else {
            return Vec::new();
        };
        let node = self.node(peer);
        let members = node.replicas.iter().copied().chain(node.primary);
        let is_other =
            |key: &NodeKey| *key != self.myself && self.node(*key).primary != Some(self.myself);
        members.chain([peer]).filter(is_other).collect()
    }

    /// The epoch that this node's config epoch must exceed for its claims.
    pub(super) fn epoch_to_beat(&self) -> Option<u64> {
        let floor = |claim: &Claim| match claim.step {
            Step::Wanted => {
                let source = self.config_epoch_of(&claim.peer);
                source.max(Some(self.me().config_epoch))
            }
            Step::Made => claim.floor,
            Step::Confirmed | Step::Lost => None,
        };
        self.moves.claims.iter().filter_map(floor).max()
    }

    /// Whether all open claims may be made in a new epoch. A new epoch must not take a slot from a node that serves it,
    /// or is about to.
    pub(super) fn claims_allow_raise(&mut self, round: Round) -> bool {
        let mut all = true;
        for claim in self.moves.claims.clone().iter().filter(|one| one.is_open()) {
            let is_fresh = self.now_ms <= claim.fresh_until_ms;
            all &= self.poll_all(&self.shard_of_peer(claim), round, |answer| {
                is_fresh || !answer.slots.intersects(&claim.slots)
            });
        }
        all
    }

    /// Makes all open claims in this node's new epoch.
    pub(super) fn renew_claims(&mut self) {
        let mut claims = std::mem::take(&mut self.moves.claims);
        for claim in claims.iter_mut().filter(|claim| claim.is_open()) {
            if claim.step == Step::Wanted {
                debug_assert!(
                    self.now_ms <= claim.fresh_until_ms,
                    "rule 2: a claim is made while it is fresh"
                );
                debug_assert!(
                    Some(self.me().config_epoch) > self.config_epoch_of(&claim.peer),
                    "rule 3: a claim has a higher epoch than the source"
                );
                for slot in claim.slots.iter() {
                    self.assign_slot(slot, self.myself);
                }
            }
            (claim.step, claim.round_until_ms) = (Step::Made, 0);
        }
        self.moves.claims = claims;
        if !self.moves.claims.is_empty() || !self.moves.taken.is_empty() {
            self.slots_changed();
            self.broadcast_pong();
        }
    }

    /// Restarts all rounds after this node has lost slots. An UPDATE names only one node, so the answers that follow it
    /// do not prove that no other better claim exists.
    pub(super) fn distrust_answers(&mut self) {
        self.moves.raise.start_over();
        for claim in &mut self.moves.claims {
            claim.round_until_ms = 0;
        }
    }

    /// This node's slots that `claimant` does not get, even with a higher epoch. This node raises its own epoch instead.
    pub(in crate::state) fn defended_from(&self, claimant: NodeKey) -> SlotSet {
        let (id, shard) = (self.node(claimant).id, self.shard_of(claimant));
        let mut defended = SlotSet::new();
        // A source that has become this node's replica may replace this node in a failover.
        if shard == self.shard_of(self.myself) {
            return defended;
        }
        for claim in self.moves.claims.iter().filter(|claim| claim.is_open()) {
            if claim.peer == id && self.now_ms <= claim.fresh_until_ms {
                defended.union_with(&claim.slots);
            }
        }
        for taken in &self.moves.taken {
            if self.now_ms < taken.until_ms && (taken.source == id || taken.shard == shard) {
                defended.union_with(&taken.slots);
            }
        }
        defended
    }

    /// This node's slots that `claimant` gets even with an equal epoch: all of them if `claimant` was elected in this
    /// node's place, otherwise those whose writes are paused for a move. Only one of a move's two nodes yields to the
    /// other, or both might lose the slots: the target yields, unless it already serves them.
    pub(in crate::state) fn yielded_to(&self, claimant: NodeKey) -> SlotSet {
        // Newly elected voters may not know this node's reserved epoch, so its successor may get the same epoch.
        if self.node(claimant).succeeds == Some(self.myself) {
            return self.me().slots.clone();
        }
        let id = self.node(claimant).id;
        let mut yielded = SlotSet::new();
        for one in self.moves() {
            let yields = match one.stage {
                Stage::Granted => one.peer != id || self.is_served_by_target(one),
                Stage::Import => self.claim_step(one.name) == Some(Step::Made),
                Stage::Export | Stage::Wanted => false,
            };
            if yields {
                yielded.union_with(&one.slots);
            }
        }
        yielded
    }

    /// Stops defending recently imported slots, so that they can move to another node again.
    pub(super) fn stop_defending(&mut self, slots: &SlotSet) {
        for taken in &mut self.moves.taken {
            taken.slots.subtract(slots);
        }
    }

    pub(super) fn tick_moves(&mut self) {
        let mut taken = std::mem::take(&mut self.moves.taken);
        // Redis 7.0 sends no shard ID, so a source that has joined this shard is recognized by its primary.
        let follows = |key: NodeKey| self.node(key).primary == Some(self.myself);
        taken.retain(|one| {
            self.now_ms < one.until_ms && !self.lookup(&one.source).is_some_and(follows)
        });
        self.moves.taken = taken;
        self.rounds.asks_again = true;
        self.advance_moves();
        self.poll_targets();
        self.poll_for_deletion();
        self.rounds.asks_again = false;
        let is_asking = self.moves.raise.is_wanted()
            || self.moves.copies.awaits_answers()
            || self.has_successor();
        if self.moves().is_empty() && !is_asking {
            self.rounds.forget();
        }
    }
}
