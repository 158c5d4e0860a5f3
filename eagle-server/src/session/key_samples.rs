//! Hot keys, by sampling. This runs only while the status page or CLUSTER HOTKEYS asks for them.
//!
//! In each tick the [tap](eagle_metrics::tap) is opened for a few requests, and some of these record a key.

use eagle_metrics::tap::{KeyName, Tap};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Of the requests in a window of the tap, one in so many is sampled. Neighbours in a pipeline are often alike.
pub(crate) const SAMPLED_ONE_IN: u32 = 8;
/// Requests that pass the tap in one tick.
const WINDOW_REQUESTS: u16 = 256;
/// How long samples are kept, and how many at most.
const SAMPLES_KEPT: Duration = Duration::from_secs(60);
const SAMPLES_MAX: usize = 8192;
/// Keys in the ranking.
const RANKED_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct KeySamples {
    /// When sampling ends: Unix milliseconds.
    wanted_until_ms: AtomicU64,
    /// `None` while nobody asks.
    samples: Mutex<Option<Samples>>,
}

struct Samples {
    /// Oldest first: the time, the key, and the number of requests that the sample stands for.
    kept: VecDeque<(Instant, KeyName, f64)>,
    /// The start of the time that `kept` covers.
    since: Instant,
    /// The node's count of commands at the last tick.
    commands: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct HotKey {
    pub name: KeyName,
    pub samples: usize,
    /// The estimated requests per second.
    pub per_s: f64,
}

impl KeySamples {
    /// Starts sampling, or keeps it going, until this time.
    pub fn want(&self, until_ms: u64) {
        self.wanted_until_ms.fetch_max(until_ms, Relaxed);
    }

    /// Collects the samples of the last window, and opens the next one. `commands` is the node's count of commands.
    pub fn tick(&self, tap: &Tap, commands: u64, now_ms: u64) {
        let mut samples = self.samples.lock();
        if self.wanted_until_ms.load(Relaxed) < now_ms {
            *samples = None;
            return;
        }
        let (new, now) = (tap.open_window(WINDOW_REQUESTS), Instant::now());
        let Some(samples) = &mut *samples else {
            // The tap had only stale samples.
            *samples = Some(Samples {
                kept: VecDeque::new(),
                since: now,
                commands,
            });
            return;
        };
        let requests = commands.saturating_sub(std::mem::replace(&mut samples.commands, commands));
        let windows = (requests as f64 / f64::from(WINDOW_REQUESTS)).max(1.0);
        let weight = windows * f64::from(SAMPLED_ONE_IN);
        let kept = &mut samples.kept;
        kept.extend(new.into_iter().map(|key| (now, key, weight)));
        let old = kept.partition_point(|(at, ..)| now - *at > SAMPLES_KEPT);
        let dropped = old.max(kept.len().saturating_sub(SAMPLES_MAX));
        if let Some((at, ..)) = kept.drain(..dropped).next_back() {
            samples.since = at;
        }
    }

    /// The hottest keys, and the number of all samples.
    pub fn ranking(&self) -> (Vec<HotKey>, usize) {
        let Some(Samples { kept, since, .. }) = &*self.samples.lock() else {
            return (Vec::new(), 0);
        };
        let mut sums: HashMap<&KeyName, (usize, f64)> = HashMap::new();
        for (_, key, weight) in kept {
            let (samples, requests) = sums.entry(key).or_default();
            *samples += 1;
            *requests += weight;
        }
        // A key with a single sample may have been drawn by chance, so it is not hot.
        let mut hot: Vec<_> = sums.into_iter().filter(|(_, sum)| sum.0 > 1).collect();
        hot.sort_unstable_by_key(|(key, (samples, _))| (Reverse(*samples), *key));
        let seconds = since.elapsed().min(SAMPLES_KEPT).as_secs_f64();
        let hot = hot.into_iter().take(RANKED_MAX);
        let hot = hot.map(|(key, (samples, requests))| HotKey {
            name: key.clone(),
            samples,
            per_s: requests / seconds,
        });
        (hot.collect(), kept.len())
    }
}
