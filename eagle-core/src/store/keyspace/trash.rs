//! The locks of the trash lists, and the count of flushed keys that are still to be freed.

use parking_lot::MutexGuard;
use std::sync::atomic::Ordering::{Acquire, Relaxed};

use super::{Keyspace, Worker};
use crate::pmem::Offset;
use crate::store::root::{self, TRASH_LISTS};

impl Keyspace {
    /// Whether any large removal is still to be freed.
    pub fn has_trash(&self) -> bool {
        let first = Offset::from_raw(root::trash_at(self.root(), 0));
        let heads = self.pool().words(first, TRASH_LISTS);
        heads.iter().any(|head| head.load(Acquire) != 0)
    }

    /// Frees the first blocks of the values that `worker` has removed since the last call. Call it with no view open.
    ///
    /// A worker that replaces large values again and again then gets the same memory back, which is still in the cache. Otherwise
    /// the pool would grow by all that it writes until a background thread comes by.
    #[inline]
    pub fn reap_own(&self, worker: &mut Worker) {
        /// Some tens of microseconds.
        const BLOCKS_MAX: usize = 512;
        let has_new = &self.has_new_trash[worker.trash_list];
        // In a paged pool, the worker could have to wait for the disk.
        if has_new.load(Relaxed) && has_new.swap(false, Relaxed) && !self.is_paging() {
            // Ignore damage that is found while a deleted value is freed, because it must not fail the client's request. The pool reports
            // the damage separately.
            let _ = crate::pmem::try_undamaged(|| self.reap(worker, BLOCKS_MAX));
        }
    }

    /// Notes that databases with so many keys were flushed.
    pub fn note_flushed(&self, keys: u64) {
        self.flushed_keys.fetch_add(keys, Relaxed);
    }

    /// Notes that so many keys of flushed databases were freed.
    pub(in crate::store) fn note_reaped(&self, keys: u64) {
        let less = |left: u64| (keys > 0).then(|| left.saturating_sub(keys));
        let _ = self.flushed_keys.try_update(Relaxed, Relaxed, less);
    }

    /// Keys of flushed databases that are still to be freed.
    pub fn flushed_keys(&self) -> u64 {
        match self.has_trash() {
            true => self.flushed_keys.load(Relaxed),
            false => 0,
        }
    }

    pub(in crate::store) fn lock_trash(&self, list: usize) -> MutexGuard<'_, ()> {
        let lock = self.trash[list].lock();
        self.is_reaped[list].store(false, Relaxed);
        self.has_new_trash[list].store(true, Relaxed);
        lock
    }

    /// Locks a worker's list, or else any free one: another worker with the same list may be in a long script.
    pub(in crate::store) fn lock_any_trash(&self, own: usize) -> (usize, MutexGuard<'_, ()>) {
        for list in (own..own + TRASH_LISTS).map(|list| list % TRASH_LISTS) {
            if let Some(lock) = self.trash[list].try_lock() {
                self.is_reaped[list].store(false, Relaxed);
                self.has_new_trash[own].store(true, Relaxed);
                return (list, lock);
            }
        }
        (own, self.lock_trash(own))
    }

    /// Locks a list for a reaper. If it is locked already: whether by another reaper.
    pub(in crate::store) fn try_lock_trash(&self, list: usize) -> Result<MutexGuard<'_, ()>, bool> {
        let is_reaped = &self.is_reaped[list];
        let lock = self.trash[list].try_lock();
        let lock = lock.ok_or_else(|| is_reaped.load(Relaxed))?;
        is_reaped.store(true, Relaxed);
        Ok(lock)
    }
}
