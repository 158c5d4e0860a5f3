//! Makes a cluster primary whose disk refuses writes fail over to a replica that can write. This happens only with a preset,
//! or in the automatic mode of lossless failover.

use super::attempts::{Attempts, PAUSE_MAX};
use crate::command::step_down;
use crate::node::Node;
use crate::repl::setup::CAN_TAKE_OVER;
use eagle_base::config::topic::preset::Preset;
use eagle_base::process::threads::offload;
use eagle_base::ticks::Ticks;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The disk must fail for this long before a failover. That gives a replica time to report that its disk has failed too.
const FAILURE_MIN: Duration = Duration::from_secs(3);

/// Checks the state of the disk once a second until shutdown, and starts a failover when one is needed.
pub(super) async fn run(node: Arc<Node>) {
    let Some(cluster) = &node.cluster else {
        return;
    };
    let ticks = Ticks::every(Duration::from_secs(1));
    let (mut failing_since, mut attempts) = (None, Attempts::default());
    loop {
        tokio::select! {
            () = node.process.shutdown.requested() => return,
            () = ticks.next() => {}
        }
        // No failover is needed if the disk works, or if this node is a replica. A damaged pool needs none either, because its repair
        // starts its own failover.
        if step_down::can_write(&node)
            || node.config.load().preset.preset == Preset::None && !cluster.gate().is_automatic()
            || node.is_damaged()
            || node.replication.following.is_replica()
        {
            failing_since = None;
            continue;
        }
        let lasts = failing_since.get_or_insert_with(Instant::now).elapsed() >= FAILURE_MIN;
        if (attempts.failed_at).is_some_and(|at| at.elapsed() > 2 * PAUSE_MAX) {
            attempts = Attempts::default();
        }
        if lasts && attempts.is_due() && has_able_replica(&node) {
            let owner = node.clone();
            let _ =
                offload(move || step_down::yield_slots(&owner, "the disk takes no writes")).await;
            // Count the attempt as a failure even if it succeeded, so that the pause before the next one grows. Otherwise disks that fail
            // alternately would cause constant failovers.
            attempts.note_failure();
        }
    }
}

/// Returns true if some replica can write to its disk. Replicas that run Redis, Valkey or an earlier release do not report that, and are
/// assumed to be able to write.
fn has_able_replica(node: &Node) -> bool {
    let replicas = crate::command::health::complete_copies(node);
    (replicas.iter()).any(|replica| replica.setup.lock().get(CAN_TAKE_OVER) != Some(0))
}
