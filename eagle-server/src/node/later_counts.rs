//! Counters that INFO shows only in the dialect of Redis 8.8.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Default)]
pub(crate) struct LaterCounts {
    /// The number of keys that the background expiry has deleted, without a request that accessed them.
    pub keys_expired_actively: AtomicU64,
    /// The number of hash fields that the background expiry has deleted.
    pub fields_expired_actively: AtomicU64,
    pub failed_saves_in_a_row: AtomicU64,
    /// The number of commands that have entered the slow log.
    pub slow_commands: AtomicU64,
    /// The total running time of the commands that have entered the slow log.
    pub slow_us: AtomicU64,
    /// The running time of the slowest command that has entered the slow log.
    pub slow_us_max: AtomicU64,
    /// The peak of used memory, and the time in Unix seconds at which it was reached.
    peak: Mutex<(u64, u64)>,
}

impl LaterCounts {
    pub fn note_slow(&self, us: u64) {
        self.slow_commands.fetch_add(1, Relaxed);
        self.slow_us.fetch_add(us, Relaxed);
        self.slow_us_max.fetch_max(us, Relaxed);
    }

    /// Records `bytes` as the peak of used memory, and returns the time in Unix seconds at which that peak was first seen.
    pub fn note_peak(&self, bytes: u64, now_s: u64) -> u64 {
        let mut peak = self.peak.lock();
        if peak.0 != bytes {
            *peak = (bytes, now_s);
        }
        peak.1
    }

    /// Sets all counters to 0, for CONFIG RESETSTAT.
    pub fn reset(&self) {
        for count in [
            &self.keys_expired_actively,
            &self.fields_expired_actively,
            &self.failed_saves_in_a_row,
            &self.slow_commands,
            &self.slow_us,
            &self.slow_us_max,
        ] {
            count.store(0, Relaxed);
        }
    }
}
