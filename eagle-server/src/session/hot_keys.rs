//! HOTKEYS: the keys whose commands take the most time or bytes.
//!
//! The figures are kept in *stripes* by the keys' slots, so that threads seldom wait for each other. A stripe knows a bounded
//! number of keys, and forgets the lighter half when it is full (lossy counting). So a key's figure is never too high, and is
//! exact if the key was never forgotten.

use super::{Monitors, Observer};
use eagle_cluster::SlotSet;
use eagle_metrics::process::{CpuTimes, cpu_times};
use hashbrown::HashMap;
use parking_lot::{Mutex, RwLock};
use std::ops::AddAssign;

const STRIPES: usize = 16;
/// The most keys that a stripe knows for one metric.
const KEYS_MAX: usize = 512;
/// Longer names are cut.
const NAME_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Metric {
    Cpu,
    Net,
}

/// What HOTKEYS START has asked for.
pub(crate) struct HotKeysTerms {
    pub metrics: Vec<Metric>,
    /// How many keys are reported.
    pub count: usize,
    pub duration_ms: Option<u64>,
    /// One command in so many counts for its keys.
    pub sample_ratio: u32,
    /// `None`: all slots.
    pub slots: Option<SlotSet>,
}

/// The cost of commands.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Cost {
    pub nanos: u64,
    /// Of the requests and the replies.
    pub bytes: u64,
}

impl AddAssign for Cost {
    fn add_assign(&mut self, other: Cost) {
        self.nanos += other.nanos;
        self.bytes += other.bytes;
    }
}

/// The present or last run, if there is one.
#[derive(Default)]
pub(crate) struct HotKeys(RwLock<Option<HotKeysRun>>);

/// The time from HOTKEYS START to its end, and the figures of that time.
pub(crate) struct HotKeysRun {
    pub terms: HotKeysTerms,
    pub started_ms: u64,
    cpu_at_start: CpuTimes,
    /// When the run has ended, and the processor times of the process then.
    end: Option<(u64, CpuTimes)>,
    stripes: Vec<Mutex<Stripe>>,
}

#[derive(Default)]
#[repr(align(128))]
struct Stripe {
    /// Of all commands, of those in the selected slots, and of the sampled ones among those.
    totals: [Cost; 3],
    /// By metric.
    weights: [Weights; 2],
}

/// The heaviest keys.
#[derive(Default)]
struct Weights {
    /// The weight that was counted for each key, and the most that may have been forgotten before.
    keys: HashMap<Box<[u8]>, (u64, u64)>,
    /// No forgotten key was heavier.
    forgotten_max: u64,
}

impl Weights {
    fn add(&mut self, key: &[u8], weight: u64) {
        if let Some((counted, _)) = self.keys.get_mut(key) {
            *counted += weight;
            return;
        }
        if self.keys.len() == KEYS_MAX {
            let bounds = self.keys.values().map(|(counted, before)| counted + before);
            let median = *Vec::from_iter(bounds).select_nth_unstable(KEYS_MAX / 2).1;
            self.keys
                .retain(|_, (counted, before)| *counted + *before > median);
            self.forgotten_max = median;
        }
        self.keys.insert(key.into(), (weight, self.forgotten_max));
    }
}

impl HotKeysRun {
    pub fn new(terms: HotKeysTerms, now_ms: u64) -> HotKeysRun {
        HotKeysRun {
            terms,
            started_ms: now_ms,
            cpu_at_start: cpu_times(),
            end: None,
            stripes: (0..STRIPES).map(|_| Mutex::default()).collect(),
        }
    }

    pub fn is_active(&self) -> bool {
        self.end.is_none()
    }

    pub fn stop(&mut self, at_ms: u64) {
        self.end.get_or_insert_with(|| (at_ms, cpu_times()));
    }

    /// The milliseconds of the run so far: in all, of user time, and of system time.
    pub fn times_ms(&self, now_ms: u64) -> [u64; 3] {
        let (end_ms, cpu) = self.end.unwrap_or_else(|| (now_ms, cpu_times()));
        [
            end_ms.saturating_sub(self.started_ms),
            cpu.user.saturating_sub(self.cpu_at_start.user).as_millis() as u64,
            cpu.system
                .saturating_sub(self.cpu_at_start.system)
                .as_millis() as u64,
        ]
    }

    /// The cost of all commands with keys, of those in the selected slots, and of the sampled ones among those.
    pub fn totals(&self) -> [Cost; 3] {
        let mut sums = [Cost::default(); 3];
        for stripe in &self.stripes {
            for (sum, total) in sums.iter_mut().zip(stripe.lock().totals) {
                *sum += total;
            }
        }
        sums
    }

    /// The heaviest keys in the sampled commands, the heaviest first, with their nanoseconds or bytes.
    /// Only keys with `prefix` are listed, without it.
    pub fn heaviest(&self, metric: Metric, prefix: &[u8]) -> Vec<(Box<[u8]>, u64)> {
        let mut all: Vec<(Box<[u8]>, u64)> = Vec::new();
        for stripe in &self.stripes {
            let keys = &stripe.lock().weights[metric as usize].keys;
            all.extend(keys.iter().filter_map(|(key, (counted, _))| {
                Some((key.strip_prefix(prefix)?.into(), *counted))
            }));
        }
        all.sort_unstable_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
        all.truncate(self.terms.count);
        all
    }

    /// The time at which DURATION ends the run, if that is not after `now_ms`.
    fn passed_end(&self, now_ms: u64) -> Option<u64> {
        Some(self.started_ms + self.terms.duration_ms?).filter(|end_ms| *end_ms <= now_ms)
    }

    /// Counts a command. Its keys, which come with their slots, get equal shares of its cost.
    fn count(&self, keys: &[(u16, &[u8])], cost: Cost) {
        let is_sampled = rand::random_ratio(1, self.terms.sample_ratio);
        let share = Cost {
            nanos: cost.nanos / keys.len() as u64,
            bytes: cost.bytes / keys.len() as u64,
        };
        for &(slot, key) in keys {
            let stripe = &mut *self.stripes[usize::from(slot) % STRIPES].lock();
            stripe.totals[0] += share;
            if self
                .terms
                .slots
                .as_ref()
                .is_some_and(|slots| !slots.contains(slot))
            {
                continue;
            }
            stripe.totals[1] += share;
            if is_sampled {
                stripe.totals[2] += share;
                for metric in self.terms.metrics.iter().map(|metric| *metric as usize) {
                    let name = &key[..key.len().min(NAME_BYTES_MAX)];
                    stripe.weights[metric].add(name, [share.nanos, share.bytes][metric]);
                }
            }
        }
    }
}

impl Monitors {
    /// Reads or changes the run of HOTKEYS, after ending it if its time is over.
    pub(crate) fn with_hot_keys<T>(
        &self,
        now_ms: u64,
        work: impl FnOnce(&mut Option<HotKeysRun>) -> T,
    ) -> T {
        let mut run = self.hot_keys.0.write();
        if let Some(run) = run.as_mut()
            && let Some(end_ms) = run.passed_end(now_ms)
        {
            run.stop(end_ms);
        }
        let result = work(&mut run);
        self.switch(
            Observer::HotKeys,
            run.as_ref().is_some_and(HotKeysRun::is_active),
        );
        result
    }

    /// Counts a command with at least one key, if a run is active.
    pub(crate) fn count_hot_keys(&self, keys: &[(u16, &[u8])], cost: Cost, now_ms: u64) {
        let guard = self.hot_keys.0.read();
        match guard.as_ref().filter(|run| run.is_active()) {
            Some(run) if run.passed_end(now_ms).is_none() => run.count(keys, cost),
            _ => {
                drop(guard);
                self.with_hot_keys(now_ms, |_| ());
            }
        }
    }
}
