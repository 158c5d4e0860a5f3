//! Pauses, as by CLIENT PAUSE: clients wait until a given time, or until the pause is ended early.
//!
//! Several pauses may be in force at once, one for each [`PausedBy`], and the hold of a backup. All times are those of [`steady_ms`].

use eagle_base::clock::steady_ms;
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PauseMode {
    /// Commands that may write.
    Write,
    /// Every command.
    All,
}

/// The source of a pause. Each source can end only its own pause.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PausedBy {
    /// CLIENT PAUSE.
    Client,
    /// The server itself, while it writes its last snapshot or loads its data again.
    Server,
    /// A failover: a replica is about to replace this node.
    Failover,
}

/// When a pause ends, and which commands it holds.
type PauseState = Option<(u64, PauseMode)>;

#[derive(Default)]
pub struct Pause {
    /// The latest end of any pause; 0 without one. Checked for every command, without the lock.
    until_ms: AtomicU64,
    /// The state of each kind of pause. There is one entry for each [`PausedBy`], followed by the three pauses that the server makes
    /// internally.
    pauses: Mutex<[PauseState; BASE + 1]>,
    /// The client that has begun the last hold, and when. It is locked before `pauses`.
    holder: Mutex<Option<(u64, Instant)>>,
    ended: Notify,
}

/// The place of the hold among the pauses.
const HOLD: usize = 3;
/// The place of the pause in which a starting node gets the shared users.
const START: usize = 4;
/// The index in `pauses` of the write pause after a promotion. That pause lasts until the node has completed the base file of its
/// append-only files.
const BASE: usize = 5;

/// The longest wait if no pause is in force: the client then waits only for slot locks.
const OTHER_WAIT_MS_MAX: u64 = 10;

impl Pause {
    /// Starts a pause until `until_ms`. If `by` has a pause already, it can only get longer and hold more commands.
    pub fn start(&self, by: PausedBy, until_ms: u64, mode: PauseMode, now_ms: u64) {
        let mut pauses = self.pauses.lock();
        let own = &mut pauses[by as usize];
        *own = match *own {
            Some((end_ms, old)) if end_ms > now_ms => Some((end_ms.max(until_ms), old.max(mode))),
            _ => Some((until_ms, mode)),
        };
        self.publish(&pauses);
    }

    /// Ends the pause of `by`.
    pub fn end(&self, by: PausedBy) {
        let mut pauses = self.pauses.lock();
        pauses[by as usize] = None;
        self.publish(&pauses);
        drop(pauses);
        self.ended.notify_waiters();
    }

    /// Holds all commands of a starting node until `until_ms`. `None` ends that.
    pub(crate) fn set_starting(&self, until_ms: Option<u64>) {
        let mut pauses = self.pauses.lock();
        pauses[START] = until_ms.map(|until_ms| (until_ms, PauseMode::All));
        self.publish(&pauses);
        drop(pauses);
        self.ended.notify_waiters();
    }

    /// Pauses writes until the append-only files have a complete base file. [`Pause::end_base_if`] ends this pause.
    pub(crate) fn await_base(&self) {
        let mut pauses = self.pauses.lock();
        pauses[BASE] = Some((u64::MAX, PauseMode::Write));
        self.publish(&pauses);
    }

    pub(crate) fn awaits_base(&self) -> bool {
        self.pauses.lock()[BASE].is_some()
    }

    /// Ends the write pause that waits for the base file of the append-only files, if `is_over` returns true. `is_over` is called under the
    /// lock, so that an outdated result cannot end a later pause.
    pub(crate) fn end_base_if(&self, is_over: impl FnOnce() -> bool) {
        let mut pauses = self.pauses.lock();
        if pauses[BASE].take_if(|_| is_over()).is_some() {
            self.publish(&pauses);
            drop(pauses);
            self.ended.notify_waiters();
        }
    }

    /// Holds writes for a backup that `client` takes. Returns false if a hold is in force already.
    pub(crate) fn hold(&self, client: u64, until_ms: u64, now_ms: u64) -> bool {
        let (mut holder, mut pauses) = (self.holder.lock(), self.pauses.lock());
        if pauses[HOLD].is_some_and(|(end_ms, _)| end_ms > now_ms) {
            return false;
        }
        *holder = Some((client, Instant::now()));
        pauses[HOLD] = Some((until_ms, PauseMode::Write));
        self.publish(&pauses);
        true
    }

    /// The client whose hold has not been released. The hold may have lapsed.
    pub(crate) fn holder(&self) -> Option<u64> {
        self.holder.lock().map(|(client, _)| client)
    }

    /// Ends the hold of `client`. Returns how long it has lasted; `None` if it was not in force any more.
    pub(crate) fn release(&self, client: u64, now_ms: u64) -> Option<Duration> {
        let mut holder = self.holder.lock();
        let (_, since) = holder.take_if(|(id, _)| *id == client)?;
        let mut pauses = self.pauses.lock();
        let was_in_force = pauses[HOLD]
            .take()
            .is_some_and(|(end_ms, _)| end_ms > now_ms);
        drop((pauses, holder));
        // A writer that misses the end waits only briefly if no pause is recorded.
        self.forget_ended(now_ms);
        self.ended.notify_waiters();
        was_in_force.then(|| since.elapsed())
    }

    /// Called with the lock held, so that `until_ms` always matches `pauses`.
    fn publish(&self, pauses: &[PauseState; BASE + 1]) {
        let ends = pauses.iter().flatten().map(|(until_ms, _)| *until_ms);
        self.until_ms
            .store(ends.max().unwrap_or(0), Ordering::Release);
    }

    /// Whether a pause of `by` is in force.
    pub fn is_asked_by(&self, by: PausedBy, now_ms: u64) -> bool {
        self.current(now_ms).is_some()
            && self.pauses.lock()[by as usize].is_some_and(|(until_ms, _)| until_ms > now_ms)
    }

    /// The pause in force at `now_ms`: when it ends, and which commands it holds.
    #[inline]
    pub fn current(&self, now_ms: u64) -> Option<(u64, PauseMode)> {
        if self.until_ms.load(Ordering::Acquire) <= now_ms {
            return None;
        }
        self.in_force(now_ms)
    }

    /// The pause that is in force now. This reads the clock only while there is a pause.
    #[inline]
    pub(crate) fn present(&self) -> Option<(u64, PauseMode)> {
        if self.until_ms.load(Ordering::Acquire) == 0 {
            return None;
        }
        self.forget_ended(steady_ms())
    }

    /// Forgets the pauses that have run out, and returns the pause in force.
    #[cold]
    fn forget_ended(&self, now_ms: u64) -> Option<(u64, PauseMode)> {
        let mut pauses = self.pauses.lock();
        for pause in pauses.iter_mut() {
            pause.take_if(|(end_ms, _)| *end_ms <= now_ms);
        }
        self.publish(&pauses);
        drop(pauses);
        self.current(now_ms)
    }

    /// The pause in force; of several, the one that holds more commands.
    #[cold]
    fn in_force(&self, now_ms: u64) -> Option<(u64, PauseMode)> {
        let pauses = *self.pauses.lock();
        let pauses = pauses.into_iter().flatten();
        pauses
            .filter(|(until_ms, _)| *until_ms > now_ms)
            .max_by_key(|(until_ms, mode)| (*mode, *until_ms))
    }

    /// Waits until no pause of at least `mode` is in force. The end of one of several pauses releases no request: the gates might
    /// refuse it for a state that ends within the other pause, as between a failover and its reversal.
    pub(crate) async fn outlast(&self, mode: PauseMode) {
        loop {
            let mut ended = pin!(self.ended.notified());
            ended.as_mut().enable();
            let now_ms = steady_ms();
            let Some((until_ms, _)) = self.current(now_ms).filter(|pause| pause.1 >= mode) else {
                return;
            };
            let _ = tokio::time::timeout(Duration::from_millis(until_ms - now_ms), ended).await;
        }
    }

    /// Waits until the pause may have ended: at most `wait_ms`, less if [`Pause::end`] is called.
    pub async fn wait(&self, wait_ms: u64) {
        let mut ended = pin!(self.ended.notified());
        // From here on, no end is missed. If the pause ended before, the caller has only slot locks to wait for, and
        // that is short.
        ended.as_mut().enable();
        let wait_ms = match self.until_ms.load(Ordering::Acquire) {
            0 => wait_ms.min(OTHER_WAIT_MS_MAX),
            _ => wait_ms,
        };
        let _ = tokio::time::timeout(Duration::from_millis(wait_ms), ended).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_widened_never_narrowed() {
        let pause = Pause::default();
        assert_eq!(pause.current(0), None);
        pause.start(PausedBy::Client, 100, PauseMode::All, 0);
        pause.start(PausedBy::Client, 50, PauseMode::Write, 10);
        assert_eq!(pause.current(20), Some((100, PauseMode::All)));
        assert_eq!(pause.current(100), None);
        pause.start(PausedBy::Client, 300, PauseMode::Write, 200);
        assert_eq!(pause.current(250), Some((300, PauseMode::Write)));
        pause.end(PausedBy::Client);
        assert_eq!(pause.current(250), None);
    }

    /// CLIENT UNPAUSE must not end the pause during which the last snapshot is written.
    #[test]
    fn each_ends_its_own_pause() {
        let pause = Pause::default();
        pause.start(PausedBy::Server, u64::MAX, PauseMode::Write, 0);
        pause.start(PausedBy::Client, 100, PauseMode::All, 0);
        assert_eq!(pause.current(50), Some((100, PauseMode::All)));
        assert_eq!(pause.current(100), Some((u64::MAX, PauseMode::Write)));
        pause.end(PausedBy::Client);
        assert_eq!(pause.current(50), Some((u64::MAX, PauseMode::Write)));
        pause.end(PausedBy::Server);
        assert_eq!(pause.current(50), None);
    }

    /// If the pause ends just before a client starts to wait, the client must not wait for the time that was left,
    /// which may be forever.
    #[test]
    fn an_end_before_the_wait_is_not_missed() {
        let pause = Pause::default();
        pause.start(PausedBy::Server, u64::MAX, PauseMode::All, 0);
        let (until_ms, _) = pause.current(0).unwrap();
        pause.end(PausedBy::Server);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        runtime.block_on(async {
            let waited = tokio::time::timeout(Duration::from_secs(60), pause.wait(until_ms));
            waited.await.expect("there is nothing left to wait for");
        });
    }
}
