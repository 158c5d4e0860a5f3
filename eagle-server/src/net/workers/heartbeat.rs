//! Lets other threads see that a worker is stalled. For that, the worker records the time whenever it begins to serve a connection.

use rustix::time::{ClockId, Timespec, clock_gettime};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// A worker is stalled when one turn has taken this long.
pub(in crate::net) const STALL_NS: u64 = 1_000_000;

/// The same limit for a worker that often waits for a core. Most of its long turns are such waits, and another thread
/// would get no core either.
const CROWDED_STALL_NS: u64 = 10 * STALL_NS;

const IDLE: u64 = u64::MAX;

/// The monotonic clock, in nanoseconds.
#[inline]
pub(in crate::net) fn now_ns() -> u64 {
    nanos(clock_gettime(ClockId::Monotonic))
}

#[inline]
pub(in crate::net) fn nanos(time: Timespec) -> u64 {
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// A heartbeat has cache lines of its own, as its worker writes to it in each turn.
#[repr(align(128))]
pub(in crate::net) struct Heartbeat {
    /// When the present turn began, or `IDLE`.
    since_ns: AtomicU64,
    /// `STALL_NS` or `CROWDED_STALL_NS`.
    stall_ns: AtomicU64,
}

impl Heartbeat {
    pub(in crate::net) fn new() -> Heartbeat {
        Heartbeat {
            since_ns: AtomicU64::new(IDLE),
            stall_ns: AtomicU64::new(STALL_NS),
        }
    }

    /// Records that the worker begins a new piece of work.
    #[inline]
    pub(in crate::net) fn beat(&self, now_ns: u64) {
        self.since_ns.store(now_ns, Relaxed);
    }

    /// Records whether the worker has recently often had to wait for a CPU core. If so, it counts as stalled only after a longer time.
    pub(in crate::net) fn note_crowding(&self, is_crowded: bool) {
        let stall_ns = if is_crowded {
            CROWDED_STALL_NS
        } else {
            STALL_NS
        };
        self.stall_ns.store(stall_ns, Relaxed);
    }

    /// Records that the worker is idle.
    #[inline]
    pub(in crate::net) fn rest(&self) {
        self.since_ns.store(IDLE, Relaxed);
    }

    pub(in crate::net) fn is_idle(&self) -> bool {
        self.since_ns.load(Relaxed) == IDLE
    }

    pub(in crate::net) fn is_stalled(&self, now_ns: u64) -> bool {
        now_ns.saturating_sub(self.since_ns.load(Relaxed)) >= self.stall_ns.load(Relaxed)
    }
}
