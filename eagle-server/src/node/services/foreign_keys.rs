//! The keys that this node has in slots of other shards.

use crate::node::lasting_slots::LastingSlots;
use eagle_cluster::SlotSet;
use parking_lot::{Mutex, MutexGuard};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Default)]
pub(crate) struct ForeignKeys {
    slots: Mutex<ForeignSlots>,
    marker: Mutex<()>,
    migrated_at_ms: AtomicU64,
}

impl ForeignKeys {
    pub fn lock(&self) -> MutexGuard<'_, ForeignSlots> {
        self.slots.lock()
    }

    /// Hold it while the file that lists the held slots changes.
    pub fn lock_marker(&self) -> MutexGuard<'_, ()> {
        self.marker.lock()
    }

    /// When a key of an open slot was last sent or received by MIGRATE.
    pub fn migrated_at_ms(&self) -> u64 {
        self.migrated_at_ms.load(Relaxed)
    }

    pub fn note_migrated(&self, now_ms: u64) {
        self.migrated_at_ms.store(now_ms, Relaxed);
    }
}

/// The slots of other shards in which this node has keys that no move accounts for.
#[derive(Default)]
pub(crate) struct ForeignSlots {
    /// The slots whose keys must be saved in a file before they are deleted.
    pub held: SlotSet,
    /// The time, the file and the error of the last attempt to save them, if it has failed.
    pub failure: Option<(std::time::Instant, PathBuf, String)>,
    /// The slots in which the last measurement has found keys that are not being deleted.
    pub suspected: SlotSet,
    /// The slots in which the last two measurements have found such keys.
    pub stray: SlotSet,
    /// The slots that are imported key by key, and have keys.
    pub imported: SlotSet,
    /// The slots that are being imported or migrated key by key, timed from the last key that moved.
    pub open: LastingSlots,
    /// The topology's version at the last measurement, and whether the node was a replica.
    pub measured_in: Option<(u64, bool)>,
}
