//! The parts of search indexes: immutable byte strings that belong to no key. The store does not look into them.
//!
//! The parts form a doubly linked list. Each is added or freed by a transaction of its own. A part is freed only when no
//! [`IndexPart`] refers to it, so a query reads it without a pin, for as long as the query takes.

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard, RwLock, RwLockWriteGuard};
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;

use super::{Keyspace, Worker};
use crate::pmem::{LastingBytes, Offset, OutOfSpace, Pool};
use crate::store::root;

// The words of a part's header. The first has the next older part.
/// The offset of the word that refers to this part.
const REFERRER_AT: u64 = 8;
const SERIAL_AT: u64 = 16;
const TAG_AT: u64 = 24;
const LENGTH_AT: u64 = 32;
const HEADER_BYTES: u64 = 64;

/// A part in the pool.
#[derive(Clone, Debug)]
pub struct IndexPart(Arc<Part>);

#[derive(Debug)]
struct Part {
    at: Offset,
    serial: u64,
    tag: u64,
    bytes: LastingBytes,
}

impl IndexPart {
    /// A number above those of all parts that the pool had when this one was stored.
    pub fn serial(&self) -> u64 {
        self.0.serial
    }

    /// The tag with which the part was stored.
    pub fn tag(&self) -> u64 {
        self.0.tag
    }

    /// Returns true if the bytes of this index part do not match the pool's checksums. In that case, the part must not be used.
    pub fn is_damaged(&self) -> bool {
        self.0.bytes.is_spoiled()
    }
}

impl AsRef<[u8]> for IndexPart {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes.get()
    }
}

#[derive(Default)]
pub(super) struct Parts {
    /// All parts, the oldest first, once the list has been read. Its lock covers the links.
    list: Mutex<Option<Vec<IndexPart>>>,
    /// Shared by the transactions on parts, so that the checker can wait for them.
    changing: RwLock<()>,
}

impl Keyspace {
    fn part_at(&self, at: Offset) -> IndexPart {
        let word = |offset| self.pool.load_u64(at.plus(offset), Acquire);
        let len = word(LENGTH_AT) as usize;
        let block = Pool::size_class(HEADER_BYTES as usize + len.min(Pool::BLOCK_BYTES_MAX));
        let room = block as u64 - HEADER_BYTES;
        IndexPart(Arc::new(Part {
            at,
            serial: word(SERIAL_AT),
            tag: word(TAG_AT),
            bytes: self.pool.lasting_bytes(at.plus(HEADER_BYTES), len, room),
        }))
    }

    /// The offset and the used bytes of each part's block, the newest first. Ends early at a broken link.
    pub(in crate::store) fn part_blocks(&self) -> impl Iterator<Item = (u64, u64)> {
        let word = |at| self.pool.load_u64(Offset::from_raw(at), Acquire);
        let mut referrer = root::parts_at(self.root());
        std::iter::from_fn(move || {
            let at = word(referrer);
            let is_linked = at != 0 && word(at + REFERRER_AT) == referrer;
            referrer = at;
            is_linked.then(|| (at, HEADER_BYTES + word(at + LENGTH_AT)))
        })
    }

    fn lock_parts(&self) -> MappedMutexGuard<'_, Vec<IndexPart>> {
        MutexGuard::map(self.parts.list.lock(), |list| {
            list.get_or_insert_with(|| {
                let blocks = self.part_blocks().map(|(at, _)| Offset::from_raw(at));
                let mut parts: Vec<_> = blocks.map(|at| self.part_at(at)).collect();
                parts.reverse();
                parts
            })
        })
    }

    /// Keeps parts from being stored or freed.
    pub(in crate::store) fn freeze_parts(&self) -> RwLockWriteGuard<'_, ()> {
        self.parts.changing.write()
    }

    /// All parts, by ascending serial number.
    pub fn index_parts(&self) -> Vec<IndexPart> {
        self.lock_parts().clone()
    }

    /// Stores a part. Its bytes begin at a multiple of 8.
    pub fn store_index_part(
        &self,
        worker: &mut Worker,
        tag: u64,
        bytes: &[u8],
    ) -> Result<IndexPart, OutOfSpace> {
        let size = HEADER_BYTES as usize + bytes.len();
        if size > Pool::BLOCK_BYTES_MAX {
            return Err(OutOfSpace);
        }
        let (_changing, guard) = (self.parts.changing.read(), self.pin());
        self.raise_layout(&guard, root::VERSION_SEARCH)?;
        // Declared first, so that a failed transaction is undone before the list is unlocked.
        let mut list;
        let mut tx = self.pool.begin(&mut worker.lane, &guard);
        let at = tx.alloc(size)?;
        tx.write_fresh(at.plus(HEADER_BYTES), bytes);
        list = self.lock_parts();
        let first_at = root::parts_at(self.root());
        let newest = list.last().map(|part| &*part.0);
        let (next, serial) = newest.map_or((0, 1), |part| (part.at.raw(), part.serial + 1));
        tx.write_fresh_words(at, &[next, first_at, serial, tag, bytes.len() as u64]);
        if let Some(newest) = newest {
            tx.store_u64(newest.at.plus(REFERRER_AT), at.raw())?;
        }
        tx.publish_u64(Offset::from_raw(first_at), at.raw())?;
        tx.commit();
        let part = self.part_at(at);
        list.push(part.clone());
        Ok(part)
    }

    /// Frees the parts to which no [`IndexPart`] refers.
    pub fn free_index_parts(&self, worker: &mut Worker) {
        let (_changing, guard) = (self.parts.changing.read(), self.pin());
        let mut free = |at: Offset| -> Result<(), OutOfSpace> {
            let next = self.pool.load_u64(at, Acquire);
            let referrer = self.pool.load_u64(at.plus(REFERRER_AT), Acquire);
            let mut tx = self.pool.begin(&mut worker.lane, &guard);
            if next != 0 {
                tx.store_u64(Offset::from_raw(next + REFERRER_AT), referrer)?;
            }
            tx.publish_u64(Offset::from_raw(referrer), next)?;
            tx.free(at)?;
            tx.commit();
            Ok(())
        };
        // Only the list can make another reference to a part that is unshared, and the list is locked.
        self.lock_parts()
            .retain_mut(|part| Arc::get_mut(&mut part.0).is_none_or(|part| free(part.at).is_err()));
        worker.lane.release_freed(&guard);
    }
}
