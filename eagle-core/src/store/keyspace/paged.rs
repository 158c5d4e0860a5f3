//! A keyspace that is larger than its memory: finding out what a command would wait for the disk for, without waiting.
//!
//! The look-up is done as always, but a word that is not in memory reads as zero and is noted. That ends the chain. Once
//! the page is there, the next attempt gets further: with the tables in memory there is one read for a string or a packed
//! collection, and one for each step to a member of a large one.
//!
//! Like prefetching, this decides nothing, so it needs neither lock nor validation. It does not follow trees, which only
//! the holder of a slot's lock may read.

use std::cell::RefCell;

use super::{Guard, Keyspace};
use crate::pmem::{
    Lacking, Offset, Pager, PagingCounts, Passing, Pool, PoolDisk, PoolSeals, Worth,
};
use crate::store::blocks::{Blob, Reader};
use crate::store::dash::hash::Hash;
use crate::store::dash::layout::{NodeRef, Record};
use crate::store::dash::{Words, table, walk};
use crate::store::entry::Encoding;
use crate::store::hashed_key::{HashedKey, HashedKeys};
use crate::store::root;

/// Where the offsets of the first and the last chunk are in the header of a list.
const LIST_ENDS: [u64; 2] = [8, 24];

/// What a command does with a key.
#[derive(Clone, Copy, Debug, Default)]
pub struct Need<'m> {
    /// It reads the value, however long that is.
    pub reads: bool,
    /// It may replace or remove the value.
    pub changes: bool,
    /// The field or member that it names.
    pub member: Option<&'m [u8]>,
}

/// Reads what is in memory, and notes the rest.
#[derive(Clone, Copy)]
struct Probe<'p, 'l> {
    pool: &'p Pool,
    lacking: &'p RefCell<&'l mut Lacking>,
    worth: Worth,
}

impl Words for Probe<'_, '_> {
    #[inline]
    fn load(&self, at: u64) -> u64 {
        let lacking = &mut self.lacking.borrow_mut();
        self.pool.peek(Offset::from_raw(at), self.worth, lacking)
    }

    fn key_is(&self, _: Record, _: &[u8]) -> bool {
        unreachable!("a probe compares no keys")
    }

    fn key_hash(&self, _: Record) -> Hash {
        unreachable!("a probe changes no table")
    }
}

impl Probe<'_, '_> {
    fn has_block(&self, at: u64, need: &Need<'_>) -> bool {
        let (at, lacking) = (Offset::from_raw(at), &mut self.lacking.borrow_mut());
        self.pool.has_block(at, need.reads, need.changes, lacking)
    }

    /// The blob that probably has the key of `hash` in the table at `root_at`, if all the way to it is in memory.
    fn blob(&self, root_at: u64, hash: Hash, need: &Need<'_>) -> Option<u64> {
        let root = NodeRef::from_raw(self.load(root_at));
        let (found, ()) = table::find_by(self, root, hash, |_| Some(()))?;
        Some(found.record.blob()).filter(|at| self.has_block(*at, need))
    }
}

impl Keyspace {
    /// See [`Pool::set_paging`].
    pub fn set_paging(&self, is_wanted: bool) -> bool {
        self.pool.set_paging(is_wanted)
    }

    /// Whether only a part of the pool is kept in memory.
    #[inline]
    pub fn is_paging(&self) -> bool {
        self.pool.is_paging()
    }

    /// What reads and drops pages, if the pool is paged or has been.
    pub fn pager(&self) -> Option<Pager<'_>> {
        self.pool.pager()
    }

    /// The pool's disk.
    #[inline]
    pub fn disk(&self) -> PoolDisk<'_> {
        self.pool.disk()
    }

    /// The pool's checksums.
    #[inline]
    pub fn seals(&self) -> PoolSeals<'_> {
        self.pool.seals()
    }

    /// What paging has done since the pool was opened.
    pub fn paging_counts(&self) -> PagingCounts {
        self.pool.paging_counts()
    }

    /// Adds to `lacking` the next pages that a command needs for `key` and that are not in memory.
    pub fn find_lacking(
        &self,
        guard: &Guard,
        db: u8,
        key: &HashedKey<'_>,
        need: &Need<'_>,
        lacking: &mut Lacking,
    ) {
        self.probe(guard, db, (key.slot(), key.hash()), need, lacking);
    }

    /// The same for the keys of the requests that come next.
    pub fn find_lacking_ahead(
        &self,
        guard: &Guard,
        db: u8,
        keys: &HashedKeys,
        need: &Need<'_>,
        lacking: &mut Lacking,
    ) {
        for key in keys.waiting() {
            self.probe(guard, db, key, need, lacking);
        }
    }

    fn probe(
        &self,
        guard: &Guard,
        db: u8,
        (slot, hash): (u16, Hash),
        need: &Need<'_>,
        lacking: &mut Lacking,
    ) {
        let Some(array) = self.array(&self.reader(guard), db) else {
            return;
        };
        let (pool, lacking) = (&self.pool, &RefCell::new(lacking));
        let of_worth = |worth| Probe {
            pool,
            lacking,
            worth,
        };
        let (tables, data) = (of_worth(Worth::Table), of_worth(Worth::Data));
        let entry = tables.blob(root::slot_at(array, slot), hash, need);
        let Some(entry) = entry.filter(|at| Blob::refers_on(data.load(*at))) else {
            return;
        };
        let reader = self.reader(guard);
        let blob = Blob::read(&reader, entry);
        let header = blob.value_word(&reader);
        if !data.has_block(header, &Need::default()) {
            return;
        }
        match (blob.encoding(), need.member) {
            (Encoding::Hashtable | Encoding::HashtableEx | Encoding::Skiplist, Some(member)) => {
                data.blob(header, self.hasher().hash(member), need);
            }
            (Encoding::Quicklist, _) => {
                for end in LIST_ENDS {
                    data.has_block(data.load(header + end), &Need::default());
                }
            }
            _ => {}
        }
    }

    /// Brings the entries of some buckets of a slot into memory for a walk, from `position` on.
    pub(super) fn fetch_buckets(&self, array: u64, slot: u16, position: u64, buckets: usize) {
        let Some(pager) = self.pager().filter(|_| array != 0) else {
            return;
        };
        let (_passing, guard) = (Passing::begin(), self.pin());
        let reader = Unhinted(self.reader(&guard));
        let table = NodeRef::from_raw(reader.load(root::slot_at(array, slot)));
        let (mut lacking, mut position) = (Lacking::default(), Some(position));
        for _ in 0..buckets {
            let Some(at) = position else {
                break;
            };
            position = walk::scan(&reader, table, at, &mut |record| {
                let blob = Offset::from_raw(record.blob());
                self.pool.has_block(blob, true, false, &mut lacking);
            });
        }
        drop(guard);
        pager.fetch(&lacking);
    }
}

/// A reader that has nothing read ahead.
struct Unhinted<'a>(Reader<'a>);

impl Words for Unhinted<'_> {
    fn load(&self, at: u64) -> u64 {
        self.0.load(at)
    }

    fn key_is(&self, record: Record, key: &[u8]) -> bool {
        self.0.key_is(record, key)
    }

    fn key_hash(&self, record: Record) -> Hash {
        self.0.key_hash(record)
    }
}
