//! A document that a query has found.

use crate::index::segment::{Section, Segment};
use crate::schema::FieldId;
use smallvec::SmallVec;

/// Distances, each after its position in the query's list.
pub type Distances = SmallVec<(usize, f64), 1>;

/// The value by which a field sorts.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub enum Sorted<'a> {
    Number(f64),
    Text(&'a [u8]),
}

/// A document that a query has found.
#[derive(Clone)]
pub struct Hit<'a> {
    pub(super) segment: &'a Segment,
    /// The position of the segment in the index.
    pub(super) position: u32,
    pub(super) document: u32,
    pub(super) score: f64,
    pub(super) distances: Distances,
}

impl<'a> Hit<'a> {
    pub fn key(&self) -> &'a [u8] {
        self.segment.key(self.document)
    }

    #[cfg(test)]
    pub fn slot(&self) -> u16 {
        self.segment.column(Section::Slots).get(self.document) as u16
    }

    pub fn digest(&self) -> u64 {
        self.segment.column(Section::Digests).get(self.document)
    }

    pub fn score(&self) -> f64 {
        self.score
    }

    /// The distance with this position in [`Query::distances`](crate::query::Query::distances), if its clause has matched.
    pub fn distance(&self, at: usize) -> Option<f64> {
        self.distances
            .iter()
            .find_map(|(own, distance)| (*own == at).then_some(*distance))
    }

    /// The value of a field that is SORTABLE or NUMERIC.
    pub fn sort_value(&self, field: FieldId) -> Option<Sorted<'a>> {
        self.segment.sort_values(field).get(self.document)
    }

    /// Within one snapshot, a document that has changed later has a greater number.
    pub fn order(&self) -> u64 {
        u64::from(self.position) << 32 | u64::from(self.document)
    }
}
