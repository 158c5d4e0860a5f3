//! A worker's own view of its [`Team`]: it keeps its heartbeat going, measures its load, and knows where its parked
//! connections are to go.

use crate::net::workers::balance::{HINDERED, Load, SATURATED, Step, WINDOW_NS};
use crate::net::workers::cores::IdleCores;
use crate::net::workers::group::{Group, Place};
use crate::net::workers::heartbeat::{nanos, now_ns};
use crate::net::workers::team::{Member, Team};
use crate::node::spare_time;
use eagle_core::sync::waiting::waited_ns;
use eagle_metrics::WorkerStats;
use rustix::time::{ClockId, clock_gettime};
use std::cell::Cell;
use std::sync::Arc;

/// A worker that was busy for less than this fraction of the last measuring period skips a measurement. It does not ask the system how long
/// it has run, and how long it has waited for a core.
const BUSY_LITTLE: f32 = HINDERED;

pub(in crate::net) struct Seat {
    pub(in crate::net) member: Arc<Member>,
    /// The team, and the worker's number in it. The spare worker has none.
    team: Option<(Arc<Team>, usize)>,
    is_on_demand: bool,
    /// The time up to which `busy_ns` has been counted.
    counted_to_ns: Cell<u64>,
    /// In the current window: how long the worker was busy, and how often it switched between clients.
    busy_ns: Cell<u64>,
    switches: Cell<u32>,
    last_client: Cell<u64>,
    window_began: Cell<Clocks>,
    idle_cores: IdleCores,
    /// The split in progress. It lasts for one window.
    split: Cell<Option<Split>>,
}

/// The clocks of a thread at one moment, in nanoseconds.
#[derive(Clone, Copy, Default)]
struct Clocks {
    wall: u64,
    processor: Option<u64>,
    waited_for_locks: u64,
    waited_for_core: Option<u64>,
    /// The number of commands that the thread has run.
    commands: u64,
}

/// A split in progress: one in `one_in` of the connections that are served moves to worker `to`.
#[derive(Clone, Copy)]
struct Split {
    /// A unique ID of the split.
    number: u64,
    to: usize,
    one_in: u32,
    /// How many connections the split has considered.
    seen: u32,
}

impl Seat {
    pub(in crate::net) fn new(member: Arc<Member>, team: Option<(Arc<Team>, usize)>) -> Seat {
        Seat {
            member,
            is_on_demand: team.as_ref().is_some_and(|(team, _)| team.is_on_demand()),
            team,
            counted_to_ns: Cell::new(0),
            busy_ns: Cell::new(0),
            switches: Cell::new(0),
            last_client: Cell::new(0),
            window_began: Cell::default(),
            idle_cores: IdleCores::default(),
            split: Cell::new(None),
        }
    }

    pub(in crate::net) fn team(&self) -> Option<&Team> {
        self.team.as_ref().map(|(team, _)| &**team)
    }

    /// Whether parked connections move between workers.
    pub(in crate::net) fn is_on_demand(&self) -> bool {
        self.is_on_demand
    }

    /// Whether another worker serves this one's parked connections while this one is stalled.
    pub(in crate::net) fn has_relief(&self) -> bool {
        let free = self.team().and_then(|team| team.free_member(now_ns()));
        self.is_on_demand && free.is_some_and(|free| !Arc::ptr_eq(free, &self.member))
    }

    /// Runs `work`, which is all that the worker does between two waits.
    pub(in crate::net) fn while_busy<T>(&self, work: impl FnOnce() -> T) -> T {
        if !self.is_on_demand {
            return work();
        }
        let began = now_ns();
        self.counted_to_ns.set(began);
        self.member.heartbeat.beat(began);
        let outcome = work();
        self.member.heartbeat.rest();
        self.count_busy(now_ns());
        outcome
    }

    fn count_busy(&self, now_ns: u64) {
        let more = now_ns - self.counted_to_ns.replace(now_ns);
        self.busy_ns.set(self.busy_ns.get() + more);
    }

    /// The worker, whose statistics are `stats`, begins to serve the client with this id.
    #[inline]
    pub(in crate::net) fn begin_turn(&self, client: u64, stats: &WorkerStats) {
        if !self.is_on_demand {
            return;
        }
        let now = now_ns();
        self.member.heartbeat.beat(now);
        let has_switched = self.last_client.replace(client) != client;
        self.switches
            .set(self.switches.get() + u32::from(has_switched));
        if now - self.window_began.get().wall >= WINDOW_NS {
            self.end_window(now, stats.commands_processed.value());
        }
    }

    /// Reports the load of the window that has ended, and begins the next.
    #[cold]
    fn end_window(&self, now_ns: u64, commands: u64) {
        let Some((team, index)) = &self.team else {
            return;
        };
        self.count_busy(now_ns);
        let began = self.window_began.get();
        let share = |nanos: u64| nanos as f32 / (now_ns - began.wall) as f32;
        let busy = share(self.busy_ns.take());
        let waited = (busy >= BUSY_LITTLE).then(spare_time::waited).flatten();
        let ended = Clocks {
            wall: now_ns,
            processor: (busy >= BUSY_LITTLE).then(|| nanos(clock_gettime(ClockId::ThreadCPUTime))),
            waited_for_locks: waited_ns(),
            waited_for_core: waited.map(|waited| waited.as_nanos() as u64),
            commands,
        };
        self.window_began.set(ended);
        let for_locks = share(ended.waited_for_locks - began.waited_for_locks);
        let for_core = (ended.waited_for_core.zip(began.waited_for_core))
            .map_or(0.0, |(now, before)| share(now.saturating_sub(before)));
        let ran = (ended.processor.zip(began.processor))
            .map_or(busy, |(now, before)| share(now - before));
        let heartbeat = &self.member.heartbeat;
        heartbeat.note_crowding(for_core >= HINDERED);
        let load = Load {
            busy,
            // Waiting for a lock begins with spinning, which takes processor time.
            worked: ran.min(busy - for_locks),
            hindered: for_locks + for_core,
            locked_out: for_locks,
            rate: 1e9 * share(commands.saturating_sub(began.commands)),
            has_several: self.switches.take() > 1,
            has_idle_core: self.idle_cores.end_window(busy >= SATURATED, now_ns),
        };
        self.split.set(match team.report(*index, load, now_ns) {
            Some(Step::Split { to, one_in }) => Some(Split {
                number: now_ns,
                to,
                one_in,
                seen: 0,
            }),
            Some(Step::Merge { .. }) | None => None,
        });
    }

    /// The group in which this worker parks connections.
    pub(in crate::net) fn parking_group(&self) -> &Arc<Group> {
        match &self.team {
            Some((team, index)) => &team.members()[team.heir_of(*index)].group,
            None => &self.member.group,
        }
    }

    /// The group that a connection is to move to after its visit, if any.
    #[inline]
    pub(in crate::net) fn other_group_for(&self, place: &Place) -> Option<&Arc<Group>> {
        let (team, index) = self.team.as_ref()?;
        let (heir, split) = (team.heir_of(*index), self.split.get());
        // Connections that this worker serves for a stalled worker stay in that worker's group.
        if (heir == *index && split.is_none()) || !place.is_in(&self.member.group) {
            return None;
        }
        let to = match split {
            Some(split) if heir == *index => self.choose(split, place)?,
            _ => heir,
        };
        Some(&team.members()[to].group)
    }

    /// The worker that `split` moves a connection to, if any. A split considers each connection only once.
    fn choose(&self, mut split: Split, place: &Place) -> Option<usize> {
        if !place.is_new_to(split.number) {
            return None;
        }
        split.seen += 1;
        self.split.set(Some(split));
        split.seen.is_multiple_of(split.one_in).then_some(split.to)
    }
}
