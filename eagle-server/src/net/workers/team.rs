//! The state that the workers share, and the choice of a worker for a connection.

use crate::net::connection::idle::Detached;
use crate::net::workers::balance::{Balance, Load, Step};
use crate::net::workers::group::Group;
use crate::net::workers::heartbeat::{Heartbeat, now_ns};
use crate::net::workers::worker::{Incoming, Spare};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::sync::Notify;

/// A connection on its way to the worker that will have its task.
pub(in crate::net) enum Arrival {
    New(Incoming),
    Moved(Box<Detached>),
    /// Not a connection, but the job of accepting them for a while.
    Accepting(Pin<Box<dyn Future<Output = ()> + Send>>),
}

/// The part of a worker that other threads use.
pub(in crate::net) struct Member {
    pub(in crate::net) group: Arc<Group>,
    pub(in crate::net) heartbeat: Heartbeat,
    /// A script has passed `busy-reply-threshold` on this worker.
    pub(in crate::net) stuck: Arc<AtomicBool>,
    /// Bounded by `maxclients` and the limit of open files.
    pub(in crate::net) arrivals: Mutex<VecDeque<Arrival>>,
    /// Notified when a connection is added to `arrivals`.
    pub(in crate::net) has_arrivals: Notify,
    /// Notified when the worker must end.
    pub(in crate::net) is_dismissed: Notify,
    sheddings: AtomicUsize,
    /// True if some of the new connections in `arrivals` were taken over from another worker, where they had already waited.
    has_old_arrivals: AtomicBool,
}

impl Member {
    pub(in crate::net) fn new() -> io::Result<Arc<Member>> {
        Ok(Arc::new(Member {
            group: Arc::new(Group::new()?),
            heartbeat: Heartbeat::new(),
            stuck: Arc::default(),
            arrivals: Mutex::default(),
            has_arrivals: Notify::new(),
            is_dismissed: Notify::new(),
            has_old_arrivals: AtomicBool::new(false),
            sheddings: AtomicUsize::new(0),
        }))
    }

    /// How often the worker has been told to give clients to another, by a split or a merge.
    pub(in crate::net) fn sheddings(&self) -> usize {
        self.sheddings.load(Ordering::Relaxed)
    }

    fn is_stuck(&self) -> bool {
        self.stuck.load(Ordering::Acquire)
    }

    fn receive(&self, arrival: Arrival) {
        self.arrivals.lock().push_back(arrival);
        self.has_arrivals.notify_one();
    }

    /// Removes and returns the oldest new connection that was handed to this worker, if there is one.
    pub(in crate::net) fn next_arrival(&self) -> Option<Arrival> {
        self.has_old_arrivals.store(false, Ordering::Relaxed);
        self.arrivals.lock().pop_front()
    }

    /// Takes over the new connections of a worker that is stalled in a slow command. A connection that was already taken over once moves
    /// only to an idle worker. Otherwise it could keep moving to workers that have just begun a slow command.
    pub(in crate::net) fn take_over_arrivals(&self, stalled: &Member) {
        if self.is_stuck()
            || stalled.has_old_arrivals.load(Ordering::Relaxed) && !self.heartbeat.is_idle()
        {
            return;
        }
        let arrivals = std::mem::take(&mut *stalled.arrivals.lock());
        stalled.has_old_arrivals.store(false, Ordering::Relaxed);
        for arrival in arrivals {
            self.has_old_arrivals.store(true, Ordering::Relaxed);
            self.receive(arrival);
        }
    }
}

/// All workers.
pub(in crate::net) struct Team {
    members: Vec<Arc<Member>>,
    /// For each worker, the worker whose group gets its parked connections: itself while its own group is in use.
    /// Written under the lock of `balance`.
    heirs: Vec<AtomicUsize>,
    /// `None` if connections stay with the worker that they were first assigned to.
    balance: Option<Mutex<Balance>>,
    /// The round-robin counter that picks the worker for the next task.
    next: AtomicUsize,
    pub(in crate::net) spare: Spare,
    /// True if workers are likely to wait for the disk. Such a wait uses no processor time, so the watchdog must then also look for stalled
    /// workers at fixed intervals.
    pub(in crate::net) expects_waits: AtomicBool,
}

impl Team {
    pub(in crate::net) fn new(count: usize, is_on_demand: bool, spare: Spare) -> io::Result<Team> {
        let heir = |index| AtomicUsize::new(if is_on_demand { 0 } else { index });
        let members = (0..count).map(|_| Member::new());
        Ok(Team {
            members: members.collect::<io::Result<_>>()?,
            heirs: (0..count).map(heir).collect(),
            balance: is_on_demand.then(|| Mutex::new(Balance::new(count))),
            next: AtomicUsize::new(0),
            spare,
            expects_waits: AtomicBool::new(false),
        })
    }

    pub(in crate::net) fn members(&self) -> &[Arc<Member>] {
        &self.members
    }

    /// Whether parked connections go from worker to worker as the load changes.
    pub(in crate::net) fn is_on_demand(&self) -> bool {
        self.balance.is_some()
    }

    /// The worker whose group gets the parked connections of worker `index`.
    #[inline]
    pub(in crate::net) fn heir_of(&self, index: usize) -> usize {
        self.heirs[index].load(Ordering::Relaxed)
    }

    /// Hands a connection to the next worker in use, and one that needs a TLS handshake to the next of all workers. Skips
    /// stuck or stalled workers if another one is available.
    pub(in crate::net) fn assign(&self, arrival: Arrival) {
        let (count, now) = (self.members.len(), now_ns());
        let turn = self.next.fetch_add(1, Ordering::Relaxed);
        let first = match arrival {
            Arrival::New(Incoming::Tls(_)) => turn % count,
            Arrival::New(_) | Arrival::Moved(_) | Arrival::Accepting(_) => self.nth_in_use(turn),
        };
        let in_turn = (first..first + count).map(|index| &self.members[index % count]);
        let mut able = in_turn.filter(|member| !member.is_stuck());
        let free = able.clone().find(|one| !one.heartbeat.is_stalled(now));
        if let Some(member) = free.or_else(|| able.next()) {
            member.receive(arrival);
        } else if let Some(spare) = self.spare.member() {
            spare.receive(arrival);
        }
    }

    /// The number of connections that wait for a worker.
    pub(in crate::net) fn arrivals(&self) -> usize {
        let spare = self.spare.started();
        let members = self.members.iter().chain(&spare);
        members.map(|member| member.arrivals.lock().len()).sum()
    }

    /// Whether one worker gets all new plain connections, and is not known to be stalled.
    pub(in crate::net) fn has_one_in_use(&self) -> bool {
        let first = &self.members[0];
        (0..self.members.len()).all(|index| self.heir_of(index) == 0)
            && !first.is_stuck()
            && !first.heartbeat.is_stalled(now_ns())
    }

    /// A worker whose group is in use. The count starts again after the last one.
    fn nth_in_use(&self, nth: usize) -> usize {
        let mut in_use = (0..self.members.len()).filter(|index| self.heir_of(*index) == *index);
        let count = in_use.clone().count();
        // The first group is always in use, and others may close meanwhile.
        in_use.nth(nth % count).unwrap_or(0)
    }

    /// Reassigns the connections that `member` has not begun to serve.
    pub(in crate::net) fn reassign_arrivals(&self, member: &Member) {
        let arrivals = std::mem::take(&mut *member.arrivals.lock());
        arrivals.into_iter().for_each(|one| self.assign(one));
    }

    pub(in crate::net) fn stalled(&self, now_ns: u64) -> impl Iterator<Item = &Arc<Member>> {
        (self.members.iter()).filter(move |member| member.heartbeat.is_stalled(now_ns))
    }

    /// A worker that is not stalled; an idle one if there is any.
    pub(in crate::net) fn free_member(&self, now_ns: u64) -> Option<&Arc<Member>> {
        let all = || self.members.iter();
        let idle = all().find(|member| member.heartbeat.is_idle());
        idle.or_else(|| all().find(|member| !member.heartbeat.is_stalled(now_ns)))
    }

    /// Records the load report of a worker, and opens or closes a group if that causes a split or a merge.
    pub(in crate::net) fn report(&self, index: usize, load: Load, now_ns: u64) -> Option<Step> {
        let mut balance = self.balance.as_ref()?.lock();
        let is_stalled = |other: usize| self.members[other].heartbeat.is_stalled(now_ns);
        let step = balance.report(index, load, now_ns, is_stalled)?;
        match step {
            Step::Split { to, .. } => self.heirs[to].store(to, Ordering::Relaxed),
            Step::Merge { from, to } => {
                let heirs = self.heirs.iter();
                let of_closed = heirs.filter(|heir| heir.load(Ordering::Relaxed) == from);
                of_closed.for_each(|heir| heir.store(to, Ordering::Relaxed));
            }
        }
        drop(balance);
        let sheds = match step {
            Step::Split { to, .. } => {
                tracing::debug!("Worker {index} gives clients to worker {to}");
                index
            }
            Step::Merge { from, to } => {
                tracing::debug!("Worker {to} takes over all clients of worker {from}");
                from
            }
        };
        (self.members[sheds].sheddings).fetch_add(1, Ordering::Relaxed);
        Some(step)
    }
}
