//! Snapshots: the keys of all slots or of some, in all databases, as they were at one instant, while writers go on.
//! There is no fork, and what does not change meanwhile is not copied.
//!
//! The instant is the *cut*. The slots are locked for a moment, the root arrays and the head of the log ring are
//! noted, and a run begins. The ring from that head on is exactly what the snapshot lacks. The run then walks the
//! slots and hands each key to a sink. A writer that is about to change a key which the walk has not reached hands it
//! over first, unchanged. So every key reaches the sink once, in any order. Several snapshots may be in progress,
//! each with its own cut.
//!
//! ```text
//!   progress of a slot   database and hash position: the walk has passed what lies before
//!   saved of a slot      keys that writers have come across since the cut: handed over, or not there at the cut
//! ```
//!
//! Rules, all kept by the lock of the key's slot:
//!
//! 1. A key is handed over while its slot is locked, by the walk or by the writer that looks up its place
//!    (`Change::place`); every change of a key begins with that.
//! 2. The walk skips saved keys and those before its progress; writers skip the same.
//! 3. A database is identified by its root array at the cut. SWAPDB exchanges arrays and changes nothing here.
//!    FLUSHDB puts the array into the trash, where the run keeps it from the reaper ([`Keyspace::is_in_snapshot`]):
//!    its tables change no more, and the walk finds them as they were.
//! 4. FLUSHSLOT hands over what is left of its slot.
//! 5. A key that the sink takes in pieces is *unfinished* until the last one, and does not change. Its slot is unlocked
//!    between two pieces. A writer that looks up its place hands over the rest first.
//!
//! Extra memory, until the run ends: the names of keys that were changed before the walk reached them, what the sink
//! keeps of them, and flushed databases. Once the names take more than `Settings::snapshot_names_bytes_max`, the writer
//! also advances the walk of that slot by a bucket for each name that is kept. So a slot is handed over completely after
//! as many first changes as it has buckets, and only the names of about a twentieth of its keys are kept beyond that,
//! however long the walk is elsewhere.
//!
//! The rest of a huge collection takes long, and the writer has the slot locked meanwhile. So a writer that can wait
//! calls [`View::hand_over_piece`] before it changes anything, and unlocks the slot and comes back later until that
//! returns true. A sink may block to slow things down: then the walk, and writers of keys that it has not seen, stand
//! still.
//!
//! Writers save keys, not buckets: that needs no word in the tables, and a writer hands over one value instead of
//! twenty-seven.

pub(super) mod names;

use std::sync::Arc;
use std::time::Duration;

use super::blocks::Pending;
use super::definitions::IndexDefinition;
use super::entry::KeyInfo;
use super::keyspace::Keyspace;
use super::keyspace::snapshots::{Part, SlotAtCut, SnapshotRun, TakeKeys};
use super::locks::Access;
use super::view::View;
use super::{DATABASES_MAX, SLOTS};

/// Receives the keys of a snapshot.
pub trait SnapshotSink: TakeKeys {
    /// Receives a key as it was at the cut, expired or not. `view` reads its value. The key's slot is locked, perhaps
    /// by a writer, and no other slot may be read. If [`SnapshotSink::piece`] has taken a part of the key, this call
    /// takes the rest.
    fn key(&self, view: &View<'_>, db: u8, entry: &KeyInfo<'_>);

    /// Receives several keys of one slot, each like [`SnapshotSink::key`].
    fn keys(&self, view: &View<'_>, db: u8, entries: &[KeyInfo<'_>]) {
        for entry in entries {
            self.key(view, db, entry);
        }
    }

    /// Like [`SnapshotSink::key`] for a key that may be large, but takes only as much as it can in a short time.
    /// Returns whether the sink has the whole key now. If not, one of the two is called for it again, perhaps by another
    /// thread. The value does not change until then, but its blocks may move.
    fn piece(&self, view: &View<'_>, db: u8, entry: &KeyInfo<'_>) -> bool {
        self.key(view, db, entry);
        true
    }

    /// Whether somebody reads the log ring from the cut on. Then the first record after it states its database again.
    fn is_followed(&self) -> bool {
        true
    }

    /// Called at the cut, while all slots concerned are still locked: nothing has changed since the ring's head.
    fn at_cut(&self, _keyspace: &Keyspace, _ring_head: u64) {}
}

impl<S: SnapshotSink> TakeKeys for S {
    fn take_keys(&self, cut: &SlotAtCut<'_>, db: u8, entries: &[KeyInfo<'_>]) {
        self.keys(&View::at_cut(cut), db, entries);
    }

    fn take_part(&self, cut: &SlotAtCut<'_>, db: u8, key: &[u8], part: Part) -> bool {
        let view = View::at_cut(cut);
        let entry = view.find(db, key).expect("it is unchanged since the cut");
        if part == Part::Piece {
            return self.piece(&view, db, &entry);
        }
        self.key(&view, db, &entry);
        true
    }
}

/// The most snapshots at a time. Each costs writers something at the first change of a key.
pub const SNAPSHOTS_MAX: usize = 16;

/// A snapshot in progress. Dropping it ends it, finished or not.
pub struct Snapshot<'k> {
    keyspace: &'k Keyspace,
    run: Arc<SnapshotRun>,
    ring_head: u64,
    catalogue: Vec<u8>,
    definitions: Vec<(u8, IndexDefinition)>,
    /// The slots of the snapshot; `None` for all.
    slots: Option<Box<[u16]>>,
    /// The number of slots that the walk has finished.
    passed: usize,
}

impl Keyspace {
    /// Makes the cut, and begins to hand all keys to `sink`. Waits for all slots; `None` if there are
    /// [`SNAPSHOTS_MAX`] snapshots already. From now on writers call the sink too.
    pub fn begin_snapshot(&self, sink: Arc<dyn SnapshotSink>) -> Option<Snapshot<'_>> {
        self.cut(None, sink, None)
    }

    /// Like [`Keyspace::begin_snapshot`] for some slots, ascending and distinct. Waits for these only. The snapshot
    /// has no catalogue.
    #[cfg(test)]
    pub fn begin_snapshot_of(
        &self,
        slots: &[u16],
        sink: Arc<dyn SnapshotSink>,
    ) -> Option<Snapshot<'_>> {
        self.cut(Some(slots.into()), sink, None)
    }

    /// Like [`Keyspace::begin_snapshot`], but returns `None` also if a slot cannot be locked within `wait_max`, or if half of the snapshots are taken.
    pub(super) fn begin_look(
        &self,
        sink: Arc<dyn SnapshotSink>,
        wait_max: Duration,
    ) -> Option<Snapshot<'_>> {
        self.cut(None, sink, Some(wait_max))
    }

    fn cut(
        &self,
        slots: Option<Box<[u16]>>,
        sink: Arc<dyn SnapshotSink>,
        wait_max: Option<Duration>,
    ) -> Option<Snapshot<'_>> {
        let access = slots.as_deref().map_or(Access::All, Access::Slots);
        let (_locks, guard) = self.lock_and_pin(access, wait_max)?;
        let mut runs = self.snapshots().write();
        // Looks can do without a snapshot, so they leave room for files and replicas.
        let runs_max = wait_max.map_or(SNAPSHOTS_MAX, |_| SNAPSHOTS_MAX / 2);
        if runs.len() >= runs_max {
            return None;
        }
        let reader = self.reader(&guard);
        let arrays = std::array::from_fn(|db| self.array(&reader, db as u8).unwrap_or(0));
        let mut run = SnapshotRun::new(sink.clone(), arrays, slots.as_deref());
        // If there are few keys, mark the empty slots as finished right away. Otherwise the snapshot would spend most of its time on empty
        // slots, and a FLUSHALL might have to wait for that.
        let keys: u64 = (0..DATABASES_MAX as u8).map(|db| self.len(db)).sum();
        if slots.is_none() && keys < SLOTS as u64 && !self.is_paging() {
            run.finish_empty_slots(&reader);
        }
        let run = Arc::new(run);
        let catalogue = match slots {
            // The catalogue changes with all slots locked only, as they are now.
            None => {
                let view = View::new(self, None, &guard, self.slots().none(), 0, None);
                view.catalogue().to_vec()
            }
            Some(_) => Vec::new(),
        };
        // Who follows the ring from here has not read the earlier records, so the next one must state its database.
        // Records that need no slot may be added meanwhile.
        let ring_head = match sink.is_followed() {
            true => self.forget_ring_state(),
            false => self.ring_head(),
        };
        sink.at_cut(self, ring_head);
        runs.push(run.clone());
        self.set_snapshot_on(true);
        Some(Snapshot {
            keyspace: self,
            run,
            ring_head,
            catalogue,
            definitions: self.definitions_of(&reader, 0..DATABASES_MAX as u8),
            slots,
            passed: 0,
        })
    }
}

impl Snapshot<'_> {
    /// The definitions of search indexes at the cut, each with its database.
    pub fn index_definitions(&self) -> &[(u8, IndexDefinition)] {
        &self.definitions
    }

    /// The head of the log ring at the cut.
    pub fn ring_head(&self) -> u64 {
        self.ring_head
    }

    /// The catalogue at the cut.
    pub fn catalogue(&self) -> &[u8] {
        &self.catalogue
    }

    /// The number of slots that the walk has finished.
    #[cfg(test)]
    pub fn slots_done(&self) -> usize {
        self.passed
    }

    /// The number of key names that the snapshot keeps because writers have changed the keys before the walk came by.
    #[cfg(test)]
    pub fn saved_keys(&self) -> usize {
        self.run.saved_keys()
    }

    /// Hands over about `buckets_max` more buckets of keys, or a piece of a large key; whether there is more. Call it
    /// until there is none. If the pool is damaged, a step [unwinds](crate::pmem::try_undamaged), the last one at the latest.
    pub fn step(&mut self, buckets_max: usize) -> bool {
        self.step_within(buckets_max, None).unwrap_or(false)
    }

    /// Like [`Snapshot::step`], but returns `None` if a slot cannot be locked within `wait_max`.
    pub(super) fn step_within(
        &mut self,
        buckets_max: usize,
        wait_max: Option<Duration>,
    ) -> Option<bool> {
        let keyspace = self.keyspace;
        let lock = |slot: u16| keyspace.lock_and_pin(Access::Slots(&[slot]), wait_max);
        if let Some(key) = self.run.first_unfinished() {
            let (_lock, guard) = lock(key.slot)?;
            self.run.hand_over_part(keyspace, &guard, &key, Part::Piece);
            return Some(true);
        }
        let mut buckets = 0;
        while let Some(slot) = self.next_slot() {
            if self.run.was_empty(slot) {
                self.passed += 1;
                buckets += 1;
                if buckets >= buckets_max {
                    return Some(true);
                }
                continue;
            }
            // Before the lock, so that no writer waits for the disk.
            let left = buckets_max.saturating_sub(buckets);
            self.run.fetch(self.keyspace, slot, left);
            let (_lock, guard) = lock(slot)?;
            loop {
                let advanced = self.run.advance(keyspace, &guard, slot, Pending::NONE);
                self.passed += usize::from(!advanced.is_more);
                // The last bucket of a slot counts as well: most slots have no other.
                buckets += 1;
                if buckets >= buckets_max || advanced.had_large {
                    return Some(true);
                }
                if !advanced.is_more {
                    break;
                }
            }
        }
        // A writer that has met damage may have left a key half handed over.
        if let Some(damaged) = keyspace.seals().damage() {
            damaged.unwind();
        }
        // Writers may have begun large keys during this step.
        Some(self.run.first_unfinished().is_some())
    }

    fn next_slot(&self) -> Option<u16> {
        match &self.slots {
            None => (self.passed < SLOTS).then_some(self.passed as u16),
            Some(slots) => slots.get(self.passed).copied(),
        }
    }
}

impl Drop for Snapshot<'_> {
    fn drop(&mut self) {
        let mut runs = self.keyspace.snapshots().write();
        runs.retain(|run| !Arc::ptr_eq(run, &self.run));
        self.keyspace.set_snapshot_on(!runs.is_empty());
    }
}
