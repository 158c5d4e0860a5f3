//! Empties one slab, without a walk through the keyspace.
//!
//! No block says what refers to it. But an entry has its key, so it can be looked up: each block is read as if it were
//! an entry, and it is one if the table of that key's slot refers to it. The nodes that root words name are found in
//! the root arrays. That covers most of a cache: strings, and all collections that are packed.
//!
//! A slab with any other block, such as a member of a large hash, is left as it is. Only the walk can empty it.

use std::time::Duration;

use crate::pmem::{Offset, SparseSlab, Sparsest};
use crate::store::blocks::{Blob, Reader};
use crate::store::change::FoundEntry;
use crate::store::dash::Words;
use crate::store::dash::layout::NodeRef;
use crate::store::keyspace::{Guard, Keyspace, Worker};
use crate::store::locks::Access;
use crate::store::mover::EntryPlace;
use crate::store::{DATABASES_MAX, SLOTS, key_slot, root};

/// How long to wait for a slot: the caller may be a thread that serves clients.
const SLOT_WAIT_MAX: Duration = Duration::from_millis(1);

/// Blocks that can be read as a blob: its lengths may be in the second word.
const BLOB_BYTES_MIN: u64 = 16;

/// What has come of an attempt to empty a slab.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Emptied {
    /// Its pages are free after the grace period.
    One,
    /// Not this one; the next attempt tries another.
    NotThis,
    /// There are slabs worth emptying, but it takes a [walk](Keyspace::defrag_step).
    LeftToWalk,
    /// No slab is worth emptying.
    Nothing,
}

/// A block, and the table that refers to it.
struct Owned {
    at: u64,
    db: u8,
    slot: u16,
    /// The block is the table's own node, not an entry.
    is_node: bool,
}

impl Keyspace {
    /// Moves the blocks of one sparsely used slab to the free blocks of others. Call it without any slot locked.
    pub fn empty_slab(&self, worker: &mut Worker) -> Emptied {
        let guard = self.pin();
        let slab = match self.pool().drain_one(&guard) {
            Sparsest::Found(slab) => slab,
            Sparsest::LeftToWalk => return Emptied::LeftToWalk,
            Sparsest::None => return Emptied::Nothing,
        };
        let is_emptied = self
            .owners(&self.reader(&guard), &slab)
            .is_some_and(|blocks| {
                let mut blocks = blocks.iter();
                blocks.all(|block| self.move_owned(worker, &guard, block))
            });
        let is_left = self.pool().drained(&slab, is_emptied);
        worker.lane.release_freed(&guard);
        match is_emptied {
            true => Emptied::One,
            false if is_left => Emptied::LeftToWalk,
            false => Emptied::NotThis,
        }
    }

    /// What refers to the blocks of a slab; `None` if that is not found for all. Reads without locks.
    fn owners(&self, reader: &Reader<'_>, slab: &SparseSlab) -> Option<Vec<Owned>> {
        let arrays: Vec<(u8, u64)> = (0..DATABASES_MAX as u8)
            .filter_map(|db| Some((db, self.array(reader, db)?)))
            .collect();
        let mut owned = nodes_in(reader, &arrays, slab);
        let nodes = owned.len();
        let mut key = Vec::new();
        for block in &slab.blocks {
            let at = block.raw();
            if owned[..nodes]
                .binary_search_by_key(&at, |node| node.at)
                .is_ok()
            {
                continue;
            }
            let has_key = read_key(reader, at, slab.block_bytes, &mut key);
            match has_key
                .then(|| entry_at(reader, &arrays, at, &key))
                .flatten()
            {
                Some(entry) => owned.push(entry),
                None if self.pool().is_allocated(*block) => return None,
                // It has just been freed.
                None => {}
            }
        }
        Some(owned)
    }

    /// Moves a block, unless it has been freed meanwhile. Returns whether it is gone.
    fn move_owned(&self, worker: &mut Worker, guard: &Guard, block: &Owned) -> bool {
        let Owned { at, db, slot, .. } = *block;
        let slots = [slot];
        let Some(mut view) = self.try_view(worker, guard, Access::Slots(&slots), 0, SLOT_WAIT_MAX)
        else {
            return false;
        };
        let reader = view.reader();
        let Some(array) = self.array(&reader, db) else {
            return false;
        };
        let slot_at = root::slot_at(array, slot);
        view.use_reserve(true);
        let moved = if block.is_node {
            let is_there = NodeRef::from_raw(reader.load(slot_at)).at() == at;
            is_there.then(|| view.change(|change| change.move_root(slot_at)))
        } else {
            let key = Blob::read(&reader, at).key(&reader);
            let here = FoundEntry::find(&reader, slot_at, reader.hasher.hash(key), key);
            let record = here.map(|here| here.found.record);
            let entry = EntryPlace { db, slot, slot_at };
            let record = record.filter(|record| record.blob() == at);
            record.map(|record| view.change(|change| change.move_entry(&entry, record, false)))
        };
        view.commit();
        moved.map_or_else(
            || !self.pool().is_allocated(Offset::from_raw(at)),
            |moved| moved.is_ok(),
        )
    }
}

/// The blocks of a slab that root words name, in ascending order.
fn nodes_in(reader: &Reader<'_>, arrays: &[(u8, u64)], slab: &SparseSlab) -> Vec<Owned> {
    let mut nodes = Vec::new();
    // The size of every node and directory is a power of two.
    let (true, Some(first), Some(last)) = (
        slab.block_bytes.is_power_of_two(),
        slab.blocks.first(),
        slab.blocks.last(),
    ) else {
        return nodes;
    };
    for &(db, array) in arrays {
        for slot in 0..SLOTS as u16 {
            let at = NodeRef::from_raw(reader.load(root::slot_at(array, slot))).at();
            if (first.raw()..=last.raw()).contains(&at) {
                nodes.push(Owned {
                    at,
                    db,
                    slot,
                    is_node: true,
                });
            }
        }
    }
    nodes.sort_unstable_by_key(|node| node.at);
    nodes
}

/// Copies what would be the key if the block were a blob. Returns `false` if it cannot be one. The block may be
/// anything, and may be changing: it is read word by word, and never beyond its end.
fn read_key(reader: &Reader<'_>, at: u64, block_bytes: u64, key: &mut Vec<u8>) -> bool {
    if block_bytes < BLOB_BYTES_MIN {
        return false;
    }
    let blob = Blob::read(reader, at);
    if blob.len() > block_bytes {
        return false;
    }
    let (key_at, len) = blob.key_place();
    key.resize(len, 0);
    reader.pool.load_bytes(Offset::from_raw(key_at), key);
    true
}

/// The table in which `key` has the entry at `at`.
fn entry_at(reader: &Reader<'_>, arrays: &[(u8, u64)], at: u64, key: &[u8]) -> Option<Owned> {
    let (slot, hash) = (key_slot(key), reader.hasher.hash(key));
    arrays.iter().find_map(|&(db, array)| {
        let here = FoundEntry::find(reader, root::slot_at(array, slot), hash, key)?;
        (here.found.record.blob() == at).then_some(Owned {
            at,
            db,
            slot,
            is_node: false,
        })
    })
}
