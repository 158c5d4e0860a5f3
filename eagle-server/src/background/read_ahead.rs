//! Brings the pool's file into memory after a reboot, piece by piece, while clients are served. Without this each
//! request would wait for the disk when it is the first to need a page. After a mere restart the file is still in the
//! page cache, and nothing is read.

use crate::background::memory_bound;
use crate::node::Node;
use eagle_base::progress;
use eagle_metrics::process;
use std::sync::atomic::AtomicBool;

/// One part in this many of the available memory is left to other files.
const FREE_SHARE: u64 = 16;

/// Reads the pool's file, if there is memory for it. The page cache of other files counts as available.
pub fn run(node: &Node, stop: &AtomicBool) {
    // If the pool does not fit, read nothing ahead: client requests show better which pages belong in memory.
    let fits = |bytes_max| node.keyspace.usage().pages <= bytes_max;
    let available = process::available_bytes().map(|bytes| bytes - bytes / FREE_SHARE);
    let bounds = [memory_bound::bytes_max(node), available];
    let mut at = bounds.into_iter().flatten().all(fits).then_some(0);
    while let Some(from) = at.filter(|_| progress::goes_on(stop) && !node.keyspace.is_paging()) {
        node.process.debug.sleep.sit_out();
        at = node.keyspace.read_ahead_step(from);
    }
}
