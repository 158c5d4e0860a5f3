//! Detects that the server lacks processor time, because the quota of its cgroup is used up or because other programs keep it from running.
//!
//! Both conditions are read from the kernel's counters. So other delays are not mistaken for them, such as a suspended process or a slow
//! disk. A machine that is merely busy is not reported either.

use super::Case;
use crate::node::{Node, spare_time};
use eagle_core::process::cgroup::{Membership, counter};
use eagle_metrics::health::{Finding, Reason};
use std::fs::read_to_string;
use std::time::{Duration, Instant};

/// The minimum time between two samples of the kernel's counters.
const WINDOW: Duration = Duration::from_secs(3);

/// Throttling is reported only if at least this many quota periods were throttled. The kernel counts no periods while a cgroup is idle, so
/// a smaller number is not significant.
const THROTTLED_MIN: u64 = 10;

const THROTTLED: &str = "Its cgroup uses up its CPU quota in nearly every period.";
const DELAYED: &str = "Its threads wait for a processor most of the time.";

pub(super) fn starved(case: &Case<'_>) -> Option<Finding> {
    let detail = case.node.stats.measured.cpu_shortage()?;
    Some(Finding::warning(Reason::CpuStarved, detail))
}

/// The kernel's counters at one moment, as far as they are available.
pub(super) struct Sample {
    at: Instant,
    /// How long this thread has waited for a processor.
    delay: Option<Duration>,
    /// The total number of CPU quota periods of the cgroup, and the number of periods in which it was throttled.
    periods: Option<(u64, u64)>,
}

impl Sample {
    pub(super) fn take() -> Sample {
        Sample {
            at: Instant::now(),
            delay: spare_time::waited(),
            periods: periods(),
        }
    }

    /// Takes the next sample if it is due, and records whether processor time was short since the last one. Always call this on the same
    /// thread, because it measures that thread's wait for a processor. The thread must sleep most of the time.
    pub(super) fn renew(&mut self, node: &Node) {
        if self.at.elapsed() >= WINDOW {
            let before = std::mem::replace(self, Sample::take());
            node.stats
                .measured
                .set_cpu_shortage(self.shortage_since(&before));
        }
    }

    fn shortage_since(&self, before: &Sample) -> Option<&'static str> {
        if let Some((now, then)) = self.periods.zip(before.periods) {
            let (all, throttled) = (now.0.saturating_sub(then.0), now.1.saturating_sub(then.1));
            if throttled >= THROTTLED_MIN && throttled * 10 >= all * 9 {
                return Some(THROTTLED);
            }
        }
        let delay = self.delay?.saturating_sub(before.delay?);
        (delay * 4 >= (self.at - before.at) * 3).then_some(DELAYED)
    }
}

fn periods() -> Option<(u64, u64)> {
    Membership::own()?.groups("cpu").find_map(|group| {
        let mut folders = group.folders();
        let stat = folders.find_map(|folder| read_to_string(folder.join("cpu.stat")).ok())?;
        counter(&stat, "nr_periods").zip(counter(&stat, "nr_throttled"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_lack_counts() {
        let start = Instant::now();
        let sample = |at, delay_ms, periods| Sample {
            at,
            delay: Some(Duration::from_millis(delay_ms)),
            periods: Some(periods),
        };
        for (delay_ms, periods, expected) in [
            (1500, (30, 20), None),
            (0, (3, 3), None),
            (0, (30, 28), Some(THROTTLED)),
            (2500, (0, 0), Some(DELAYED)),
        ] {
            let later = sample(start + WINDOW, delay_ms, periods);
            assert_eq!(later.shortage_since(&sample(start, 0, (0, 0))), expected);
        }
    }
}
