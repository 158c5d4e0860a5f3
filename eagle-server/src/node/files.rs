//! Snapshots and append-only files. Facts about the files in the node's directory are cached, so that requests need not wait for the disk.

use super::Node;
use super::start::Start;
use crate::session::Shown;
use eagle_base::whole_file::superseded::SupersededPool;
use eagle_core::store::Keyspace;
use eagle_persist::aof::AppendLog;
use eagle_persist::{Loading, Saving};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

pub struct Files {
    /// Snapshot files.
    pub saving: Saving,
    /// The append-only file.
    pub append_log: Arc<AppendLog>,
    /// The progress of a file being loaded.
    pub loading: Loading,
    /// The key counts of the last file that was loaded.
    pub loaded: LoadedCounts,
    /// Changes to the keyspace that no worker counts, minus those in the last snapshot; see [`Node::changes`].
    dirty: AtomicU64,
    /// Where the data came from at the start.
    pub start: Start,
    snapshot: Mutex<Option<(u64, u64)>>,
    kept_copies: Mutex<BTreeSet<PathBuf>>,
    leftovers: Mutex<Vec<(PathBuf, u64)>>,
    unused_pools: Mutex<Vec<(PathBuf, SystemTime)>>,
    superseded_pools: Mutex<Vec<SupersededPool>>,
    kept_version: OnceLock<u16>,
}

/// The keys in a loaded file.
#[derive(Default)]
pub struct LoadedCounts {
    pub keys: AtomicU64,
    pub expired: AtomicU64,
}

impl Files {
    pub fn new(keyspace: &Arc<Keyspace>) -> Files {
        Files {
            append_log: AppendLog::new(keyspace.clone()),
            saving: Default::default(),
            loading: Default::default(),
            loaded: Default::default(),
            dirty: Default::default(),
            start: Default::default(),
            snapshot: Default::default(),
            kept_copies: Default::default(),
            leftovers: Default::default(),
            unused_pools: Default::default(),
            superseded_pools: Default::default(),
            kept_version: Default::default(),
        }
    }

    /// Returns the digest of the snapshot file that the node last wrote or loaded, and how many times the node had loaded data by then.
    pub fn snapshot(&self) -> Option<(u64, u64)> {
        *self.snapshot.lock()
    }

    pub fn set_snapshot(&self, snapshot: Option<(u64, u64)>) {
        *self.snapshot.lock() = snapshot;
    }

    /// Returns the snapshot files (*kept copies*) in which this node has saved its data before the data of a primary replaced it.
    pub fn kept_copies(&self) -> BTreeSet<PathBuf> {
        self.kept_copies.lock().clone()
    }

    pub fn set_kept_copies(&self, paths: BTreeSet<PathBuf>) {
        *self.kept_copies.lock() = paths;
    }

    pub fn add_kept_copy(&self, path: &Path) {
        self.kept_copies.lock().insert(path.to_owned());
    }

    pub fn forget_kept_copy(&self, path: &Path) {
        self.kept_copies.lock().remove(path);
    }

    /// Returns the old files that the server has renamed and no longer uses, each with its disk space, as of the last measurement.
    pub fn leftovers(&self) -> Vec<(PathBuf, u64)> {
        self.leftovers.lock().clone()
    }

    pub fn set_leftovers(&self, leftovers: Vec<(PathBuf, u64)>) {
        *self.leftovers.lock() = leftovers;
    }

    /// Returns the pools that no server used when this node started empty beside them, each with the time of its last change.
    pub fn unused_pools(&self) -> Vec<(PathBuf, SystemTime)> {
        self.unused_pools.lock().clone()
    }

    pub fn set_unused_pools(&self, pools: Vec<(PathBuf, SystemTime)>) {
        *self.unused_pools.lock() = pools;
    }

    /// Locks and returns the pools that power cuts have left behind, and that the node may delete to free disk space.
    pub fn superseded_pools(&self) -> MutexGuard<'_, Vec<SupersededPool>> {
        self.superseded_pools.lock()
    }

    /// Returns the RDB version that the node writes into files in place of its dialect's, if there is one.
    pub fn kept_version(&self) -> Option<u16> {
        self.kept_version.get().copied()
    }

    pub fn keep_version(&self, version: u16) {
        self.kept_version.get_or_init(|| version);
    }
}

impl Node {
    /// Whether the last snapshot has failed, or the append-only file or the pool cannot be written.
    #[inline]
    pub(crate) fn has_disk_trouble(&self) -> bool {
        self.files.saving.is_troubled() || self.files.append_log.is_failing()
    }

    /// The stream position that the disk and the synchronous replicas must reach before these replies may be sent.
    #[inline]
    pub(crate) fn awaited_position(&self, shown: Shown) -> u64 {
        let is_stuck = self.files.append_log.durable.is_stuck();
        shown.position(self.keyspace.ring_head(), is_stuck)
    }

    /// Adds to the count of changes since the last snapshot.
    pub fn note_changes(&self, changes: u64) {
        if changes != 0 {
            self.files.dirty.fetch_add(changes, Ordering::Relaxed);
        }
    }

    /// Changes to the keyspace since the last snapshot (INFO `rdb_changes_since_last_save`).
    pub fn changes(&self) -> u64 {
        let counted = self.stats.workers.sum(|worker| &worker.changes);
        // Changes that are in a snapshot are subtracted from the shared count only, so it may wrap.
        self.files
            .dirty
            .load(Ordering::Relaxed)
            .wrapping_add(counted)
    }

    /// Subtracts the changes that a snapshot contains.
    pub fn forgive_changes(&self, changes: u64) {
        self.files.dirty.fetch_sub(changes, Ordering::Relaxed);
    }
}
