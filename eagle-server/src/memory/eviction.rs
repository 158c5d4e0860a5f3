//! The eviction pool: the best candidates among the keys sampled so far.
//!
//! Each eviction has a sample of a few keys (`maxmemory-samples`) and evicts the best. The next best ones are kept for the
//! next time, which brings the choice much closer to the exact order at no cost. Redis does the same since 3.0.
//!
//! Each sampled key misses the cache. So the samples for a *round* of evictions are drawn at once, and their misses overlap.

use eagle_core::store::Density;
use std::time::Duration;

/// The most candidates to keep.
const CANDIDATES_MAX: usize = 32;

/// The most evictions in a round, and the most keys that are sampled for a round of several.
const ROUND_MAX: usize = 16;
const ROUND_SAMPLES_MAX: usize = 80;

/// A round evicts at most one key in this many. Among few keys, those that are written meanwhile would be better victims.
const ROUND_SHARE: u64 = 256;

/// Under a `*-density` eviction policy, a key counts as recently used (*fresh*) for this many ticks of the eviction clock. In that time, at
/// least a sixteenth of the cache's content is replaced.
const FRESH_TICKS: u32 = 5;

/// The search for an eviction candidate that was not used recently ends after this many samples for each key in the cache, or after
/// `SEARCH_SAMPLES_MAX` samples in total.
const SEARCH_SAMPLES_PER_KEY: u64 = 8;
const SEARCH_SAMPLES_MAX: u64 = 16 << 10;

/// A key that may be evicted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// Keys with a higher score are evicted first.
    pub score: u64,
    pub db: u8,
    pub key: Box<[u8]>,
    /// The address at which the key was found, which tells it from others faster than its bytes do.
    found_at: usize,
}

impl Candidate {
    /// Returns true if the key was recently used at the time when it was sampled, that is, within the last `FRESH_TICKS` ticks of the
    /// eviction clock.
    pub(crate) fn is_fresh(&self) -> bool {
        self.score < Density::least_score_at(FRESH_TICKS)
    }
}

/// The best candidates. Their data may be out of date.
#[derive(Default, Debug)]
pub struct Candidates {
    /// By ascending score.
    best: Vec<Candidate>,
    /// The evictions that are left of the round.
    left: usize,
    /// The last tick of the eviction clock in which a search for older keys found only recently used ones. The search is not repeated in
    /// that tick.
    fresh_tick: Option<u16>,
}

impl Candidates {
    /// Begins a round among `keys` keys. Returns how many of them to sample, if one eviction needs `samples`.
    pub fn begin_round(&mut self, keys: u64, samples: usize) -> usize {
        let round = ((keys / ROUND_SHARE) as usize).min(ROUND_SAMPLES_MAX / samples.max(1));
        self.left = round.clamp(1, ROUND_MAX);
        self.left * samples
    }

    /// Adds a key of the pool if there is room, or if it is better than one of the others.
    #[inline]
    pub fn offer(&mut self, score: u64, db: u8, key: &[u8]) {
        if self.best.len() < CANDIDATES_MAX || score > self.best[0].score {
            self.insert(score, db, key);
        }
    }

    fn insert(&mut self, score: u64, db: u8, key: &[u8]) {
        let found_at = key.as_ptr().addr();
        let is_known = |known: &Candidate| known.found_at == found_at && *known.key == *key;
        if let Some(known) = self.best.iter().position(is_known) {
            self.best.remove(known);
        } else if self.best.len() == CANDIDATES_MAX {
            self.best.remove(0);
        }
        let at = self.best.partition_point(|known| known.score < score);
        let candidate = Candidate {
            score,
            db,
            key: key.into(),
            found_at,
        };
        self.best.insert(at, candidate);
    }

    /// The candidates that the rest of the round will take.
    pub fn coming(&self) -> &[Candidate] {
        &self.best[self.best.len().saturating_sub(self.left)..]
    }

    /// Returns true if a density policy should sample more keys, because its best candidate was used recently. A few large old keys may be
    /// hard to find among many small new ones. A search that fails is not repeated in the same tick.
    pub(crate) fn looks_for_older(&mut self, density: &Density, keys: u64, sampled: u64) -> bool {
        if !self.coming().last().is_some_and(Candidate::is_fresh) {
            return false;
        }
        if sampled >= SEARCH_SAMPLES_MAX.min(SEARCH_SAMPLES_PER_KEY * keys) {
            self.fresh_tick = Some(density.tick());
        }
        self.fresh_tick != Some(density.tick())
    }

    /// Removes and returns the best candidate; `None` at the end of the round.
    pub fn take(&mut self) -> Option<Candidate> {
        self.left = self.left.checked_sub(1)?;
        self.best.pop()
    }
}

/// How long one command may evict, given `maxmemory-eviction-tenacity`; `None` means no limit.
pub fn time_max(tenacity: u32) -> Option<Duration> {
    match tenacity {
        0..=10 => Some(Duration::from_micros(50 * u64::from(tenacity))),
        11..=99 => Some(Duration::from_micros(
            (500.0 * 1.15f64.powi(tenacity as i32 - 10)) as u64,
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_best_are_kept_and_taken_first() {
        let mut candidates = Candidates::default();
        let keys: Vec<String> = (0..200).map(|score| format!("k{score}")).collect();
        for score in [5, 1, 40, 7, 2].into_iter().chain(100..150).chain([140]) {
            candidates.offer(score as u64, 0, keys[score].as_bytes());
        }
        let mut round = |keys| {
            let samples = candidates.begin_round(keys, 5);
            let taken = std::iter::from_fn(|| candidates.take());
            (samples, Vec::from_iter(taken.map(|best| best.score)))
        };
        assert_eq!(round(100), (5, vec![149]));
        assert_eq!(round(1 << 20), (80, (133..149).rev().collect()));
        assert_eq!(round(1 << 20), (80, (118..133).rev().collect()));
    }

    #[test]
    fn tenacity_is_a_bound_on_time() {
        assert_eq!(time_max(0), Some(Duration::ZERO));
        assert_eq!(time_max(10), Some(Duration::from_micros(500)));
        assert!(time_max(99) > Some(Duration::from_secs(100)));
        assert_eq!(time_max(100), None);
    }
}
