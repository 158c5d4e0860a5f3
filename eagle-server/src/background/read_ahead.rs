//! Brings the pool's file into memory after a reboot, piece by piece, while clients are served. Without this each
//! request would wait for the disk when it is the first to need a page. After a mere restart the file is still in the
//! page cache, and nothing is read.

use crate::background::memory_bound;
use crate::node::Node;
use rustix::system::sysinfo;
use std::sync::atomic::{AtomicBool, Ordering};

/// One part in this many of the memory stays free.
const FREE_SHARE: u64 = 16;

/// Reads the pool's file, as far as there is free memory for it.
pub fn run(node: &Node, stop: &AtomicBool) {
    // If the pool does not fit, read nothing ahead: client requests show better which pages belong in memory.
    let fits = |bytes_max| node.keyspace.usage().pages <= bytes_max;
    let mut at = memory_bound::bytes_max(node).is_none_or(fits).then_some(0);
    while let Some(from) = at.filter(|_| !stop.load(Ordering::Acquire)) {
        let memory = sysinfo();
        if memory.freeram < memory.totalram / FREE_SHARE {
            return;
        }
        node.halt.sit_out();
        at = node.keyspace.read_ahead_step(from);
    }
}
