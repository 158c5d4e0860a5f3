//! Whether the machine has a core for another worker.
//!
//! Without one, another worker takes its processor time from other programs, often from the server's own clients. The answer comes from the
//! idle time of the cores. The number of runnable threads would not do: a busy client also sleeps for moments.
//!
//! In a container the idle time is usually that of the host, so the idle core may be one that the server must not use.

use crate::net::workers::balance::WINDOW_NS;
use parking_lot::Mutex;
use procfs::{CurrentSI, KernelStats};
use rustix::param::clock_ticks_per_second;
use std::cell::Cell;

/// The machine has room for another worker if the idle time of its cores adds up to this share of one core.
const IDLE_SHARE_MIN: f32 = 0.5;

/// A measurement begins again after this time, so that it notices a core that has become idle.
const SPAN_NS_MAX: u64 = 10 * WINDOW_NS;

/// The idle time of all cores at one moment.
#[derive(Clone, Copy)]
struct Reading {
    at_ns: u64,
    idle_ns: u64,
    /// The kernel rounds the idle time down to a multiple of this.
    tick_ns: u64,
}

impl Reading {
    /// `None` if the kernel does not tell. Workers share recent readings, because a reading takes long on a machine with many cores.
    fn take(now_ns: u64) -> Option<Reading> {
        static LAST: Mutex<Option<Reading>> = Mutex::new(None);
        let is_recent = |last: &Reading| now_ns < last.at_ns + WINDOW_NS / 2;
        if let Some(last) = LAST.lock().filter(is_recent) {
            return Some(last);
        }
        // A core that waits for a disk is idle too. Sandboxes such as gVisor show only zeros.
        let all = KernelStats::current().ok()?.total;
        let ticks = Some(all.idle + all.iowait?).filter(|ticks| *ticks > 0)?;
        let tick_ns = 1_000_000_000 / clock_ticks_per_second();
        let reading = Reading {
            at_ns: now_ns,
            idle_ns: ticks * tick_ns,
            tick_ns,
        };
        Some(*LAST.lock().insert(reading))
    }
}

/// Measures the idle time of the machine while one worker is saturated.
#[derive(Default)]
pub(in crate::net) struct IdleCores {
    first: Cell<Option<Reading>>,
}

impl IdleCores {
    /// Call this at the end of each window. Returns whether the machine has had room for another worker since this worker became
    /// saturated. If the kernel does not tell, the answer for a saturated worker is yes.
    pub(in crate::net) fn end_window(&self, is_saturated: bool, now_ns: u64) -> bool {
        if !is_saturated {
            self.first.set(None);
            return false;
        }
        Reading::take(now_ns).is_none_or(|reading| self.note(reading))
    }

    fn note(&self, now: Reading) -> bool {
        let first = self.first.get().unwrap_or(now);
        let span_ns = now.at_ns.saturating_sub(first.at_ns);
        (self.first).set(Some(if span_ns < SPAN_NS_MAX { first } else { now }));
        // Rounding may have added up to one tick.
        let idle_ns = now.idle_ns.saturating_sub(first.idle_ns + now.tick_ns);
        idle_ns as f32 > IDLE_SHARE_MIN * span_ns as f32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK_NS: u64 = 10_000_000;

    /// The number of windows until a worker finds room, if `idle(window)` cores are idle. The first tick is `phase_ns` old at the start.
    fn windows_until_room(idle: impl Fn(u64) -> f64, phase_ns: u64) -> Option<u64> {
        let (cores, mut idle_ns) = (IdleCores::default(), phase_ns);
        (1..1000).find(|window| {
            idle_ns += (idle(*window) * WINDOW_NS as f64) as u64;
            cores.note(Reading {
                at_ns: window * WINDOW_NS,
                idle_ns: idle_ns - idle_ns % TICK_NS,
                tick_ns: TICK_NS,
            })
        })
    }

    #[test]
    fn idle_cores_are_found_soon_and_rounding_invents_none() {
        for phase_ns in (0..TICK_NS).step_by(500_000) {
            let windows = |idle| windows_until_room(|_| idle, phase_ns);
            assert_eq!(windows(2.0), Some(2));
            assert_eq!(windows(1.0), Some(3));
            assert!(windows(0.65).is_some_and(|windows| windows <= 8));
            assert_eq!((windows(0.45), windows(0.2)), (None, None));
        }
    }

    #[test]
    fn a_core_that_becomes_idle_late_is_found() {
        for late in 500..520 {
            let found = windows_until_room(|window| f64::from(window > late), 0);
            assert!(found.is_some_and(|window| window <= late + 8), "{found:?}");
        }
    }

    #[test]
    fn idle_time_before_the_saturation_does_not_count() {
        let cores = IdleCores::default();
        let reading = |window, ticks| Reading {
            at_ns: window * WINDOW_NS,
            idle_ns: ticks * TICK_NS,
            tick_ns: TICK_NS,
        };
        assert!(!cores.note(reading(0, 0)));
        assert!(!cores.end_window(false, 3 * WINDOW_NS));
        assert!(!cores.note(reading(4, 12)) && !cores.note(reading(5, 12)));
    }
}
