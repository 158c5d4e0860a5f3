//! Keeps search within `maxmemory`: the sizes of its work, and the count of its garbage.
//!
//! *Garbage* is memory of indexes that will be freed without further deletions: deleted documents, parts that a merge has
//! replaced, and a merge's result beside its inputs. It does not count against `maxmemory`. Otherwise eviction would go on
//! until the keys alone have made up for it.

use super::state::State;
use eagle_core::store::Keyspace;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

const MIB: u64 = 1 << 20;

/// The value of `maxmemory`, and the bounds that follow from it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Limit {
    /// 0 sets no limit.
    pub maxmemory: u64,
    /// False on a replica or standby that keeps all data of its source. The sizes of its work are bounded all the same.
    pub bounds_data: bool,
}

impl Limit {
    /// One part in `parts` of `maxmemory`, plus `bytes`.
    fn share(self, parts: u64, bytes: u64) -> u64 {
        match self.maxmemory {
            0 => u64::MAX,
            maxmemory => (maxmemory / parts).saturating_add(bytes),
        }
    }

    /// The documents that one step parses.
    pub(super) fn step_bytes(self) -> usize {
        self.share(256, 2 * MIB).min(12 * MIB) as usize
    }

    /// The memory for indexing one key.
    pub(super) fn document_bytes(self) -> usize {
        self.share(8, 64 * MIB) as usize
    }

    /// The inputs of a merge.
    pub(super) fn merge_bytes(self) -> usize {
        self.share(16, 8 * MIB) as usize
    }

    /// The data that writers may add before the indexes have caught up.
    pub(super) fn lead_bytes(self) -> u64 {
        self.share(32, 4 * MIB)
    }

    /// The excess over `maxmemory` that garbage or a new index may cause.
    pub(super) fn excess_bytes(self) -> u64 {
        self.share(8, 16 * MIB)
    }

    /// By how much `used` is above the limit on data.
    fn excess(self, used: u64) -> u64 {
        if self.bounds_data {
            used.saturating_sub(self.share(1, 0))
        } else {
            0
        }
    }
}

/// The memory of all indexes.
#[derive(Default)]
pub(crate) struct Memory {
    counts: Mutex<Counts>,
    /// The garbage that does not count against `maxmemory`.
    uncounted_bytes: AtomicU64,
    /// Writers of covered keys wait while the pool has more used bytes than this.
    writers_mark: AtomicU64,
    /// Indexes are not built further for now.
    is_exhausted: AtomicBool,
    /// Dropping deleted documents comes before all other merges.
    needs_purge: AtomicBool,
}

#[derive(Default)]
struct Counts {
    limit: Limit,
    /// The pool has come near this `maxmemory`. After the limit was lowered, there may be any amount of garbage until then.
    reached: u64,
    /// The bytes of all parts in the pool, with those that are being stored, and the number of threads that store some.
    parts: u64,
    storing: usize,
    /// The bytes of the living documents.
    living: u64,
    /// The documents of evicted keys that `living` still includes: the journal's position after each, and its bytes.
    evicted: VecDeque<(u64, u64)>,
    evicted_bytes: u64,
}

impl Memory {
    #[inline]
    pub(crate) fn uncounted_bytes(&self) -> u64 {
        self.uncounted_bytes.load(Relaxed)
    }

    /// Whether writers of covered keys should wait for the indexes. Ask only if `maxmemory` is set.
    #[inline]
    pub(crate) fn holds_writers(&self, keyspace: &Keyspace) -> bool {
        keyspace.journal_is_on() && keyspace.counted_bytes() > self.writers_mark.load(Relaxed)
    }

    pub(super) fn hold_writers_above(&self, used: u64) {
        self.writers_mark.store(used, Relaxed);
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Relaxed)
    }

    pub(super) fn needs_purge(&self) -> bool {
        self.needs_purge.load(Relaxed)
    }

    pub(super) fn limit(&self) -> Limit {
        self.counts.lock().limit
    }

    pub(crate) fn set_limit(&self, keyspace: &Keyspace, limit: Limit) {
        self.change(|counts| counts.limit = limit);
        let room = limit.share(1, 0).saturating_sub(keyspace.counted_bytes());
        eagle_budget::limit_queries(room, limit.share(16, 16 * MIB));
    }

    fn change(&self, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts.lock();
        change(&mut counts);
        let mut garbage = (counts.parts + counts.evicted_bytes).saturating_sub(counts.living);
        if counts.reached == counts.limit.maxmemory {
            garbage = garbage.min(counts.limit.excess_bytes());
        }
        self.uncounted_bytes.store(garbage, Relaxed);
    }

    /// Counts the documents of an evicted key as garbage, before the indexes have reached the `position` of its note.
    pub(super) fn note_eviction(&self, position: u64, bytes: u64, maxmemory: u64) {
        self.change(|counts| {
            counts.limit.maxmemory = maxmemory;
            counts.evicted.push_back((position, bytes));
            counts.evicted_bytes += bytes;
        });
    }

    /// Runs `store`, which adds parts of this many bytes to the pool.
    pub(super) fn storing<T>(&self, bytes: u64, store: impl FnOnce() -> T) -> T {
        struct End<'m>(&'m Memory);
        impl Drop for End<'_> {
            fn drop(&mut self) {
                self.0.counts.lock().storing -= 1;
            }
        }
        self.change(|counts| {
            counts.parts += bytes;
            counts.storing += 1;
        });
        let _end = End(self);
        store()
    }

    /// Counts again how much memory the search indexes use for data that is no longer needed, and decides how indexing continues. The sizes
    /// of the index parts in the pool are added up again only if `has_freed` is true.
    pub(super) fn recount(&self, keyspace: &Keyspace, state: &State, has_freed: bool) -> Verdict {
        let limit = self.limit();
        let deleted = state.indexes.sizes.deleted;
        let living = state.indexes.sizes.all - deleted;
        let used = keyspace.counted_bytes() + keyspace.clock_bytes();
        self.change(|counts| {
            if has_freed && counts.storing == 0 {
                let parts = keyspace.index_parts();
                counts.parts = parts.iter().map(|part| part.as_ref().len() as u64).sum();
            }
            // Before the definitions are read, any part may be in use.
            counts.living = state.version.map_or(counts.parts, |_| living);
            while let Some(&(position, bytes)) = counts.evicted.front()
                && position <= state.position
            {
                counts.evicted.pop_front();
                counts.evicted_bytes -= bytes;
            }
            counts.evicted.shrink_to(4 * counts.evicted.len());
            if limit.excess(used) <= limit.excess_bytes() / 2 {
                counts.reached = limit.maxmemory;
            }
        });
        let excess = limit.excess(used + state.unstored_bytes());
        self.is_exhausted
            .store(excess > limit.excess_bytes(), Relaxed);
        self.needs_purge
            .store(excess > 0 && deleted > limit.share(32, 0), Relaxed);
        Verdict {
            evicts: limit.excess(used) > self.uncounted_bytes(),
            awaits_purge: excess > 0 && deleted > limit.share(16, 2 * MIB),
        }
    }
}

/// The outcome of [`Memory::recount`].
pub(super) struct Verdict {
    /// The data exceed `maxmemory`, even without the garbage.
    pub evicts: bool,
    /// Writers make garbage faster than merges drop it.
    pub awaits_purge: bool,
}
