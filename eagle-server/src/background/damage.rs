//! Checks the pool against its checksums, and begins its [repair](super::repair) once damage is found.

use super::repair::Repair;
use crate::node::Node;
use eagle_base::progress;
use eagle_persist::pace::Pace;
use std::sync::atomic::AtomicBool;
use std::thread::park_timeout;
use std::time::{Duration, Instant};

/// The time between two looks while requests can find damage, and while they cannot.
const PERIOD: Duration = Duration::from_millis(100);
const IDLE_PERIOD: Duration = Duration::from_secs(1);

/// The pause after the disk has failed to read a step.
const RETRY: Duration = Duration::from_secs(10);

/// While the pool is paged, the check takes one part in this many of the time: clients need the disk.
const PAGED_DUTY: u32 = 20;

/// Works until `stop` is set.
pub fn run(node: &Node, stop: &AtomicBool) {
    let seals = node.keyspace.seals();
    let (mut repair, mut pace, mut check_at) = (None, Pace::new(), Instant::now());
    while seals.are_kept() && progress::goes_on(stop) {
        node.halt.sit_out();
        match seals.damage() {
            None => seals.add_tables(),
            Some(damaged) => repair
                .get_or_insert_with(|| Repair::begin(node, damaged))
                .step(node),
        }
        let started = Instant::now();
        match (started >= check_at).then(|| seals.check_step()) {
            Some(Ok(true)) if node.keyspace.is_paging() => {
                park_timeout(IDLE_PERIOD.min(started.elapsed() * (PAGED_DUTY - 1)));
            }
            Some(Ok(true)) => pace.give_way(),
            // The watcher of the disk reports it.
            Some(Err(_)) => check_at = started + RETRY,
            _ if seals.may_unwind() => park_timeout(PERIOD),
            _ => node.rest(IDLE_PERIOD, false),
        }
    }
}
