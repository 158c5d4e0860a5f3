//! Cached facts about the files in the node's directory, so that requests need not wait for the disk.

use eagle_base::whole_file::superseded::SupersededPool;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

#[derive(Default)]
pub(crate) struct Files {
    snapshot: Mutex<Option<(u64, u64)>>,
    kept_copies: Mutex<BTreeSet<PathBuf>>,
    leftovers: Mutex<Vec<(PathBuf, u64)>>,
    superseded_pools: Mutex<Vec<SupersededPool>>,
    kept_version: OnceLock<u16>,
}

impl Files {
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
