//! Makes one segment of the living documents of several, in their order.

use super::codes::{Codes, code_bytes};
use super::postings::{Cursor, END, Posting};
use super::shapes::Shapes;
use super::vectors::{LINKED_MIN, Linking, Vectors, may_keep_only_codes};
use super::write::{Number, Source, TermWriter, write};
use super::{Group, Section, Segment};
use crate::index::Sorted;
use crate::index::marks::Marked;
use crate::schema::{Algorithm, FieldId, Schema, VectorField};
use bytes::Bytes;
use eagle_vector::NONE;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::sync::Arc;

pub struct Combination<'a> {
    inputs: &'a [Arc<Marked>],
    /// For each input, the new number of each document, or [`NONE`].
    pub numbers: Vec<Vec<u32>>,
    /// The threads that build graphs. `None`: the segment gets no graphs.
    threads: Option<usize>,
    goes_on: &'a (dyn Fn() -> bool + Sync),
}

impl<'a> Combination<'a> {
    pub fn new(
        inputs: &'a [Arc<Marked>],
        threads: Option<usize>,
        goes_on: &'a (dyn Fn() -> bool + Sync),
    ) -> Self {
        let mut next = 0..;
        let renumber = |input: &Arc<Marked>| {
            let mut numbers = vec![NONE; input.segment.count as usize];
            for (document, number) in input.documents().zip(&mut next) {
                numbers[document as usize] = number;
            }
            numbers
        };
        Combination {
            inputs,
            numbers: inputs.iter().map(renumber).collect(),
            threads,
            goes_on,
        }
    }

    /// Returns the bytes of the segment, or `None` if the work was cancelled.
    pub fn write(&self, schema: &Schema, seed: u64) -> Option<Bytes> {
        write(
            schema,
            seed,
            self,
            self.inputs.iter().map(|input| input.size.bytes).sum(),
        )
    }

    /// A value of each living document. `reader` makes the function that reads those of one segment.
    fn gather<T, R: Fn(u32) -> T>(
        &self,
        reader: impl Fn(&'a Segment) -> R,
    ) -> impl Iterator<Item = T> {
        self.inputs
            .iter()
            .flat_map(move |input| input.documents().map(reader(&input.segment)))
    }

    fn expiries(&self, which: usize) -> Vec<u64> {
        let mut all = Vec::with_capacity(self.count());
        for input in self.inputs {
            for base in input.windows() {
                let expiries = input.expiries_in(base);
                all.extend(
                    input
                        .living_in(base)
                        .documents(0)
                        .map(|at| expiries[at as usize][which]),
                );
            }
        }
        all
    }
}

impl<'a> Source for Combination<'a> {
    fn count(&self) -> usize {
        self.inputs.iter().map(|input| input.living as usize).sum()
    }

    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.gather(|segment| move |document| segment.key(document))
    }

    fn column(&self, section: Section) -> Vec<u64> {
        match section {
            Section::Expiries => self.expiries(0),
            Section::FieldExpiries => self.expiries(1),
            _ => Vec::from_iter(self.gather(|segment| {
                let column = segment.column(section);
                move |document| column.get(document)
            })),
        }
    }

    fn terms(&self, out: &mut TermWriter) -> Option<()> {
        let dictionaries: Vec<_> = self
            .inputs
            .iter()
            .map(|input| input.segment.dictionary())
            .collect();
        let head = |input: usize, at: u32| {
            (at < dictionaries[input].count)
                .then(|| Reverse((dictionaries[input].terms.get(at), input, at)))
        };
        let mut heads: BinaryHeap<_> = (0..dictionaries.len())
            .filter_map(|input| head(input, 0))
            .collect();
        let mut cursor = Cursor::default();
        while (self.goes_on)() {
            let Some(mut first) = heads.peek_mut() else {
                return Some(());
            };
            let Reverse((term, input, at)) = *first;
            if let Some(next) = head(input, at + 1) {
                *first = next;
                drop(first);
            } else {
                PeekMut::pop(first);
            }
            cursor.reset(dictionaries[input].postings.get(at));
            while cursor.seek(0) != END {
                let block = cursor.block(true);
                for (at, old) in block.documents.iter().enumerate() {
                    let document = self.numbers[input][*old as usize];
                    if document != NONE {
                        out.push(Posting {
                            document,
                            ..block.posting(at)
                        });
                    }
                }
                cursor.at = cursor.documents.len();
            }
            if heads.peek().is_none_or(|Reverse((next, ..))| *next != term) {
                out.finish(Group([term[0], term[1]]), &term[2..]);
            }
        }
        None
    }

    fn sort_values(&self, field: FieldId) -> impl Iterator<Item = Option<Sorted<'_>>> {
        self.gather(move |segment| {
            let values = segment.sort_values(field);
            move |document| values.get(document)
        })
    }

    fn numbers(&self, field: FieldId) -> Vec<Number> {
        let all = self
            .inputs
            .iter()
            .zip(&self.numbers)
            .flat_map(|(input, new)| {
                let old = input.segment.numbers(field);
                old.all().map(move |at| Number {
                    value: old.value(at),
                    longitude: old.longitude(at),
                    document: new[old.owners.get(at) as usize],
                })
            });
        all.filter(|number| number.document != NONE).collect()
    }

    fn shapes(&self, field: FieldId) -> impl Iterator<Item = &[u8]> {
        self.gather(move |segment| {
            let shapes = Shapes::open(segment, field);
            move |document| shapes.stored.get(document)
        })
    }

    fn vectors(&self, id: FieldId, field: VectorField) -> impl Iterator<Item = &[u8]> {
        self.gather(move |segment| {
            let vectors = Vectors::open(segment, id, field);
            move |document| vectors.exact.bytes(vectors.of(document))
        })
    }

    fn only_codes(&self, id: FieldId, field: VectorField) -> Option<(Vec<u8>, Vec<u32>)> {
        let open = |segment: &'a Segment| Vectors::open(segment, id, field);
        let lacks_exact = self
            .inputs
            .iter()
            .any(|input| open(&input.segment).has_only_codes());
        if !lacks_exact && (self.threads.is_none() || field.algorithm == Algorithm::Flat) {
            return None;
        }
        let counts = Vec::from_iter(self.gather(|segment| {
            let vectors = open(segment);
            move |document| vectors.of(document).len() as u32
        }));
        let count = counts.iter().map(|count| *count as usize).sum();
        if !lacks_exact && !may_keep_only_codes(&field, count) {
            return None;
        }
        let (mut codes, mut are_finite) = (Vec::with_capacity(count * code_bytes(&field)), true);
        for input in self.inputs {
            let vectors = open(&input.segment);
            for document in input.documents() {
                are_finite &= vectors.append_codes(document, &mut codes);
            }
        }
        (lacks_exact || are_finite && Codes::new(&field, &codes).tell_neighbours_apart())
            .then_some((codes, counts))
    }

    fn linking(&self, id: FieldId, field: VectorField) -> Option<Linking<'_>> {
        let (Algorithm::Hnsw(settings), Some(threads)) = (field.algorithm, self.threads) else {
            return None;
        };
        let (mut next, mut base, mut most) = (0.., None, 0);
        for input in self.inputs {
            let (vectors, first) = (Vectors::open(&input.segment, id, field), next.start);
            let mut numbers = vec![NONE; vectors.count() as usize];
            for (node, number) in input
                .documents()
                .flat_map(|document| vectors.of(document))
                .zip(&mut next)
            {
                numbers[node as usize] = number;
            }
            if let Some(graph) = vectors.graph.filter(|_| next.start - first > most) {
                (base, most) = (Some((graph, numbers)), next.start - first);
            }
        }
        // Half of the threshold for planning, so that deletions rarely leave a planned graph unbuilt.
        (next.start as usize >= LINKED_MIN / 2).then_some(Linking {
            settings,
            base,
            threads,
            goes_on: self.goes_on,
        })
    }
}
