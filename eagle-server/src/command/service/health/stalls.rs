//! Work that does not get ahead: background jobs that are stuck, and workers that wait for the pool's disk.
//!
//! The kernel stops a thread that changes pages faster than the disk takes them, and counts that nowhere. So the state of the worker
//! threads is sampled, by a thread that never touches a disk itself.

use super::Case;
use crate::node::Node;
use eagle_base::process::threads;
use eagle_base::progress;
use eagle_core::pmem::MediumKind;
use eagle_metrics::health::{Finding, Reason, Refusals, listed};
use procfs::FromRead;
use procfs::process::Stat;
use rand::seq::IndexedRandom;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The time between two samples: once one has found a wait, while the server writes, and otherwise. A write that waits from its start
/// has written nothing, so an idle server is sampled too.
const WAITING_PERIOD: Duration = Duration::from_millis(50);
const WRITING_PERIOD: Duration = Duration::from_millis(200);
const IDLE_PERIOD: Duration = Duration::from_secs(1);

/// A job is stalled if no step has ended for so long.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// The disk is slow if a worker has waited in so many of the last 128 samples.
const WAITS_MIN: u32 = 32;

/// A sample looks at the first worker, which is the last to become idle, and at so many random ones.
const OTHERS_SAMPLED: usize = 3;

pub(super) fn threads(case: &Case<'_>) -> Option<Finding> {
    let detail = "Background snapshots, rewrites, synchronisations and slot moves fail until the system allows new threads.";
    let is_recent = threads::refused_at_ms().abs_diff(case.now_ms) / 1000 <= Refusals::RECENT_S;
    is_recent.then(|| Finding::critical(Reason::ThreadsRefused, detail))
}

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
    let waits = case.node.stats.measured.disk_waits();
    (waits >= WAITS_MIN).then(|| {
        let detail = format!(
            "Workers wait for it {} % of the time. A pool with 'pool-path shm:eagle.pool' is not written back.",
            waits * 100 / u128::BITS
        );
        Finding::warning(Reason::DiskSlow, detail)
    })
}

/// Counts the samples in which workers wait for the pool's disk, until `stop` is set and the thread is unparked.
pub(crate) fn sample_disk_waits(node: &Node, stop: &AtomicBool) {
    if node.storage.opened.0.medium != MediumKind::File {
        return;
    }
    // A bit for each of the last samples.
    let mut samples = 0u128;
    let (mut written, mut wrote_at) = (0, Instant::now());
    while progress::goes_on(stop) {
        // A paged pool is meant to wait for its disk, and cannot be in shared memory.
        let waits = !node.keyspace.is_paging() && (is_worker_waiting(node) || is_job_waiting(node));
        samples = samples << 1 | u128::from(waits);
        node.stats.measured.set_disk_waits(samples.count_ones());
        let now_written = node.storage.paging.written_bytes.load(Relaxed);
        if now_written != written {
            (written, wrote_at) = (now_written, Instant::now());
        }
        match samples {
            1.. => std::thread::park_timeout(WAITING_PERIOD),
            0 if wrote_at.elapsed() < 2 * IDLE_PERIOD => node.rest(WRITING_PERIOD, false),
            0 => node.rest(IDLE_PERIOD, false),
        }
    }
}

fn is_worker_waiting(node: &Node) -> bool {
    let ids = node.stats.measured.worker_ids();
    ids.split_first().is_some_and(|(first, others)| {
        let others = others.sample(&mut rand::rng(), OTHERS_SAMPLED);
        others.chain([first]).any(|id| waits_for_disk(*id))
    })
}

/// Whether another thread waits for the disk with locks that workers need. The kernel shows those workers as idle.
fn is_job_waiting(node: &Node) -> bool {
    let (mut stalled, pause) = (progress::all(), node.pause_for(Duration::ZERO, false));
    stalled.retain(|job| job.stepped_at.elapsed() >= pause + STALLED_AFTER);
    stalled.iter().any(|job| match job.name {
        "keyspace" => waits_for_disk(job.thread),
        // Their steps take the locks under which any thread may grow the pool, or save the state of the cluster.
        "space" | "health" => all_threads().any(waits_for_disk),
        _ => false,
    })
}

fn all_threads() -> impl Iterator<Item = i32> {
    let entries = std::fs::read_dir("/proc/self/task").into_iter().flatten();
    entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}

fn waits_for_disk(thread: i32) -> bool {
    Stat::from_file(format!("/proc/self/task/{thread}/stat")).is_ok_and(|stat| stat.state == 'D')
}
