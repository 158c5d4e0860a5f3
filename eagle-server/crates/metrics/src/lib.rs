//! Statistics: totals, per-command counters, the slow log, latency events.

#![forbid(unsafe_code)]

pub mod advice;
mod bounded;
mod defrag;
mod distribution;
mod errorstats;
pub mod export;
pub mod health;
pub mod http;
pub mod info;
pub mod key_sizes;
mod latency;
pub mod losses;
pub mod page;
pub mod process;
mod rates;
pub mod resident;
mod slots;
mod slowlog;
mod stats;
pub mod successor;
pub mod tap;
pub mod timeline;

pub use defrag::DefragStats;
pub use distribution::{Distribution, Latencies};
pub use errorstats::ErrorStats;
pub use key_sizes::KeySizes;
pub use latency::{LatencyEvent, LatencyMonitor};
pub use rates::{Peak, Rate, Rates};
pub use slots::{SlotStats, SlotUsage};
pub use slowlog::{SlowEntry, Slowlog, clip};
pub use stats::{
    BUCKETS, CommandCounters, CommandTotals, Counter, Stats, WorkerStats, bucket_bound_us,
};
