//! The keys of each host, their replication, and the record of all acknowledged writes.
//!
//! Each write names the write before it in its unit. So the keys of a unit are known by their last write, and a write is lost
//! if it is no ancestor of the last write at the unit's final owner. Keys survive a crash, as with `appendfsync always`.

use super::{Run, UNITS, Unit};
use crate::world::HostIndex;
use eagle_cluster::SlotSet;
use eagle_cluster::lossless::Term;
use eagle_cluster::state::{Effect, LogLevel, ReplicationView};
use rand::RngExt;
use std::collections::BTreeSet;

/// The last write of a unit, as an index into [`Run::writes`]. `None` means that the unit has no keys.
pub(super) type Tip = Option<usize>;

pub(super) struct Write {
    unit: Unit,
    pub before: Tip,
    host: HostIndex,
    at_ms: u64,
    /// A failover in the shard that acknowledged it may have lost it.
    is_excused: bool,
}

/// All that a primary replicates.
#[derive(Clone, Default)]
pub(super) struct Keys {
    pub tips: [Tip; UNITS],
    /// The last write of each unit when it came to this shard. No failover may lose that, or any write before it.
    pub imported: [Tip; UNITS],
    /// The replication offset.
    pub offset: u64,
    /// The slots that the primary has announced as copies.
    announced: SlotSet,
    shard: usize,
}

pub(super) struct Store {
    pub keys: Keys,
    pub primary: Option<HostIndex>,
    /// When this replica last copied from its primary, in this life.
    pub copied_ms: Option<u64>,
    /// A replica has taken this primary's place for these units, which the primary may not know yet.
    pub is_replaced: [bool; UNITS],
    /// The epoch of its last election.
    elected_in: u64,
}

impl Store {
    pub fn new(shard: usize, primary: Option<HostIndex>) -> Store {
        Store {
            keys: Keys {
                shard,
                ..Keys::default()
            },
            primary,
            copied_ms: None,
            is_replaced: [false; UNITS],
            elected_in: 0,
        }
    }

    pub fn has_keys(&self, unit: Unit) -> bool {
        self.keys.tips[unit].is_some()
    }

    pub fn set(&mut self, unit: Unit, tip: Tip) {
        self.keys.tips[unit] = tip;
        self.keys.offset += 1;
    }
}

impl Run {
    /// Carries out the effects that concern data.
    pub(super) fn hear_notices(&mut self) {
        for (host, notice) in self.world.notices.replace(Vec::new()).unwrap_or_default() {
            match notice {
                Effect::SlotsLost(slots) => self.delete(host, &slots),
                Effect::BecomePrimary { .. } => self.promote(host),
                Effect::BecomeReplicaOf {
                    primary,
                    has_my_data,
                    ..
                } => {
                    let primary = self.host_with(primary);
                    self.note(host, &format!("replicates {primary}"));
                    self.stores[host].primary = Some(primary);
                    if !has_my_data {
                        self.stores[host].copied_ms = None;
                        self.world.hosts[host].replication.data_age_ms = None;
                    }
                }
                Effect::Log(level, text) if level != LogLevel::Debug => {
                    if text.contains("starts the new shard") {
                        self.count("new shard");
                    }
                    self.note(host, &text);
                }
                _ => {}
            }
        }
    }

    /// A process has started with the role that its `nodes.conf` has.
    pub(super) fn restart_store(&mut self, host: HostIndex) {
        let topology = self.running(host).expect("it has started").topology();
        let primary = topology.my_primary();
        let primary = primary.map(|primary| self.host_with(topology.node(primary).id));
        if primary.is_none() && self.stores[host].primary.is_some() {
            self.promote(host);
        }
        (self.stores[host].primary, self.stores[host].copied_ms) = (primary, None);
        let filled = self.filled_slots(host);
        self.world
            .with(host, |state, now_ms| state.adopt_keys(&filled, now_ms));
    }

    pub(super) fn filled_slots(&self, host: HostIndex) -> SlotSet {
        let mut slots = SlotSet::new();
        let filled = (0..UNITS).filter(|unit| self.stores[host].has_keys(*unit));
        filled.for_each(|unit| slots.union_with(&self.units[unit]));
        slots
    }

    /// As `src/slot_cleaner.rs`.
    fn delete(&mut self, host: HostIndex, slots: &SlotSet) {
        for unit in 0..UNITS {
            let state = self.world.hosts[host].state.as_ref();
            let is_primary = state.is_some_and(|state| state.my_claim().0);
            if is_primary && slots.intersects(&self.units[unit]) && !self.owns(host, unit) {
                self.note(host, &format!("deletes unit {unit}"));
                self.stores[host].set(unit, None);
            }
        }
    }

    /// A replica was elected. The writes that it lacks of its own shard are excused, and so are later ones of the old primary.
    fn promote(&mut self, host: HostIndex) {
        // A host that has crashed meanwhile finds its new role at its restart.
        let Some(state) = &self.world.hosts[host].state else {
            return;
        };
        let epoch = state.my_claim().1;
        self.count("promotion");
        let store = &mut self.stores[host];
        (store.primary, store.is_replaced) = (None, [false; UNITS]);
        store.elected_in = epoch;
        let keys = store.keys.clone();
        for other in (0..self.stores.len()).filter(|other| *other != host) {
            if self.stores[other].keys.shard != keys.shard {
                continue;
            }
            // The votes for two replicas may arrive in any order. The higher epoch wins.
            let (winner, loser) = match self.stores[other].elected_in > epoch {
                true => (other, host),
                false => (host, other),
            };
            for unit in 0..UNITS {
                let kept = self.history(self.stores[winner].keys.tips[unit]);
                let loser = &mut self.stores[loser];
                loser.is_replaced[unit] = true;
                let (tip, imported) = (loser.keys.tips[unit], loser.keys.imported[unit]);
                for write in self.history(tip).difference(&kept) {
                    self.writes[*write].is_excused |= Some(*write) > imported;
                }
            }
        }
    }

    fn history(&self, tip: Tip) -> BTreeSet<usize> {
        std::iter::successors(tip, |write| self.writes[*write].before).collect()
    }

    /// A primary takes writes, and a replica copies from its primary.
    pub(super) fn serve(&mut self, host: HostIndex) {
        if !self.jobs[host].has_started(&self.world.hosts[host]) {
            return;
        }
        let primary = self.stores[host].primary;
        let term = self
            .lossless
            .is_some()
            .then(|| self.keep_link(host, primary));
        match (primary, term) {
            (Some(_), Some(None)) => {}
            (Some(primary), _) => self.copy(host, primary, term.flatten()),
            (None, _) => self.write(host),
        }
        if self.lossless.is_some() && self.running(host).is_some() {
            self.send_replies(host);
        }
        let (now_ms, store) = (self.world.now_ms, &self.stores[host]);
        let is_still = self.world.host_time(host) < self.world.hosts[host].data.paused_ms;
        let view = ReplicationView {
            offset: store.keys.offset,
            data_age_ms: store.copied_ms.map(|copied_ms| now_ms - copied_ms),
            is_still,
        };
        let host = &mut self.world.hosts[host];
        host.replication = view;
        host.state
            .iter_mut()
            .for_each(|at| at.set_replication(view));
    }

    /// A primary tells its replicas which slots have copies.
    pub(super) fn announce(&mut self, host: HostIndex) {
        if let Some(state) = self.running(host).filter(|state| state.my_claim().0) {
            self.stores[host].keys.announced = state.copies_to_announce();
        }
    }

    fn write(&mut self, host: HostIndex) {
        let Some(state) = self.running(host) else {
            return;
        };
        let is_paused = self.world.host_time(host) < self.world.hosts[host].data.paused_ms;
        // A shard with writes all the time never shows that a read is out of date.
        let is_quiet = self.lossless.is_some()
            && (self.world.elapsed_ms() / 1500 + host as u64).is_multiple_of(3);
        let is_ok = state.is_ok();
        for unit in 0..UNITS {
            if !is_ok || !self.owns(host, unit) || !self.admits(host, unit) {
                continue;
            }
            if !is_paused && !is_quiet && !self.jobs[host].pauses(unit) {
                let store = &mut self.stores[host];
                self.writes.push(Write {
                    unit,
                    before: store.keys.tips[unit],
                    host,
                    at_ms: self.world.elapsed_ms(),
                    is_excused: store.is_replaced[unit],
                });
                store.set(unit, Some(self.writes.len() - 1));
                self.count("write");
            }
            self.hold_reply(host, unit);
        }
    }

    fn copy(&mut self, host: HostIndex, primary: HostIndex, term: Option<Term>) {
        let is_there = self.can_talk(host, primary) && self.stores[primary].primary.is_none();
        if !is_there || self.world.rng.random_bool(0.3) {
            return;
        }
        let keys = self.stores[primary].keys.clone();
        let store = &mut self.stores[host];
        let is_news = store.copied_ms.is_none() || store.keys.announced != keys.announced;
        let news = is_news.then(|| keys.announced.clone());
        (store.keys, store.copied_ms) = (keys, Some(self.world.now_ms));
        if let Some(term) = term {
            self.note_copied(host, term);
        }
        if let Some(copies) = news {
            self.world.with(host, |state, _| {
                state.set_copies(copies);
                state.save_config();
            });
        }
    }

    /// Checks that the owner of each unit has all its acknowledged writes.
    pub(super) fn check_writes(&mut self) -> Result<(), String> {
        let mut kept = BTreeSet::new();
        for unit in 0..UNITS {
            let owner = (0..self.stores.len()).find(|host| self.owns(*host, unit));
            let owner = owner.expect("the cluster is at rest");
            kept.append(&mut self.history(self.stores[owner].keys.tips[unit]));
        }
        let lost = (0..self.writes.len()).filter(|write| !kept.contains(write));
        let lost: Vec<&Write> = lost.map(|write| &self.writes[write]).collect();
        let (excused, faults): (Vec<&Write>, _) = lost.iter().partition(|write| write.is_excused);
        let count = self.counts.entry("write lost to a failover").or_default();
        *count += excused.len() as u64;
        match faults.first() {
            None => Ok(()),
            Some(first) => Err(format!(
                "{} writes are lost, first one to unit {} at host {} at {} ms",
                faults.len(),
                first.unit,
                first.host,
                first.at_ms
            )),
        }
    }
}
