//! How a long walk through the keyspace shares the processors with threads that serve clients.
//!
//! The walk yields after a short time, so that those threads need not wait for the scheduler to preempt it. But if the
//! walk gets the processor back late, the machine is busy and each yield is expensive. Then it works for longer before
//! it yields again, and so gets nearly its fair share on a busy machine too.

use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};

/// The least time to work between two pauses.
const WORK_MIN: Duration = Duration::from_micros(100);

/// The most time to work between two pauses, however late the processor came back. A client may have to wait this long.
const WORK_MAX: Duration = Duration::from_millis(1);

/// The pace of one thread.
pub struct Pace {
    /// When the last pause ended.
    resumed: Instant,
    /// Processor time that the thread had used by then.
    used: Duration,
    /// How much more processor time the thread may use before the next pause.
    work: Duration,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace::new()
    }
}

impl Pace {
    /// For the calling thread.
    pub fn new() -> Pace {
        Pace {
            resumed: Instant::now(),
            used: processor_time(),
            work: WORK_MIN,
        }
    }

    /// Yields the processor if this thread has used it for long enough. Call it often, with nothing locked.
    pub fn give_way(&mut self) {
        // Check the wall clock first: it is cheaper to read, and the thread's processor time never runs ahead of it.
        if self.resumed.elapsed() < self.work || processor_time() - self.used < self.work {
            return;
        }
        let paused = Instant::now();
        std::thread::yield_now();
        self.work = paused.elapsed().clamp(WORK_MIN, WORK_MAX);
        self.resumed = Instant::now();
        self.used = processor_time();
    }
}

/// The processor time that the calling thread has used.
pub fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
