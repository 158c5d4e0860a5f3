//! The thread that gives the work of a stalled worker to the others.
//!
//! It sleeps until the timer of a [heartbeat](crate::net::workers::heartbeat) goes off. While a worker is stalled, the watchdog waits
//! for that worker's sockets in its place, and queues the ready connections for a free worker. The connections stay in
//! their group, so nothing has to be undone when the slow command ends.
//!
//! The watchdog keeps no state: each round begins by checking which workers are stalled. A wrong answer does no harm,
//! as any worker may serve any parked connection.

use crate::net::workers::heartbeat::{STALL_NS, now_ns};
use crate::net::workers::team::Team;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::thread::JoinHandle;

/// The longest wait while a worker is stalled. No event reports that the worker has resumed, or that another worker has
/// become free.
const LOOK: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: STALL_NS as _,
};

/// The watchdog's thread ends when this handle is dropped.
pub(in crate::net) struct Watchdog {
    /// An `eventfd` that ends the thread.
    stop: Arc<OwnedFd>,
    thread: Option<JoinHandle<()>>,
}

impl Watchdog {
    pub(in crate::net) fn start(team: Arc<Team>) -> io::Result<Watchdog> {
        let stop = Arc::new(eventfd(0, EventfdFlags::CLOEXEC)?);
        let stopped = stop.clone();
        let thread = std::thread::Builder::new().name("watchdog".to_owned());
        let thread = Some(thread.spawn(move || watch(&team, &stopped))?);
        Ok(Watchdog { stop, thread })
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        let is_told = rustix::io::write(&self.stop, &1u64.to_ne_bytes()).is_ok();
        if let Some(thread) = self.thread.take().filter(|_| is_told) {
            let _ = thread.join();
        }
    }
}

fn watch(team: &Team, stop: &OwnedFd) {
    let (mut events, mut watched) = (Vec::new(), Vec::new());
    let members = team.members();
    loop {
        watched.clear();
        watched.push(PollFd::new(stop, PollFlags::IN));
        let timers = members.iter().map(|member| &member.heartbeat);
        watched.extend(timers.map(|timer| PollFd::new(timer, PollFlags::IN)));
        let (now, mut timeout) = (now_ns(), None);
        for stalled in members.iter().filter(|one| one.heartbeat.is_stalled(now)) {
            timeout = Some(&LOOK);
            if let Some(free) = team.free_member(now) {
                free.group
                    .take_over(stalled.group.take_work(&mut events), now);
                free.take_over_arrivals(stalled);
                watched.push(PollFd::new(&*stalled.group, PollFlags::IN));
            }
        }
        // If `poll` fails because of a signal or for lack of memory, the loop just runs again.
        let _ = poll(&mut watched, timeout);
        if !watched[0].revents().is_empty() {
            return;
        }
        for (member, timer) in members.iter().zip(&watched[1..]) {
            if !timer.revents().is_empty() {
                member.heartbeat.acknowledge();
            }
        }
    }
}
