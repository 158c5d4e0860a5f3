//! INFO `lazyfreed_objects`: objects that were freed in the background at a client's request.
//!
//! Here all large values are freed in the background, whoever removes them. Redis counts what it hands to another
//! thread: values of more than 64 allocations on UNLINK (and on DEL with `lazyfree-lazy-user-del`), and every key on
//! FLUSHDB ASYNC and FLUSHALL ASYNC. The same is counted here.

use super::context::Context;
use eagle_core::store::{Encoding, Kind};

/// Redis frees a value of up to this many allocations at once.
const EFFORT_MIN: u64 = 64;

impl Context<'_> {
    /// Whether the removal of `key` in the selected database counts.
    pub fn is_freed_lazily(&self, key: &[u8]) -> bool {
        self.free_effort(key) > EFFORT_MIN
    }

    /// Adds to the count.
    pub fn note_lazyfreed(&self, objects: u64) {
        self.node.lazyfreed.add_shared(objects);
    }

    /// About how many allocations Redis would need for the value.
    pub fn free_effort(&self, key: &[u8]) -> u64 {
        /// List elements that share an allocation.
        const LIST_NODE: u64 = 128;
        let (view, db) = (&self.view, self.db());
        let Some(entry) = view.peek(db, key) else {
            return 0;
        };
        let len = match entry.encoding() {
            Encoding::Int
            | Encoding::Embstr
            | Encoding::Raw
            | Encoding::Chunked
            | Encoding::Listpack
            | Encoding::ListpackEx
            | Encoding::Intset => return 1,
            Encoding::Hashtable if entry.kind() == Kind::Set => {
                view.set(db, key).map(|set| set.map(|set| set.len()))
            }
            Encoding::Hashtable | Encoding::HashtableEx => {
                view.hash(db, key).map(|hash| hash.map(|hash| hash.len()))
            }
            Encoding::Skiplist => view.zset(db, key).map(|zset| zset.map(|zset| zset.len())),
            Encoding::Quicklist => view
                .list(db, key)
                .map(|list| list.map(|list| list.len() / LIST_NODE)),
            Encoding::Sparse => view
                .array(db, key)
                .map(|array| array.map(|array| array.count())),
            Encoding::Stream => {
                let per_node = self.config.encoding.stream_node_max_entries.max(1);
                view.stream(db, key)
                    .map(|stream| stream.map(|stream| stream.len() / per_node))
            }
        };
        len.ok().flatten().unwrap_or(1)
    }
}
