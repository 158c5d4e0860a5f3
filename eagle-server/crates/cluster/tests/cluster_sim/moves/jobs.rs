//! Models of the threads that work on moves (`command/service/moves`). They call the state machine as those threads do.

use super::store::Tip;
use super::{Run, UNITS, Unit};
use crate::world::{Host, HostIndex};
use eagle_cluster::moves::{Move, Stage};
use eagle_cluster::state::{ClusterState, Handover, NOT_NOW};
use eagle_cluster::{NodeFlags, NodeId, SlotSet};
use rand::RngExt;
use std::collections::VecDeque;

const ATTEMPTS_MAX: u32 = 4;

/// How long a job waits for the other node before the grant.
const PATIENCE_MS: u64 = 3000;

/// The time between two calls of `drop_copies`, and a tenth of it after a move has taken a step.
const TIDY_MS: u64 = 100;

/// The ends of a [`Connection`].
const SOURCE: usize = 0;
const TARGET: usize = 1;

#[derive(Clone, Copy)]
enum Message {
    /// With the last writes.
    Paused(Tip),
    RequestFailover,
    Granted,
    Confirmed,
    Closed,
}

/// The connection of one attempt, with the messages on their way to each end.
pub(super) struct Connection {
    hosts: [HostIndex; 2],
    to: [VecDeque<Message>; 2],
}

#[derive(Clone, Copy)]
enum Step {
    // At the source.
    Connect { at_ms: u64 },
    Send { until_ms: u64 },
    Paused,
    Granted { ended_ms: Option<u64> },
    // At the target.
    Receive,
    AwaitReplicas { asked_ms: u64, offset: u64 },
    Asked { asked_ms: u64 },
    Claim,
    Ended,
}

struct Job {
    name: NodeId,
    peer: HostIndex,
    unit: Unit,
    step: Step,
    step_began_ms: u64,
    /// The connection, and this job's end of it.
    link: Option<(usize, usize)>,
    attempts: u32,
}

/// The jobs of one host.
#[derive(Default)]
pub(super) struct Jobs {
    list: Vec<Job>,
    /// The life of the host in which they were started.
    life: u32,
    tidied_ms: u64,
}

impl Jobs {
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub fn has_started(&self, host: &Host) -> bool {
        host.is_running() && host.life == self.life
    }

    /// Whether writers of a unit wait.
    pub fn pauses(&self, unit: Unit) -> bool {
        let pauses = |step| matches!(step, Step::Paused | Step::Granted { .. } | Step::Claim);
        (self.list.iter()).any(|job| job.unit == unit && pauses(job.step))
    }
}

impl Run {
    /// CLUSTER MIGRATESLOTS.
    pub(super) fn begin_move(&mut self, source: HostIndex, target: HostIndex, unit: Unit) {
        let name = NodeId::random(&mut self.world.rng);
        let new = self.move_of(name, Stage::Export, target, unit);
        if self.jobs[source].has_started(&self.world.hosts[source])
            && self.begin(source, &new, &SlotSet::new())
        {
            let job = self.job(name, target, unit, Step::Connect { at_ms: 0 });
            self.jobs[source].list.push(job);
            self.announce(source);
            self.count("move begun");
        }
    }

    fn move_of(&self, name: NodeId, stage: Stage, peer: HostIndex, unit: Unit) -> Move {
        Move {
            name,
            stage,
            peer: self.world.hosts[peer].id,
            slots: self.units[unit].clone(),
        }
    }

    fn job(&self, name: NodeId, peer: HostIndex, unit: Unit, step: Step) -> Job {
        Job {
            name,
            peer,
            unit,
            step,
            step_began_ms: self.world.now_ms,
            link: None,
            attempts: 0,
        }
    }

    fn begin(&mut self, host: HostIndex, new: &Move, stale: &SlotSet) -> bool {
        let begun = self.act(host, |state, _| {
            state.begin_moves(std::slice::from_ref(new), stale)
        });
        begun == Some(Ok(()))
    }

    /// Changes the state of a host so that the change survives kill -9. Returns `None` if the host crashes meanwhile.
    fn act<R>(
        &mut self,
        host: HostIndex,
        change: impl FnOnce(&mut ClusterState, u64) -> R,
    ) -> Option<R> {
        let result = self.world.with(host, |state, now_ms| {
            let result = change(state, now_ms);
            state.write_config();
            result
        });
        self.hear_notices();
        result.filter(|_| self.world.hosts[host].state.is_some())
    }

    /// Lets each job of a host take a step.
    pub(super) fn work(&mut self, host: HostIndex) {
        if self.jobs[host].life != self.world.hosts[host].life {
            for mut job in std::mem::take(&mut self.jobs[host].list) {
                self.close(&mut job);
            }
            if self.running(host).is_some() {
                self.restore(host);
            }
        }
        if self.running(host).is_none() {
            return;
        }
        for mut job in std::mem::take(&mut self.jobs[host].list) {
            let next = self.running(host).is_some();
            if let Some(step) = next.then(|| self.step(host, &mut job)).flatten() {
                (job.step, job.step_began_ms) = (step, self.world.now_ms);
                self.eventful_until_ms = self.world.now_ms + 60;
                self.aim_fault(host, job.peer);
            }
            if let Step::Ended = job.step {
                self.close(&mut job);
                self.act(host, |state, _| state.end_moves(|name| name == job.name));
            } else {
                self.jobs[host].list.push(job);
            }
        }
        let now_ms = self.world.now_ms;
        let period_ms = [TIDY_MS, TIDY_MS / 10][usize::from(now_ms < self.eventful_until_ms)];
        if now_ms >= self.jobs[host].tidied_ms + period_ms {
            self.jobs[host].tidied_ms = now_ms;
            let filled = self.filled_slots(host);
            self.world.with(host, |state, _| {
                state.drop_copies(|slot| filled.contains(slot));
            });
            self.announce(host);
        }
    }

    /// Makes jobs of the moves that a process finds at its start.
    fn restore(&mut self, host: HostIndex) {
        self.note(host, "starts");
        self.jobs[host].life = self.world.hosts[host].life;
        for one in self.running(host).expect("it runs").moves().to_vec() {
            let step = match one.stage {
                Stage::Export => Step::Connect { at_ms: 0 },
                Stage::Granted => Step::Granted { ended_ms: None },
                Stage::Import => Step::Claim,
                Stage::Wanted => unreachable!("no target asks for slots here"),
            };
            let unit = (0..UNITS).find(|unit| self.units[*unit] == one.slots);
            let unit = unit.expect("whole units move");
            let job = self.job(one.name, self.host_with(one.peer), unit, step);
            self.jobs[host].list.push(job);
        }
        self.restart_store(host);
    }

    /// The next step of a job, if it has got there.
    fn step(&mut self, host: HostIndex, job: &mut Job) -> Option<Step> {
        let message = self.receive(job);
        match job.step {
            Step::Granted { ended_ms } => return self.settle(host, job, ended_ms, message),
            Step::Claim => return self.confirm(host, job),
            _ if self.running(host)?.check_move(job.name).is_err() => return Some(Step::Ended),
            _ => {}
        }
        let (name, unit, now_ms) = (job.name, job.unit, self.world.now_ms);
        let is_late = now_ms > job.step_began_ms + PATIENCE_MS;
        let is_broken = is_late || matches!(message, Some(Message::Closed));
        match (job.step, message) {
            (Step::Connect { .. }, _) if is_late => Some(Step::Ended),
            (Step::Connect { at_ms }, _) if now_ms >= at_ms => self.establish(host, job),
            (Step::Send { .. } | Step::Paused, _) if is_broken => Some(self.retry(job)),
            (Step::Send { until_ms }, _) if now_ms >= until_ms => {
                self.send(job, Message::Paused(self.stores[host].keys.tips[unit]));
                Some(Step::Paused)
            }
            (Step::Paused, Some(Message::RequestFailover)) => {
                let granted = self.act(host, |state, now_ms| {
                    state.grant_to_confirming(name, now_ms)
                })?;
                match granted {
                    Ok(()) => self.send(job, Message::Granted),
                    Err(NOT_NOW) => return Some(self.retry(job)),
                    Err(_) => return Some(Step::Ended),
                }
                self.note(host, &format!("grants unit {unit} to {}", job.peer));
                Some(Step::Granted { ended_ms: None })
            }
            (Step::Receive | Step::AwaitReplicas { .. } | Step::Asked { .. }, _) if is_broken => {
                Some(Step::Ended)
            }
            (Step::Receive, Some(Message::Paused(tip))) => {
                self.import(host, unit, tip);
                Some(Step::AwaitReplicas {
                    asked_ms: self.world.host_time(host),
                    offset: self.stores[host].keys.offset,
                })
            }
            (Step::AwaitReplicas { asked_ms, offset }, _) if self.is_replicated(host, offset) => {
                self.send(job, Message::RequestFailover);
                Some(Step::Asked { asked_ms })
            }
            (Step::Asked { asked_ms }, Some(Message::Granted)) => {
                let taken = self.act(host, |state, now_ms| {
                    state.take_move(name, asked_ms, now_ms)
                })?;
                self.note(host, &format!("takes unit {unit}: {taken:?}"));
                if self.lossless.is_some() {
                    self.aim_at_claim(host, job.peer);
                }
                Some(taken.map_or(Step::Ended, |()| Step::Claim))
            }
            _ => None,
        }
    }

    /// ESTABLISH, and the keys that exist now.
    fn establish(&mut self, source: HostIndex, job: &mut Job) -> Option<Step> {
        let (target, unit) = (job.peer, job.unit);
        let is_ready = self.can_talk(source, target)
            && self.jobs[target].has_started(&self.world.hosts[target])
            && self.running(source)?.is_ok()
            && self.running(target)?.is_ok()
            && self.jobs[target].list.iter().all(|old| old.unit != unit);
        if !is_ready {
            return None;
        }
        let stale = match self.stores[target].has_keys(unit) {
            true => self.units[unit].clone(),
            false => SlotSet::new(),
        };
        let new = self.move_of(job.name, Stage::Import, source, unit);
        if !self.begin(target, &new, &stale) {
            return Some(self.retry(job));
        }
        self.import(target, unit, self.stores[source].keys.tips[unit]);
        let connection = self.connections.len();
        self.connections.push(Connection {
            hosts: [source, target],
            to: Default::default(),
        });
        let mut import = self.job(job.name, source, unit, Step::Receive);
        (job.link, import.link) = (Some((connection, SOURCE)), Some((connection, TARGET)));
        self.jobs[target].list.push(import);
        let until_ms = self.world.now_ms + self.world.rng.random_range(0..20);
        Some(Step::Send { until_ms })
    }

    fn import(&mut self, host: HostIndex, unit: Unit, tip: Tip) {
        // The replicas hear of the copies before they get any.
        self.announce(host);
        let store = &mut self.stores[host];
        store.set(unit, tip);
        (store.keys.imported[unit], store.is_replaced[unit]) = (tip, false);
    }

    /// Whether all replicas that a host knows of have its stream up to `offset`.
    fn is_replicated(&self, host: HostIndex, offset: u64) -> bool {
        let topology = self.running(host).expect("it runs").topology();
        let mut nodes = topology.nodes().map(|(_, node)| node);
        self.is_confirmed(host, offset)
            && nodes.all(|node| {
                let store = &self.stores[self.host_with(node.id)];
                let is_in_step = store.primary == Some(host) && store.copied_ms.is_some();
                !node.flags.contains(NodeFlags::REPLICA)
                    || node.primary != Some(topology.myself())
                    || is_in_step && store.keys.offset >= offset
            })
    }

    fn retry(&mut self, job: &mut Job) -> Step {
        self.close(job);
        job.attempts += 1;
        match job.attempts < ATTEMPTS_MAX {
            true => Step::Connect {
                at_ms: self.world.now_ms + 100,
            },
            false => Step::Ended,
        }
    }

    /// At the source, after the grant.
    fn settle(
        &mut self,
        host: HostIndex,
        job: &mut Job,
        mut ended_ms: Option<u64>,
        message: Option<Message>,
    ) -> Option<Step> {
        let (name, target) = (job.name, job.peer);
        // CLUSTER GETSLOTMIGRATIONS.
        let has_ended = self.can_talk(host, target)
            && self.jobs[target].has_started(&self.world.hosts[target])
            && self.jobs[target].list.iter().all(|one| one.name != name)
            && self.world.rng.random_bool(0.3);
        if ended_ms.is_none() && (has_ended || matches!(message, Some(Message::Confirmed))) {
            ended_ms = Some(self.world.host_time(host));
            job.step = Step::Granted { ended_ms };
        }
        let handover = self.world.with(host, |state, now_ms| {
            state.settle_move(name, ended_ms, now_ms)
        });
        let handover = handover.filter(|handover| *handover != Handover::Open)?;
        self.act(host, |_, _| ())?;
        self.note(host, &format!("export of unit {}: {handover:?}", job.unit));
        match handover {
            Handover::TakenBack => {
                self.count("slots taken back");
                Some(self.retry(job))
            }
            _ => Some(Step::Ended),
        }
    }

    /// At the target, after the grant.
    fn confirm(&mut self, host: HostIndex, job: &Job) -> Option<Step> {
        let handover = self
            .world
            .with(host, |state, _| state.settle_import(job.name));
        let handover = handover.filter(|handover| *handover != Handover::Open)?;
        self.act(host, |_, _| ())?;
        self.note(host, &format!("import of unit {}: {handover:?}", job.unit));
        if handover == Handover::Done {
            self.count("move completed");
            self.send(job, Message::Confirmed);
        }
        Some(Step::Ended)
    }

    fn send(&mut self, job: &Job, message: Message) {
        if let Some((connection, end)) = job.link {
            self.connections[connection].to[1 - end].push_back(message);
        }
    }

    fn receive(&mut self, job: &Job) -> Option<Message> {
        let (connection, end) = job.link?;
        let connection = &mut self.connections[connection];
        let [one, other] = connection.hosts;
        let arrives = self.world.hear_each_other(one, other) && self.world.rng.random_bool(0.7);
        arrives.then(|| connection.to[end].pop_front()).flatten()
    }

    fn close(&mut self, job: &mut Job) {
        self.send(job, Message::Closed);
        job.link = None;
    }
}
