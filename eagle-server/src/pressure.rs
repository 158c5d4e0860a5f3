//! What the threads share while the pool is short of free pages: who needs how many, and the walk that frees some.
//! `command/service/headroom.rs` says how room is made.

use eagle_core::store::Lack;
use parking_lot::{Condvar, Mutex};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// For how long it is believed that no room can be made, as long as nothing is deleted.
const REST: Duration = Duration::from_millis(100);

/// The state of a node's search for room.
#[derive(Default)]
pub struct Pressure {
    /// The most free bytes that anybody has asked for: in the present round of the keyspace thread, and in the last.
    asked: [AtomicU64; 2],
    pub walk: Walk,
    /// When no room could be made, and how many bytes were in use then.
    exhausted: Mutex<Option<(Instant, u64)>>,
    /// When a write last found nothing to do ahead of its need.
    idle_at: Mutex<Option<Instant>>,
    /// When the threads were last asked for the pages that they keep.
    recalled_at: Mutex<Option<Instant>>,
    /// The keyspace thread is wanted before its time.
    is_called: Mutex<bool>,
    call: Condvar,
}

/// The walk through the keyspace that empties the slabs which cannot be emptied singly.
#[derive(Default)]
pub struct Walk {
    /// Writes depend on it: it runs at full speed, or is about to.
    pub is_urgent: AtomicBool,
    /// Free bytes that writes must leave, so that the pages last until the walk ends.
    pub kept_bytes: AtomicU64,
    /// Wasted bytes that the last walk could do nothing about.
    pub lasting_waste: AtomicU64,
    /// The free bytes with which a walk must begin, so that writes need not wait for it. That depends on how fast they
    /// come and on the time that a walk takes, so it is learnt from those that had to wait.
    lead_bytes: AtomicU64,
}

impl Walk {
    /// How many bytes should be free when a walk begins.
    pub fn lead(&self) -> u64 {
        self.lead_bytes.load(Relaxed)
    }

    /// Raises the [lead](Walk::lead) to `bytes`.
    pub fn raise_lead(&self, bytes: u64) {
        self.lead_bytes.fetch_max(bytes, Relaxed);
    }

    /// Lowers the [lead](Walk::lead), after `time` in which no write depended on a walk: by half in about 20 seconds.
    pub fn lower_lead(&self, time: Duration) {
        const FADING_MS: u64 = 30_000;
        let time_ms = (time.as_millis() as u64).min(FADING_MS);
        let lowered = |bytes: u64| Some(bytes - (bytes * time_ms).div_ceil(FADING_MS));
        let _ = self.lead_bytes.fetch_update(Relaxed, Relaxed, lowered);
    }
}

impl Pressure {
    /// Asks all threads to keep so many bytes free for a moment.
    pub fn ask(&self, bytes: u64) {
        self.asked[0].fetch_max(bytes, Relaxed);
    }

    /// The most that was asked for lately.
    pub fn asked(&self) -> u64 {
        self.asked[0].load(Relaxed).max(self.asked[1].load(Relaxed))
    }

    /// Forgets what was not asked for again since the last call.
    pub fn next_round(&self) {
        self.asked[1].store(self.asked[0].swap(0, Relaxed), Relaxed);
    }

    /// Ends the keyspace thread's [sleep](Pressure::sleep).
    pub fn call(&self) {
        *self.is_called.lock() = true;
        self.call.notify_one();
    }

    /// Lets the keyspace thread sleep for `time`, or until it is called.
    pub fn sleep(&self, time: Duration) {
        let mut is_called = self.is_called.lock();
        self.call
            .wait_while_for(&mut is_called, |is_called| !*is_called, time);
        *is_called = false;
    }

    /// Notes that no room can be made while `used` bytes are in use.
    pub fn note_exhausted(&self, used: u64) {
        *self.exhausted.lock() = Some((Instant::now(), used));
    }

    /// Whether that was found a moment ago, and nothing has been freed since.
    pub fn is_exhausted(&self, used: u64) -> bool {
        let exhausted = *self.exhausted.lock();
        exhausted.is_some_and(|(at, then)| used >= then && at.elapsed() < REST)
    }

    /// Notes that nothing can be done for more free pages, though no write has failed yet.
    pub fn note_idle(&self) {
        *self.idle_at.lock() = Some(Instant::now());
    }

    /// Whether that was found a moment ago.
    pub fn is_idle(&self) -> bool {
        self.idle_at.lock().is_some_and(|at| at.elapsed() < REST)
    }

    /// Whether the threads may be asked for their pages again. If so, they count as asked.
    pub fn may_recall(&self) -> bool {
        const PERIOD: Duration = Duration::from_millis(10);
        let mut at = self.recalled_at.lock();
        let may = at.is_none_or(|at| at.elapsed() >= PERIOD);
        if may {
            *at = Some(Instant::now());
        }
        may
    }
}

/// Why the pool cannot grow, for clients and the log.
pub fn reason(lack: Lack) -> &'static str {
    match lack {
        Lack::Size => "'pool-size' is reached",
        Lack::Disk => "its disk is full",
    }
}

/// A request that has found the pool full, and waits for room.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// The free bytes with which it is tried again.
    pub bytes: u64,
    pub since: Instant,
    /// No more room can be made for it: if it fails again, it is refused.
    pub is_last: bool,
}
