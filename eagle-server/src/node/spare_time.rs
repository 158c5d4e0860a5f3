//! Detects whether there is spare processor time. Background work normally uses only a small part of the time, and
//! more if the processor is idle.
//!
//! A thread can detect this itself: if other threads need the processor, the thread has to wait, and the kernel counts
//! the waiting time.

use procfs::FromRead;
use procfs::process::Schedstat;
use std::time::{Duration, Instant};

/// How often to ask the kernel.
const LOOK_PERIOD: Duration = Duration::from_millis(1);

/// The processor is shared if the thread had to wait for more than one part in this many of the time.
const WAIT_SHARE: u32 = 20;

/// Tracks whether a thread shares its processor with other threads.
pub struct SpareTime {
    looked_at: Instant,
    /// The thread's total waiting time at `looked_at`; `None` if the kernel does not report it.
    waited: Option<Duration>,
    is_spare: bool,
}

impl Default for SpareTime {
    fn default() -> SpareTime {
        SpareTime {
            looked_at: Instant::now(),
            waited: waited(),
            is_spare: false,
        }
    }
}

impl SpareTime {
    /// Whether the calling thread has had its processor to itself lately. Call it while working.
    pub fn is_there(&mut self) -> bool {
        let elapsed = self.looked_at.elapsed();
        if elapsed >= LOOK_PERIOD {
            let before = std::mem::replace(&mut self.waited, waited());
            self.looked_at = Instant::now();
            self.is_spare = match (before, self.waited) {
                (Some(before), Some(now)) => now.saturating_sub(before) * WAIT_SHARE <= elapsed,
                _ => false,
            };
        }
        self.is_spare
    }
}

/// How long the calling thread has waited for a processor since it started.
pub fn waited() -> Option<Duration> {
    let stat = Schedstat::from_file("/proc/thread-self/schedstat").ok()?;
    Some(Duration::from_nanos(stat.run_delay))
}
