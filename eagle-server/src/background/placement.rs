//! Decides how much memory a pool on a disk may spend to spare the disk.
//!
//! New blocks that lie together change few pages of the file, but need slabs that are half free
//! ([`Keyspace::place_together`](eagle_core::store::Keyspace::place_together)). That room is spent only while it helps and is at hand:
//!
//! | not spent | because |
//! |---|---|
//! | while a third of the pool is replaced between two write-backs | even all of its pages are no more than three times the writes |
//! | beyond `pool-spare-percent` of the data's size, or a quarter above `maxmemory` | memory must follow the data |
//! | beyond three quarters of `pool-memory`, or with a pool that is paged | paging costs more, and places blocks by itself |
//! | beyond a twentieth above `maxmemory` in a cache | a cache is always full, so it would never give that memory back |
//! | with `activedefrag yes` | that asks for a compact pool |

use crate::command::headroom;
use crate::node::Node;
use eagle_core::pmem::MediumKind;
use std::time::Instant;

/// The kernel writes a changed page after this time, by default.
pub(super) const WRITE_BACK_S: f64 = 30.0;

/// A write should cost the disk at most this many times its bytes.
const COST_MAX: f64 = 3.0;

/// A smaller pool is left as it is: to write all of it costs little.
const POOL_BYTES_MIN: u64 = 16 << 20;

/// How fast the pool's blocks are replaced.
pub(super) struct Placement {
    looked_at: Instant,
    /// The keyspace's count of freed bytes at that time.
    released: u64,
    /// The bytes that are freed between two write-backs, as a moving average.
    turnover: f64,
}

impl Placement {
    pub(super) fn new() -> Placement {
        Placement {
            looked_at: Instant::now(),
            released: 0,
            turnover: 0.0,
        }
    }

    /// Tells the keyspace how far it may grow. `memory_max` is how much of the pool may be in memory, or 0. Call it periodically.
    pub(super) fn follow(&mut self, node: &Node, memory_max: u64) {
        let keyspace = &node.keyspace;
        if node.storage.opened.0.medium != MediumKind::File {
            return;
        }
        let (usage, released) = (keyspace.usage(), keyspace.released_bytes());
        let since = std::mem::replace(&mut self.looked_at, Instant::now());
        let freed = released - std::mem::replace(&mut self.released, released);
        let kept = (-since.elapsed().as_secs_f64() / WRITE_BACK_S).exp();
        self.turnover = self.turnover * kept + freed as f64;
        let applies = usage.pages >= POOL_BYTES_MIN && !keyspace.is_paging();
        if applies && keyspace.sync_error().is_none() && !keyspace.disk().lacks_room() {
            keyspace.keep_bitmaps_apart();
        }
        let memory = &node.config.load().memory;
        let helps = applies && self.turnover * COST_MAX < usage.pages as f64;
        let excess = match headroom::soft_ceiling(node) {
            Some(_) => memory.maxmemory / headroom::GAPS_SHARE + keyspace.uncounted_bytes(),
            None => memory.maxmemory / 4,
        };
        let limits = [memory.maxmemory.saturating_add(excess), memory_max / 4 * 3];
        let limits = limits.into_iter().filter(|bytes| *bytes != 0);
        let percent = u64::from(node.config.load().pool.pool_spare_percent);
        let spare = usage.used.saturating_sub(keyspace.ring_bytes()) / 100 * percent;
        let bytes_max = limits.fold(usage.used + spare, u64::min);
        // The pool ends a little above the limit. Far above it, data have gone or a limit was lowered, and the gaps are waste.
        let is_within = usage.pages < bytes_max + bytes_max / 8;
        let is_on = helps && is_within && spare > 0 && !memory.activedefrag;
        keyspace.place_together(if is_on { bytes_max } else { 0 });
    }
}
