//! Keeps a pool that fits in memory. The kernel treats the pool's pages like those of any file, and reclaims them for other files.

use crate::node::Node;
use eagle_core::text::human_bytes::human_bytes;
use rustix::process::{Resource, getrlimit};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The shortest time between two counts of the reclaimed pages. Counting takes at most one part in `COUNT_DUTY` of the time.
const COUNT_PERIOD: Duration = Duration::from_secs(1);
const COUNT_DUTY: u32 = 2000;
/// On a node with little activity, the pool's pages that are in memory are counted less often. This is the extra delay.
const QUIET_DELAY: Duration = Duration::from_secs(15);

/// The log names a loss of more than one part in `LOSS_SHARE` of the pool and `LOSS_BYTES_MIN`, once in `WARNING_PERIOD`.
const LOSS_SHARE: u64 = 16;
const LOSS_BYTES_MIN: u64 = 8 << 20;
const WARNING_PERIOD: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Residence {
    count_at: Option<Instant>,
    warned_at: Option<Instant>,
}

impl Residence {
    /// Locks or unlocks the pool. `bound` is how much of it may be in memory; 0 if it is to be paged. Call it periodically.
    pub(super) fn follow(&mut self, node: &Node, bound: u64) {
        // The limit counts for root too, which may ignore it: locked pages cannot yield to other processes, so the administrator decides.
        let allowed = getrlimit(Resource::Memlock).current.unwrap_or(u64::MAX);
        if let Some(is_locked) = node.keyspace.disk().keep_in_memory(allowed.min(bound)) {
            node.storage.paging.is_locked.store(is_locked, Relaxed);
        }
        let delay = QUIET_DELAY * u32::from(node.is_quiet());
        if bound == 0 {
            node.storage.paging.reclaimed_bytes.store(0, Relaxed);
        } else if self.count_at.is_none_or(|at| at + delay <= Instant::now()) {
            self.count(node);
        }
    }

    fn count(&mut self, node: &Node) {
        let began = thread_time();
        let bytes = node.keyspace.disk().reclaimed_bytes().unwrap_or(0);
        self.count_at =
            Some(Instant::now() + COUNT_PERIOD.max((thread_time() - began) * COUNT_DUTY));
        node.storage.paging.reclaimed_bytes.store(bytes, Relaxed);
        let is_much = bytes > LOSS_BYTES_MIN.max(node.keyspace.usage().pages / LOSS_SHARE);
        if is_much
            && self
                .warned_at
                .is_none_or(|at| at.elapsed() >= WARNING_PERIOD)
        {
            self.warned_at = Some(Instant::now());
            tracing::warn!(
                "The system has taken {} of the pool out of memory, and requests for these pages wait for the disk. Raise the limit \
                 of locked memory (ulimit -l) above the pool's size, or set pool-memory",
                human_bytes(bytes)
            );
        }
    }
}

fn thread_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::try_from(time).unwrap_or_default()
}
