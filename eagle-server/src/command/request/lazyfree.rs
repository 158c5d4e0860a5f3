//! INFO `lazyfreed_objects`: objects that were freed in the background at a client's request.
//!
//! Here all large values are freed in the background, whoever removes them. Redis counts what it hands to another
//! thread: values of more than 64 allocations on UNLINK (and on DEL with `lazyfree-lazy-user-del`), and every key on
//! FLUSHDB ASYNC and FLUSHALL ASYNC. The same is counted here.

use super::context::Context;
use super::types;
use eagle_core::store::KeyInfo;

/// Redis frees a value of up to this many allocations at once.
const EFFORT_MIN: u64 = 64;

impl Context<'_> {
    /// Whether the removal of `key` in the selected database counts.
    pub fn is_freed_lazily(&self, key: &[u8]) -> bool {
        self.free_effort(key) > EFFORT_MIN
    }

    /// Adds to the count.
    pub fn note_lazyfreed(&self, objects: u64) {
        self.node.stats.lazyfreed.add_shared(objects);
    }

    /// About how many allocations Redis would need for the value.
    pub fn free_effort(&self, key: &[u8]) -> u64 {
        let entry = self.view.peek(self.db(), key);
        entry.map_or(0, |entry| (types::of(&entry).free_effort)(self, &entry))
    }

    /// The effort of a value in which every `per_allocation` elements share an allocation.
    pub(in crate::command) fn effort_by_length(
        &self,
        entry: &KeyInfo<'_>,
        per_allocation: u64,
    ) -> u64 {
        let len = self.view.value_len(self.db(), entry.key());
        len.map_or(1, |len| len / per_allocation)
    }
}
