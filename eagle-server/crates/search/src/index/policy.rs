//! Chooses the segments to merge.
//!
//! A run of neighbours is merged once it is several times as large as its largest member. So a document is copied a logarithmic
//! number of times, and an index has a logarithmic number of segments besides the full ones.
//!
//! Linking a vector costs far more than copying it, and each graph costs a query about the same. So new vectors wait without a
//! graph, and then join the graph before them. Most are linked only once.

use super::marks::Marked;
use super::segment::vectors::{LINKED_MIN, Vectors, linked_bytes};
use super::segment::{DOCUMENTS_MAX, FieldSection, PLANNED_BYTES_MAX, Segment};
use crate::schema::{Algorithm, FieldKind, Schema};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Limits of [`Size::work`]: for a segment that `apply` merges, and for all inputs of a small merge.
pub(super) const FRESH_WORK_MAX: usize = 32 << 10;
const SMALL_WORK_MAX: usize = 4 << 20;

/// The most inputs of a merge that is chosen by size.
const INPUTS_MAX: usize = 48;

/// A merge takes no more inputs once it links this many vectors. A crash loses the work of one merge.
const LINKED_AT_ONCE: usize = 100_000;

/// An index that is being written links its waiting vectors once they are one in so many.
const BUSY_SHARE: usize = 16;

/// The measures of one or more segments, with their deleted documents.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    documents: usize,
    /// An estimate of the bytes after a merge, with graphs.
    pub bytes: usize,
    /// The cost of a merge without graphs. A byte of postings counts as one.
    pub work: usize,
    /// The vectors with and without a graph, in the HNSW field that has the most of them.
    linked: usize,
    unlinked: usize,
}

impl Size {
    pub fn of(schema: &Schema, segment: &Segment) -> Size {
        let (documents, bytes) = (segment.count as usize, segment.part.bytes.len());
        // Columns may become wider.
        let mut size = Size {
            documents,
            bytes: bytes + documents * (32 + 8 * schema.fields.len()),
            work: bytes,
            ..Size::default()
        };
        for (id, field) in schema.fields.iter().enumerate() {
            let FieldKind::Vector(field) = field.kind else {
                continue;
            };
            let bytes = segment.bytes((id, FieldSection::Values)).len();
            let count = Vectors::open(segment, id, field).count() as usize;
            size.work -= bytes / 8 * 7;
            if !segment.bytes((id, FieldSection::Graph)).is_empty() {
                size.linked = size.linked.max(count);
                if segment.bytes((id, FieldSection::Codes)).is_empty() {
                    size.bytes += count * field.dimension;
                }
            } else if field.algorithm != Algorithm::Flat {
                size.unlinked = size.unlinked.max(count);
                size.bytes += count * linked_bytes(&field);
            }
        }
        size
    }

    fn add(&mut self, other: Size) {
        self.documents += other.documents;
        self.bytes += other.bytes;
        self.work += other.work;
        self.linked += other.linked;
        self.unlinked += other.unlinked;
    }

    fn fits(&self, bytes_max: usize) -> bool {
        self.bytes <= bytes_max.min(PLANNED_BYTES_MAX) && self.documents <= DOCUMENTS_MAX as usize
    }

    fn is_small(&self) -> bool {
        self.work <= SMALL_WORK_MAX && self.linked == 0
    }
}

/// The start of the fresh segments at the end of the list that are due to be merged.
pub(super) fn fresh_run(segments: &[Arc<Marked>]) -> Option<usize> {
    let (mut sum, mut largest, mut start) = (0, 0, None);
    for (at, marked) in segments
        .iter()
        .enumerate()
        .rev()
        .take_while(|(_, marked)| marked.is_fresh)
    {
        sum += marked.size.work;
        largest = marked.size.work.max(largest);
        if sum >= 3 * largest {
            start = Some(at);
        }
    }
    start
}

/// Returns the inputs of a merge, and whether it builds graphs.
pub(super) fn choose(
    segments: &[Arc<Marked>],
    is_idle: bool,
    is_small: bool,
    bytes_max: usize,
) -> Option<(Range<usize>, bool)> {
    let policy = Policy {
        segments,
        is_idle,
        is_small,
        bytes_max,
    };
    if let Some(run) = policy.by_vectors() {
        return Some((run, true));
    }
    let run = policy.by_size().or_else(|| policy.by_deletions())?;
    let has_graph = segments[run.clone()]
        .iter()
        .any(|marked| marked.size.linked > 0);
    Some((run, has_graph))
}

/// Whether so many vectors wait for a graph that queries are much slower than they will be.
pub(super) fn awaits_graph(segments: &[Arc<Marked>], bytes_max: usize) -> bool {
    let policy = Policy {
        segments,
        is_idle: false,
        is_small: false,
        bytes_max,
    };
    let linked: usize = segments.iter().map(|marked| marked.size.linked).sum();
    let unlinked: usize = segments.iter().map(|marked| marked.size.unlinked).sum();
    // The policy does not see the segments that are fresh or being merged.
    let is_hidden = |marked: &Arc<Marked>| !is_free(marked) && marked.size.unlinked > 0;
    unlinked >= LINKED_MIN.max(linked / BUSY_SHARE)
        && (segments.iter().any(is_hidden) || policy.by_vectors().is_some())
}

/// The segment whose deleted documents take the most bytes, and whether it has a graph.
pub(super) fn most_deleted(segments: &[Arc<Marked>]) -> Option<(usize, bool)> {
    let (at, marked) = segments
        .iter()
        .enumerate()
        .filter(|(_, marked)| is_free(marked) && marked.deleted() > 0)
        .max_by_key(|(_, marked)| marked.bytes_of(marked.deleted()))?;
    Some((at, marked.size.linked > 0))
}

fn is_free(marked: &Marked) -> bool {
    !marked.is_fresh && !marked.is_reserved.load(Relaxed)
}

struct Policy<'a> {
    segments: &'a [Arc<Marked>],
    is_idle: bool,
    is_small: bool,
    bytes_max: usize,
}

impl Policy<'_> {
    /// The runs that can be merged and begin at `start`, from the shortest: the end, the sum, and the last member's size.
    fn runs(&self, start: usize) -> impl Iterator<Item = (usize, Size, Size)> {
        let mut sum = Size::default();
        self.segments[start..]
            .iter()
            .zip(start + 1..)
            .map_while(move |(marked, end)| {
                sum.add(marked.size);
                (is_free(marked) && (sum.fits(self.bytes_max) || end == start + 1)).then_some((
                    end,
                    sum,
                    marked.size,
                ))
            })
    }

    fn by_vectors(&self) -> Option<Range<usize>> {
        if self.is_small {
            return None;
        }
        let mut start = 0;
        while start < self.segments.len() {
            let joins = |(end, sum, last): &(usize, Size, Size)| {
                *end == start + 1
                    || last.linked == 0 && sum.unlinked - last.unlinked < LINKED_AT_ONCE
            };
            let (end, sum, _) = self
                .runs(start)
                .take_while(joins)
                .last()
                .unwrap_or_default();
            // The merge copies the whole graph, so enough vectors must be waiting.
            let share = if self.is_idle { 128 } else { BUSY_SHARE };
            if sum.unlinked >= LINKED_MIN.max(sum.linked / share) {
                return Some(start..end);
            }
            // A second graph must not begin only because a small merge holds the segments before it.
            let is_held = |marked: &Arc<Marked>| marked.is_reserved.load(Relaxed);
            if is_held(&self.segments[start]) {
                return None;
            }
            let is_full = self
                .segments
                .get(end)
                .is_some_and(|next| !next.is_fresh && !is_held(next) && next.size.linked == 0);
            start = if is_full {
                start + 1
            } else {
                end.max(start + 1)
            };
        }
        None
    }

    fn by_size(&self) -> Option<Range<usize>> {
        let (mut best, mut best_growth) = (None, if self.is_idle { 1.25 } else { 5.0 });
        for start in 0..self.segments.len() {
            let (mut weight, mut largest) = (0, 0);
            for (end, sum, last) in self.runs(start).take(INPUTS_MAX) {
                let own = last.work.max(FRESH_WORK_MAX);
                (weight, largest) = (weight + own, largest.max(own));
                let growth = weight as f64 / largest as f64;
                if growth >= best_growth && self.takes(sum) {
                    (best, best_growth) = (Some(start..end), growth);
                }
            }
        }
        best
    }

    fn by_deletions(&self) -> Option<Range<usize>> {
        let share = if self.is_idle { 10 } else { 3 };
        self.segments.iter().enumerate().find_map(|(at, marked)| {
            let (end, size, _) = self.runs(at).next()?;
            (marked.deleted() * share >= marked.segment.count && self.takes(size))
                .then_some(at..end)
        })
    }

    fn takes(&self, size: Size) -> bool {
        match self.is_small {
            true => size.is_small(),
            false => self.is_idle || !size.is_small(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::examples;
    use crate::index::{Change, Index};

    /// Runs the policy on sizes alone, for an index of several gigabytes.
    #[test]
    fn a_large_index_has_few_graphs_and_links_most_vectors_once() {
        const VECTORS: usize = 3_000_000;
        let mut index = Index::new(examples::schema("i SCHEMA t TEXT").into());
        index.apply(vec![Change::Put(
            examples::hash(index.schema(), "t=x").unwrap().unwrap(),
        )]);
        index.seal();
        let segment = |linked: usize, unlinked: usize| {
            let (mut marked, documents) = (Marked::clone(&index.segments[0]), linked + unlinked);
            marked.size = Size {
                documents,
                bytes: 2100 * documents,
                work: 220 * documents + 520 * linked,
                linked,
                unlinked,
            };
            Arc::new(marked)
        };
        for batches_between_large_merges in [1, 150] {
            let (mut segments, mut insertions) = (Vec::new(), 0);
            for batch in 1..=VECTORS / 4000 {
                segments.push(segment(0, 4000));
                let may_link = batch % batches_between_large_merges == 0;
                while let Some((run, links)) = choose(&segments, false, true, usize::MAX)
                    .or_else(|| choose(&segments, batch == VECTORS / 4000, !may_link, usize::MAX))
                {
                    let (mut sum, mut kept) = (Size::default(), 0);
                    for input in segments.drain(run.clone()) {
                        sum.add(input.size);
                        kept = kept.max(input.size.linked);
                    }
                    assert!(sum.fits(usize::MAX));
                    let linked = if links { sum.documents } else { 0 };
                    insertions += linked - kept;
                    segments.insert(run.start, segment(linked, sum.documents - linked));
                }
            }
            let unlinked: usize = segments.iter().map(|marked| marked.size.unlinked).sum();
            assert!(
                unlinked <= VECTORS / 128 && segments.len() <= 10,
                "{unlinked} unlinked, {} segments",
                segments.len()
            );
            assert!(insertions <= VECTORS + VECTORS / 10, "{insertions}");
        }
    }
}
