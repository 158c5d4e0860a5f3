//! The state of the replacement of a pool by a new one. A replacement restarts the node within the same process, and this state covers the
//! time before and after that restart.

use super::Node;
use eagle_persist::load::Marks;
use eagle_persist::old_pool::OldPool;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Instant;

/// The source from which a new pool is filled when it replaces a damaged one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// The server's own snapshot or append-only files. Their content must have this digest.
    Files(u64),
    Primary,
    /// There are no keys to load, because FLUSHALL has removed them all. The bytes are the serialized function libraries, which the new
    /// pool must get.
    Flushed(Vec<u8>),
}

/// Describes a replacement of the pool whose new pool is not complete yet.
#[derive(Debug)]
pub(crate) struct Replacement {
    pub old: OldPool,
    /// The source of the repair of a damaged pool. `None` if the pool is replaced because an operator has put other files in place.
    pub origin: Option<Origin>,
    /// True if the old pool can be opened, so that the server can serve it again if the replacement fails.
    pub can_go_back: bool,
    /// The path of the snapshot file. If the file exists, also its fingerprint and the fields that tell which pool wrote it.
    pub snapshot: (PathBuf, Option<([u8; 16], Marks)>),
}

/// The state of a trial request for the replication stream. With that request, a replica with a damaged pool finds out whether its primary
/// would send the data for a new pool.
#[derive(Default)]
pub(crate) enum Probe {
    #[default]
    Unwanted,
    Wanted,
    Sent,
    Accepted,
    Refused(String),
}

#[derive(Default)]
pub(crate) struct Repair {
    /// The running replacement of the pool. It is `Some` until the new pool is complete.
    replacement: Mutex<Option<Replacement>>,
    is_replacing: AtomicBool,
    /// True if the current pool has replaced a damaged one.
    pub is_done: AtomicBool,
    /// The number of consecutive repairs that have failed in this process.
    pub failures: AtomicU32,
    /// The path of the snapshot file when the node started.
    pub first_snapshot: OnceLock<PathBuf>,
    /// The path of the pool, if an old pool that was ahead of its append-only files still existed next to it at startup. Such an old pool
    /// is left when shortened files are loaded in its place.
    pub beside_ahead: OnceLock<PathBuf>,
    /// The path of the old pool that was ahead of its append-only files, if it still existed at the last check.
    pub ahead: Mutex<Option<PathBuf>>,
    /// The reason why the damaged pool cannot be replaced at present.
    pub obstacle: Mutex<Option<String>>,
    /// When the primary of a damaged replica last answered PING.
    pub primary_ready_at: Mutex<Option<Instant>>,
    pub probe: Mutex<Probe>,
    /// When FLUSHALL ran on the damaged pool.
    pub flushed_at: Mutex<Option<Instant>>,
    /// Set when the node stops for a repair: the source from which the restarted node fills its new pool.
    pub next: Mutex<Option<Origin>>,
}

impl Repair {
    /// Calls `read` with the running replacement of the pool, and returns its result. Returns `None` if no pool is being replaced.
    pub fn with<T>(&self, read: impl FnOnce(&Replacement) -> T) -> Option<T> {
        self.replacement.lock().as_ref().map(read)
    }
}

impl Node {
    pub(crate) fn repair(&self) -> &Repair {
        &self.services().repair
    }

    /// Records that a replacement of the pool has begun (`Some`) or ended (`None`). Returns the replacement that was running before.
    pub(crate) fn set_replacement(&self, replacement: Option<Replacement>) -> Option<Replacement> {
        let (repair, is_replacing) = (self.repair(), replacement.is_some());
        repair.is_replacing.store(is_replacing, Ordering::Release);
        self.saving.set_replacing(is_replacing);
        std::mem::replace(&mut repair.replacement.lock(), replacement)
    }

    /// Returns true if the pool is a new one that has not received its data yet. Such a pool must not be read or written to a snapshot.
    #[inline]
    pub(crate) fn is_replacing_pool(&self) -> bool {
        self.repair().is_replacing.load(Ordering::Acquire)
    }
}
