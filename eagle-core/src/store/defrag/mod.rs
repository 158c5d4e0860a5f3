//! Active defragmentation: moves blocks out of sparsely used slabs, so that the slabs can be given back.
//!
//! The allocator chooses the slabs ([`Pool::drain_sparse`](crate::pmem::Pool::drain_sparse)) and allocates nothing in
//! them until they are empty. The walk then goes through all slots, a bucket of keys in one transaction, and moves
//!
//! - the blob of an entry, and the header of a large value: copied to fresh blocks, the record stored (one publish),
//!   the old blocks freed;
//! - nodes, segments and directories of a slot's table: copied, the word that names them stored, the old ones freed;
//! - what is inside a large value: see [`inside`].
//!
//! This is what a write of the same key does, except that the value stays the same. So it is crash-atomic like a
//! write, lock-free readers keep the old block until they unpin, and snapshots see no change. There is no event, no
//! dirty count and no notice to watchers.
//!
//! A large value may have millions of blocks, so it is not moved together with its bucket. The walk notes its key and
//! returns to it afterwards, one piece per transaction, looking up the key and the position each time. If commands
//! change the value meanwhile, the walk at worst misses a block or visits one twice.
//!
//! The walk frees most slabs only near its end. Where pages are needed at once, [`one_slab`] empties a single one.
//!
//! Not moved: the trash, which is freed anyway; the catalogue; search indexes; the names of consumers with very many pendings; and
//! runs of pages (blocks larger than 32 KiB), which leave no gaps.

mod inside;
mod one_slab;

use super::blocks::Blob;
use super::keyspace::{Keyspace, Worker};
use super::locks::Access;
use super::mover::{Choice, EntryPlace, Moved, Mover};
use super::{DATABASES_MAX, SLOTS, field_index, root};
use inside::Inside;
pub use one_slab::Emptied;

/// Where a defragmentation continues.
#[derive(Clone, Debug, Default)]
pub struct DefragCursor {
    db: u8,
    slot: u16,
    position: u64,
    /// Large values that the walk has passed in this slot. They are moved before it continues, the last one first.
    insides: Vec<Inside>,
    choice: Choice,
}

impl DefragCursor {
    /// The start of a walk that moves everything, wanted or not.
    #[cfg(test)]
    pub(super) fn of_everything() -> DefragCursor {
        DefragCursor {
            choice: Choice::All,
            ..DefragCursor::default()
        }
    }
}

impl Keyspace {
    /// Has the allocator choose slabs to empty; whether there are any worth it.
    pub fn begin_defrag(&self) -> bool {
        self.pool().drain_sparse() > 0
    }

    /// Like [`Keyspace::begin_defrag`], and returns the bytes of these slabs.
    pub fn begin_defrag_bytes(&self) -> u64 {
        self.pool().drain_sparse_bytes()
    }

    /// About which part of the keys a walk has passed, from 0 to 1.
    pub fn defrag_progress(&self, cursor: &DefragCursor) -> f64 {
        let keys_below = |end: u8| (0..end).map(|db| self.len(db)).sum::<u64>() as f64;
        let here = self.len(cursor.db) as f64 * f64::from(cursor.slot) / SLOTS as f64;
        ((keys_below(cursor.db) + here) / keys_below(DATABASES_MAX as u8).max(1.0)).min(1.0)
    }

    /// Ends the defragmentation, finished or not.
    pub fn end_defrag(&self) {
        self.pool().stop_draining();
    }

    /// Looks at about `blocks_max` blocks and moves those in the slabs to be emptied. Returns what was done, and
    /// where to continue; `None` at the end.
    pub fn defrag_step(
        &self,
        worker: &mut Worker,
        mut cursor: DefragCursor,
        blocks_max: u64,
    ) -> (Moved, Option<DefragCursor>) {
        /// Slots without keys that one step passes.
        const SLOTS_MAX: usize = 4096;
        let mut moved = Moved::default();
        for _ in 0..SLOTS_MAX {
            if !cursor.insides.is_empty() {
                self.defrag_inside(worker, &mut cursor, &mut moved);
            } else if self.len(cursor.db) > 0 && self.slot_len(cursor.db, cursor.slot) > 0 {
                self.defrag_bucket(worker, &mut cursor, &mut moved);
            } else {
                cursor.position = 0;
            }
            if cursor.position == 0 && cursor.insides.is_empty() {
                let is_last = self.len(cursor.db) == 0 || usize::from(cursor.slot) == SLOTS - 1;
                cursor.slot = if is_last { 0 } else { cursor.slot + 1 };
                cursor.db += u8::from(is_last);
                if usize::from(cursor.db) == DATABASES_MAX {
                    return (moved, None);
                }
            }
            if moved.hits + moved.misses >= blocks_max {
                break;
            }
        }
        (moved, Some(cursor))
    }

    /// Moves what belongs to one bucket of a slot, and advances the cursor: to position zero if it was the last
    /// bucket.
    fn defrag_bucket(&self, worker: &mut Worker, cursor: &mut DefragCursor, moved: &mut Moved) {
        let (db, slot, position) = (cursor.db, cursor.slot, cursor.position);
        cursor.position = 0;
        let (guard, slots) = (self.pin(), [slot]);
        let mut view = self.view(worker, &guard, Access::Slots(&slots), 0);
        let Some(array) = self.array(&view.reader(), db) else {
            return;
        };
        view.use_reserve(true);
        let slot_at = root::slot_at(array, slot);
        let mut mover = Mover {
            moved,
            choice: cursor.choice,
        };
        if position == 0 && field_index::index_of(&view.reader(), array).is_some() {
            cursor.insides.push(Inside::of_index());
        }
        let (records, next) = mover.table_step(&mut view, slot_at, position);
        for record in records {
            let reader = view.reader();
            let blob = Blob::read(&reader, record.blob());
            let entry = EntryPlace { db, slot, slot_at };
            if !blob.is_apart() {
                let is_moved = mover.look(&mut view, record.blob(), |change| {
                    change.move_entry(&entry, record, false)
                });
                mover.count_key(is_moved);
                continue;
            }
            let pool = self.pool();
            let header = mover.wants(pool, blob.value_word(&reader));
            let is_wanted = header || mover.wants(pool, record.blob());
            let is_moved = is_wanted
                && view
                    .change(|change| change.move_entry(&entry, record, header))
                    .is_ok();
            mover.count(is_moved);
            let key = blob.key(&reader).into();
            cursor
                .insides
                .push(Inside::of(key, blob.value_type(&reader), is_moved));
        }
        view.commit();
        cursor.position = next.unwrap_or_default();
    }

    /// Moves a piece of the last large value that the walk has passed.
    fn defrag_inside(&self, worker: &mut Worker, cursor: &mut DefragCursor, moved: &mut Moved) {
        let Some(mut inside) = cursor.insides.pop() else {
            return;
        };
        let (guard, slots) = (self.pin(), [cursor.slot]);
        let mut view = self.view(worker, &guard, Access::Slots(&slots), 0);
        view.use_reserve(true);
        let mut mover = Mover {
            moved,
            choice: cursor.choice,
        };
        let has_more = inside.step(&mut view, &mut mover, cursor.db, cursor.slot);
        view.commit();
        if has_more {
            cursor.insides.push(inside);
        } else if let Some(is_hit) = inside.key_is_hit() {
            mover.count_key(is_hit);
        }
    }
}
