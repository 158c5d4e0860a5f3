//! The seeds of a generated test. A short run takes a fixed number of fixed seeds, however long that takes, so that it
//! checks as much on a busy machine as on an idle one. Only a long run ends by the clock.

use std::time::{Duration, Instant};

use crate::number_from_env;

/// Yields consecutive seeds.
#[derive(Debug)]
pub struct Seeds {
    first: u64,
    taken: u64,
    count: u64,
    /// The end of a long run.
    deadline: Option<Instant>,
}

impl Seeds {
    /// `count` seeds from `first` on. If the environment has a number in `seconds_name`, the run is a long one: it goes on
    /// after `count` seeds until that time is over, and begins at a new seed, to find new cases. A number in `seed_name`
    /// is the first seed of either kind of run.
    pub fn new(seconds_name: &str, seed_name: &str, first: u64, count: u64) -> Seeds {
        let time = number_from_env(seconds_name).map(Duration::from_secs);
        let first = time.map_or(first, |_| u64::from(std::process::id()) << 20);
        Seeds {
            first: number_from_env(seed_name).unwrap_or(first),
            taken: 0,
            count,
            deadline: time.map(|time| Instant::now() + time),
        }
    }

    /// Gives this run only a part of the time, for a test that makes `runs` of them.
    pub fn one_of(mut self, runs: u32) -> Seeds {
        let now = Instant::now();
        self.deadline = self.deadline.map(|end| now + (end - now) / runs);
        self
    }

    /// Whether the environment has asked for a long run.
    pub fn is_long(&self) -> bool {
        self.deadline.is_some()
    }

    /// The first seed.
    pub fn first(&self) -> u64 {
        self.first
    }

    /// How many seeds have been taken.
    pub fn taken(&self) -> u64 {
        self.taken
    }
}

impl Iterator for Seeds {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        let has_time = self.deadline.is_some_and(|end| Instant::now() < end);
        (self.taken < self.count || has_time).then(|| {
            self.taken += 1;
            self.first.wrapping_add(self.taken - 1)
        })
    }
}
