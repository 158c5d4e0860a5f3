//! Lets other threads notice that a worker is stalled, without polling it.
//!
//! The worker notes the time before each turn of a connection, and restarts a timer before the timer fires. So a worker
//! that keeps going wakes no other thread. The timer fires once when the worker stops, because it is idle or stalled.

use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// A worker is stalled when one turn has taken this long.
pub(in crate::net) const STALL_NS: u64 = 1_000_000;

/// The same limit for a worker that often waits for a core. Most of its long turns are such waits, and another thread
/// would get no core either.
const CROWDED_STALL_NS: u64 = 10 * STALL_NS;

/// The timer is restarted at most this often. So it fires up to this long after the worker has become stalled.
const RESET_NS: u64 = 500_000;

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
    timer: OwnedFd,
    /// When the present turn began, or `IDLE`.
    since_ns: AtomicU64,
    /// `STALL_NS` or `CROWDED_STALL_NS`.
    stall_ns: AtomicU64,
    /// When the timer was last set. Only the worker uses it.
    set_at_ns: AtomicU64,
}

impl Heartbeat {
    pub(in crate::net) fn new() -> io::Result<Heartbeat> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        Ok(Heartbeat {
            timer: timerfd_create(TimerfdClockId::Monotonic, flags)?,
            since_ns: AtomicU64::new(IDLE),
            stall_ns: AtomicU64::new(STALL_NS),
            set_at_ns: AtomicU64::new(0),
        })
    }

    /// Records that the worker begins a new piece of work.
    #[inline]
    pub(in crate::net) fn beat(&self, now_ns: u64) {
        self.since_ns.store(now_ns, Relaxed);
        if now_ns - self.set_at_ns.load(Relaxed) >= RESET_NS {
            self.set_timer(now_ns);
        }
    }

    /// Records whether the worker has often waited for a core lately. Call it right after `beat`.
    pub(in crate::net) fn note_crowding(&self, is_crowded: bool, now_ns: u64) {
        let stall_ns = if is_crowded {
            CROWDED_STALL_NS
        } else {
            STALL_NS
        };
        if self.stall_ns.swap(stall_ns, Relaxed) != stall_ns {
            self.set_timer(now_ns);
        }
    }

    fn set_timer(&self, now_ns: u64) {
        self.set_at_ns.store(now_ns, Relaxed);
        let time = |nanos: u64| Timespec {
            tv_sec: 0,
            tv_nsec: nanos as _,
        };
        let once = Itimerspec {
            it_interval: time(0),
            it_value: time(self.stall_ns.load(Relaxed) + RESET_NS),
        };
        // It fails only for arguments that are not valid.
        let _ = timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once);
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

    /// Clears the timer after it has fired. Call [`Heartbeat::is_stalled`] afterwards, with a new time.
    pub(in crate::net) fn acknowledge(&self) {
        // The read fails if the worker has restarted the timer meanwhile.
        let _ = rustix::io::read(&self.timer, &mut [0; 8]);
    }
}

/// The descriptor is readable when the timer has fired.
impl AsFd for Heartbeat {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.timer.as_fd()
    }
}
