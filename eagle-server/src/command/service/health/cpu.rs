//! A lack of processor time: the cgroup's quota is used up, or other programs keep the server from running.
//!
//! Both conditions are read from the kernel's counters. So a stopped process, a slow disk or a machine that is merely busy causes no
//! finding.

use super::Case;
use crate::node::Node;
use eagle_metrics::health::{Finding, Reason};
use std::fs::read_to_string;
use std::time::{Duration, Instant};

/// The least time between two samples.
const WINDOW: Duration = Duration::from_secs(3);

/// The kernel counts no periods while a cgroup is idle, so fewer throttled periods than this are not significant.
const THROTTLED_MIN: u64 = 10;

const THROTTLED: &str = "Its cgroup uses up its CPU quota in nearly every period.";
const DELAYED: &str = "Its threads wait for a processor most of the time.";

pub(super) fn starved(case: &Case<'_>) -> Option<Finding> {
    let detail = case.node.services().measured.cpu_shortage()?;
    Some(Finding::warning(Reason::CpuStarved, detail))
}

/// The kernel's counters at one moment, as far as they are available.
pub(super) struct Sample {
    at: Instant,
    /// How long this thread has waited for a processor.
    delay: Option<Duration>,
    /// The periods of the quota: all, and the throttled ones.
    periods: Option<(u64, u64)>,
}

impl Sample {
    pub(super) fn take() -> Sample {
        Sample {
            at: Instant::now(),
            delay: delay(),
            periods: periods(),
        }
    }

    /// Takes the next sample if it is due, and notes the result. Always call it on the same thread, which must mostly sleep.
    pub(super) fn renew(&mut self, node: &Node) {
        if self.at.elapsed() >= WINDOW {
            let before = std::mem::replace(self, Sample::take());
            node.services()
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

fn delay() -> Option<Duration> {
    let stat = read_to_string("/proc/thread-self/schedstat").ok()?;
    Some(Duration::from_nanos(stat.split(' ').nth(1)?.parse().ok()?))
}

fn periods() -> Option<(u64, u64)> {
    let membership = read_to_string("/proc/self/cgroup").ok()?;
    membership.lines().find_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        // A line of cgroup version 2 names no controller.
        let mount = controllers
            .split(',')
            .find(|name| ["", "cpu"].contains(name))?;
        // In a container the path may be the host's, while the container's own cgroup is the root.
        let read = |group: &str| read_to_string(format!("/sys/fs/cgroup/{mount}{group}/cpu.stat"));
        let stat = read(group).or_else(|_| read("")).ok()?;
        let count = |name: &str| {
            stat.lines()
                .find_map(|line| line.strip_prefix(name)?.parse().ok())
        };
        count("nr_periods ").zip(count("nr_throttled "))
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
