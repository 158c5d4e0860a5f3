//! The primary that holds a term: it chooses the members of its record, and decides which replies may leave.
//!
//! ```text
//!   asynchronous --- keeps up ---> awaited --- has all earlier writes ---> member in the next record
//!        ^                                                                         | late
//!        '------------- a quorum has stored a record without it <------------------'
//! ```

use super::acquire::{COMPARES, Phase};
use super::lateness::{Lateness, Outage};
use super::{LEASE_MS, TICK_MS};
use crate::NodeId;
use crate::lossless::message::Message;
use crate::lossless::record::{NODES_MAX, Record, ids_text};
use crate::lossless::{Term, Verdict};
use crate::moves::Stage;
use crate::state::effect::LogLevel;
use crate::state::node::NodeKey;
use crate::state::open::ClusterState;
use std::collections::{BTreeMap, BTreeSet};

/// After this time without a way to confirm replies, new requests are refused.
pub(super) const PATIENCE_MS: u64 = 1000;

/// A replica is awaited after it has met this many targets in a row, each within half of `cluster-lossless-timeout`.
const STEADY_TARGETS: u64 = 2;

#[derive(Debug)]
pub(super) struct Holder {
    /// The latest record of this term, and the nodes that have stored it.
    pub latest: Record,
    pub stored_at: BTreeSet<NodeId>,
    /// The latest record of this term that a quorum has stored.
    pub committed: Option<Record>,
    /// The members of `committed` and of all later records. Any of them may be the next primary (rule 2).
    pub named: BTreeSet<NodeId>,
    pub replicas: BTreeMap<NodeId, Replica>,
    /// When slots last were moving.
    pub moved_ms: Option<u64>,
    /// Since when a member is late, and has not been dropped.
    pub late_ms: Option<u64>,
    pub outage: Outage,
}

#[derive(Debug, Default)]
pub(super) struct Replica {
    lease_until_ms: u64,
    pub is_complete: bool,
    /// The offset that it must reach next, and whether it has granted a lease since that was set.
    pub target: u64,
    has_granted: bool,
    /// For how many ticks in a row it has missed its target.
    pub behind_ticks: u64,
    pub lateness: Lateness,
    steady_targets: u64,
    joining: Joining,
}

/// The steps by which a replica becomes a member (rule 3).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Joining {
    #[default]
    No,
    /// The gate awaits it from the next verdict on.
    Announced,
    /// No reply that did not wait for it shows anything after this offset.
    Needs(u64),
}

impl Holder {
    pub fn is_settled(&self) -> bool {
        self.committed.as_ref() == Some(&self.latest)
    }

    pub fn wants_to_drop(&self) -> bool {
        self.late_ms.is_some() || self.outage.is_on
    }

    pub fn replicas(&self) -> Vec<NodeId> {
        self.replicas.keys().copied().collect()
    }

    pub fn awaited(&self) -> impl Iterator<Item = (&NodeId, &Replica)> {
        let replicas = self.replicas.iter();
        replicas.filter(|(id, replica)| self.named.contains(id) || replica.joining != Joining::No)
    }

    fn lease_until_ms(&self) -> u64 {
        let leases = self.awaited().map(|(_, replica)| replica.lease_until_ms);
        leases.min().unwrap_or(u64::MAX)
    }
}

impl ClusterState {
    /// Returns true if a replica at another IP address has received every acknowledged write of this primary.
    pub fn has_remote_copy(&self) -> bool {
        let is_remote = |id| (self.lookup(id)).is_some_and(|key| self.node(key).ip != self.me().ip);
        let mut linked = self.lossless.progress.acknowledged.iter();
        (self.committed_record()).is_some_and(|record| {
            linked.any(|(id, _)| record.members.contains(id) && is_remote(id))
        })
    }

    /// Whether no replica of this primary can be elected yet, but one that is connected may soon become synchronous.
    pub fn awaits_first_member(&self) -> bool {
        let Some(holder) = self.holder().filter(|_| self.is_lossless()) else {
            return false;
        };
        let is_member = |id: &NodeId| {
            (holder.committed.as_ref()).is_some_and(|record| record.members.contains(id))
                && holder.replicas.get(id).is_some_and(|it| it.is_complete)
        };
        let linked = || self.lossless.progress.sent.iter().map(|(id, _)| id);
        !linked().any(is_member) && linked().any(|id| !self.is_exempt(id))
    }

    pub(super) fn holder(&self) -> Option<&Holder> {
        match &self.lossless.primary.phase {
            Phase::Holding(holder) => Some(holder),
            _ => None,
        }
    }

    /// Runs `work` with the holder taken out of the state, if there is one.
    fn with_holder(&mut self, work: impl FnOnce(&mut ClusterState, &mut Holder)) {
        match std::mem::take(&mut self.lossless.primary.phase) {
            Phase::Holding(mut holder) => {
                work(self, &mut holder);
                self.lossless.primary.phase = Phase::Holding(holder);
            }
            other => self.lossless.primary.phase = other,
        }
    }

    pub(super) fn committed_record(&self) -> Option<&Record> {
        self.holder()?.committed.as_ref()
    }

    pub(super) fn held_term(&self) -> Option<Term> {
        self.committed_record().map(|record| record.term)
    }

    /// Stores the first record of a term. It has the keepers of the record before it, and no new member.
    pub(super) fn begin_holding(&mut self, mut record: Record) {
        let mut holder = Holder {
            latest: record.clone(),
            stored_at: BTreeSet::new(),
            committed: None,
            named: BTreeSet::new(),
            replicas: BTreeMap::new(),
            moved_ms: None,
            late_ms: None,
            outage: Outage::default(),
        };
        self.remove_late(&holder, &mut record.members);
        record.is_moving = !self.moves().is_empty();
        self.propose_record(&mut holder, record);
        self.lossless.primary.phase = Phase::Holding(Box::new(holder));
    }

    pub(super) fn propose_record(&mut self, holder: &mut Holder, mut record: Record) {
        record.serial = holder.latest.serial + 1;
        if cfg!(debug_assertions) {
            self.check_proposal(holder, &record);
        }
        let others = record.members.iter().filter(|id| **id != self.my_id());
        for id in others {
            holder.named.insert(*id);
            holder.replicas.entry(*id).or_default().joining = Joining::No;
        }
        holder.stored_at.clear();
        if self.keep(record.clone()) {
            holder.stored_at.insert(self.my_id());
        }
        holder.latest = record;
        self.send_stores(holder);
    }

    fn check_proposal(&self, holder: &Holder, record: &Record) {
        let before = &holder.latest;
        assert_eq!(
            record.term.primary,
            Some(self.my_id()),
            "rule 4: the term is this node's"
        );
        let added = record.members.difference(&before.members);
        for id in added.filter(|id| **id != self.my_id()) {
            assert!(
                self.has_caught_up(id, &holder.replicas[id]),
                "rule 3: a new member is awaited, and has all earlier writes"
            );
        }
        if record.keepers != before.keepers {
            assert!(
                before.former_keepers.is_empty(),
                "rule 9: one change at a time"
            );
            assert_eq!(
                record.former_keepers, before.keepers,
                "rule 9: both sets decide"
            );
        }
        if record.former_keepers != before.former_keepers {
            assert!(
                holder.is_settled(),
                "rule 9: each step is committed before the next"
            );
        }
    }

    fn check_verdict(&self, holder: &Holder, verdict: &Verdict) {
        assert!(
            self.is_complete(),
            "rule 7: only a complete node holds a term"
        );
        let records = holder.committed.iter().chain([&holder.latest]);
        let members = records.flat_map(|record| &record.members);
        for id in members.filter(|id| **id != self.my_id()) {
            assert!(
                verdict.awaited.contains(id),
                "rules 1 and 2: replies wait for each member"
            );
            assert!(
                verdict.lease_until_ms <= holder.replicas[id].lease_until_ms,
                "rule 8: replies need each member's lease"
            );
        }
    }

    fn has_caught_up(&self, id: &NodeId, replica: &Replica) -> bool {
        matches!(replica.joining, Joining::Needs(offset) if self.acknowledged(id) >= Some(offset))
    }

    fn send_stores(&mut self, holder: &Holder) {
        let nodes: BTreeSet<NodeId> = holder
            .latest
            .all_keepers()
            .chain(self.replica_ids())
            .chain(holder.named.iter().copied())
            .chain(self.namesakes().map(|key| self.node(key).id))
            .collect();
        let message = Message::Store(holder.latest.clone());
        for id in nodes.difference(&holder.stored_at) {
            self.tell(*id, &message);
        }
    }

    pub(super) fn advance_holder(&mut self) {
        let promised = self
            .lossless
            .keeper
            .kept
            .get(&self.my_shard())
            .map(|kept| kept.promised);
        self.note_later_term(promised.unwrap_or_default());
        self.with_holder(|state, holder| {
            state.commit(holder);
            state.start_in_term(holder);
            state.commit(holder);
            if holder.committed.is_some() && state.is_lossless() {
                let wanted = state.wanted_record(holder);
                if wanted != holder.latest {
                    state.propose_record(holder, wanted);
                    state.commit(holder);
                }
                let is_replaceable = holder.latest.members.len() > 1 && !holder.latest.is_moving;
                if std::mem::replace(&mut state.lossless.primary.is_replaceable, is_replaceable)
                    != is_replaceable
                {
                    // The voters learn it from the header, and the next heartbeat may be half a node timeout away.
                    state.broadcast_pong();
                }
            }
        });
    }

    fn commit(&mut self, holder: &mut Holder) {
        if holder.is_settled() || !self.is_quorum(&holder.latest, &holder.named, &holder.stored_at)
        {
            return;
        }
        let before = holder.committed.replace(holder.latest.clone());
        holder.named.clone_from(&holder.latest.members);
        holder.named.remove(&self.my_id());
        self.lossless.primary.is_forced = false;
        self.lossless.automatic.replaces_keepers = false;
        if before.is_none() {
            self.send_probes(holder);
        }
        if before.is_none_or(|before| before.members != holder.latest.members) {
            let (level, text) = match (holder.latest.members.len(), ids_text(&holder.named, ", ")) {
                (0, _) if self.is_starting() => return,
                (0, _) => (LogLevel::Notice, "turned off for this shard".to_owned()),
                (1, _) => (
                    LogLevel::Warning,
                    "no replica is synchronous, so none can be elected".to_owned(),
                ),
                (_, ids) => (
                    LogLevel::Notice,
                    format!("the synchronous replicas are {ids}"),
                ),
            };
            self.log(level, format!("Lossless failover: {text}."));
        }
    }

    /// The next record, with the serial of the latest one.
    fn wanted_record(&mut self, holder: &mut Holder) -> Record {
        let mut record = holder.latest.clone();
        for (id, replica) in &holder.replicas {
            if self.has_caught_up(id, replica) && record.members.len() < NODES_MAX {
                record.members.insert(*id);
            }
        }
        let mut punctual = record.members.clone();
        self.remove_late(holder, &mut punctual);
        if punctual == record.members || self.hears_keepers(holder) {
            record.members = punctual;
            holder.late_ms = None;
        }
        record.is_automatic &= !self.lossless.settings.is_on;
        if !self.moves().is_empty() {
            holder.moved_ms = Some(self.now_ms);
        }
        record.is_moving = (holder.moved_ms)
            .is_some_and(|at_ms| self.now_ms < at_ms + self.config.node_timeout_ms);
        if holder.is_settled() {
            record.former_keepers.clear();
        }
        record
    }

    pub(super) fn acknowledged(&self, replica: &NodeId) -> Option<u64> {
        let mut all = self.lossless.progress.acknowledged.iter();
        all.find(|(id, _)| id == replica).map(|(_, offset)| *offset)
    }

    pub(super) fn tick_holder(&mut self) {
        self.with_holder(|state, holder| {
            if !holder.is_settled() || state.ticks.is_multiple_of(10) {
                state.send_stores(holder);
            }
            state.watch_own_links(holder);
            if holder.committed.is_some() && state.is_lossless() {
                state.watch_replicas(holder);
                state.tell_of_waits(holder);
                state.send_probes(holder);
                state.follow_voters(holder);
            }
        });
    }

    fn watch_replicas(&mut self, holder: &mut Holder) {
        let known = self.replica_ids();
        holder
            .replicas
            .retain(|id, _| known.contains(id) || holder.named.contains(id));
        if known.iter().any(|id| !holder.replicas.contains_key(id)) {
            self.send_stores(holder);
        }
        for id in known {
            holder.replicas.entry(id).or_default();
        }
        let (head, is_excused) = (self.replication.offset, holder.outage.excuses());
        for (id, replica) in &mut holder.replicas {
            if replica.has_granted
                && replica.is_complete
                && self.acknowledged(id) >= Some(replica.target)
            {
                (replica.target, replica.has_granted, replica.behind_ticks) = (head, false, 0);
                replica.steady_targets += 1;
            } else if !self.is_neglected(id, replica) {
                replica.behind_ticks += 1;
            }
            self.count_lateness(id, replica, is_excused);
            if 2 * replica.behind_ticks * TICK_MS >= self.lossless.settings.timeout_ms {
                replica.steady_targets = 0;
            }
            // A replica that was dropped because its process is gone would be awaited again, until it counts as late.
            if self.acknowledged(id).is_none() {
                (replica.steady_targets, replica.joining) = (0, Joining::No);
            }
            replica.joining = match replica.joining {
                _ if holder.latest.members.contains(id) || self.is_late(replica) => Joining::No,
                _ if self.is_exempt(id) => Joining::No,
                Joining::No if replica.steady_targets >= STEADY_TARGETS => Joining::Announced,
                // The offset was read after the last verdict had reached the gate.
                Joining::Announced => Joining::Needs(head),
                unchanged => unchanged,
            };
        }
    }

    /// Whether a replica is alive, and only this node fails to read its acknowledgements.
    fn is_neglected(&self, id: &NodeId, replica: &Replica) -> bool {
        let progress = &self.lossless.progress;
        progress.neglected.contains(id) && progress.clock_ms < replica.lease_until_ms
    }

    /// Whether the present voters keep this shard's record, so that any one of them may be removed.
    pub(super) fn follows_voters(&self) -> bool {
        self.holder().is_some_and(|holder| {
            let record = &holder.latest;
            holder.is_settled()
                && !holder.wants_to_drop()
                && record.former_keepers.is_empty()
                && record.keepers == self.wanted_keepers(&record.keepers)
        })
    }

    fn send_probes(&mut self, holder: &Holder) {
        let (term, sent_ms) = (holder.latest.term, self.lossless.progress.clock_ms);
        for id in holder.replicas.keys() {
            self.tell(*id, &Message::Probe { term, sent_ms });
        }
    }

    /// Makes the present voters the keepers, by way of a record that has both sets (rule 9).
    fn follow_voters(&mut self, holder: &mut Holder) {
        if !holder.is_settled() || !holder.latest.former_keepers.is_empty() {
            return;
        }
        let mut record = holder.latest.clone();
        let wanted = self.wanted_keepers(&record.keepers);
        let nodes = wanted
            .iter()
            .filter_map(|id| self.lookup(id))
            .map(|key| self.node(key));
        let reachable = nodes
            .filter(|node| !node.is_unreachable() && node.marks.is_some())
            .count();
        if wanted != record.keepers && reachable > wanted.len() / 2 {
            record.former_keepers = std::mem::replace(&mut record.keepers, wanted);
            self.propose_record(holder, record);
        }
    }

    pub(super) fn on_grant(
        &mut self,
        sender: NodeKey,
        term: Term,
        sent_ms: u64,
        is_complete: bool,
    ) {
        let (id, now_ms) = (self.node(sender).id, self.lossless.progress.clock_ms);
        if let Phase::Holding(holder) = &mut self.lossless.primary.phase
            && holder.latest.term == term
            && sent_ms <= now_ms
            && let Some(replica) = holder.replicas.get_mut(&id)
        {
            replica.lease_until_ms = replica.lease_until_ms.max(sent_ms + LEASE_MS);
            replica.has_granted |= now_ms < sent_ms + LEASE_MS;
            replica.is_complete = is_complete;
            replica
                .lateness
                .note_answer(self.lossless.settings.timeout_ms);
        }
    }

    pub(super) fn on_received(&mut self, sender: NodeId, term: Term, offset: u64) {
        if let Phase::Holding(holder) = &mut self.lossless.primary.phase
            && holder.latest.term == term
            && let Some(replica) = holder.replicas.get_mut(&sender)
        {
            replica.lateness.received = offset;
        }
    }

    pub(super) fn verdict(&self) -> Verdict {
        let holder = self.holder().filter(|holder| holder.committed.is_some());
        let stalled_ms = self.lossless.primary.stalled_ticks * TICK_MS;
        let is_unfit = self.is_unfit();
        let is_unsettled = |stage| matches!(stage, Stage::Granted | Stage::Import);
        let mut unsettled = None;
        for one in self
            .moves()
            .iter()
            .filter(|one| is_unsettled(one.stage) && self.me().slots.intersects(&one.slots))
        {
            unsettled
                .get_or_insert_with(Box::<crate::SlotSet>::default)
                .union_with(&one.slots);
        }
        let verdict = Verdict {
            shard: Some(self.my_shard()),
            term: self.held_term(),
            awaited: holder
                .iter()
                .flat_map(|holder| holder.awaited().map(|(id, _)| *id))
                .collect(),
            lease_until_ms: holder.map_or(0, Holder::lease_until_ms),
            refusal: (is_unfit || stalled_ms >= PATIENCE_MS)
                .then(|| self.reason_not_to_serve())
                .or_else(|| self.doubts_own_data().then(|| COMPARES.to_owned())),
            // Writes after a known loss do not count (`as_compared`). A shard that a voter blocks has never had a term.
            holds_uncovered: self.held_term().is_none()
                && self.lossless.comparison.lost_at.is_none()
                && self.blocking_voter().is_none(),
            is_automatic: self.is_automatic(),
            gives_up: is_unfit || stalled_ms >= PATIENCE_MS + self.config.node_timeout_ms,
            unsettled,
        };
        if let Some(holder) = holder.filter(|_| cfg!(debug_assertions)) {
            self.check_verdict(holder, &verdict);
        }
        verdict
    }

    /// Whether the keepers know that slots move here, so that no election can come sooner than the rules of moves expect.
    pub(in crate::state) fn lossless_allows_handover(&self) -> bool {
        let is_known = |holder: &Holder| {
            holder.latest.is_moving && holder.committed.as_ref().is_some_and(|it| it.is_moving)
        };
        !self.is_lossless() || self.holder().is_some_and(is_known)
    }
}
