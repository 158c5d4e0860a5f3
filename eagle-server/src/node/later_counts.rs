//! The counts that only INFO of Redis 8.8 has.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Default)]
pub(crate) struct LaterCounts {
    /// Keys and fields that have expired without a request.
    pub keys_expired_actively: AtomicU64,
    pub fields_expired_actively: AtomicU64,
    pub failed_saves_in_a_row: AtomicU64,
    /// The commands that have entered the slow log, their time, and the longest.
    pub slow_commands: AtomicU64,
    pub slow_us: AtomicU64,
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

    /// Returns the time of the peak.
    pub fn note_peak(&self, bytes: u64, now_s: u64) -> u64 {
        let mut peak = self.peak.lock();
        if peak.0 != bytes {
            *peak = (bytes, now_s);
        }
        peak.1
    }

    /// CONFIG RESETSTAT.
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
