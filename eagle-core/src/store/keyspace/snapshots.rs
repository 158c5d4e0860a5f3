//! Snapshots in progress, as writers see them: a key is handed to the snapshot before it changes.
//!
//! [`snapshot`](crate::store::snapshot) explains how a snapshot works as a whole, and has the walk.

use parking_lot::Mutex;
use smallvec::SmallVec;
use std::collections::{HashMap, HashSet};
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::Keyspace;
use crate::pmem::Passing;
use crate::store::blocks::{Blob, Pending, Reader, entry_of};
use crate::store::dash::hash::{Hash, POSITION_BITS};
use crate::store::dash::layout::{NodeRef, Record};
use crate::store::dash::{Words, walk};
use crate::store::entry::KeyInfo;
use crate::store::{DATABASES_MAX, SLOTS, root};
use crate::sync::Guard;

/// The keyspace's side of a [`SnapshotSink`](crate::store::SnapshotSink). A sink reads values through a view, and
/// views stand above the keyspace; so the keyspace passes what a view is made of, and the implementation in
/// [`snapshot`](crate::store::snapshot) makes it.
pub trait TakeKeys: Send + Sync {
    /// Takes keys of one slot as they were at the cut, expired or not.
    fn take_keys(&self, cut: &SlotAtCut<'_>, db: u8, entries: &[KeyInfo<'_>]);

    /// Takes a part of a key that may be large. Returns whether the sink has the whole key now.
    fn take_part(&self, cut: &SlotAtCut<'_>, db: u8, key: &[u8], part: Part) -> bool;
}

/// How much of a large key a sink is given.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// As much as the sink takes in a short time.
    Piece,
    /// All that the sink does not have yet.
    Rest,
}

/// A key of which the sink has only taken pieces. It is unchanged since the cut.
#[derive(Clone)]
pub(in crate::store) struct Unfinished {
    pub(in crate::store) slot: u16,
    /// Its database at the cut.
    db: u8,
    key: Box<[u8]>,
}

impl Unfinished {
    fn is(&self, db: u8, key: &[u8]) -> bool {
        self.db == db && *self.key == *key
    }
}

/// The result of handing over a bucket.
#[derive(Clone, Copy, Default)]
pub(in crate::store) struct Advanced {
    /// The slot has more buckets.
    pub(in crate::store) is_more: bool,
    /// The bucket had a key that may be large, so it may have taken longer than others.
    pub(in crate::store) had_large: bool,
}

/// A slot as it was at the cut of a snapshot. The slot is locked as long as this lives.
pub struct SlotAtCut<'a> {
    pub(in crate::store) keyspace: &'a Keyspace,
    pub(in crate::store) guard: &'a Guard,
    pub(in crate::store) slot: u16,
    /// The store that the writer who has the slot holds back.
    pub(in crate::store) pending: Pending,
    /// The root arrays of the databases.
    pub(in crate::store) arrays: &'a [u64; DATABASES_MAX],
}

/// The progress of a slot that the walk has finished.
const DONE: u64 = u64::MAX;

/// Locks of the saved keys. Slots share them by number.
const SHARDS: usize = 64;

/// The saved keys, by slot and database at the cut.
type Saved = HashMap<(u16, u8), HashSet<Box<[u8]>>>;

/// The memory that the name of a saved key takes.
fn name_bytes(name: &[u8]) -> u64 {
    /// Its place in the set, and what the allocator adds.
    const PLACE_BYTES: u64 = 48;
    name.len() as u64 + PLACE_BYTES
}

/// A snapshot in progress: what the walk and all writers share.
pub(in crate::store) struct SnapshotRun {
    sink: Arc<dyn TakeKeys>,
    /// Root arrays at the cut.
    arrays: [u64; DATABASES_MAX],
    /// By slot, read and written under the slot's lock. Slots outside the snapshot are done from the start.
    progress: Box<[AtomicU64]>,
    /// For each slot, true if the slot had no keys when the snapshot began, so that the snapshot can skip it. The list is empty if the
    /// snapshot did not check for empty slots.
    was_empty: Box<[bool]>,
    saved: [Mutex<Saved>; SHARDS],
    /// The memory that the names of saved keys take.
    saved_bytes: AtomicU64,
    /// Oldest first. A key is added and removed only while its slot is locked.
    unfinished: Mutex<Vec<Unfinished>>,
}

impl SnapshotRun {
    /// Begins a run at a cut with these root arrays, of these slots or of all. The caller has locked them.
    pub(in crate::store) fn new(
        sink: Arc<dyn TakeKeys>,
        arrays: [u64; DATABASES_MAX],
        slots: Option<&[u16]>,
    ) -> SnapshotRun {
        let progress: Box<[_]> = match slots {
            None => (0..SLOTS).map(|_| AtomicU64::new(0)).collect(),
            Some(slots) => {
                let progress: Box<[_]> = (0..SLOTS).map(|_| AtomicU64::new(DONE)).collect();
                for slot in slots {
                    progress[usize::from(*slot)].store(0, Relaxed);
                }
                progress
            }
        };
        SnapshotRun {
            sink,
            arrays,
            progress,
            was_empty: Box::default(),
            saved: std::array::from_fn(|_| Mutex::default()),
            saved_bytes: AtomicU64::new(0),
            unfinished: Mutex::default(),
        }
    }

    /// Marks the slots that have no table in any database as finished. The caller still holds the locks of all slots, which it took to
    /// begin the snapshot.
    pub(in crate::store) fn finish_empty_slots(&mut self, reader: &Reader<'_>) {
        self.was_empty = vec![true; SLOTS].into();
        for array in self.arrays.into_iter().filter(|array| *array != 0) {
            for (slot, is_empty) in (0..).zip(&mut self.was_empty) {
                *is_empty &= reader.load(root::slot_at(array, slot)) == 0;
            }
        }
        for (progress, is_empty) in self.progress.iter_mut().zip(&self.was_empty) {
            if *is_empty {
                *progress.get_mut() = DONE;
            }
        }
    }

    /// Whether [`SnapshotRun::finish_empty_slots`] has marked a slot as finished. The caller need not lock the slot.
    pub(in crate::store) fn was_empty(&self, slot: u16) -> bool {
        self.was_empty.get(usize::from(slot)) == Some(&true)
    }

    fn saved(&self, slot: u16) -> &Mutex<Saved> {
        &self.saved[usize::from(slot) % SHARDS]
    }

    /// The number of keys that writers have saved before the walk has reached them.
    #[cfg(test)]
    pub(in crate::store) fn saved_keys(&self) -> usize {
        let shards = self.saved.iter();
        shards
            .map(|shard| shard.lock().values().map(HashSet::len).sum::<usize>())
            .sum()
    }

    /// Whether the run reads this root array.
    fn has(&self, array: u64) -> bool {
        self.arrays.contains(&array)
    }

    /// A slot as it was at the cut. The caller has locked it.
    fn at_cut<'a>(
        &'a self,
        keyspace: &'a Keyspace,
        guard: &'a Guard,
        slot: u16,
        pending: Pending,
    ) -> SlotAtCut<'a> {
        SlotAtCut {
            keyspace,
            guard,
            slot,
            pending,
            arrays: &self.arrays,
        }
    }

    /// Hands over the first piece of a key that may be large. Returns whether that was all of it.
    fn begin_key(&self, cut: &SlotAtCut<'_>, db: u8, key: &[u8]) -> bool {
        let is_whole = self.sink.take_part(cut, db, key, Part::Piece);
        if !is_whole {
            let (slot, key) = (cut.slot, key.into());
            self.unfinished.lock().push(Unfinished { slot, db, key });
        }
        is_whole
    }

    /// Hands over more of a key if it is unfinished. Returns whether it is no longer unfinished.
    fn continue_key(&self, cut: &SlotAtCut<'_>, db: u8, key: &[u8], part: Part) -> bool {
        if !self.unfinished.lock().iter().any(|one| one.is(db, key)) {
            return true;
        }
        let _passing = Passing::begin();
        let is_whole = self.sink.take_part(cut, db, key, part);
        if is_whole {
            self.unfinished.lock().retain(|one| !one.is(db, key));
        }
        is_whole
    }

    /// The key that has been unfinished for the longest time.
    pub(in crate::store) fn first_unfinished(&self) -> Option<Unfinished> {
        self.unfinished.lock().first().cloned()
    }

    /// Hands over a part of an unfinished key, unless a writer has finished it meanwhile. The caller has locked its slot.
    pub(in crate::store) fn hand_over_part(
        &self,
        keyspace: &Keyspace,
        guard: &Guard,
        key: &Unfinished,
        part: Part,
    ) {
        let cut = self.at_cut(keyspace, guard, key.slot, Pending::NONE);
        self.continue_key(&cut, key.db, &key.key, part);
    }

    /// Brings the next buckets of a slot into memory, if the pool is paged. The slot need not be locked.
    pub(in crate::store) fn fetch(&self, keyspace: &Keyspace, slot: u16, buckets: usize) {
        let at = self.progress[usize::from(slot)].load(Relaxed);
        if at != DONE && keyspace.is_paging() {
            let array = self.arrays[(at >> POSITION_BITS) as usize];
            keyspace.fetch_buckets(array, slot, at & ((1 << POSITION_BITS) - 1), buckets);
        }
    }

    /// Hands over the next bucket of a slot, and of each large key in it the first piece. The caller has locked the slot.
    pub(in crate::store) fn advance(
        &self,
        keyspace: &Keyspace,
        guard: &Guard,
        slot: u16,
        pending: Pending,
    ) -> Advanced {
        let mut advanced = Advanced::default();
        let progress = &self.progress[usize::from(slot)];
        let at = progress.load(Relaxed);
        if at == DONE {
            return advanced;
        }
        let _passing = Passing::begin();
        let (db, position) = ((at >> POSITION_BITS) as u8, at & ((1 << POSITION_BITS) - 1));
        let reader = Reader {
            pending,
            ..keyspace.reader(guard)
        };
        let mut next = None;
        let array = self.arrays[usize::from(db)];
        if array != 0 {
            let table = NodeRef::from_raw(reader.load(root::slot_at(array, slot)));
            if position == 0 && usize::from(slot) + 1 < SLOTS && !keyspace.is_paging() {
                let later = reader.load(root::slot_at(array, slot + 1));
                walk::prefetch_start(&reader, NodeRef::from_raw(later));
            }
            // All blobs are prefetched before the first one is read.
            let mut records = SmallVec::<Record, 64>::new();
            next = walk::scan(&reader, table, position, &mut |record| records.push(record));
            if let Some(next) = next.filter(|_| !keyspace.is_paging()) {
                // The blobs of the next bucket arrive while those of this one are encoded.
                walk::scan(&reader, table, next, &mut |_| ());
            }
            let (mut entries, mut large) = (Vec::with_capacity(records.len()), Vec::new());
            let shard = self.saved(slot).lock();
            let saved = shard.get(&(slot, db));
            // After a table has shrunk, the scan shows keys again that the walk has passed.
            let may_repeat = walk::may_repeat(&reader, table, position);
            for &record in &records {
                let blob = Blob::read(&reader, record.blob());
                let key = blob.key(&reader);
                let is_passed = may_repeat && keyspace.hasher().hash(key).position() < position;
                if !is_passed && saved.is_none_or(|saved| !saved.contains(key)) {
                    let entry = entry_of(&reader, record, &blob);
                    match entry.may_be_large() {
                        true => large.push(key),
                        false => entries.push(entry),
                    }
                }
            }
            // The sink may wait.
            drop(shard);
            let cut = self.at_cut(keyspace, guard, slot, pending);
            self.sink.take_keys(&cut, db, &entries);
            for key in large {
                self.begin_key(&cut, db, key);
                advanced.had_large = true;
            }
        }
        let later = || (db + 1..DATABASES_MAX as u8).find(|db| self.arrays[usize::from(*db)] != 0);
        let next = match next {
            Some(next) => Some(u64::from(db) << POSITION_BITS | next),
            None => later().map(|db| u64::from(db) << POSITION_BITS),
        };
        progress.store(next.unwrap_or(DONE), Relaxed);
        advanced.is_more = next.is_some();
        if !advanced.is_more {
            self.forget_names(slot);
        }
        advanced
    }

    /// Releases the names of a slot's saved keys: the walk has finished it.
    fn forget_names(&self, slot: u16) {
        let mut saved = self.saved(slot).lock();
        for (db, _) in (0..).zip(&self.arrays).filter(|(_, array)| **array != 0) {
            if let Some(names) = saved.remove(&(slot, db)) {
                let bytes: u64 = names.iter().map(|name| name_bytes(name)).sum();
                self.saved_bytes.fetch_sub(bytes, Relaxed);
            }
        }
    }

    /// The database that had this root array at the cut.
    fn database_of(&self, array: u64) -> Option<u8> {
        let db = self.arrays.iter().position(|known| *known == array)?;
        Some(db as u8)
    }

    /// Notes that a writer is about to change a key. Returns whether the sink has been given nothing of it yet.
    fn is_news(&self, slot: u16, db: u8, hash: Hash, key: &[u8]) -> bool {
        let at = u64::from(db) << POSITION_BITS | hash.position();
        if at < self.progress[usize::from(slot)].load(Relaxed) {
            return false;
        }
        let mut saved = self.saved(slot).lock();
        let is_new = saved.entry((slot, db)).or_default().insert(key.into());
        if is_new {
            self.saved_bytes.fetch_add(name_bytes(key), Relaxed);
        }
        is_new
    }
}

impl Keyspace {
    /// Hands a key that is about to change to every snapshot that does not have it yet. The caller has locked its
    /// slot, and has looked it up in the table of `array`.
    #[cold]
    pub(in crate::store) fn save_for_snapshot(
        &self,
        guard: &Guard,
        slot: u16,
        array: u64,
        key: (&[u8], Hash),
        pending: Pending,
        entry: Option<&KeyInfo<'_>>,
    ) {
        let (key, hash) = key;
        for run in &self.runs() {
            let Some(db) = run.database_of(array) else {
                continue;
            };
            let cut = run.at_cut(self, guard, slot, pending);
            if !run.is_news(slot, db, hash, key) {
                if entry.is_some_and(KeyInfo::may_be_large) {
                    run.continue_key(&cut, db, key, Part::Rest);
                }
                continue;
            }
            if let Some(entry) = entry {
                run.sink.take_keys(&cut, db, slice::from_ref(entry));
            }
            // Otherwise the names of all keys that change before the walk comes by would pile up. But it takes time that the client
            // waits for.
            let names_bytes_max = &self.settings().snapshot_names_bytes_max;
            if run.saved_bytes.load(Relaxed) > names_bytes_max.load(Relaxed) {
                run.advance(self, guard, slot, pending);
            }
        }
    }

    /// Hands a piece of a key that may be large to every snapshot that lacks some of it. Returns whether all have the
    /// whole key now. The caller has locked its slot, and has found it in the table of `array`.
    pub(in crate::store) fn save_piece_for_snapshot(
        &self,
        guard: &Guard,
        slot: u16,
        array: u64,
        (key, hash): (&[u8], Hash),
        pending: Pending,
    ) -> bool {
        let mut is_saved = true;
        for run in &self.runs() {
            let Some(db) = run.database_of(array) else {
                continue;
            };
            let cut = run.at_cut(self, guard, slot, pending);
            is_saved &= match run.is_news(slot, db, hash, key) {
                true => run.begin_key(&cut, db, key),
                false => run.continue_key(&cut, db, key, Part::Piece),
            };
        }
        is_saved
    }

    /// Hands over what is left of a slot that is about to be emptied.
    pub(in crate::store) fn save_slot_for_snapshot(&self, guard: &Guard, slot: u16) {
        if !self.snapshot_is_on() {
            return;
        }
        for run in &self.runs() {
            while run.advance(self, guard, slot, Pending::NONE).is_more {}
            let unfinished = run.unfinished.lock().clone();
            for key in unfinished.iter().filter(|key| key.slot == slot) {
                run.hand_over_part(self, guard, key, Part::Rest);
            }
        }
    }

    /// The runs in progress. Their lock is not held while a sink is called, as sinks may wait.
    fn runs(&self) -> SmallVec<Arc<SnapshotRun>, 2> {
        self.snapshots().read().iter().cloned().collect()
    }

    /// Whether a snapshot still reads this root array.
    pub(in crate::store) fn is_in_snapshot(&self, array: u64) -> bool {
        self.snapshot_is_on() && self.snapshots().read().iter().any(|run| run.has(array))
    }
}
