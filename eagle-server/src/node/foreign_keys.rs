//! The node's record of the keys that it has in the slots of other shards.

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

    /// Takes the lock that must be held while the marker file is changed. That file tells a restarted server to save the keys of lost slots
    /// before deleting them.
    pub fn lock_marker(&self) -> MutexGuard<'_, ()> {
        self.marker.lock()
    }

    /// Returns the time at which this node last sent or received a key of a migrating or importing slot through MIGRATE.
    pub fn migrated_at_ms(&self) -> u64 {
        self.migrated_at_ms.load(Relaxed)
    }

    pub fn note_migrated(&self, now_ms: u64) {
        self.migrated_at_ms.store(now_ms, Relaxed);
    }
}

/// The slots of other shards in which this node has keys, although no slot migration explains them.
#[derive(Default)]
pub(crate) struct ForeignSlots {
    /// The slots whose keys must be saved in a file before they are deleted.
    pub held: SlotSet,
    /// If the last attempt to save the keys of the `held` slots to a file has failed: its time, the path of the file, and the error.
    pub failure: Option<(std::time::Instant, PathBuf, String)>,
    /// The slots of other shards in which the last check has found keys that are not being deleted.
    pub suspected: SlotSet,
    /// The slots of other shards in which both of the last two checks have found keys. The health report lists these as stray.
    pub stray: SlotSet,
    /// The slots that are being imported key by key, and that already have keys on this node.
    pub imported: SlotSet,
    /// The slots that are being imported or migrated key by key, each with the time since which no key has moved.
    pub open: LastingSlots,
    /// The version of the topology at the last check, and whether this node was a replica at that time.
    pub measured_in: Option<(u64, bool)>,
}
