//! The timeline and the instant that a time stands for.

use super::times::{LATEST, shown};
use crate::outcome::{Failure, Progress, fail};
use crate::waiting;
use eagle_archive::catalogue::{Catalogue, Timeline};
use eagle_archive::log::Log;
use eagle_archive::timeline::BREAK_MS_MAX;
use eagle_base::clock::unix_ms;
use eagle_cluster::marks::instant_of;
use std::time::Duration;

/// An instant of a timeline. The order is that of history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    pub timeline: u32,
    pub instant_ms: u64,
}

/// A sentence on the beginning of a timeline.
pub fn fork_text(timeline: &Timeline) -> String {
    match &timeline.fork {
        Some(fork) => format!("Timeline {} began because {}.", timeline.number, fork.cause),
        None => format!("Timeline {} is the first.", timeline.number),
    }
}

/// The timeline with this number, or else all.
pub fn timelines(catalogue: &Catalogue, number: Option<u32>) -> Result<Vec<&Timeline>, Failure> {
    match number.map(|number| (number, catalogue.timeline(number))) {
        None => Ok(catalogue.timelines().collect()),
        Some((_, Some(timeline))) => Ok(vec![timeline]),
        Some((number, None)) => fail(format!("the archive has no timeline {number}")),
    }
}

/// The latest whole instant at or before a time. Fails if that is more than a moment earlier, or if several timelines have the time.
pub fn point_at(timelines: &[&Timeline], time_ms: u64) -> Result<Point, Failure> {
    let last = |timeline: &&Timeline| {
        let instant_ms = timeline.last_plan(0..=time_ms, |_| true)?.instant_ms;
        Some(Point {
            timeline: timeline.number,
            instant_ms,
        })
    };
    let before: Vec<Point> = timelines.iter().filter_map(last).collect();
    if let (LATEST, Some(newest)) = (time_ms, before.last()) {
        return Ok(*newest);
    }
    let nearest = before.iter().max_by_key(|point| point.instant_ms);
    let after = timelines
        .iter()
        .filter_map(|it| it.first_plan(time_ms..=LATEST, |_| true));
    let why = match (nearest, after.map(|plan| plan.instant_ms).min()) {
        (Some(nearest), _) if time_ms - nearest.instant_ms <= BREAK_MS_MAX => {
            let equal = before
                .iter()
                .filter(|it| it.instant_ms == nearest.instant_ms);
            let numbers: Vec<String> = equal.map(|it| it.timeline.to_string()).collect();
            if numbers.len() == 1 {
                return Ok(*nearest);
            }
            format!(
                "a clock was set back, so timelines {} have that time. Choose one with --timeline",
                numbers.join(" and ")
            )
        }
        (Some(before), Some(after_ms)) => format!(
            "the archive has a gap between {} and {}",
            shown(before.instant_ms),
            shown(after_ms)
        ),
        (Some(before), None) => format!("the archive ends at {}", shown(before.instant_ms)),
        (None, Some(after_ms)) => format!("the archive begins at {}", shown(after_ms)),
        (None, None) => return fail("the archive has no instant that can be restored"),
    };
    fail(format!("{} cannot be restored: {why}", shown(time_ms)))
}

/// If a time has passed but the archive lacks it, waits as long as the next segment is expected.
pub fn await_time(log: &mut Log, time_ms: u64) -> Result<(), Failure> {
    /// A segment may be so late.
    const GRACE_MS: u64 = 5000;
    let mut progress = Progress::begin();
    while let Some(latest_ms) = log.state.catalogue.current.latest_ms()
        && latest_ms < instant_of(time_ms)
        && log.state.next_ms > 0
        && log.state.unreadable.is_none()
        && (time_ms..(latest_ms + GRACE_MS).saturating_add(log.state.next_ms)).contains(&unix_ms())
    {
        progress.show(|| format!("Waiting for the archive to reach {}", shown(time_ms)));
        waiting::sleep(Duration::from_millis(200))?;
        log.follow()?;
    }
    Ok(())
}
