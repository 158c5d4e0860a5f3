//! Counters for each worker, and their sums.
//!
//! Each worker is the only writer of its counters and uses plain relaxed stores. So counting needs no locked
//! instruction and shares no cache line; reports add up the workers' counters.
//!
//! For the same reason, no other thread can reset a counter: the worker may have just read it, and would write the
//! old count again. CONFIG RESETSTAT instead records what each worker has counted so far, and reports subtract that.

use super::distribution::{Distribution, Latencies};
use parking_lot::RwLock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A counter with a single writer.
#[derive(Default, Debug)]
pub struct Counter(AtomicU64);

impl Clone for Counter {
    /// A copy with the present count.
    fn clone(&self) -> Counter {
        Counter(self.value().into())
    }
}

impl Counter {
    /// Adds `n`. Only the owning worker may call this.
    #[inline]
    pub fn add(&self, n: u64) {
        self.0.store(
            self.0.load(Ordering::Relaxed).wrapping_add(n),
            Ordering::Relaxed,
        );
    }

    /// Adds `n` from any thread.
    pub fn add_shared(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// The count since `before`; the whole count if that is `None`.
    pub fn since(&self, before: Option<&Counter>) -> u64 {
        // Saturating, because a restarted command takes back its counts, even if `before` includes them.
        self.value()
            .saturating_sub(before.map_or(0, Counter::value))
    }

    /// Resets to zero. Only for counters that all threads change by [`Counter::add_shared`].
    pub fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// Latency buckets: bucket `i` counts calls of at most `2^i` microseconds; the last one counts all longer ones.
pub const BUCKETS: usize = 31;

/// Upper bound of bucket `index` in microseconds.
pub fn bucket_bound_us(index: usize) -> u64 {
    1 << index
}

/// The counters of each command.
#[derive(Clone, Default, Debug)]
pub struct CommandCounters {
    pub calls: Counter,
    pub nanos: Counter,
    /// Calls that were refused before the handler ran.
    pub rejected: Counter,
    /// Calls that returned an error.
    pub failed: Counter,
    pub buckets: [Counter; BUCKETS],
    /// The same times in finer buckets, while `latency-tracking` is on.
    pub latencies: Distribution,
}

impl CommandCounters {
    /// Counts one call that took `nanos`.
    #[inline]
    pub fn record(&self, nanos: u64) {
        self.calls.add(1);
        self.nanos.add(nanos);
        let us = nanos.div_ceil(1000).max(1);
        let bucket = (u64::BITS - (us - 1).leading_zeros()) as usize;
        self.buckets[bucket.min(BUCKETS - 1)].add(1);
    }
}

/// The sum of the [`CommandCounters`] of all workers.
#[derive(Clone, Default, Debug)]
pub struct CommandTotals {
    pub calls: u64,
    pub nanos: u64,
    pub rejected: u64,
    pub failed: u64,
    pub buckets: [u64; BUCKETS],
}

macro_rules! worker_counters {
    ($($(#[$doc:meta])* $name:ident),+ $(,)?) => {
        /// Counters of one worker thread.
        #[derive(Clone, Debug)]
        pub struct WorkerStats {
            $($(#[$doc])* pub $name: Counter,)+
            pub commands: Box<[CommandCounters]>,
            /// Changes of the keyspace since the start. It is not a statistic, so it is never reset.
            pub changes: Counter,
        }

        impl WorkerStats {
            fn new(commands: usize) -> WorkerStats {
                WorkerStats {
                    $($name: Counter::default(),)+
                    commands: (0..commands).map(|_| CommandCounters::default()).collect(),
                    changes: Counter::default(),
                }
            }
        }
    };
}

worker_counters! {
    commands_processed,
    connections_received,
    connections_rejected,
    net_input_bytes,
    net_output_bytes,
    net_repl_output_bytes,
    keyspace_hits,
    keyspace_misses,
    error_replies,
    redirects,
    forwards,
    query_limit_disconnections,
    reads_processed,
    writes_processed,
    /// Single-key changes that were started while others could change the same slot.
    shared_changes,
    /// The shared changes that needed exclusive access to the slot, and were restarted.
    shared_changes_refused,
    /// Requests that had to wait for a lock of another thread.
    lock_waits,
    /// How long they waited.
    lock_wait_ns,
}

/// A worker's counters, and their values at the last reset.
struct Tally {
    now: Arc<WorkerStats>,
    before: Option<WorkerStats>,
}

impl Tally {
    /// A counter's value since the last reset.
    fn count(&self, counter: impl Fn(&WorkerStats) -> &Counter) -> u64 {
        counter(&self.now).since(self.before.as_ref().map(&counter))
    }

    fn reset(&mut self) {
        self.before = Some(WorkerStats {
            changes: Counter::default(),
            ..WorkerStats::clone(&self.now)
        });
    }
}

/// The counters of all workers.
pub struct Stats {
    workers: RwLock<Vec<Tally>>,
    commands: usize,
    /// Evicted keys. Any thread may add to it.
    pub evicted_keys: Counter,
}

impl Stats {
    /// For a command table with `commands` entries.
    pub fn new(commands: usize) -> Stats {
        Stats {
            workers: RwLock::default(),
            commands,
            evicted_keys: Counter::default(),
        }
    }

    /// Counters for another worker. It continues those of a worker that has ended, if there is one.
    pub fn worker(&self) -> Arc<WorkerStats> {
        let mut workers = self.workers.write();
        for tally in workers.iter_mut() {
            if Arc::get_mut(&mut tally.now).is_some() {
                return tally.now.clone();
            }
        }
        let worker = Arc::new(WorkerStats::new(self.commands));
        workers.push(Tally {
            now: worker.clone(),
            before: None,
        });
        worker
    }

    /// The sum of one counter over all workers.
    pub fn sum(&self, counter: impl Fn(&WorkerStats) -> &Counter) -> u64 {
        self.workers
            .read()
            .iter()
            .map(|worker| worker.count(&counter))
            .sum()
    }

    /// The table indexes of the commands of which anything was counted since the start, ascending.
    pub fn used_commands(&self) -> Vec<usize> {
        let is_used = |counters: &CommandCounters| {
            let counts =
                counters.calls.value() | counters.rejected.value() | counters.failed.value();
            counts > 0 || counters.latencies.is_used()
        };
        let workers = self.workers.read();
        let by_any = |id: &usize| {
            workers
                .iter()
                .any(|worker| is_used(&worker.now.commands[*id]))
        };
        (0..self.commands).filter(by_any).collect()
    }

    /// The counters of the command with table index `id`.
    pub fn command(&self, id: usize) -> CommandTotals {
        let mut totals = CommandTotals::default();
        for worker in self.workers.read().iter() {
            totals.calls += worker.count(|stats| &stats.commands[id].calls);
            totals.nanos += worker.count(|stats| &stats.commands[id].nanos);
            totals.rejected += worker.count(|stats| &stats.commands[id].rejected);
            totals.failed += worker.count(|stats| &stats.commands[id].failed);
            for (index, total) in totals.buckets.iter_mut().enumerate() {
                *total += worker.count(|stats| &stats.commands[id].buckets[index]);
            }
        }
        totals
    }

    /// The latency histogram of the command with table index `id`.
    pub fn latencies(&self, id: usize) -> Latencies {
        let mut latencies = Latencies::default();
        for worker in self.workers.read().iter() {
            let before = worker.before.as_ref();
            let before = before.map(|stats| &stats.commands[id].latencies);
            latencies.add(&worker.now.commands[id].latencies, before);
        }
        latencies
    }

    /// CONFIG RESETSTAT: reports start at zero again.
    pub fn reset(&self) {
        self.workers.write().iter_mut().for_each(Tally::reset);
        self.evicted_keys.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_hold_what_their_bound_says() {
        let counters = CommandCounters::default();
        for (nanos, bucket) in [
            (0, 0),
            (1000, 0),
            (1001, 1),
            (2000, 1),
            (2001, 2),
            (4000, 2),
            (5000, 3),
            (u64::MAX, BUCKETS - 1),
        ] {
            let before = counters.buckets[bucket].value();
            counters.record(nanos);
            assert_eq!(counters.buckets[bucket].value(), before + 1, "{nanos} ns");
        }
    }

    #[test]
    fn sums_over_workers_and_resets() {
        let stats = Stats::new(2);
        let (a, b) = (stats.worker(), stats.worker());
        a.commands[1].record(5000);
        b.commands[1].record(1000);
        a.keyspace_hits.add(3);
        b.keyspace_hits.add(4);
        assert_eq!(stats.used_commands(), [1]);
        assert_eq!(stats.command(1).calls, 2);
        assert_eq!(stats.command(1).nanos, 6000);
        assert_eq!(stats.sum(|worker| &worker.keyspace_hits), 7);
        a.commands[1].latencies.record(5000);
        a.changes.add(1);
        stats.reset();
        assert_eq!(stats.command(1).calls, 0);
        assert_eq!(stats.latencies(1).total(), 0);
        assert_eq!(stats.sum(|worker| &worker.changes), 1);
        a.commands[1].record(5000);
        a.commands[1].latencies.record(5000);
        assert_eq!(stats.command(1).buckets.iter().sum::<u64>(), 1);
        assert_eq!(stats.latencies(1).total(), 1);
    }

    /// If a worker counts while CONFIG RESETSTAT runs, it must not bring the old count back.
    #[test]
    fn a_count_under_way_does_not_undo_a_reset() {
        let stats = Stats::new(0);
        let worker = stats.worker();
        worker.keyspace_hits.add(5);
        // What `Counter::add` does, with a reset in between.
        let hits = worker.keyspace_hits.value();
        stats.reset();
        worker.keyspace_hits.0.store(hits + 1, Ordering::Relaxed);
        assert_eq!(stats.sum(|worker| &worker.keyspace_hits), 1);
    }
}
