//! The room that the pool has left, and its reserve for work that frees room.

use super::{Keyspace, Worker};
use crate::pmem::{Headroom, Lack};
use crate::store::DATABASES_MAX;

impl Keyspace {
    /// [`Usage::used`](super::Usage::used) alone, which takes no lock.
    #[inline]
    pub fn used_bytes(&self) -> u64 {
        self.pool.allocated_bytes()
    }

    /// The room that is left for blocks of any size. Takes no lock.
    #[inline]
    pub fn headroom(&self) -> Headroom {
        self.pool.headroom()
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
        let guard = self.pin();
        let reader = self.reader(&guard);
        let arrays = (0..DATABASES_MAX as u8).filter_map(|db| self.array(&reader, db));
        let arrays = arrays.count() as u32;
        // The file system may be slow to answer.
        drop(guard);
        self.pool.survey(arrays);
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
