//! Statistics of active defragmentation, for INFO.

use super::Counter;
use std::sync::atomic::AtomicU64;

/// The counters shown by INFO.
#[derive(Default)]
pub struct DefragStats {
    /// Percent of the time being used now; 0 if it is not running.
    pub running_percent: AtomicU64,
    pub hits: Counter,
    pub misses: Counter,
    pub key_hits: Counter,
    pub key_misses: Counter,
    /// Microseconds in total, and in the present walk.
    pub total_us: AtomicU64,
    pub current_us: AtomicU64,
}

impl DefragStats {
    /// Resets the counters (CONFIG RESETSTAT).
    pub fn reset(&self) {
        for counter in [&self.hits, &self.misses, &self.key_hits, &self.key_misses] {
            counter.reset();
        }
    }
}
