//! Managing snapshots: whether one is being written, how the last one ended, and when the next one is due.

use crate::snapshot::Progress;
use eagle_base::clock::wall_ms;
use eagle_base::config::special::SavePoint;
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Instant;

/// Seconds between a failure and the next attempt.
const RETRY_S: u64 = 5;

/// The snapshots of one node.
#[derive(Default)]
pub struct Saving {
    state: Mutex<SavingState>,
    /// Signals that a snapshot has ended, whether it succeeded or not.
    ended: Condvar,
    /// The current write failures, as bits. Checked before every write command.
    trouble: AtomicU8,
}

/// The last snapshot failed.
const SNAPSHOT: u8 = 1;
/// The disk of the pool fails, or has no room for changes.
const POOL: u8 = 4;
/// The pool is damaged.
const DAMAGE: u8 = 8;
/// This flag is set while a new pool is replacing an old one and has not been filled with data yet.
const REPLACING: u8 = 16;

#[derive(Default)]
struct SavingState {
    current: Option<Current>,
    /// Background save threads that are running or have ended recently.
    threads: Vec<JoinHandle<()>>,
    last: Past,
    /// The time of `last.saved_at_s` by the steady clock, which is the clock of all arguments here.
    saved_steady_s: u64,
    /// The server is shutting down: new snapshots are cancelled at once.
    is_closed: bool,
}

impl SavingState {
    fn begin(&mut self, now_s: u64, in_background: bool) -> Arc<Progress> {
        let progress = Arc::new(Progress {
            is_cancelled: self.is_closed.into(),
            ..Progress::default()
        });
        self.current = Some(Current {
            progress: progress.clone(),
            started: Instant::now(),
            in_background,
        });
        self.last.tried_at_s = now_s;
        self.last.begun += u64::from(in_background);
        progress
    }

    fn note_saved(&mut self, now_s: u64) {
        self.saved_steady_s = now_s;
        self.last.saved_at_s = wall_ms(now_s * 1000) / 1000;
    }

    /// Cancels the present snapshot; it ends soon.
    fn call_off(&self) {
        if let Some(current) = &self.current {
            current.progress.is_cancelled.store(true, Relaxed);
        }
    }
}

/// The snapshot being written.
struct Current {
    progress: Arc<Progress>,
    started: Instant,
    in_background: bool,
}

/// Earlier snapshots.
#[derive(Clone, Debug, Default)]
pub struct Past {
    /// Unix seconds of the last success; the start of the server, if there was none.
    pub saved_at_s: u64,
    /// The time of the last attempt, in seconds of the steady clock.
    pub tried_at_s: u64,
    /// How many have succeeded since the start.
    pub saves: u64,
    /// How many were begun in the background.
    pub begun: u64,
    /// How long the last one in the background took.
    pub took_s: Option<u64>,
}

/// The right to write a snapshot. Dropping it unfinished counts as a failure.
pub struct SaveGuard<'s> {
    saving: &'s Saving,
    pub progress: Arc<Progress>,
    is_over: bool,
}

impl Saving {
    /// Resets the counters.
    pub fn reset_count(&self) {
        let last = &mut self.state.lock().last;
        (last.saves, last.begun) = (0, 0);
    }

    /// Sets the time from which save points count.
    pub fn begin_at(&self, now_s: u64) {
        self.state.lock().note_saved(now_s);
    }

    /// Begins a snapshot; `None` if another one is being written. But if both are foreground saves (SAVE), this blocks
    /// until the other one has ended. Never call it while holding a slot lock or another [`SaveGuard`].
    pub fn begin(&self, now_s: u64, in_background: bool) -> Option<SaveGuard<'_>> {
        let mut state = self.state.lock();
        while let Some(current) = &state.current {
            if in_background || current.in_background {
                return None;
            }
            self.ended.wait(&mut state);
        }
        Some(self.guard(state.begin(now_s, in_background)))
    }

    /// Cancels the current snapshot and begins a foreground one. Blocks until the old snapshot has ended, for which it
    /// may need to lock any slot. Never call it while holding a slot lock or another [`SaveGuard`].
    pub fn begin_instead(&self, now_s: u64) -> SaveGuard<'_> {
        let mut state = self.state.lock();
        // Several threads may wait here, so there may be another snapshot by now.
        while state.current.is_some() {
            state.call_off();
            self.ended.wait(&mut state);
        }
        self.guard(state.begin(now_s, false))
    }

    fn guard(&self, progress: Arc<Progress>) -> SaveGuard<'_> {
        SaveGuard {
            saving: self,
            progress,
            is_over: false,
        }
    }

    /// Keeps the handle of a writing thread, to join it at shutdown.
    pub fn keep_thread(&self, thread: JoinHandle<()>) {
        let threads = &mut self.state.lock().threads;
        threads.retain(|thread| !thread.is_finished());
        threads.push(thread);
    }

    /// Cancels the present snapshot; it ends soon.
    pub fn call_off(&self) {
        self.state.lock().call_off();
    }

    /// Cancels the present snapshot and all later ones: the server is shutting down.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.call_off();
    }

    /// Joins the threads that write in the background.
    pub fn join(&self) {
        let threads = std::mem::take(&mut self.state.lock().threads);
        for thread in threads {
            let _ = thread.join();
        }
    }

    /// Whether a snapshot is being written.
    pub fn is_writing(&self) -> bool {
        self.state.lock().current.is_some()
    }

    /// Whether a snapshot is being written in the background.
    pub fn in_background(&self) -> bool {
        let state = self.state.lock();
        state
            .current
            .as_ref()
            .is_some_and(|current| current.in_background)
    }

    /// For a snapshot in the background: its progress, and for how many seconds it has been running.
    pub fn current(&self) -> Option<(Arc<Progress>, u64)> {
        let state = self.state.lock();
        let current = state.current.as_ref()?;
        let is_shown = current.in_background;
        is_shown.then(|| {
            (
                current.progress.clone(),
                current.started.elapsed().as_secs(),
            )
        })
    }

    pub fn past(&self) -> Past {
        self.state.lock().last.clone()
    }

    /// Whether the last snapshot failed.
    pub fn has_failed(&self) -> bool {
        self.trouble.load(Relaxed) & SNAPSHOT != 0
    }

    /// Whether the last snapshot failed, or another failure is recorded.
    #[inline]
    pub fn is_troubled(&self) -> bool {
        self.trouble.load(Relaxed) != 0
    }

    /// Records whether the pool can be written.
    pub fn note_pool(&self, is_failing: bool) {
        self.set_trouble(POOL, is_failing);
    }

    /// Records that the pool is damaged, which never ends.
    pub fn note_damage(&self) {
        self.set_trouble(DAMAGE, true);
    }

    /// Records whether the pool is a new one that is replacing an old pool and has not been filled with data yet.
    pub fn set_replacing(&self, is_replacing: bool) {
        self.set_trouble(REPLACING, is_replacing);
    }

    fn set_trouble(&self, bit: u8, is_there: bool) {
        match is_there {
            true => self.trouble.fetch_or(bit, Relaxed),
            false => self.trouble.fetch_and(!bit, Relaxed),
        };
    }

    /// The save point that requires a snapshot now, after `changes` changes.
    pub fn due<'p>(
        &self,
        points: &'p [SavePoint],
        changes: u64,
        now_s: u64,
    ) -> Option<&'p SavePoint> {
        let state = self.state.lock();
        let last = &state.last;
        let may_try = !self.has_failed() || now_s.saturating_sub(last.tried_at_s) > RETRY_S;
        if state.current.is_some() || !may_try {
            return None;
        }
        let since_s = now_s.saturating_sub(state.saved_steady_s);
        points
            .iter()
            .find(|point| changes >= point.changes && since_s > point.seconds)
    }

    fn end(&self, saved_at_s: Option<u64>) {
        let mut state = self.state.lock();
        let Some(current) = state.current.take() else {
            return;
        };
        self.ended.notify_all();
        if current.in_background {
            state.last.took_s = Some(current.started.elapsed().as_secs());
        }
        match saved_at_s {
            Some(now_s) => {
                state.note_saved(now_s);
                state.last.saves += 1;
                self.set_trouble(SNAPSHOT, false);
            }
            // A cancelled snapshot says nothing about the disk.
            None if current.progress.is_cancelled.load(Relaxed) => {}
            // A foreground save reports its error to the client. A failure in the background might go unnoticed, so
            // writes are refused.
            None if current.in_background => self.set_trouble(SNAPSHOT, true),
            None => {}
        }
    }
}

impl SaveGuard<'_> {
    /// Records that the snapshot is on disk since `now_s` (Unix seconds).
    pub fn succeed(mut self, now_s: u64) {
        self.is_over = true;
        self.saving.end(Some(now_s));
    }
}

impl Drop for SaveGuard<'_> {
    fn drop(&mut self) {
        if !self.is_over {
            self.saving.end(None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POINTS: &[SavePoint] = &[
        SavePoint {
            seconds: 300,
            changes: 1,
        },
        SavePoint {
            seconds: 60,
            changes: 100,
        },
    ];

    #[test]
    fn a_snapshot_is_due_after_enough_changes_and_time() {
        let saving = Saving::default();
        saving.begin_at(1000);
        let due = |changes, now_s| {
            saving
                .due(POINTS, changes, now_s)
                .map(|point| point.seconds)
        };
        assert_eq!(due(1000, 1060), None);
        assert_eq!(due(1000, 1061), Some(60));
        assert_eq!(due(99, 1061), None);
        assert_eq!(due(1, 1301), Some(300));
        assert_eq!(due(0, 9999), None);
        let guard = saving.begin(1061, true).unwrap();
        assert!(saving.begin(1061, false).is_none(), "one at a time");
        assert_eq!(due(1000, 1061), None);
        drop(guard);
        assert!(saving.has_failed());
        assert_eq!(due(1000, 1066), None, "a failure is not repeated at once");
        assert_eq!(due(1000, 1067), Some(60));
        saving.begin(1067, true).unwrap().succeed(1068);
        assert!(!saving.has_failed());
        assert_eq!(due(1000, 1100), None);
        assert_eq!(saving.past().saves, 1);
    }

    #[test]
    fn one_that_was_called_off_is_no_failure() {
        let saving = Saving::default();
        let guard = saving.begin(5, true).unwrap();
        assert!(saving.in_background());
        saving.call_off();
        drop(guard);
        assert!(!saving.has_failed() && !saving.in_background());
    }

    /// FLUSHALL and SHUTDOWN cancel a SAVE, wait until it has ended, and get their own snapshot.
    #[test]
    fn whoever_takes_the_place_of_another_waits_for_it() {
        let saving = Saving::default();
        let first = saving.begin(5, false).unwrap();
        std::thread::scope(|scope| {
            let second = scope.spawn(|| saving.begin_instead(6).succeed(7));
            while !first.progress.is_cancelled.load(Relaxed) {
                std::thread::yield_now();
            }
            assert!(!second.is_finished() && saving.past().saves == 0);
            drop(first);
        });
        assert_eq!(saving.past().saves, 1);
    }

    /// The second of two SAVEs waits for the first; it is not refused as during a background save.
    #[test]
    fn those_that_somebody_waits_for_come_one_after_the_other() {
        let saving = Saving::default();
        let first = saving.begin(5, false).unwrap();
        std::thread::scope(|scope| {
            let second = scope.spawn(|| saving.begin(6, false).unwrap().succeed(7));
            // `notify_one` succeeds only if the thread waits.
            while !saving.ended.notify_one() {
                assert!(!second.is_finished(), "it was refused");
                std::thread::yield_now();
            }
            assert!(saving.begin(6, true).is_none());
            first.succeed(6);
        });
        assert_eq!(saving.past().saves, 2);
    }

    /// A snapshot that begins during shutdown must be cancelled at once.
    #[test]
    fn none_is_written_once_the_server_ends() {
        let saving = Saving::default();
        let before = saving.begin(5, true).unwrap();
        saving.close();
        assert!(before.progress.is_cancelled.load(Relaxed));
        drop(before);
        let after = saving.begin(6, false).unwrap();
        assert!(after.progress.is_cancelled.load(Relaxed));
    }

    #[test]
    fn one_that_somebody_waits_for_stops_no_writes_when_it_fails() {
        let saving = Saving::default();
        drop(saving.begin(5, false).unwrap());
        assert!(!saving.has_failed());
    }
}
