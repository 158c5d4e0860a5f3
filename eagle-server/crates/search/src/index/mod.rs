//! The index: a list of immutable segments, each with marks for the documents that have changed since.
//!
//! Each batch of changes becomes a segment at the end of the list. Only neighbours are merged, so the documents stay in the order
//! of their last change. A key has at most one living document, which is in the last segment that has the key.

mod apply;
mod bits;
mod marks;
mod merge;
mod policy;
mod search;
mod segment;
mod stats;
mod stored;
#[cfg(test)]
mod tests;

pub use apply::Change;
pub use merge::{Merge, Merged};
pub use search::{Frequencies, Hit, Order, Scope, Scorer, Sorted, Speller, Spelling, Top, Wanted};
pub use stats::Stats;

use crate::Slots;
use crate::schema::Schema;
use bytes::Bytes;
use marks::Marked;
use segment::Section;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The documents of one schema. A clone is a snapshot, and takes constant time.
#[derive(Clone)]
pub struct Index {
    context: Context,
    segments: Arc<Vec<Arc<Marked>>>,
    failures: u64,
    /// The key and the error.
    last_failure: Option<Arc<(Vec<u8>, String)>>,
}

/// The things that are needed to make a segment.
#[derive(Clone)]
struct Context {
    schema: Arc<Schema>,
    /// For the hashes of keys.
    seed: u64,
    /// All snapshots share this counter, so that they never give one number to different parts.
    next_part: Arc<AtomicU64>,
}

impl Context {
    fn part(&self, bytes: Bytes) -> Part {
        Part {
            number: self.next_part.fetch_add(1, Relaxed),
            bytes,
        }
    }
}

/// Immutable bytes that the server stores.
#[derive(Clone)]
struct Part {
    number: u64,
    bytes: Bytes,
}

impl Index {
    pub fn new(schema: Arc<Schema>) -> Index {
        let context = Context {
            schema,
            seed: RandomState::new().hash_one(0),
            next_part: Arc::new(AtomicU64::new(1)),
        };
        Index {
            context,
            segments: Arc::default(),
            failures: 0,
            last_failure: None,
        }
    }

    pub fn schema(&self) -> &Arc<Schema> {
        &self.context.schema
    }

    /// Takes a schema that [extends](Schema::extends) the present one. Documents lack its added fields until they are put again.
    pub fn set_schema(&mut self, schema: Arc<Schema>) {
        debug_assert!(schema.extends(self.schema()));
        self.context.schema = schema;
    }

    /// The digest of a key's document.
    pub fn digest_of(&self, key: &[u8]) -> Option<u64> {
        let (at, document) = self.find(key)?;
        Some(
            self.segments[at]
                .segment
                .column(Section::Digests)
                .get(document),
        )
    }

    /// The keys of the documents in these slots.
    pub fn keys_in<'a>(&'a self, slots: &'a Slots) -> impl Iterator<Item = &'a [u8]> {
        self.segments.iter().flat_map(|marked| {
            let documents = marked.in_slots(|slot| slots.contains(slot)).into_iter();
            documents.map(|document| marked.segment.key(document))
        })
    }

    /// The keys with a field that has expired. Their documents are out of date.
    pub fn lapsed(&self, now_ms: u64) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        for marked in self
            .segments
            .iter()
            .filter(|marked| marked.earliest[1] < now_ms)
        {
            for base in marked
                .windows()
                .filter(|base| marked.earliest_in(*base)[1] < now_ms)
            {
                let expiries = marked.expiries_in(base);
                let lapsed = marked
                    .living_in(base)
                    .documents(0)
                    .filter(|at| expiries[*at as usize][1] < now_ms);
                keys.extend(lapsed.map(|at| marked.segment.key(base + at).to_vec()));
            }
        }
        keys
    }
}
