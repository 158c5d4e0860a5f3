//! Ticks for periodic tasks. All ticks of a process count from one moment, so the tasks of a thread share its wake-ups.
//!
//! The kernel's timer is used, because a timer of the runtime wakes the thread a second time, shortly before it is due.

use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime,
    timerfd_create, timerfd_settime,
};
use std::os::fd::OwnedFd;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// It differs between processes, so that the nodes of a machine do not act at the same instants.
static ORIGIN: LazyLock<Timespec> = LazyLock::new(|| clock_gettime(ClockId::Monotonic));

pub struct Ticks {
    period: Duration,
    /// `None` if there was no descriptor for it.
    timer: Option<AsyncFd<OwnedFd>>,
}

impl Ticks {
    /// Call it inside a runtime.
    pub fn every(period: Duration) -> Ticks {
        let timer = timer(period);
        Ticks { period, timer }
    }

    /// Waits for the next tick. The first is due at once, and missed ticks count as one.
    pub async fn next(&self) {
        let Some(timer) = &self.timer else {
            return tokio::time::sleep(self.period).await;
        };
        while let Ok(mut ready) = timer.readable().await {
            // Wait for readiness again without a second read, because one read consumes all pending ticks.
            ready.clear_ready();
            if rustix::io::read(timer, &mut [0; 8]).is_ok() {
                return;
            }
        }
        tokio::time::sleep(self.period).await;
    }
}

#[expect(
    deprecated,
    reason = "its successor asks for a descriptor that stays the same, as an owned one does"
)]
fn timer(period: Duration) -> Option<AsyncFd<OwnedFd>> {
    let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
    let timer = timerfd_create(TimerfdClockId::Monotonic, flags).ok()?;
    let times = Itimerspec {
        it_interval: period.try_into().ok()?,
        it_value: *ORIGIN,
    };
    timerfd_settime(&timer, TimerfdTimerFlags::ABSTIME, &times).ok()?;
    AsyncFd::with_interest(timer, Interest::READABLE).ok()
}

#[tokio::test]
async fn ticks_come_no_faster_than_their_period_even_after_a_pause() {
    const PERIOD: Duration = Duration::from_millis(5);
    let ticks = Ticks::every(PERIOD);
    assert!(ticks.timer.is_some());
    std::thread::sleep(4 * PERIOD);
    let began = std::time::Instant::now();
    for _ in 0..5 {
        ticks.next().await;
    }
    assert!(began.elapsed() >= 3 * PERIOD);
}
