//! Reading the clocks.

use eagle_core::sync::waiting::waited_ns;
use rustix::time::{ClockId, clock_gettime};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

/// The sum of all [steps for tests](step_wall_clock).
static STEPPED_MS: AtomicI64 = AtomicI64::new(0);

/// Unix time in milliseconds. This *wall clock* can be set at any time, so use [`steady_ms`] to measure durations.
pub fn unix_ms() -> u64 {
    let now = clock_gettime(ClockId::Realtime);
    // The machine's clock may be wrong, but not before 1970.
    let now_ms = u64::try_from(now.tv_sec).unwrap_or(0) * 1000 + now.tv_nsec as u64 / 1_000_000;
    now_ms.saturating_add_signed(STEPPED_MS.load(Ordering::Relaxed))
}

/// Milliseconds of a clock that never jumps, and that also counts while the machine is suspended. It shows Unix time until somebody sets
/// the wall clock.
pub fn steady_ms() -> u64 {
    steady_ns() / 1_000_000
}

fn steady_ns() -> u64 {
    static BOOT_NS: LazyLock<u64> = LazyLock::new(|| {
        nanoseconds(ClockId::Realtime).wrapping_sub(nanoseconds(ClockId::Boottime))
    });
    BOOT_NS.wrapping_add(nanoseconds(ClockId::Boottime))
}

/// The same in seconds.
pub fn steady_s() -> u64 {
    steady_ms() / 1000
}

fn nanoseconds(clock: ClockId) -> u64 {
    let now = clock_gettime(clock);
    u64::try_from(now.tv_sec).unwrap_or(0) * 1_000_000_000 + now.tv_nsec as u64
}

/// Converts a time of [`steady_ms`] to the wall clock, for replies. Steps count in whole seconds, so that the result does not vary.
pub fn wall_ms(at_ms: u64) -> u64 {
    let stepped_ms = unix_ms().wrapping_sub(steady_ms()) as i64;
    at_ms.saturating_add_signed((stepped_ms + 500).div_euclid(1000) * 1000)
}

/// For tests: moves the wall clock of this process.
pub fn step_wall_clock(step_ms: i64) {
    steady_ms();
    STEPPED_MS.fetch_add(step_ms, Ordering::Relaxed);
}

/// The time until [`steady_ms`] shows a later millisecond than `deadline_ms`, as in Redis. Deadlines are counted from a
/// millisecond that had already begun, so a shorter wait could end too early.
pub fn until_after(deadline_ms: u64) -> Duration {
    let now = Duration::from_nanos(steady_ns());
    Duration::from_millis(deadline_ms.saturating_add(1)).saturating_sub(now)
}

/// A lower limit, shared by all threads, for the time used for expiry. A batch of requests uses the time at which it
/// began. But once any client has been told that a key has expired, no other client may still see the key because its
/// batch began earlier.
#[derive(Debug, Default)]
pub struct ExpiryClock(AtomicU64);

impl ExpiryClock {
    /// The maximum age of a batch. If the recorded time is further ahead than this, the machine's clock was set back,
    /// and the machine's clock counts.
    const BATCH_MS_MAX: u64 = 1000;

    /// Records that something had expired at `now_ms`.
    pub fn note(&self, now_ms: u64) {
        let later = |noted: u64| {
            let is_news = noted < now_ms || noted - now_ms > ExpiryClock::BATCH_MS_MAX;
            is_news.then_some(now_ms)
        };
        let _ = self
            .0
            .try_update(Ordering::Release, Ordering::Relaxed, later);
    }

    /// `now_ms`, or the noted time if that is a little later.
    #[inline]
    pub fn not_before(&self, now_ms: u64) -> u64 {
        let noted = self.0.load(Ordering::Acquire);
        if noted > now_ms && noted - now_ms <= ExpiryClock::BATCH_MS_MAX {
            return noted;
        }
        now_ms
    }
}

/// A time for measuring commands: the monotonic clock, stopped while this thread waits for another thread's lock. So
/// only moments of the same thread can be compared. It is plain nanoseconds, which cost less than an `Instant`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(u64);

impl Moment {
    /// Now.
    #[inline]
    pub fn now() -> Moment {
        let now = clock_gettime(ClockId::Monotonic);
        Moment(now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64 - waited_ns())
    }

    /// Nanoseconds from `earlier` until this.
    #[inline]
    pub fn nanos_since(self, earlier: Moment) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{SystemTime, UNIX_EPOCH};

    /// A client that waits for 200 ms must not continue after 199.1 ms, because the next millisecond began between
    /// the command and the wait.
    #[test]
    fn a_wait_is_not_shorter_than_asked() {
        for _ in 0..5 {
            let (began, asked) = (std::time::Instant::now(), steady_ms() + 3);
            // The result must not depend on the present fraction of a millisecond.
            std::thread::sleep(Duration::from_micros(700));
            let left = until_after(asked);
            assert!(
                began.elapsed() + left >= Duration::from_millis(3),
                "{left:?}"
            );
            assert!(left <= Duration::from_millis(4), "{left:?}");
        }
        assert_eq!(until_after(0), Duration::ZERO);
        assert!(until_after(u64::MAX) > Duration::from_secs(1 << 40));
    }

    #[test]
    fn nothing_expires_later_than_somebody_was_told() {
        let clock = ExpiryClock::default();
        assert_eq!(clock.not_before(5000), 5000);
        clock.note(5010);
        assert_eq!([5000, 5020].map(|now| clock.not_before(now)), [5010, 5020]);
        clock.note(5005);
        assert_eq!(clock.not_before(5000), 5010);
        // The machine's clock has been set back.
        assert_eq!(clock.not_before(3000), 3000);
        clock.note(3001);
        assert_eq!(clock.not_before(3000), 3001);
    }

    #[test]
    fn the_clocks_are_those_of_the_machine() {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        assert!(unix_ms().abs_diff(since.as_millis() as u64) < 10_000);
        let before = Moment::now();
        std::thread::sleep(std::time::Duration::from_millis(2));
        assert!(Moment::now().nanos_since(before) >= 2_000_000);
        assert_eq!(before.nanos_since(Moment::now()), 0);
    }
}
