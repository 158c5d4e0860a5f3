//! Volatile counts for a prefix that has a hash tag, such as that of a namespace.
//!
//! A slot has counts of its own, and mostly nearly all of its keys have the prefix. So only the other keys are counted here: the
//! *outsiders*. One walk finds their number, and commits keep it up to date. The slot's lock orders both.
//!
//! The walk over a slot's keys may be split into steps. Until the last step, the counts cover only the hash positions that the walk has
//! passed.

use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use crate::store::SLOTS;
use crate::store::root::Counts;

/// Each new key of a slot is compared with all its prefixes. Further ones are counted by a walk each time.
const PREFIXES_PER_SLOT_MAX: usize = 16;

/// The keys of one slot and database that do not have the prefix.
pub(in crate::store) struct Outsiders {
    pub prefix: Box<[u8]>,
    /// The hash position at which counting must continue. It is `None` if all keys of the slot have been counted.
    pub rest: Option<u64>,
    counts: AtomicU64,
}

impl Outsiders {
    pub fn counts(&self) -> Counts {
        Counts::from_raw(self.counts.load(Relaxed))
    }

    /// The caller has locked the slot exclusively.
    pub fn add(&self, keys: i32, expires: i32) {
        self.counts
            .store(self.counts().plus(keys, expires).raw(), Relaxed);
    }
}

/// By database and slot.
type BySlot = BTreeMap<(u8, u16), Vec<Arc<Outsiders>>>;

pub(in crate::store) struct PrefixCounts {
    all: RwLock<BySlot>,
    /// Whether a slot has ever had any, so that writers of other slots take no lock.
    is_used: Box<[AtomicBool]>,
}

impl PrefixCounts {
    pub fn new() -> PrefixCounts {
        PrefixCounts {
            all: RwLock::default(),
            is_used: (0..SLOTS).map(|_| AtomicBool::new(false)).collect(),
        }
    }

    #[inline]
    pub fn has(&self, slot: u16) -> bool {
        self.is_used[usize::from(slot)].load(Relaxed)
    }

    pub fn with<T>(&self, db: u8, slot: u16, read: impl FnOnce(&[Arc<Outsiders>]) -> T) -> T {
        read(self.all.read().get(&(db, slot)).map_or(&[], Vec::as_slice))
    }

    pub fn find(&self, db: u8, slot: u16, prefix: &[u8]) -> Option<Arc<Outsiders>> {
        self.with(db, slot, |all| {
            all.iter().find(|one| *one.prefix == *prefix).cloned()
        })
    }

    /// Returns true if a walk over the slot's keys is worthwhile: the cached counts for `prefix` are incomplete, or there are none yet and
    /// the cache has room for them.
    pub fn needs_walk(&self, db: u8, slot: u16, prefix: &[u8]) -> bool {
        match self.find(db, slot, prefix) {
            Some(known) => known.rest.is_some(),
            None => self.with(db, slot, |all| all.len() < PREFIXES_PER_SLOT_MAX),
        }
    }

    /// Caches `outsiders`: the counts of the slot's keys that do not begin with `prefix`. The counts cover the committed keys at the hash
    /// positions before `rest`. The caller must hold the slot's lock, and must have no uncommitted changes.
    pub fn keep(&self, db: u8, slot: u16, prefix: &[u8], outsiders: Counts, rest: Option<u64>) {
        let mut all = self.all.write();
        let known = all.entry((db, slot)).or_default();
        known.retain(|known| *known.prefix != *prefix);
        if known.len() < PREFIXES_PER_SLOT_MAX {
            self.is_used[usize::from(slot)].store(true, Relaxed);
            known.push(Arc::new(Outsiders {
                prefix: prefix.into(),
                rest,
                counts: outsiders.raw().into(),
            }));
        }
    }

    /// Call it before the table of a slot is replaced as a whole.
    pub fn forget_slot(&self, db: u8, slot: u16) {
        self.all.write().remove(&(db, slot));
    }

    /// Call it before a database is replaced.
    pub fn forget_database(&self, db: u8) {
        self.all.write().retain(|(of, _), _| *of != db);
    }
}
