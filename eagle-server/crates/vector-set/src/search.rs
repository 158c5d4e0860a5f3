//! Searches in a vector set. They need no lock, but the caller must then confirm their hits.

use std::cell::Cell;

use eagle_core::store::types::vector_set::{ElementRef, VectorSetRef};
use eagle_vector::hnsw::{self, Graph, Target};

use crate::{Filter, Form};

/// The work of finding a vector in memory. A unit of work is the comparison of one byte of a vector.
const VISIT_WORK: usize = 256;

/// A search for the elements that are nearest to a vector.
pub struct Query {
    pub form: Form,
    /// The vector in its stored form.
    pub vector: Vec<u8>,
    pub count: usize,
    /// The number of candidates that the search keeps, at least `count`.
    pub ef: usize,
    pub distance_max: f32,
    pub filter: Option<Filter>,
    /// The most elements through which a search in the graph walks.
    pub effort: usize,
    /// Whether all elements are compared.
    pub is_exact: bool,
}

#[derive(Clone, Copy)]
pub struct Hit<'a> {
    pub distance: f32,
    pub element: ElementRef<'a>,
}

impl Query {
    /// Finds up to `wanted` hits, nearest first. `is_over` gets the work so far, in compared bytes; if it returns true, so must its
    /// later calls, and the search gives up.
    pub fn run<'a>(
        &self,
        set: &VectorSetRef<'a>,
        wanted: usize,
        is_over: &dyn Fn(usize) -> bool,
    ) -> Option<Vec<Hit<'a>>> {
        let search = Search {
            query: self,
            set: *set,
            work: Cell::new(0),
        };
        let is_over = || is_over(search.work.get());
        let mut hits = match self.is_exact || set.count() as usize <= self.ef.min(self.effort) {
            true => search.scan(wanted, is_over),
            false => search.walk(wanted, is_over),
        };
        keep_best(&mut hits, wanted);
        (!is_over()).then_some(hits)
    }

    /// Returns the best `count` of earlier hits, as they are now. The slot is locked.
    pub fn revise<'a>(&self, set: &VectorSetRef<'a>, hits: &[Hit<'a>]) -> Vec<Hit<'a>> {
        let search = Search {
            query: self,
            set: *set,
            work: Cell::new(0),
        };
        let current = |hit: &Hit<'a>| match set.has(&hit.element) {
            true => Some(*hit),
            false => search.hit(set.find(hit.element.name)?, self.distance_max),
        };
        let mut hits = hits.iter().filter_map(current).collect();
        keep_best(&mut hits, self.count);
        hits
    }
}

/// An element that gets another number during a search may be met twice.
fn keep_best(hits: &mut Vec<Hit<'_>>, count: usize) {
    hits.sort_by(|a, b| {
        a.distance
            .total_cmp(&b.distance)
            .then_with(|| a.element.name.cmp(b.element.name))
    });
    hits.dedup_by_key(|hit| hit.element.name);
    hits.truncate(count);
}

struct Search<'q, 'a> {
    query: &'q Query,
    set: VectorSetRef<'a>,
    work: Cell<usize>,
}

impl<'a> Search<'_, 'a> {
    #[inline]
    fn measure(&self, vector: &[u8]) -> f32 {
        eagle_budget::spend_bytes(vector.len());
        self.work.update(|work| work + VISIT_WORK + vector.len());
        self.query.form.distance(&self.query.vector, vector)
    }

    fn passes(&self, element: ElementRef<'_>) -> bool {
        self.query.filter.as_ref().is_none_or(|filter| {
            self.work
                .update(|work| work + filter.work(element.attributes));
            filter.matches(element.attributes)
        })
    }

    fn hit(&self, element: ElementRef<'a>, distance_max: f32) -> Option<Hit<'a>> {
        let distance = self.measure(element.vector);
        (distance <= distance_max && self.passes(element)).then_some(Hit { distance, element })
    }

    /// Compares all elements. It goes down the numbers, because a removal moves the last element down.
    fn scan(&self, wanted: usize, is_over: impl Fn() -> bool) -> Vec<Hit<'a>> {
        let (mut hits, mut horizon) = (Vec::new(), self.query.distance_max);
        for node in (0..self.set.count()).rev().take_while(|_| !is_over()) {
            self.set.prefetch_vector(node.saturating_sub(4));
            hits.extend(
                self.set
                    .element(node)
                    .and_then(|element| self.hit(element, horizon)),
            );
            if hits.len() / 2 > wanted {
                keep_best(&mut hits, wanted);
                horizon = hits.get(wanted - 1).map_or(horizon, |last| last.distance);
            }
        }
        hits
    }

    fn walk(&self, wanted: usize, is_over: impl Fn() -> bool) -> Vec<Hit<'a>> {
        let (query, mut effort) = (self.query, 0);
        let accept = |node| {
            query.filter.is_none()
                || !is_over()
                    && self
                        .set
                        .element(node)
                        .is_some_and(|element| self.passes(element))
        };
        let found = hnsw::search(self, self, query.ef, accept, || {
            effort += 1;
            effort >= query.effort || is_over()
        });
        // A number may stand for another element by now, so each one is measured again.
        let found = found
            .iter()
            .take_while(|near| near.distance <= query.distance_max && !is_over());
        found
            .filter_map(|near| self.hit(self.set.element(near.node)?, query.distance_max))
            .take(wanted)
            .collect()
    }
}

impl Target for Search<'_, '_> {
    #[inline]
    fn distance(&self, node: u32) -> f32 {
        self.set
            .vector(node)
            .map_or(f32::INFINITY, |vector| self.measure(vector))
    }

    #[inline]
    fn prefetch(&self, node: u32) {
        self.set.prefetch_vector(node);
    }
}

impl Graph for Search<'_, '_> {
    fn bound(&self) -> u32 {
        self.set.count()
    }

    fn entry(&self) -> Option<(u32, usize)> {
        let entry = self
            .set
            .element(self.set.entry())
            .or_else(|| self.set.element(0))?;
        Some((entry.number, entry.level))
    }

    #[inline]
    fn links(&self, node: u32, level: usize, out: &mut Vec<u32>) {
        self.set.links(node, level, out);
    }

    #[inline]
    fn prefetch_links(&self, node: u32) {
        self.set.prefetch_links(node);
    }
}
