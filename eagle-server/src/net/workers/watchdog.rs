//! The thread that gives the work of a stalled worker to the others.
//!
//! The watchdog checks the [heartbeats](crate::net::workers::heartbeat) whenever a worker has used `RUN_PERIOD` of processor time, so an
//! idle worker costs nothing. A worker that stalls in a wait, as for the disk, uses no processor time. The main thread's tick detects that
//! case.
//!
//! While a worker is stalled, the watchdog polls that worker's sockets, and queues the ready connections for a free worker. The connections
//! keep their owner, so nothing has to be undone when the slow command ends.
//!
//! In each round, the watchdog first checks which workers are stalled. A wrong result does no harm, because any worker may serve any
//! connection that waits for a request.

use crate::net::workers::heartbeat::{STALL_NS, now_ns};
use crate::net::workers::team::Team;
use eagle_core::process::{ProcessorTimer, Signals};
use rustix::event::{EventfdFlags, PollFd, PollFlags, eventfd, poll};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, atomic::Ordering::Relaxed, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

const RUN_PERIOD: Duration = Duration::from_millis(2);

/// While a worker is stalled, the watchdog checks at least this often. It must poll, because no event reports that a worker is free again.
///
/// After a stall has ended, the checks go on for a while, because stalls come in bursts. Their interval doubles until it reaches
/// `WAIT_MAX`.
const LOOK: Duration = Duration::from_nanos(STALL_NS);
const WAIT_MAX: Duration = Duration::from_millis(64);

/// The thread ends when the counter of its `eventfd` reaches this value.
const STOP: u64 = 1 << 63;

/// The watchdog's thread ends when this handle is dropped.
pub(in crate::net) struct Watchdog {
    /// An `eventfd` that wakes the thread.
    bell: Arc<OwnedFd>,
    thread: Option<JoinHandle<()>>,
    _timers: Vec<ProcessorTimer>,
}

impl Watchdog {
    pub(in crate::net) fn start<'w>(
        team: Arc<Team>,
        workers: impl Iterator<Item = &'w JoinHandle<()>>,
    ) -> io::Result<Watchdog> {
        let bell = Arc::new(eventfd(0, EventfdFlags::CLOEXEC)?);
        let (rung, (starting, started)) = (bell.clone(), mpsc::channel());
        let thread = std::thread::Builder::new().name("watchdog".to_owned());
        let thread = thread.spawn(move || match Signals::take(&[ProcessorTimer::SIGNAL]) {
            Ok(signals) => {
                let _ = starting.send(Ok(rustix::thread::gettid().as_raw_pid()));
                watch(&team, &rung, &signals);
            }
            Err(error) => drop(starting.send(Err(error))),
        })?;
        let id = started.recv().map_err(io::Error::other)??;
        let timers = workers.map(|worker| ProcessorTimer::start(worker, RUN_PERIOD, id));
        let timers = io::Result::from_iter(timers).inspect_err(|error| {
            tracing::warn!("Can't start the workers' timers (see ulimit -i): {error}. A slow command may delay other clients for 100 ms");
        });
        Ok(Watchdog {
            bell,
            thread: Some(thread),
            _timers: timers.unwrap_or_default(),
        })
    }

    pub(in crate::net) fn wake(&self) {
        let _ = rustix::io::write(&self.bell, &1u64.to_ne_bytes());
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        let is_told = rustix::io::write(&self.bell, &STOP.to_ne_bytes()).is_ok();
        if let Some(thread) = self.thread.take().filter(|_| is_told) {
            let _ = thread.join();
        }
    }
}

fn watch(team: &Team, bell: &OwnedFd, signals: &Signals) {
    let (mut events, mut watched) = (Vec::new(), Vec::new());
    let (mut wait, mut count) = (None, [0; 8]);
    while u64::from_ne_bytes(count) < STOP {
        watched.clear();
        watched.push(PollFd::new(bell, PollFlags::IN));
        watched.push(PollFd::new(signals, PollFlags::IN));
        let now = now_ns();
        wait = wait.map(|wait| 2 * wait).filter(|wait| *wait <= WAIT_MAX);
        if team.expects_waits.load(Relaxed) {
            wait = Some(RUN_PERIOD);
        }
        for stalled in team.stalled(now) {
            wait = Some(LOOK);
            if let Some(free) = team.free_member(now) {
                free.group
                    .take_over(stalled.group.take_work(&mut events), now);
                free.take_over_arrivals(stalled);
                watched.push(PollFd::new(&*stalled.group, PollFlags::IN));
            }
        }
        let timeout = wait.and_then(|wait| wait.try_into().ok());
        // If `poll` fails because of a signal or for lack of memory, the loop just runs again.
        let _ = poll(&mut watched, timeout.as_ref());
        if !watched[0].revents().is_empty() {
            let _ = rustix::io::read(bell, &mut count);
        }
        while !watched[1].revents().is_empty() && signals.next().is_some() {}
    }
}
