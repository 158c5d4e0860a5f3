//! The thread that keeps slow replicas from blocking writers, and notices changes that no reply has sent. The threads that
//! serve clients cannot do the first: they may be the ones that are blocked.
//!
//! Waking a thread costs as much as several requests. So this one looks often only while it finds something, and
//! otherwise lets the ring wake it.

use super::replicas::Replicas;
use eagle_base::process::threads;
use eagle_base::progress;
use eagle_core::sync::waiting::unparker;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::park_timeout;
use std::time::{Duration, Instant};

/// The time between two looks: while a replica lacks a part of the stream, while the stream goes out with replies, and
/// while nothing changes.
const LAGGING_PERIOD: Duration = Duration::from_millis(5);
const FLOWING_PERIOD: Duration = Duration::from_millis(200);
const IDLE_PERIOD: Duration = Duration::from_secs(1);

/// The shares of the ring that may be unread before the thread is woken.
const HALF: u64 = 2;
const NOTHING: u64 = u64::MAX;

impl Replicas {
    /// Starts the thread, or lets it see a new replica. It runs while any replica follows the stream.
    pub(super) fn keep_up(self: &Arc<Self>) {
        let mut keeper = self.keeper.lock();
        if let Some(thread) = &*keeper {
            return thread.unpark();
        }
        let replicas = self.clone();
        let started = threads::start("replicas", move || {
            progress::run("replicas", || replicas.keep())
        });
        *keeper = started.ok().map(|started| started.thread().clone());
    }

    /// If the system has refused to start the background thread for the replicas, does that thread's work once and tries to start it again.
    /// Call this periodically.
    pub(crate) fn keep_up_again(self: &Arc<Self>) {
        if self.follow() && self.keeper.lock().is_none() {
            self.relieve();
            self.keep_up();
        }
    }

    fn keep(&self) {
        let waker = unparker();
        let rest = |share, time| {
            for replica in self.list.read().iter() {
                replica.unsent.lock().set_alarm(share, &waker);
            }
            park_timeout(time);
        };
        let mut sent_to = self.sent_to.load(Relaxed);
        while self.keeper.lock().take_if(|_| !self.follow()).is_none() {
            progress::step();
            let before = std::mem::replace(&mut sent_to, self.sent_to.load(Relaxed));
            match (self.relieve(), before != sent_to) {
                (Need::Stream, _) | (Need::Bytes, false) => rest(HALF, LAGGING_PERIOD),
                (_, true) => rest(HALF, FLOWING_PERIOD),
                (Need::Nothing, false) => {
                    let began = Instant::now();
                    rest(NOTHING, IDLE_PERIOD);
                    if began.elapsed() < IDLE_PERIOD {
                        // The thread that has made a change is probably about to send it.
                        rest(HALF, LAGGING_PERIOD);
                    }
                }
            }
        }
    }

    /// Looks after each replica once. Returns the greatest need that it has found.
    fn relieve(&self) -> Need {
        // Include killed replicas: they hold the ring until their threads notice.
        let listed = self.list.read().clone();
        let bytes_max = self.spool_bytes_max.load(Relaxed) / listed.len().max(1);
        let mut greatest = Need::Nothing;
        for replica in listed {
            let mut unsent = replica.unsent.lock();
            greatest = greatest.max(match unsent.bytes() {
                _ if !unsent.is_open() => Need::Stream,
                0 => Need::Nothing,
                _ => Need::Bytes,
            });
            unsent.keep_up();
            if let Some(spool) = unsent.spool() {
                // Threads that reply to clients take this lock.
                drop(unsent);
                spool.trim(bytes_max);
            }
        }
        greatest
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Nothing,
    /// A part of the stream was not sent to the replica.
    Bytes,
    /// The replica's stream may begin at any moment, and has no alarm until then.
    Stream,
}
