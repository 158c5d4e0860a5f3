//! The stored form of an index: its parts, and a manifest that lists them.

use super::marks::Marked;
use super::{Context, Index, Part};
use crate::Error;
use crate::schema::Schema;
use crate::text::tables;
use bytes::Bytes;
use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use xxhash_rust::xxh3::xxh3_64;

/// Raise the version when the stored format changes, or when a value would be indexed differently. Servers then rebuild their indexes.
const HEADER: &[u8; 8] = b"EGLIDX02";
/// Such an index is read as it is. None of its segments has only codes, or lacks a field.
const FORMER_HEADER: &[u8; 8] = b"EGLIDX01";

#[derive(Serialize, Deserialize)]
struct Manifest {
    seed: u64,
    next_part: u64,
    failures: u64,
    last_failure: Option<(Vec<u8>, String)>,
    /// For each segment, the number and length of each part.
    segments: Vec<Vec<(u64, usize)>>,
}

impl Index {
    /// Turns the marks that have changed into parts. Afterwards the parts and the manifest hold the whole state.
    pub fn seal(&mut self) {
        for marked in Arc::make_mut(&mut self.segments)
            .iter_mut()
            .filter(|marked| marked.stored.is_none())
        {
            Arc::make_mut(marked).seal(&self.context);
        }
    }

    /// Each part with its number. A number always names the same bytes.
    pub fn parts(&self) -> Vec<(u64, Bytes)> {
        let parts = self.segments.iter().flat_map(|marked| marked.parts());
        parts
            .map(|part| (part.number, part.bytes.clone()))
            .collect()
    }

    /// The index must not have changed since [`Index::seal`].
    pub fn manifest(&self) -> Vec<u8> {
        debug_assert!(self.segments.iter().all(|marked| marked.stored.is_some()));
        let parts = |marked: &Arc<Marked>| {
            marked
                .parts()
                .map(|part| (part.number, part.bytes.len()))
                .collect()
        };
        let manifest = Manifest {
            seed: self.context.seed,
            next_part: self.context.next_part.load(Relaxed),
            failures: self.failures,
            last_failure: self.last_failure.as_deref().cloned(),
            segments: self.segments.iter().map(parts).collect(),
        };
        let body = bincode::serialize(&manifest).expect("numbers and lists can be encoded");
        let (tables, sum) = (tables(self.schema()), xxh3_64(&body).to_le_bytes());
        [tables.as_bytes(), HEADER, &sum, &body].concat()
    }

    /// Reads a part from a copy from now on. An unknown number is ignored.
    pub fn adopt(&mut self, number: u64, stored: Bytes) {
        let is_moved =
            |part: &Part| part.number == number && part.bytes.as_ptr() != stored.as_ptr();
        let Some(at) = self
            .segments
            .iter()
            .position(|marked| marked.parts().any(is_moved))
        else {
            return;
        };
        let marked = Arc::make_mut(&mut Arc::make_mut(&mut self.segments)[at]);
        if let Some(part) = marked.parts_mut().find(|part| part.number == number) {
            debug_assert_eq!(part.bytes.len(), stored.len());
            part.bytes = stored;
        }
    }

    /// Opens a stored index. It reads one bit for each document, and no postings.
    pub fn open(
        schema: Arc<Schema>,
        manifest: &[u8],
        parts: Vec<(u64, Bytes)>,
    ) -> Result<Index, Error> {
        let manifest: Manifest = manifest
            .strip_prefix(tables(&schema).as_bytes())
            .ok_or("The index was made with other tables for its languages")?
            .strip_prefix(HEADER)
            .or_else(|| manifest.strip_prefix(FORMER_HEADER))
            .ok_or("The index was stored in another format")?
            .split_first_chunk()
            .filter(|(sum, body)| **sum == xxh3_64(body).to_le_bytes())
            .and_then(|(_, body)| bincode::deserialize(body).ok())
            .ok_or("The manifest of the index is damaged")?;
        let mut parts: HashMap<u64, Bytes> = parts.into_iter().collect();
        let open = |listed: Vec<(u64, usize)>| {
            let mut own = listed.into_iter().map(|(number, length)| {
                let bytes = parts
                    .remove(&number)
                    .filter(|bytes| bytes.len() == length)?;
                Some(Part { number, bytes })
            });
            Marked::open(
                &schema,
                own.next()??,
                own.next()??,
                own.collect::<Option<_>>()?,
            )
            .map(Arc::new)
        };
        let segments: Option<Vec<_>> = manifest.segments.into_iter().map(open).collect();
        Ok(Index {
            segments: Arc::new(segments.ok_or("A part of the index is missing or damaged")?),
            context: Context {
                schema,
                seed: manifest.seed,
                next_part: Arc::new(manifest.next_part.into()),
            },
            failures: manifest.failures,
            last_failure: manifest.last_failure.map(Arc::new),
        })
    }
}
