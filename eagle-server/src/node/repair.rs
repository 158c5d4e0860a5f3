//! The state of a pool's replacement. A replacement restarts the node, and this state covers the time before and after that restart.

use super::Node;
use eagle_persist::load::Marks;
use eagle_persist::old_pool::OldPool;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Instant;

/// Where the data of a damaged pool's replacement come from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// The server's own files, which must have this digest.
    Files(u64),
    Primary,
    /// FLUSHALL has removed all keys. Only the function libraries remain, which are in this catalogue.
    Flushed(Vec<u8>),
}

/// A new pool that is not complete yet.
#[derive(Debug)]
pub(crate) struct Replacement {
    pub old: OldPool,
    /// `None` if the data are those of files that an operator has put in place.
    pub origin: Option<Origin>,
    /// The old pool can be opened, so the server can serve it again.
    pub can_go_back: bool,
    /// The path of the snapshot file, and its fingerprint and marks if it exists.
    pub snapshot: (PathBuf, Option<([u8; 16], Marks)>),
}

/// A request for the stream, by which a damaged replica learns whether its primary would fill a new pool.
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
    /// Set until the new pool is complete.
    replacement: Mutex<Option<Replacement>>,
    is_replacing: AtomicBool,
    /// The pool has replaced a damaged one.
    pub is_done: AtomicBool,
    /// The number of consecutive repairs that have failed in this process.
    pub failures: AtomicU32,
    /// The path of the snapshot file when the node started.
    pub first_snapshot: OnceLock<PathBuf>,
    /// The pool's path, if shortened append-only files have replaced a pool there, and that old pool still existed at startup.
    pub beside_ahead: OnceLock<PathBuf>,
    /// The path of that old pool, as of the last check.
    pub ahead: Mutex<Option<PathBuf>>,
    /// Why the damaged pool is not replaced now.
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
    /// Calls `read` if a pool is being replaced.
    pub fn with<T>(&self, read: impl FnOnce(&Replacement) -> T) -> Option<T> {
        self.replacement.lock().as_ref().map(read)
    }
}

impl Node {
    pub(crate) fn repair(&self) -> &Repair {
        &self.services().repair
    }

    /// Begins or ends the replacement of a pool. Returns the one that was under way.
    pub(crate) fn set_replacement(&self, replacement: Option<Replacement>) -> Option<Replacement> {
        let (repair, is_replacing) = (self.repair(), replacement.is_some());
        repair.is_replacing.store(is_replacing, Ordering::Release);
        self.saving.set_replacing(is_replacing);
        std::mem::replace(&mut repair.replacement.lock(), replacement)
    }

    /// Whether the pool is a new one that lacks its data yet. Then nothing may read it, or write it to a file.
    #[inline]
    pub(crate) fn is_replacing_pool(&self) -> bool {
        self.repair().is_replacing.load(Ordering::Acquire)
    }
}
