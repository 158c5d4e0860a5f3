//! The room that the pool has left, and its reserve for work that frees room.

use super::{Guard, Keyspace, Worker};
use crate::pmem::{Headroom, Lack, Pool};
use crate::store::DATABASES_MAX;
use crate::store::root::ARRAY_BYTES;
use std::sync::atomic::Ordering::Relaxed;

impl Keyspace {
    /// [`Usage::used`](super::Usage::used) alone, which takes no lock.
    #[inline]
    pub fn used_bytes(&self) -> u64 {
        self.pool.allocated_bytes()
    }

    /// The bytes that count towards eviction: [`Keyspace::used_bytes`] minus [`Keyspace::uncounted_bytes`].
    #[inline]
    pub fn counted_bytes(&self) -> u64 {
        self.used_bytes().saturating_sub(self.uncounted_bytes())
    }

    /// The used bytes that do not count towards eviction. They are a part of the replication backlog ([`Keyspace::uncounted_ring_bytes`]),
    /// and the root arrays of all databases except one. Eviction cannot free a root array. So if the arrays counted, those of many
    /// databases could fill a small cache permanently.
    #[inline]
    pub fn uncounted_bytes(&self) -> u64 {
        self.uncounted_ring_bytes() + self.further_array_bytes.load(Relaxed)
    }

    /// The part of the log ring that is overhead of the process, and displaces no key: all of a ring of the default size.
    #[inline]
    pub fn uncounted_ring_bytes(&self) -> u64 {
        self.pool.ring_block_bytes().min(20 << 20)
    }

    /// Bytes of the pages in use, and of the free pages that were not given back to the system.
    pub fn stored_bytes(&self) -> u64 {
        self.pool.stored_bytes()
    }

    /// The room that is left for blocks of any size. Takes no lock.
    #[inline]
    pub fn headroom(&self) -> Headroom {
        self.pool.headroom()
    }

    /// Returns how much room is left below the [soft limit](Keyspace::set_soft_ceiling) for the pool's size.
    #[inline]
    pub fn soft_headroom(&self) -> Headroom {
        self.pool.soft_headroom()
    }

    /// Sets a soft limit for the total size of the pool's pages; 0 removes the limit. Near the limit, the pool fills all gaps in its pages
    /// and keeps few free pages, but no write fails. If the pool is already larger than `bytes`, its current size becomes the limit. So
    /// call this function again as the pool shrinks.
    pub fn set_soft_ceiling(&self, bytes: u64) {
        self.pool.set_soft_ceiling(bytes);
    }

    /// Why the last change that found no room did not.
    pub fn lack(&self) -> Lack {
        self.pool.lack()
    }

    /// Bytes that were freed and can be used again as soon as all threads have left their present batch.
    pub fn deferred_bytes(&self) -> u64 {
        self.pool.deferred_bytes()
    }

    /// Looks how much room the disk has. From the first call on, the pool keeps a reserve with which it can be emptied
    /// when it is full; see [`View::use_reserve`](crate::store::View::use_reserve). Call it again from time to time:
    /// the disk has other users, and each database in use needs its share of the reserve.
    pub fn survey(&self) {
        // The pin ends here, as the file system may be slow to answer.
        let arrays = self.count_arrays(&self.pin());
        self.pool.survey(arrays);
    }

    /// Counts the databases that have a root array, and records the size of those arrays.
    pub(super) fn count_arrays(&self, guard: &Guard) -> u32 {
        let reader = self.reader(guard);
        let arrays = (0..DATABASES_MAX as u8).filter_map(|db| self.array(&reader, db));
        let arrays = arrays.count() as u32;
        let bytes = u64::from(arrays.saturating_sub(1)) * Pool::size_class(ARRAY_BYTES) as u64;
        // Keep the maximum. A database never loses its root array, so a lower value can only come from a count that is out of date.
        self.further_array_bytes.fetch_max(bytes, Relaxed);
        arrays
    }

    /// Has new blocks placed close together, so that they change few pages of the file. For that the pool takes new pages instead of
    /// filling small gaps, as long as its pages have less than `bytes_max`. With 0, as at first, it fills the gaps.
    pub fn place_together(&self, bytes_max: u64) {
        self.pool.place_together(bytes_max);
    }

    /// Bytes of the pages that were taken for that since the last defragmentation, or since it was last turned off.
    pub fn spare_bytes(&self) -> u64 {
        self.pool.spare_bytes()
    }

    /// Bytes of all blocks that were freed since the pool was opened, and can be used again.
    pub fn released_bytes(&self) -> u64 {
        self.pool.released_bytes()
    }

    /// Has new slabs keep their bitmaps in pages that hold nothing else, so that freeing blocks changes few pages of the file.
    pub fn keep_bitmaps_apart(&self) {
        self.pool.keep_bitmaps_apart();
    }

    /// Sets aside what is missing of the reserve. Otherwise the next change that needs pages does.
    pub fn fill_reserve(&self) {
        self.pool.fill_reserve();
    }

    /// Makes what `worker` has freed usable as soon as possible, and with it what waits for no thread any more.
    pub fn release_freed(&self, worker: &mut Worker) {
        /// Each round releases up to eight batches of blocks.
        const ROUNDS_MAX: usize = 32;
        worker.lane.release_freed(&self.pin());
        for _ in 0..ROUNDS_MAX {
            if self.deferred_bytes() == 0 {
                break;
            }
            self.pin().flush();
        }
    }
}
