//! The sizes of an index.

use super::Index;
use super::marks::Marked;
use super::segment::vectors::Vectors;
use super::segment::{FieldSection, Section, Total};
use crate::schema::{Algorithm, FieldKind, Schema};
use serde::{Deserialize, Serialize};

/// Figures for FT.INFO. All but `documents` and `length` include deleted documents that no merge has dropped yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Stats {
    pub documents: u64,
    pub deleted: u64,
    pub segments: u64,
    /// Words and stems. Each counts once for each segment that has it.
    pub terms: u64,
    /// Postings, numbers, points and shapes.
    pub records: u64,
    pub positions: u64,
    /// The sum of the lengths of the documents.
    pub length: u64,
    pub postings_bytes: u64,
    pub positions_bytes: u64,
    pub terms_bytes: u64,
    pub keys_bytes: u64,
    pub columns_bytes: u64,
    pub sort_bytes: u64,
    pub vector_bytes: u64,
    pub total_bytes: u64,
    /// Vectors of HNSW fields that are in no graph. Queries compare them one by one.
    pub unlinked_vectors: u64,
    pub failures: u64,
    /// The key and the error.
    pub last_failure: Option<(Vec<u8>, String)>,
}

impl Stats {
    /// Adds the figures of another shard.
    pub fn add(&mut self, other: &Stats) {
        macro_rules! add {
            ($($name:ident)*) => { $(self.$name = self.$name.saturating_add(other.$name);)* };
        }
        add!(documents deleted segments terms records positions length unlinked_vectors failures);
        add!(postings_bytes positions_bytes terms_bytes keys_bytes columns_bytes sort_bytes vector_bytes total_bytes);
        self.last_failure = self
            .last_failure
            .take()
            .or_else(|| other.last_failure.clone());
    }

    fn add_segment(&mut self, schema: &Schema, marked: &Marked) {
        use {FieldSection::*, Section::*};
        let segment = &marked.segment;
        let bytes = |sections: &[Section]| {
            sections
                .iter()
                .map(|section| segment.bytes(*section).len() as u64)
                .sum::<u64>()
        };
        self.documents += u64::from(marked.living);
        self.deleted += u64::from(marked.deleted());
        self.segments += 1;
        self.terms += segment.total(Total::Words);
        self.records += segment.total(Total::Postings);
        self.positions += segment.total(Total::Positions);
        self.length += marked.length;
        self.postings_bytes +=
            bytes(&[Postings, PostingBounds]) - segment.total(Total::PositionBytes);
        self.positions_bytes += segment.total(Total::PositionBytes);
        self.terms_bytes += bytes(&[Terms, TermBounds]);
        self.keys_bytes += bytes(&[Keys, KeyBounds, KeyTable]);
        self.columns_bytes += bytes(&[
            Slots,
            Expiries,
            FieldExpiries,
            Digests,
            Scores,
            Lengths,
            TopFrequencies,
        ]);
        self.total_bytes += marked
            .parts()
            .map(|part| part.bytes.len() as u64)
            .sum::<u64>();
        for (id, field) in schema.fields.iter().enumerate() {
            let bytes = |sections: &[FieldSection]| {
                sections
                    .iter()
                    .map(|section| segment.bytes((id, *section)).len() as u64)
                    .sum::<u64>()
            };
            self.sort_bytes += bytes(&[SortTexts, SortColumn]);
            if let FieldKind::Vector(field) = field.kind {
                self.vector_bytes += bytes(&[Values, Owners, Extras, VectorBounds, Codes, Graph]);
                if field.algorithm != Algorithm::Flat && bytes(&[Graph]) == 0 {
                    self.unlinked_vectors += u64::from(Vectors::open(segment, id, field).count());
                }
            } else {
                self.records += bytes(&[Values]) / 8;
                self.postings_bytes += bytes(&[Values, Owners, Extras, VectorBounds, Codes]);
            }
        }
    }
}

impl Index {
    /// An estimate of the bytes of deleted documents, which merges will free.
    pub fn deleted_bytes(&self) -> u64 {
        self.segments
            .iter()
            .map(|marked| marked.bytes_of(marked.deleted()))
            .sum()
    }

    /// By how much the removal of `key` would raise [`Index::deleted_bytes`].
    pub fn bytes_of(&self, key: &[u8]) -> u64 {
        self.find(key)
            .map_or(0, |(at, _)| self.segments[at].bytes_of(1))
    }

    pub fn stats(&self) -> Stats {
        let mut stats = Stats {
            failures: self.failures,
            last_failure: self.last_failure.as_deref().cloned(),
            ..Stats::default()
        };
        for marked in self.segments.iter() {
            stats.add_segment(self.schema(), marked);
        }
        stats
    }
}
