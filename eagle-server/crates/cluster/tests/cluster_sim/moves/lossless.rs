//! The same runs with lossless failover. Replies wait at the real gate, and no lost write is excused.
//!
//! One order must explain all replies that leave, those of reads too: they lie on one chain of writes for each unit, and none is
//! older than a reply that left before its request came.

use super::faults::Fault;
use super::store::{Keys, Tip};
use super::{NODE_TIMEOUT_MS, Run, UNITS, Unit};
use crate::world::HostIndex;
use eagle_cluster::lossless::{Admission, Confirmation, DataSource, Gate, Term, Ticket};
use rand::RngExt;
use rand::seq::IndexedRandom;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

#[derive(Default)]
pub(super) struct Lossless {
    /// The latest write of each unit that a reply has shown.
    shown: [Tip; UNITS],
    held: Vec<Reply>,
    links: Vec<Link>,
    links_made: u64,
    /// One host of a run may lose its data.
    has_lost_data: bool,
    pub fault: Option<String>,
}

struct Reply {
    host: HostIndex,
    life: u32,
    unit: Unit,
    tip: Tip,
    shown_before: Tip,
    ticket: Ticket,
    position: u64,
}

/// A replica's connection to its primary.
struct Link {
    number: u64,
    /// The replica and the primary, each with its life.
    ends: [(HostIndex, u32); 2],
    term: Term,
    is_closed: Arc<AtomicBool>,
    /// An acknowledgement on its way.
    acknowledged: Option<u64>,
}

impl Run {
    fn gate(&self, host: HostIndex) -> Arc<Gate> {
        let guard = self.world.hosts[host].guard.as_ref();
        guard.expect("the run is lossless").gate.clone()
    }

    fn promise(&mut self) -> &mut Lossless {
        self.lossless.as_mut().expect("the run is lossless")
    }

    /// Whether a request for the unit may run at this host.
    pub(super) fn admits(&self, host: HostIndex, unit: Unit) -> bool {
        self.lossless.is_none()
            || self.gate(host).admit(|| self.units[unit].iter().next()) == Admission::Run
    }

    /// Whether the synchronous replicas have the stream up to `position`.
    pub(super) fn is_confirmed(&self, host: HostIndex, position: u64) -> bool {
        self.lossless.is_none() || {
            let gate = self.gate(host);
            gate.confirm(gate.ticket(), position, || self.world.lease_clock(host))
                == Confirmation::Given
        }
    }

    /// Makes a reply that shows the present keys of a unit.
    pub(super) fn hold_reply(&mut self, host: HostIndex, unit: Unit) {
        let Some(lossless) = &self.lossless else {
            return;
        };
        let keys = &self.stores[host].keys;
        let reply = Reply {
            host,
            life: self.world.hosts[host].life,
            unit,
            tip: keys.tips[unit],
            shown_before: lossless.shown[unit],
            ticket: self.gate(host).ticket(),
            position: keys.offset,
        };
        self.promise().held.push(reply);
    }

    /// Sends the replies of a running host that its gate confirms.
    pub(super) fn send_replies(&mut self, host: HostIndex) {
        let (gate, life, now_ms) = (
            self.gate(host),
            self.world.hosts[host].life,
            self.world.lease_clock(host),
        );
        for reply in std::mem::take(&mut self.promise().held) {
            let confirmation = match reply.host == host {
                true if reply.life == life => gate.confirm(reply.ticket, reply.position, || now_ms),
                true => Confirmation::Void,
                false => Confirmation::Pending,
            };
            match confirmation {
                Confirmation::Given => self.check_reply(&reply),
                Confirmation::Pending => self.promise().held.push(reply),
                Confirmation::Void => self.count("reply dropped"),
            }
        }
    }

    fn check_reply(&mut self, reply: &Reply) {
        self.count("reply");
        let Reply {
            host, unit, tip, ..
        } = *reply;
        let shown = self.promise().shown[unit];
        if !self.continues(tip, reply.shown_before)
            || !self.continues(tip.max(shown), tip.min(shown))
        {
            let at_ms = self.world.elapsed_ms();
            let fault = format!(
                "at {at_ms} ms, host {host} shows {tip:?} of unit {unit}, and {shown:?} was shown before"
            );
            self.promise().fault.get_or_insert(fault);
        }
        self.promise().shown[unit] = tip.max(shown);
    }

    /// Whether `earlier` is `tip`, or a write before it.
    fn continues(&self, mut tip: Tip, earlier: Tip) -> bool {
        while let Some(write) = tip.filter(|_| tip > earlier) {
            tip = self.writes[write].before;
        }
        tip == earlier
    }

    /// Whether the unit's owner has all that was shown, and confirms replies.
    pub(super) fn serves_all(&self, owner: HostIndex, unit: Unit) -> bool {
        let Some(lossless) = &self.lossless else {
            return true;
        };
        let keys = &self.stores[owner].keys;
        self.is_confirmed(owner, 0) && self.continues(keys.tips[unit], lossless.shown[unit])
    }

    /// As `command/source/primary`: keeps a replica's link, and returns its term if the replica may copy now.
    pub(super) fn keep_link(
        &mut self,
        host: HostIndex,
        primary: Option<HostIndex>,
    ) -> Option<Term> {
        let ends =
            primary.map(|primary| [host, primary].map(|end| (end, self.world.hosts[end].life)));
        let Some(at) = self
            .promise()
            .links
            .iter()
            .position(|link| link.ends[0].0 == host)
        else {
            self.connect(ends.filter(|ends| self.can_talk(host, ends[1].0))?);
            return None;
        };
        let is_reset = self.world.rng.random_bool(0.002);
        let link = &mut self.promise().links[at];
        let (number, term, other) = (link.number, link.term, link.ends[1].0);
        if Some(link.ends) != ends || link.is_closed.load(Relaxed) || is_reset {
            self.promise().links.remove(at);
            self.gate(host).set_linked(None);
            if self.can_talk(host, other) {
                self.gate(other).unlink(number);
            }
            return None;
        }
        if self.can_talk(host, other)
            && let Some(offset) = self.promise().links[at].acknowledged.take()
        {
            self.gate(other).acknowledge(number, offset);
        }
        Some(term)
    }

    fn connect(&mut self, ends: [(HostIndex, u32); 2]) -> Option<()> {
        let [(host, _), (primary, _)] = ends;
        let known = self.running(host)?.known_term();
        let term = self
            .world
            .with(primary, |state, _| state.admit_replica(known))??;
        self.running(primary)?;
        self.world
            .with(host, |state, _| state.accept_stream(Some(term)))?
            .then_some(())?;
        self.running(host)?;
        let is_closed = Arc::new(AtomicBool::new(false));
        let (flag, number) = (is_closed.clone(), self.promise().links_made);
        let close = Box::new(move || flag.store(true, Relaxed));
        self.gate(primary)
            .link(number, self.world.hosts[host].id, term, close)
            .then_some(())?;
        self.promise().links_made += 1;
        self.promise().links.push(Link {
            number,
            ends,
            term,
            is_closed,
            acknowledged: None,
        });
        Some(())
    }

    /// A replica has copied its primary's keys.
    pub(super) fn note_copied(&mut self, host: HostIndex, term: Term) {
        let offset = self.stores[host].keys.offset;
        self.gate(host).set_linked(Some(term));
        let mut links = self.promise().links.iter_mut();
        links
            .find(|link| link.ends[0].0 == host)
            .expect("it has a link")
            .acknowledged = Some(offset);
    }

    /// Plans faults at any time of a wave, whether or not slots move.
    pub(super) fn plan_faults(&mut self) {
        let (count, rng) = (self.stores.len(), &mut self.world.rng);
        for _ in 0..rng.random_range(1..=3) {
            let hosts: Vec<HostIndex> = (0..count).collect();
            let primaries: Vec<HostIndex> = (0..count)
                .filter(|host| self.stores[*host].primary.is_none())
                .collect();
            let victim = *[&hosts, &primaries][usize::from(rng.random_bool(0.5))]
                .choose(rng)
                .unwrap_or(&0);
            let lasts_ms = rng.random_range(10..4 * NODE_TIMEOUT_MS);
            let fault = match rng.random_range(0..9) {
                0 => Fault::Failover(victim),
                1 => Fault::Stop(victim, lasts_ms),
                2 => Fault::Partition(vec![victim], lasts_ms),
                3 => Fault::Partition(
                    hosts.into_iter().filter(|_| rng.random_bool(0.5)).collect(),
                    lasts_ms,
                ),
                4 | 5 => {
                    // The victim is deaf, mute or both towards some hosts, and others may lose single directions.
                    let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
                    let chance = |(from, to)| {
                        if from == victim || to == victim {
                            0.5
                        } else {
                            0.05
                        }
                    };
                    Fault::Cut(
                        pairs
                            .filter(|pair| rng.random_bool(chance(*pair)))
                            .collect(),
                        lasts_ms,
                    )
                }
                6 => Fault::LoseData(victim, lasts_ms),
                _ => Fault::Crash(victim, lasts_ms),
            };
            let at_ms = self.world.now_ms + rng.random_range(0..2 * NODE_TIMEOUT_MS);
            self.faults.push((at_ms, fault));
        }
        if self.changes_voters {
            let fault = if rng.random_bool(0.5) {
                Fault::Reset(rng.random_range(count / 3..count))
            } else {
                let hosts = (0..count).filter(|_| rng.random_bool(0.6)).collect();
                Fault::Replace(hosts, rng.random_range(10..4 * NODE_TIMEOUT_MS))
            };
            let at_ms = self.world.now_ms + rng.random_range(0..2 * NODE_TIMEOUT_MS);
            self.faults.push((at_ms, fault));
        }
    }

    /// A target is about to claim slots. Sometimes it fails before any node hears of that, so a replica is elected without the
    /// slots. The source does not hear its own replicas meanwhile, and so cannot take the slots back.
    pub(super) fn aim_at_claim(&mut self, target: HostIndex, source: HostIndex) {
        let rng = &mut self.world.rng;
        if !rng.random_bool(0.15) {
            return;
        }
        let lasts_ms = rng.random_range(NODE_TIMEOUT_MS..4 * NODE_TIMEOUT_MS);
        let fault = match rng.random_bool(0.7) {
            true => Fault::Crash(target, lasts_ms),
            false => Fault::Partition(vec![target], lasts_ms),
        };
        let at_ms = self.world.now_ms + rng.random_range(2..10);
        let replicas =
            (0..self.stores.len()).filter(|host| self.stores[*host].primary == Some(source));
        let cut = Fault::Cut(
            replicas.map(|host| (host, source)).collect(),
            lasts_ms + 500,
        );
        self.faults.extend([(at_ms, fault), (at_ms, cut)]);
    }

    /// A power cut that takes a host's data, if the promise holds through it: another node has every write.
    pub(super) fn lose_data(&mut self, host: HostIndex, down_ms: u64) {
        let primary = self.stores[host].primary.unwrap_or(host);
        let is_in_shard =
            |other: &HostIndex| *other == primary || self.stores[*other].primary == Some(primary);
        let shard: Vec<HostIndex> = (0..self.stores.len()).filter(is_in_shard).collect();
        let copies = format!("cluster_lossless_copies:{}\r", shard.len());
        let is_sound = |other: &HostIndex| {
            let info = self
                .running(*other)
                .map(|state| state.info_text())
                .unwrap_or_default();
            info.contains(&copies)
                && (info.contains("state:serving") || info.contains("state:synchronous"))
        };
        // The primary may have proposed a record that names only itself.
        let disk = &self.world.hosts[primary].disk;
        let records = disk
            .split(" records ")
            .skip(1)
            .flat_map(|list| list.split(','));
        let mut members = records.filter_map(|record| record.split('/').nth(3));
        let are_named = members.any(|ids| {
            shard
                .iter()
                .all(|host| ids.contains(&self.world.hosts[*host].id.to_string()))
        });
        if shard.len() > 1
            && are_named
            && shard.iter().all(is_sound)
            && !std::mem::replace(&mut self.promise().has_lost_data, true)
        {
            self.count("data lost");
            self.world.crash(host, down_ms);
            self.stores[host].keys = Keys::default();
            if let Some(guard) = &mut self.world.hosts[host].guard {
                guard.source = DataSource::Other;
            }
        }
    }
}
