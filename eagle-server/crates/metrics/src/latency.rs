//! LATENCY: latency spikes of named events, with at most one sample per second for each.

use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The most samples to keep for one event.
const SAMPLES_MAX: usize = 160;

/// The samples of one event.
#[derive(Clone, Default, Debug)]
pub struct LatencyEvent {
    /// (Unix time in seconds, milliseconds), oldest first.
    pub samples: Vec<(u64, u64)>,
    /// The longest time ever, in milliseconds.
    pub max_ms: u64,
    /// The sum of all times, and how many there were.
    pub sum_ms: u64,
    pub count: u64,
}

#[derive(Default)]
pub struct LatencyMonitor {
    events: Mutex<BTreeMap<&'static str, LatencyEvent>>,
}

impl LatencyMonitor {
    /// Records that `event` took `duration_ms`, if that is at least `threshold_ms` (0: never). Of several samples
    /// within one second, only the longest is kept.
    pub fn record(&self, event: &'static str, time: u64, duration_ms: u64, threshold_ms: u64) {
        if threshold_ms == 0 || duration_ms < threshold_ms {
            return;
        }
        let mut events = self.events.lock();
        let event = events.entry(event).or_default();
        event.max_ms = event.max_ms.max(duration_ms);
        event.sum_ms = event.sum_ms.saturating_add(duration_ms);
        event.count += 1;
        match event.samples.last_mut() {
            Some((last, worst_ms)) if *last == time => *worst_ms = (*worst_ms).max(duration_ms),
            _ => {
                if event.samples.len() == SAMPLES_MAX {
                    event.samples.remove(0);
                }
                event.samples.push((time, duration_ms));
            }
        }
    }

    /// All events, sorted by name.
    pub fn events(&self) -> Vec<(&'static str, LatencyEvent)> {
        self.events
            .lock()
            .iter()
            .map(|(name, event)| (*name, event.clone()))
            .collect()
    }

    pub fn event(&self, name: &[u8]) -> Option<LatencyEvent> {
        self.events
            .lock()
            .iter()
            .find(|(event, _)| event.as_bytes() == name)
            .map(|(_, event)| event.clone())
    }

    /// Removes one event, or all; returns how many.
    pub fn reset(&self, name: Option<&[u8]>) -> usize {
        let mut events = self.events.lock();
        let before = events.len();
        events.retain(|event, _| name.is_some_and(|name| event.as_bytes() != name));
        before - events.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_sample_a_second_the_worst() {
        let monitor = LatencyMonitor::default();
        monitor.record("command", 10, 5, 0);
        monitor.record("command", 10, 5, 6);
        assert!(monitor.events().is_empty());
        monitor.record("command", 10, 5, 1);
        monitor.record("command", 10, 9, 1);
        monitor.record("command", 11, 2, 1);
        let event = monitor.event(b"command").unwrap();
        assert_eq!(event.samples, [(10, 9), (11, 2)]);
        assert_eq!(event.max_ms, 9);
        assert_eq!(monitor.reset(Some(b"other")), 0);
        assert_eq!(monitor.reset(None), 1);
    }
}
