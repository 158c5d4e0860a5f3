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
use crate::store::dash::layout::NodeRef;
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
    saved: [Mutex<Saved>; SHARDS],
    /// The memory that the names of saved keys take.
    saved_bytes: AtomicU64,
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
            saved: std::array::from_fn(|_| Mutex::default()),
            saved_bytes: AtomicU64::new(0),
        }
    }

    fn saved(&self, slot: u16) -> &Mutex<Saved> {
        &self.saved[usize::from(slot) % SHARDS]
    }

    /// The number of keys that writers have saved before the walk has reached them.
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

    /// Hands keys of one slot to the sink. The caller has locked the slot.
    fn hand_over(
        &self,
        keyspace: &Keyspace,
        guard: &Guard,
        slot: u16,
        pending: Pending,
        db: u8,
        entries: &[KeyInfo<'_>],
    ) {
        let cut = SlotAtCut {
            keyspace,
            guard,
            slot,
            pending,
            arrays: &self.arrays,
        };
        self.sink.take_keys(&cut, db, entries);
    }

    /// Brings the next buckets of a slot into memory, if the pool is paged. The slot need not be locked.
    pub(in crate::store) fn fetch(&self, keyspace: &Keyspace, slot: u16, buckets: usize) {
        let at = self.progress[usize::from(slot)].load(Relaxed);
        if at != DONE && keyspace.is_paging() {
            let array = self.arrays[(at >> POSITION_BITS) as usize];
            keyspace.fetch_buckets(array, slot, at & ((1 << POSITION_BITS) - 1), buckets);
        }
    }

    /// Hands over the next bucket of a slot; whether there is more. The caller has locked the slot.
    pub(in crate::store) fn advance(
        &self,
        keyspace: &Keyspace,
        guard: &Guard,
        slot: u16,
        pending: Pending,
    ) -> bool {
        let progress = &self.progress[usize::from(slot)];
        let at = progress.load(Relaxed);
        if at == DONE {
            return false;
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
            let mut entries = Vec::new();
            let shard = self.saved(slot).lock();
            let saved = shard.get(&(slot, db));
            next = walk::scan(&reader, table, position, &mut |record| {
                let blob = Blob::read(&reader, record.blob());
                let key = blob.key(&reader);
                // After a table has shrunk, the scan shows keys again that the walk has passed.
                let is_passed = keyspace.hasher().hash(key).position() < position;
                if !is_passed && saved.is_none_or(|saved| !saved.contains(key)) {
                    entries.push(entry_of(&reader, record, &blob));
                }
            });
            // The sink may wait.
            drop(shard);
            self.hand_over(keyspace, guard, slot, pending, db, &entries);
        }
        let later = || (db + 1..DATABASES_MAX as u8).find(|db| self.arrays[usize::from(*db)] != 0);
        let next = match next {
            Some(next) => Some(u64::from(db) << POSITION_BITS | next),
            None => later().map(|db| u64::from(db) << POSITION_BITS),
        };
        if let Some(next) = next {
            progress.store(next, Relaxed);
            return true;
        }
        progress.store(DONE, Relaxed);
        self.forget_names(slot);
        false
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

    /// Notes that a writer is about to change a key. Returns the key's database at the cut if the snapshot does not
    /// have the key yet.
    fn is_news(&self, slot: u16, array: u64, hash: Hash, key: &[u8]) -> Option<u8> {
        let db = self.arrays.iter().position(|known| *known == array)? as u8;
        let at = u64::from(db) << POSITION_BITS | hash.position();
        if at < self.progress[usize::from(slot)].load(Relaxed) {
            return None;
        }
        let mut saved = self.saved(slot).lock();
        let is_new = saved.entry((slot, db)).or_default().insert(key.into());
        if is_new {
            self.saved_bytes.fetch_add(name_bytes(key), Relaxed);
        }
        is_new.then_some(db)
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
            let Some(db) = run.is_news(slot, array, hash, key) else {
                continue;
            };
            if let Some(entry) = entry {
                run.hand_over(self, guard, slot, pending, db, slice::from_ref(entry));
            }
            // Otherwise the names of all keys that change before the walk comes by would pile up. But it takes time that the client
            // waits for.
            let names_bytes_max = &self.settings().snapshot_names_bytes_max;
            if run.saved_bytes.load(Relaxed) > names_bytes_max.load(Relaxed) {
                run.advance(self, guard, slot, pending);
            }
        }
    }

    /// Hands over what is left of a slot that is about to be emptied.
    pub(in crate::store) fn save_slot_for_snapshot(&self, guard: &Guard, slot: u16) {
        if !self.snapshot_is_on() {
            return;
        }
        for run in &self.runs() {
            while run.advance(self, guard, slot, Pending::NONE) {}
        }
    }

    /// The runs in progress. Their lock is not held while a sink is called, as sinks may wait.
    fn runs(&self) -> SmallVec<[Arc<SnapshotRun>; 2]> {
        self.snapshots().read().iter().cloned().collect()
    }

    /// Whether a snapshot still reads this root array.
    pub(in crate::store) fn is_in_snapshot(&self, array: u64) -> bool {
        self.snapshot_is_on() && self.snapshots().read().iter().any(|run| run.has(array))
    }
}
