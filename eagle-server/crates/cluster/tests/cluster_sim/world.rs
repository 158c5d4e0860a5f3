//! Hosts, their disks and clocks, and the loop that carries out effects.

use crate::checks::Checks;
use crate::data::Data;
pub use crate::guard::Guard;
use crate::network::{Agenda, Conn, ConnIndex, End, Event, Way};
use bytes::Bytes;
use eagle_cluster::config_file::ClusterFile;
use eagle_cluster::lossless::DataSource;
use eagle_cluster::state::{ClusterState, Config, Effect, LinkId, ReplicationView, forming};
use eagle_cluster::{NodeId, SLOT_COUNT};
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

pub type HostIndex = usize;

const TICK_MS: u64 = 100;
const CONNECT_TIMEOUT_MS: u64 = 5000;
/// Unix time at the beginning of a run.
const EPOCH_MS: u64 = 1_700_000_000_000;
pub const BUS_PORT: u16 = 17_000;
pub const PORT: u16 = 7000;

/// How bad the network and the hosts are; each value is a probability per event out of a million.
#[derive(Clone, Copy, Default)]
pub struct Weather {
    /// A frame is lost though the connection lives.
    pub loss: u32,
    /// A frame's connection is reset.
    pub reset: u32,
    /// A frame is held up for up to three seconds.
    pub stall: u32,
    /// A host crashes before one of its effects.
    pub crash: u32,
}

pub struct Host {
    pub guard: Option<Guard>,
    pub id: NodeId,
    /// Change it only while the host is down.
    pub ip: IpAddr,
    /// `cluster-form`, from the next start on.
    pub line: Option<forming::Line>,
    pub state: Option<ClusterState>,
    /// Counts restarts.
    pub life: u32,
    /// The present side of a split; hosts of different sides do not hear each other.
    pub side: u8,
    pub sent_epoch: u64,
    pub data: Data,
    /// In a bare world: the state of replication that the host's ticks report.
    pub replication: ReplicationView,
    /// While the host is stopped: the events that wait for it.
    deferred: Option<Vec<Event>>,
    config: Config,
    /// What `nodes.conf` holds, and what of it survives a power cut.
    pub disk: String,
    pub disk_synced: String,
    /// The attribute of that file.
    heard_ms: u64,
    /// The clock: distance from true time, and gain per million.
    skew_ms: i64,
    gain_ppm: i64,
    /// In an order of their own, so that a run replays from its seed.
    links: BTreeMap<LinkId, (ConnIndex, usize)>,
}

impl Host {
    /// Gives a host that is down an empty disk, on which it will have this ID.
    pub fn wipe(&mut self, id: NodeId) {
        (self.id, self.heard_ms) = (id, 0);
        self.disk = ClusterFile::fresh(id).to_string();
        self.disk_synced.clone_from(&self.disk);
    }

    /// Whether its process exists and is not stopped.
    pub fn is_running(&self) -> bool {
        self.state.is_some() && self.deferred.is_none()
    }
}

pub struct World {
    pub rng: StdRng,
    pub now_ms: u64,
    pub hosts: Vec<Host>,
    pub weather: Weather,
    pub checks: Checks,
    /// Set while an administrator's order is carried out: it may move slots as it likes.
    pub by_order: bool,
    pub crashes: u64,
    /// Writes that were acknowledged and then lost to a takeover.
    pub lost: u64,
    /// Only the bus: hosts have no data, and nothing is checked.
    pub is_bare: bool,
    /// If set, collects the effects that concern data, and log lines, for a model of data outside the world.
    pub notices: Option<Vec<(HostIndex, Effect)>>,
    /// Bytes of frames that were sent.
    pub sent_bytes: u64,
    /// Frames from the first host of a pair do not reach the second. [`World::split`] applies a change.
    pub cuts: BTreeSet<(HostIndex, HostIndex)>,
    /// A firewall drops the bus connections that this host accepts (1), or those that it opens (0). [`World::split`] applies a change.
    pub firewall: Option<(HostIndex, usize)>,
    /// The number of reigns so far.
    reigns: u64,
    agenda: Agenda,
    conns: Vec<Conn>,
}

impl World {
    pub fn new(seed: u64, host_count: usize, config: &Config) -> Self {
        let mut world = Self {
            rng: StdRng::seed_from_u64(seed),
            now_ms: EPOCH_MS,
            hosts: Vec::new(),
            weather: Weather::default(),
            checks: Checks::default(),
            by_order: false,
            crashes: 0,
            lost: 0,
            is_bare: false,
            notices: None,
            sent_bytes: 0,
            cuts: BTreeSet::new(),
            firewall: None,
            reigns: 0,
            agenda: Agenda::default(),
            conns: Vec::new(),
        };
        for _ in 0..host_count {
            let id = NodeId::random(&mut world.rng);
            world.add_host(id, ClusterFile::fresh(id).to_string(), config);
        }
        world
    }

    /// Starts another host, whose `nodes.conf` is `disk`.
    pub fn add_host(&mut self, id: NodeId, disk: String, config: &Config) {
        let config = Config {
            port: PORT,
            cport: BUS_PORT,
            ..config.clone()
        };
        let skew_ms = self.rng.random_range(-200..=200);
        let gain_ppm = self.rng.random_range(-500..=500);
        self.hosts.push(Host {
            guard: None,
            id,
            ip: ip_of(self.hosts.len()),
            line: None,
            state: None,
            life: 0,
            side: 0,
            sent_epoch: 0,
            data: Data::default(),
            replication: ReplicationView::default(),
            deferred: None,
            config,
            disk_synced: disk.clone(),
            heard_ms: 0,
            disk,
            skew_ms,
            gain_ppm,
            links: BTreeMap::new(),
        });
        self.start(self.hosts.len() - 1);
    }

    /// A cluster of primaries that has run before: each host has the line of each in its file, and knows nothing else.
    pub fn of_old(seed: u64, host_count: usize, config: &Config) -> Self {
        let mut world = Self::new(seed, 0, config);
        world.is_bare = true;
        let ids: Vec<_> = (0..host_count)
            .map(|_| NodeId::random(&mut world.rng))
            .collect();
        let slot = |index: usize| index * usize::from(SLOT_COUNT) / host_count;
        let line = |index: usize, flags: &str| {
            let (id, ip, epoch) = (ids[index], ip_of(index), index + 1);
            let (first, last) = (slot(index), slot(index + 1) - 1);
            format!("{id} {ip}:7000@{BUS_PORT} {flags} - 0 1 {epoch} connected {first}-{last}\n")
        };
        let lines: Vec<_> = (0..host_count).map(|index| line(index, "master")).collect();
        for (index, id) in ids.iter().enumerate() {
            let own = line(index, "myself,master");
            let (before, behind) = (lines[..index].concat(), lines[index + 1..].concat());
            let vars = format!("vars currentEpoch {host_count} lastVoteEpoch 0\n");
            world.add_host(*id, [before, own, behind, vars].concat(), config);
        }
        world
    }

    /// Time since the beginning of the run.
    pub fn elapsed_ms(&self) -> u64 {
        self.now_ms - EPOCH_MS
    }

    /// Lets a stretch of time pass.
    pub fn run_for(&mut self, span_ms: u64) {
        let end_ms = self.now_ms + span_ms;
        while let Some((at_ms, event)) = self.agenda.next(end_ms) {
            self.now_ms = at_ms;
            self.happen(event);
        }
        self.now_ms = end_ms;
    }

    /// Does something to a host's state, then carries out the effects.
    pub fn with<R>(
        &mut self,
        index: HostIndex,
        change: impl FnOnce(&mut ClusterState, u64) -> R,
    ) -> Option<R> {
        let now_ms = self.host_time(index);
        self.report_progress(index);
        let result = self.hosts[index]
            .state
            .as_mut()
            .map(|state| change(state, now_ms));
        let host = &mut self.hosts[index];
        if let (Some(state), Some(guard)) = (&mut host.state, &host.guard)
            && state.wants_report()
        {
            state.set_report(Some(guard.copy.clone()));
        }
        self.carry_out(index);
        result
    }

    /// Turns lossless failover on at a host that has just started.
    pub fn guard(&mut self, index: HostIndex, guard: Guard) {
        self.hosts[index].guard = Some(guard);
        self.start_guard(index);
        self.carry_out(index);
    }

    pub fn guard_of(&self, index: HostIndex) -> &Guard {
        self.hosts[index]
            .guard
            .as_ref()
            .expect("the host has a guard")
    }

    pub fn guard_mut(&mut self, index: HostIndex) -> &mut Guard {
        self.hosts[index]
            .guard
            .as_mut()
            .expect("the host has a guard")
    }

    fn start_guard(&mut self, index: HostIndex) {
        if let Some(guard) = &mut self.hosts[index].guard {
            (guard.gate, guard.is_linked) = (Arc::default(), guard.is_linked.and(Some(false)));
        }
        self.report_progress(index);
        let host = &mut self.hosts[index];
        if let (Some(state), Some(guard)) = (&mut host.state, &mut host.guard) {
            if let Some(saved) = ClusterFile::parse(&host.disk).expect("a node reads what it wrote")
            {
                state
                    .load_lossless(&saved)
                    .expect("a node reads what it wrote");
            }
            state
                .configure_lossless(guard.settings)
                .expect("a witness gets no data");
            if guard.source != DataSource::Pool {
                guard.has_new_pool = true;
                guard.claims_files = state.claims_complete_files();
            }
            state.note_loaded(eagle_cluster::lossless::Loaded {
                source: guard.source,
                pool: guard.pool,
                is_trusted: false,
                position: guard.copy.position.clone(),
            });
        }
    }

    fn report_progress(&mut self, index: HostIndex) {
        let clock_ms = self.lease_clock(index);
        let host = &mut self.hosts[index];
        if let (Some(state), Some(guard)) = (&mut host.state, &host.guard) {
            state.set_linked(guard.is_linked.unwrap_or(true));
            state.set_progress(guard.gate.progress(clock_ms));
        }
    }

    pub fn lease_clock(&self, index: HostIndex) -> u64 {
        let percent = self.hosts[index]
            .guard
            .as_ref()
            .map_or(100, |guard| guard.clock_percent);
        (self.elapsed_ms() + 1000 * (index as u64 + 1)) * percent / 100
    }

    /// The same, for an order that may move slots.
    pub fn order<R>(
        &mut self,
        index: HostIndex,
        change: impl FnOnce(&mut ClusterState, u64) -> R,
    ) -> R {
        self.by_order = true;
        let result = self
            .with(index, change)
            .expect("orders are given to hosts that are up");
        self.by_order = false;
        result
    }

    /// Gives every host a side; frames held back between hosts that can hear each other again go on their way.
    pub fn split(&mut self, side: impl Fn(HostIndex) -> u8) {
        for (index, host) in self.hosts.iter_mut().enumerate() {
            host.side = side(index);
        }
        for conn in 0..self.conns.len() {
            for way in 0..2 {
                if self.lets_through(conn, way) {
                    for frame in std::mem::take(&mut self.conns[conn].stalled[way]) {
                        self.schedule_frame(conn, way, frame, 0);
                    }
                }
            }
        }
    }

    /// Stops a host as by `kill -9` or, half of the time, by a power cut.
    pub fn crash(&mut self, index: HostIndex, down_ms: u64) {
        if self.hosts[index].state.take().is_none() {
            return;
        }
        self.crashes += 1;
        let power_cut = self.rng.random_bool(0.5);
        let host = &mut self.hosts[index];
        if power_cut {
            host.disk = host.disk_synced.clone();
        }
        host.life += 1;
        host.replication = ReplicationView::default();
        for event in host.deferred.take().into_iter().flatten() {
            self.agenda.add(self.now_ms, event);
        }
        let conns: Vec<_> = std::mem::take(&mut host.links).into_values().collect();
        for (conn, end) in conns {
            self.break_conn(conn, 1 - end);
        }
        self.agenda
            .add(self.now_ms + down_ms, Event::Restart { host: index });
    }

    /// Stops a host for a while, as SIGSTOP does. Its connections stay, and its frames wait.
    pub fn stop(&mut self, index: HostIndex, stopped_ms: u64) {
        if self.hosts[index].is_running() {
            self.hosts[index].deferred = Some(Vec::new());
            let event = Event::Resume { host: index };
            self.agenda.add(self.now_ms + stopped_ms, event);
        }
    }

    fn start(&mut self, index: HostIndex) {
        let mut seed = [0; 32];
        self.rng.fill_bytes(&mut seed);
        let now_ms = self.host_time(index);
        let host = &mut self.hosts[index];
        let saved = ClusterFile::parse(&host.disk).expect("a node reads what it wrote");
        let mut state = ClusterState::new(host.config.clone(), saved.as_ref(), seed, now_ms);
        state.resume(host.heard_ms);
        if let Some(line) = &host.line {
            if let Some(saved) = &saved {
                state.load_promise(saved);
            }
            state.begin_forming(line);
        }
        self.checks.on_restart(host, index, &state);
        assert_eq!(state.my_id(), host.id, "a restart does not change the name");
        host.state = Some(state);
        host.data.restart();
        let life = host.life;
        self.start_guard(index);
        self.carry_out(index);
        let first_ms = self.now_ms + self.rng.random_range(0..TICK_MS);
        self.agenda.add(first_ms, Event::Tick { host: index, life });
    }

    pub fn host_time(&self, index: HostIndex) -> u64 {
        let host = &self.hosts[index];
        let elapsed_ms = (self.now_ms - EPOCH_MS) as i64;
        (self.now_ms as i64 + host.skew_ms + elapsed_ms * host.gain_ppm / 1_000_000) as u64
    }

    /// The host whose process handles an event.
    fn host_of(&self, event: &Event) -> Option<HostIndex> {
        let at = |conn: ConnIndex, end: usize| self.conns[conn].ends[end].map(|end| end.host);
        match *event {
            Event::Tick { host, .. } => Some(host),
            Event::Arrive { conn } => Some(self.conns[conn].target),
            Event::Established { conn } => at(conn, 0),
            Event::Deliver { conn, way, .. } => at(conn, 1 - way),
            Event::Down { conn, end } => at(conn, end),
            Event::Restart { .. } | Event::Resume { .. } => None,
        }
    }

    fn happen(&mut self, event: Event) {
        if let Some(host) = self.host_of(&event)
            && let Some(deferred) = &mut self.hosts[host].deferred
        {
            return deferred.push(event);
        }
        match event {
            Event::Resume { host } => {
                for event in self.hosts[host].deferred.take().into_iter().flatten() {
                    self.happen(event);
                }
            }
            Event::Tick { host, life } => self.tick(host, life),
            Event::Restart { host } => self.start(host),
            Event::Arrive { conn } => self.arrive(conn),
            Event::Established { conn } => self.establish(conn),
            Event::Deliver { conn, way, frame } => self.deliver(conn, way, frame),
            Event::Down { conn, end } => self.hang_up(conn, end),
        }
    }

    fn tick(&mut self, index: HostIndex, life: u32) {
        if self.hosts[index].life != life || self.hosts[index].state.is_none() {
            return;
        }
        self.agenda
            .add(self.now_ms + TICK_MS, Event::Tick { host: index, life });
        if self.is_bare {
            return self.tick_state(index, self.hosts[index].replication);
        }
        self.look_around(index);
        match self.hosts[index].data.follows {
            None => self.write(index),
            Some(primary) => self.copy(index, primary),
        }
        let data = &self.hosts[index].data;
        let view = ReplicationView {
            offset: data.log.len(),
            data_age_ms: data.copied.map(|(_, heard_ms)| self.now_ms - heard_ms),
            is_still: self.now_ms < data.paused_ms,
        };
        self.tick_state(index, view);
    }

    fn tick_state(&mut self, index: HostIndex, view: ReplicationView) {
        self.with(index, |state, now_ms| {
            state.set_replication(view);
            state.tick(now_ms);
        });
        let host = &mut self.hosts[index];
        host.heard_ms = host.state.as_ref().map_or(0, ClusterState::heard_ms);
    }

    /// Notes which of the voters it knows a host can reach.
    fn look_around(&mut self, index: HostIndex) {
        let mut voters = std::mem::take(&mut self.hosts[index].data.voters);
        let side = self.hosts[index].side;
        for host in &self.hosts {
            if host.side == side
                && host.state.is_some()
                && let Some(reached_ms) = voters.get_mut(&host.id)
            {
                *reached_ms = self.now_ms;
            }
        }
        self.hosts[index].data.voters = voters;
    }

    /// Clients write to a primary as long as it lets them.
    fn write(&mut self, index: HostIndex) {
        let count = self.rng.random_range(0..10);
        let now_ms = self.now_ms;
        let host = &mut self.hosts[index];
        let state = host.state.as_ref().expect("the host is up");
        if !state.is_ok() || state.my_claim().2.is_empty() || now_ms < host.data.paused_ms {
            return;
        }
        self.checks.on_write(host, index, now_ms);
        if host.data.log.len() == 0 {
            self.reigns += 1;
            host.data.log.begin(self.reigns);
        }
        host.data.log.write(count);
    }

    /// A replica takes over what its primary has, unless something is between them or the network is slow.
    fn copy(&mut self, index: HostIndex, primary: NodeId) {
        let is_slow = self.rng.random_bool(0.2);
        let host = &self.hosts[index];
        let is_there = |other: &&Host| {
            other.id == primary
                && other.side == host.side
                && other.state.is_some()
                && other.data.follows.is_none()
        };
        let source = self
            .hosts
            .iter()
            .find(is_there)
            .map(|source| source.data.log.clone());
        let data = &mut self.hosts[index].data;
        data.copied = data.copied.filter(|(source, _)| *source == primary);
        if let Some(log) = source.filter(|_| !is_slow) {
            if log.is_kin(&data.log) {
                self.lost += data.log.len() - data.log.common(&log);
            }
            data.log = log;
            data.copied = Some((primary, self.now_ms));
        }
    }

    /// A replica has been elected.
    fn promote(&mut self, index: HostIndex) {
        self.checks.on_promotion(&self.hosts, index, self.now_ms);
        self.reigns += 1;
        let data = &mut self.hosts[index].data;
        data.log.begin(self.reigns);
        data.copied = None;
    }

    /// A crash may strike before any effect; what was done is done, what was not is lost.
    fn carry_out(&mut self, index: HostIndex) {
        let Some(state) = self.hosts[index].state.as_mut() else {
            return;
        };
        let effects: VecDeque<Effect> = state.drain_effects().into();
        for effect in effects {
            if self.chance(self.weather.crash) {
                let down_ms = self.rng.random_range(100..8000);
                return self.crash(index, down_ms);
            }
            match effect {
                Effect::SaveConfig { text, fsync } => {
                    let host = &mut self.hosts[index];
                    if fsync {
                        host.disk_synced.clone_from(&text);
                    }
                    host.disk = text;
                }
                Effect::Topology(_) if self.is_bare => {}
                Effect::Topology(topology) => {
                    self.hosts[index].data.learn(&topology, self.now_ms);
                    let state = self.hosts[index].state.as_ref().expect("the host is up");
                    self.checks
                        .on_topology(&self.hosts, index, &topology, state, self.by_order);
                }
                Effect::Connect { link, ip, cport } => self.connect(index, link, &ip, cport),
                Effect::Close { link } => self.close(index, link),
                Effect::Send { link, frame } => self.send(index, link, frame),
                Effect::BecomePrimary { .. } if !self.is_bare => self.promote(index),
                Effect::PauseWrites(until_ms) => {
                    // By the host's own clock, which differs by less than the pause is long.
                    self.hosts[index].data.paused_ms = until_ms.unwrap_or(0);
                }
                notice @ (Effect::SlotsLost(_)
                | Effect::Publish { .. }
                | Effect::BecomePrimary { .. }
                | Effect::BecomeReplicaOf { .. }
                | Effect::Log(..)) => {
                    if let Some(notices) = &mut self.notices {
                        notices.push((index, notice));
                    }
                }
            }
        }
        let host = &mut self.hosts[index];
        if let (Some(state), Some(guard)) = (&host.state, &mut host.guard) {
            let role = state.lossless_role();
            guard.gate.prepare(&role);
            guard.gate.settle(&role);
            guard.source = DataSource::Pool;
        }
    }

    fn host_at(&self, ip: Ipv4Addr) -> Option<HostIndex> {
        let is_there = |index: &HostIndex| self.hosts.get(*index).is_some_and(|host| host.ip == ip);
        std::iter::once(target_of(ip))
            .chain(0..self.hosts.len())
            .find(is_there)
    }

    fn connect(&mut self, index: HostIndex, link: LinkId, ip: &str, cport: u16) {
        assert_eq!(cport, BUS_PORT);
        let Some(target) = ip.parse().ok().and_then(|ip| self.host_at(ip)) else {
            // No host answers, so the link never opens.
            return;
        };
        let conn = self.conns.len();
        let initiator = End {
            host: index,
            life: self.hosts[index].life,
            link,
        };
        self.conns.push(Conn {
            ends: [Some(initiator), None],
            target,
            established: false,
            broken: false,
            early: Vec::new(),
            stalled: Default::default(),
            last_arrival_ms: [0; 2],
        });
        self.hosts[index].links.insert(link, (conn, 0));
        let at_ms = self.now_ms + self.delay_ms();
        self.agenda.add(at_ms, Event::Arrive { conn });
    }

    /// A connection attempt reaches its target: refused if that is down, swallowed if it is on another side.
    fn arrive(&mut self, conn: ConnIndex) {
        let (Some(initiator), target) = (self.conns[conn].ends[0], self.conns[conn].target) else {
            return;
        };
        if self.conns[conn].broken
            || !self.hear_each_other(initiator.host, target)
            || !self.lets_through(conn, 0)
        {
            if self.hosts[target].guard.is_some() {
                // The initiator may go on hearing the target, so only the limit for connecting ends this link.
                self.agenda.add(
                    self.now_ms + CONNECT_TIMEOUT_MS,
                    Event::Down { conn, end: 0 },
                );
            }
            return;
        }
        let at_ms = self.now_ms + self.delay_ms();
        let peer_ip = self.hosts[initiator.host].ip;
        let now_ms = self.host_time(target);
        let host = &mut self.hosts[target];
        let Some(state) = host.state.as_mut() else {
            self.conns[conn].broken = true;
            return self.agenda.add(at_ms, Event::Down { conn, end: 0 });
        };
        let link = state.on_accept(peer_ip, host.ip, now_ms);
        host.links.insert(link, (conn, 1));
        self.conns[conn].ends[1] = Some(End {
            host: target,
            life: host.life,
            link,
        });
        self.agenda.add(at_ms, Event::Established { conn });
    }

    fn establish(&mut self, conn: ConnIndex) {
        let Some(end) = self.live_end(conn, 0) else {
            return;
        };
        self.conns[conn].established = true;
        for frame in std::mem::take(&mut self.conns[conn].early) {
            self.schedule_frame(conn, 0, frame, 0);
        }
        let ip = self.hosts[end.host].ip;
        self.with(end.host, |state, now_ms| {
            state.on_connected(end.link, ip, now_ms)
        });
    }

    fn send(&mut self, index: HostIndex, link: LinkId, frame: Bytes) {
        let Some(&(conn, end)) = self.hosts[index].links.get(&link) else {
            return;
        };
        let to = if end == 0 {
            self.conns[conn].target
        } else {
            self.conns[conn].ends[0].map_or(index, |end| end.host)
        };
        self.sent_bytes += frame.len() as u64;
        if !self.is_bare {
            let state = self.hosts[index].state.take().expect("the host is up");
            self.checks
                .on_send(&mut self.hosts[index], index, to, &frame, &state);
            self.hosts[index].state = Some(state);
        }
        if end == 0 && !self.conns[conn].established {
            return self.conns[conn].early.push(frame);
        }
        if self.chance(self.weather.reset) {
            self.break_conn(conn, 0);
            return self.break_conn(conn, 1);
        }
        if !self.chance(self.weather.loss) {
            let stall_ms = if self.chance(self.weather.stall) {
                self.rng.random_range(0..3000)
            } else {
                0
            };
            self.schedule_frame(conn, end, frame, stall_ms);
        }
    }

    fn schedule_frame(&mut self, conn: ConnIndex, way: Way, frame: Bytes, stall_ms: u64) {
        let at_ms =
            (self.now_ms + self.delay_ms() + stall_ms).max(self.conns[conn].last_arrival_ms[way]);
        self.conns[conn].last_arrival_ms[way] = at_ms;
        self.agenda.add(at_ms, Event::Deliver { conn, way, frame });
    }

    fn deliver(&mut self, conn: ConnIndex, way: Way, frame: Bytes) {
        if !self.lets_through(conn, way) || !self.conns[conn].stalled[way].is_empty() {
            return self.conns[conn].stalled[way].push_back(frame);
        }
        if let Some(end) = self.live_end(conn, 1 - way) {
            if !self.is_bare {
                let host = &self.hosts[end.host];
                self.checks.on_deliver(host, end.host, &frame);
            }
            self.with(end.host, |state, now_ms| {
                state.on_frame(end.link, &frame, now_ms)
            });
        }
    }

    fn close(&mut self, index: HostIndex, link: LinkId) {
        if let Some((conn, end)) = self.hosts[index].links.remove(&link) {
            self.break_conn(conn, 1 - end);
        }
    }

    /// Breaks a connection and lets one of its ends know after a while.
    fn break_conn(&mut self, conn: ConnIndex, end: usize) {
        self.conns[conn].broken = true;
        let at_ms = self.now_ms + self.delay_ms();
        self.agenda.add(at_ms, Event::Down { conn, end });
    }

    fn hang_up(&mut self, conn: ConnIndex, end: usize) {
        let Some(end) = self.conns[conn].ends[end] else {
            return;
        };
        let host = &mut self.hosts[end.host];
        if host.life == end.life && host.links.remove(&end.link).is_some() {
            self.with(end.host, |state, now_ms| {
                state.on_link_down(end.link, now_ms)
            });
        }
    }

    fn live_end(&self, conn: ConnIndex, end: usize) -> Option<End> {
        let conn = &self.conns[conn];
        conn.ends[end].filter(|end| !conn.broken && self.hosts[end.host].life == end.life)
    }

    fn lets_through(&self, conn: ConnIndex, way: Way) -> bool {
        let conn = &self.conns[conn];
        conn.ends[0].is_none_or(|end| {
            let hosts = [end.host, conn.target];
            self.reaches(hosts[way], hosts[1 - way])
                && self.firewall.is_none_or(|(host, end)| hosts[end] != host)
        })
    }

    fn reaches(&self, from: HostIndex, to: HostIndex) -> bool {
        self.hosts[from].side == self.hosts[to].side && !self.cuts.contains(&(from, to))
    }

    pub fn hear_each_other(&self, one: HostIndex, other: HostIndex) -> bool {
        self.reaches(one, other) && self.reaches(other, one)
    }

    fn delay_ms(&mut self) -> u64 {
        if self.rng.random_bool(0.02) {
            self.rng.random_range(5..120)
        } else {
            self.rng.random_range(1..5)
        }
    }

    fn chance(&mut self, of_a_million: u32) -> bool {
        of_a_million > 0 && self.rng.random_range(0..1_000_000) < of_a_million
    }
}

pub fn ip_of(index: HostIndex) -> IpAddr {
    Ipv4Addr::new(10, 0, (index / 200) as u8, (index % 200 + 1) as u8).into()
}

fn target_of(ip: Ipv4Addr) -> HostIndex {
    let [_, _, high, low] = ip.octets();
    usize::from(high) * 200 + usize::from(low) - 1
}
