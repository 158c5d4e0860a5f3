//! The state of replication that the released types in `repl` have no field for.

use crate::repl::ancestry::Ancestry;
use crate::repl::setup::OwnSetup;
use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

#[derive(Default)]
pub(crate) struct Replication {
    ancestry: Mutex<AncestryFile>,
    is_deposed: AtomicBool,
    has_changed_shard: AtomicBool,
    lacks_follower: AtomicBool,
    fsynced_from: Mutex<Option<u64>>,
    oversized_backlog_bytes: AtomicU64,
    setup: OwnSetup,
}

/// The ancestry of the data, and the state of its file.
#[derive(Default)]
pub(crate) struct AncestryFile {
    pub own: Ancestry,
    /// The content of the file; `None` if there is no readable file.
    pub saved: Option<Ancestry>,
    /// The last attempt to write the file has failed, and the log has said so.
    pub has_failed: bool,
}

impl Replication {
    pub fn ancestry(&self) -> MutexGuard<'_, AncestryFile> {
        self.ancestry.lock()
    }

    /// Whether the cluster has made this primary a replica, and no link has come up since.
    pub fn is_deposed(&self) -> bool {
        self.is_deposed.load(Relaxed)
    }

    pub fn set_deposed(&self, is_deposed: bool) {
        self.is_deposed.store(is_deposed, Relaxed);
    }

    /// Records that this replica's data now belong to a different shard than its snapshot file.
    pub fn note_change_of_shard(&self) {
        self.has_changed_shard.store(true, Relaxed);
    }

    /// Whether such a change was recorded since the last call.
    pub fn take_change_of_shard(&self) -> bool {
        self.has_changed_shard.swap(false, Relaxed)
    }

    /// Whether the thread that follows the primary could not be started.
    pub fn lacks_follower(&self) -> bool {
        self.lacks_follower.load(Relaxed)
    }

    /// Returns the former value.
    pub fn set_lacks_follower(&self, lacks: bool) -> bool {
        self.lacks_follower.swap(lacks, Relaxed)
    }

    /// The offset from which each reply has waited for an fsync of the present append-only files.
    pub fn fsynced_from(&self) -> MutexGuard<'_, Option<u64>> {
        self.fsynced_from.lock()
    }

    /// Records a configured size of the backlog that exceeds the limit. Returns whether it differs from the last such size.
    pub fn note_oversized_backlog(&self, bytes: u64) -> bool {
        self.oversized_backlog_bytes.swap(bytes, Relaxed) != bytes
    }

    /// The settings that this node reports to its primary, which compares them with its own.
    pub fn setup(&self) -> &OwnSetup {
        &self.setup
    }
}
