//! Work that does not get ahead: background jobs that are stuck, and workers that wait for the pool's disk.
//!
//! The kernel stops a thread that changes pages faster than the disk takes them, and counts that nowhere. So the state of the worker
//! threads is sampled.

use super::Case;
use crate::node::Node;
use eagle_base::progress;
use eagle_core::pmem::MediumKind;
use eagle_metrics::health::{Finding, Reason, listed};
use rand::seq::IndexedRandom;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The disk is slow if a worker has waited in so many of the last 128 samples.
const WAITS_MIN: u32 = 32;

/// A sample looks at the first worker, which is the last to become idle, and at so many random ones.
const OTHERS_SAMPLED: usize = 3;

pub(super) fn jobs(_: &Case<'_>) -> Option<Finding> {
    let stuck = progress::all()
        .into_iter()
        .filter(|job| job.stepped_at.elapsed() >= STUCK_AFTER);
    let names = Vec::from_iter(stuck.map(|job| format!("'{}'", job.name)));
    (!names.is_empty()).then(|| {
        let (names, seconds) = (listed(&names), STUCK_AFTER.as_secs());
        Finding::warning(
            Reason::JobStuck,
            format!("No step of {names} has ended for {seconds} s."),
        )
    })
}

pub(super) fn disk(case: &Case<'_>) -> Option<Finding> {
    let waits = case.node.services().disk_waits.load(Relaxed);
    (waits >= WAITS_MIN).then(|| {
        let detail = format!(
            "Workers wait for it {} % of the time. A pool with 'pool-path shm:eagle.pool' is not written back.",
            waits * 100 / u128::BITS
        );
        Finding::warning(Reason::DiskSlow, detail)
    })
}

/// A bit for each of the last samples: whether a worker waited for the disk.
#[derive(Default)]
pub(super) struct DiskSamples(u128);

impl DiskSamples {
    pub(super) fn take(&mut self, node: &Node, is_wanted: bool) {
        // A paged pool is meant to wait for its disk, and cannot be in shared memory.
        let is_due = (is_wanted || self.0 != 0)
            && node.opened.0.medium == MediumKind::File
            && !node.keyspace.is_paging();
        let waits = is_due && {
            let ids = node.services().worker_ids.lock();
            ids.split_first().is_some_and(|(first, others)| {
                let others = others.sample(&mut rand::rng(), OTHERS_SAMPLED);
                others.chain([first]).any(|id| waits_for_disk(*id))
            })
        };
        self.0 = self.0 << 1 | u128::from(waits);
        node.services()
            .disk_waits
            .store(self.0.count_ones(), Relaxed);
    }
}

fn waits_for_disk(thread: i32) -> bool {
    let stat =
        std::fs::read_to_string(format!("/proc/self/task/{thread}/stat")).unwrap_or_default();
    stat.rsplit_once(") ")
        .is_some_and(|(_, state)| state.starts_with('D'))
}
