//! Shutting down: requests to end the server, and cancelling them.
//!
//! ```text
//!   running --schedule--> scheduled --finish--> requested
//!   running <--abort, give_up-- scheduled
//!   running, scheduled --begin--> requested
//! ```
//!
//! A server needs time before it can end (for replicas, and for a last snapshot), and the shutdown can be cancelled
//! during that time (SHUTDOWN ABORT). So each scheduled shutdown has a number, which tells it from a later one, and one
//! lock decides whether the server ends or continues. A signal counts as soon as it could be read, whichever thread
//! reads it. So its shutdown can be cancelled as soon as the sender knows that the signal was sent.

use eagle_core::process::Signals;
use parking_lot::{Mutex, MutexGuard};
use socket2::Socket;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use tokio_util::sync::CancellationToken;

/// How the server must end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ShutdownRequest {
    /// End even if saving or closing the pool fails.
    pub force: bool,
    /// Do not wait for replicas that are behind.
    pub now: bool,
    /// Whether to write a snapshot; `None` to write one if there are save points.
    pub save: Option<bool>,
    /// Do not end while this node is a primary with slots.
    pub safe: bool,
    /// Fail over to a replica first.
    pub failover: bool,
    /// The shutdown was requested by a signal, so no client is waiting for an error.
    pub by_signal: bool,
}

/// A signal that requests a shutdown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EndSignal {
    Terminate,
    Interrupt,
}

/// Signals that must not end the process directly. SIGHUP has no effect.
pub const SIGNALS: [i32; 3] = [libc::SIGTERM, libc::SIGINT, libc::SIGHUP];

/// Logs a signal and returns it, if it requests a shutdown.
fn announce(number: i32) -> Option<EndSignal> {
    let (signal, name) = match number {
        libc::SIGTERM => (EndSignal::Terminate, "SIGTERM"),
        libc::SIGINT => (EndSignal::Interrupt, "SIGINT"),
        _ => return None,
    };
    tracing::warn!("Received {name} scheduling shutdown...");
    Some(signal)
}

/// A shutdown that can still be cancelled. Another request during that time shares it and its result.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Scheduled(u64);

#[derive(Default)]
pub struct Shutdown {
    schedule: Mutex<Schedule>,
    /// See [`Shutdown::hold_dataset`].
    dataset: Mutex<()>,
    /// The last snapshot is being written.
    saves: AtomicBool,
    /// Until when to wait for replicas (steady clock); 0 if not waiting.
    pub waits_until_ms: AtomicU64,
    signals: OnceLock<Signals>,
    token: CancellationToken,
}

#[derive(Default)]
struct Schedule {
    present: Option<Scheduled>,
    /// How many shutdowns have been scheduled.
    count: u64,
    /// See [`Shutdown::keep_open`].
    kept_open: Vec<Socket>,
    /// Set while the server is about to end, so that no slow command holds that up.
    stopping: Option<eagle_budget::Shutdown>,
    /// See [`Shutdown::begin_restart`].
    restarts: bool,
}

impl Schedule {
    /// Schedules a shutdown, or returns the present one.
    fn add(&mut self) -> Scheduled {
        self.restarts = false;
        if let Some(present) = self.present {
            return present;
        }
        self.count += 1;
        let scheduled = Scheduled(self.count);
        self.present = Some(scheduled);
        self.stopping = Some(eagle_budget::Shutdown::begin());
        scheduled
    }

    /// Cancels the present shutdown.
    fn call_off(&mut self) {
        self.present = None;
        self.stopping = None;
        self.kept_open.clear();
    }
}

impl Shutdown {
    /// Ends the server, whatever is scheduled.
    pub fn begin(&self) {
        let mut schedule = self.schedule.lock();
        (schedule.stopping, schedule.restarts) = (Some(eagle_budget::Shutdown::begin()), false);
        self.token.cancel();
    }

    /// Ends the node, so that the process starts another. Returns false if a shutdown has come first. A later one wins too.
    pub(crate) fn begin_restart(&self) -> bool {
        let mut schedule = self.schedule.lock();
        let restarts = schedule.present.is_none() && !self.is_requested();
        if restarts {
            (schedule.stopping, schedule.restarts) = (Some(eagle_budget::Shutdown::begin()), true);
            self.token.cancel();
        }
        restarts
    }

    /// Whether the process goes on after the node has ended.
    pub(crate) fn restarts(&self) -> bool {
        self.schedule.lock().restarts
    }

    /// Schedules a shutdown, which can be cancelled until `Shutdown::finish`.
    pub fn schedule(&self) -> Scheduled {
        self.schedule.lock().add()
    }

    /// Sets the source of signals.
    pub fn obey(&self, signals: Signals) {
        let _ = self.signals.set(signals);
    }

    pub fn signals(&self) -> Option<&Signals> {
        self.signals.get()
    }

    /// Schedules a shutdown for the next signal, if one has arrived.
    pub fn next_signal(&self) -> Option<(EndSignal, Scheduled)> {
        let mut schedule = self.schedule.lock();
        loop {
            if let Some(signal) = announce(self.signals.get()?.next()?) {
                return Some((signal, schedule.add()));
            }
        }
    }

    /// Whether this shutdown has been neither cancelled nor completed.
    pub fn stands(&self, scheduled: Scheduled) -> bool {
        self.schedule.lock().present == Some(scheduled) && !self.is_requested()
    }

    /// Whether the server is about to end: a shutdown is scheduled, or cannot be cancelled any more.
    pub fn is_scheduled(&self) -> bool {
        self.schedule.lock().present.is_some() || self.is_requested()
    }

    /// SHUTDOWN ABORT: cancels the scheduled shutdown, and signals that have arrived. Returns whether there was
    /// anything to cancel.
    pub fn abort(&self) -> bool {
        let mut schedule = self.schedule.lock();
        let mut has_come = false;
        while let Some(signal) = self.signals.get().and_then(Signals::next) {
            has_come |= announce(signal).is_some();
        }
        let stands = !self.is_requested() && (has_come || schedule.present.is_some());
        if stands {
            schedule.call_off();
        }
        stands
    }

    /// Cancels this shutdown; returns whether it was still scheduled.
    pub fn give_up(&self, scheduled: Scheduled) -> bool {
        let mut schedule = self.schedule.lock();
        let stands = !self.is_requested() && schedule.present == Some(scheduled);
        if stands {
            schedule.call_off();
        }
        stands
    }

    /// Ends the server, unless this shutdown was cancelled. Returns whether the server is ending, for any reason.
    pub fn finish(&self, scheduled: Scheduled) -> bool {
        let schedule = self.schedule.lock();
        if schedule.present == Some(scheduled) {
            self.token.cancel();
        }
        self.is_requested()
    }

    /// Keeps the connection of a client that requested the shutdown open until the process ends. The client may start
    /// the next server as soon as its connection closes, and then ports and files must be free.
    pub fn keep_open(&self, socket: Socket) {
        let mut schedule = self.schedule.lock();
        if schedule.present.is_some() || self.is_requested() {
            schedule.kept_open.push(socket);
        }
    }

    /// The connections passed to [`Shutdown::keep_open`], for the code that ends the process.
    pub fn take_open(&self) -> Vec<Socket> {
        std::mem::take(&mut self.schedule.lock().kept_open)
    }

    /// Calls `save`, which writes the last snapshot, if `scheduled` has not been cancelled.
    pub fn save(&self, scheduled: Scheduled, save: impl FnOnce()) {
        // In this order, so that either this sees a cancellation, or the cancelling thread sees `saves`.
        self.saves.store(true, SeqCst);
        if self.stands(scheduled) {
            save();
        }
        self.saves.store(false, SeqCst);
    }

    /// Whether the last snapshot is being written.
    pub fn is_saving(&self) -> bool {
        self.saves.load(SeqCst)
    }

    /// The lock that guards the last snapshot. Taken by the thread that writes it, and by threads that temporarily
    /// bring the dataset into a state that must not be saved.
    pub fn hold_dataset(&self) -> MutexGuard<'_, ()> {
        self.dataset.lock()
    }

    /// Completes when the server must end.
    pub async fn requested(&self) {
        self.token.cancelled().await;
    }

    pub fn is_requested(&self) -> bool {
        self.token.is_cancelled()
    }
}

/// The first release's way to order SHUTDOWN ABORT after a signal, for programs that read signals in a task of their
/// own. The server uses [`Shutdown::obey`].
impl Shutdown {}

#[cfg(test)]
mod tests {
    use super::*;

    /// After SHUTDOWN ABORT, the work for an earlier SIGTERM must not end the server.
    #[test]
    fn what_was_called_off_does_not_end_the_server() {
        let shutdown = Shutdown::default();
        assert!(!shutdown.abort());
        let first = shutdown.schedule();
        assert!(shutdown.abort() && !shutdown.stands(first));
        assert!(!shutdown.finish(first) && !shutdown.is_requested());
        let second = shutdown.schedule();
        assert!(
            !shutdown.finish(first) && !shutdown.give_up(first),
            "the next one is not for it to decide"
        );
        assert!(shutdown.stands(second) && shutdown.finish(second));
    }

    /// SHUTDOWN ABORT must fail once the server is ending.
    #[test]
    fn a_server_that_ends_cannot_be_told_to_go_on() {
        let shutdown = Shutdown::default();
        let scheduled = shutdown.schedule();
        assert!(shutdown.finish(scheduled));
        shutdown.schedule();
        assert!(!shutdown.abort() && !shutdown.give_up(scheduled));
        assert!(shutdown.is_requested());
    }

    #[test]
    fn who_asks_meanwhile_shares_what_becomes_of_it() {
        let shutdown = Shutdown::default();
        let (first, second) = (shutdown.schedule(), shutdown.schedule());
        assert!(shutdown.give_up(first));
        assert!(!shutdown.finish(second));
        let (third, fourth) = (shutdown.schedule(), shutdown.schedule());
        assert!(shutdown.finish(third) && shutdown.finish(fourth));
    }
}
