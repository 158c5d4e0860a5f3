//! The nearest vectors, and those within a radius.
//!
//! A graph only proposes documents. Their distances are measured on the exact vectors. Where a walk would be slower than comparing
//! all candidates, or finds too few documents, all candidates are compared.

use super::budget::Budget;
use super::compile::vector_field;
use super::ranges::Set;
use super::run::{Run, View};
use super::top::Best;
use super::{Hit, Order, Scorer, Wanted};
use crate::Error;
use crate::index::segment::vectors::{Probe, Vectors};
use crate::query::{Knn, Node, Policy, Query, VectorRange};
use crate::schema::{Algorithm, Hnsw};
use eagle_vector::Space;
use hashbrown::HashSet;

/// Redis compares all vectors that pass most filters, so clients expect exact results. Unless the query sets EF_RUNTIME, a walk with
/// a filter keeps at least so many candidates beyond `k`.
const FILTERED_EF: usize = 100;

/// The most candidates that wait to be measured on their keys.
const SHORTLIST_MAX: usize = 4096;

/// The settings of the graph, if there is one.
fn graph_settings(vectors: &Vectors) -> Option<Hnsw> {
    match vectors.exact.field.algorithm {
        Algorithm::Hnsw(settings) => vectors.graph.map(|_| settings),
        Algorithm::Flat => None,
    }
}

/// The documents that the graph finds within the radius, and some beyond. `None`: the candidates must be compared one by one.
pub fn within_radius(
    vectors: &Vectors,
    range: &VectorRange,
    candidates: usize,
    budget: &Budget,
) -> Result<Option<Set>, Error> {
    let Some(settings) = graph_settings(vectors) else {
        return Ok(None);
    };
    let field = &vectors.exact.field;
    let probe = Probe::new(field, &range.vector);
    let reach = range.radius + range.radius.abs() * range.epsilon.unwrap_or(settings.epsilon);
    let mut ef = settings.ef_runtime.max(64);
    while ef.saturating_mul(settings.m) < candidates {
        let found = vectors.walk(
            &probe,
            ef,
            |_| true,
            || budget.spend(field.dimension + 64).is_err(),
        );
        budget.spend(0)?;
        let Some(found) = found.filter(|found| found.len() == ef) else {
            break;
        };
        // A walk misses few of the nodes that belong in the nearer half of its result.
        if vectors.estimate(&probe, found[ef / 2].node) > reach {
            return Set::collect(found.iter().map(|near| vectors.owner(near.node)), budget)
                .map(Some);
        }
        ef *= 4;
    }
    Ok(None)
}

/// The search for the nearest documents in one segment.
struct Nearest<'n, 'a> {
    run: &'n Run<'a, 'n>,
    view: &'n View<'a>,
    knn: &'n Knn,
    probe: &'n Probe<'n>,
    vectors: Vectors<'n>,
    /// The documents in the scope that pass the filter, if there is one.
    passing: Option<Set>,
}

impl<'a> Nearest<'_, 'a> {
    fn search(&self, best: &mut Best<'a>) -> Result<(), Error> {
        match (self.walk()?, &self.passing) {
            (Some(proposed), _) => {
                // A walk is approximate anyway. The errors of codes point in random directions, so few reach this share.
                let share = 3.0 / (self.vectors.exact.field.dimension as f32).sqrt();
                self.measure_all(proposed.into_iter(), share, best)
            }
            (None, Some(set)) => {
                let passing = set.windows().flat_map(|(base, bits)| bits.documents(base));
                self.measure_all(passing, 1.0, best)
            }
            (None, None) => {
                self.run.budget.spend(self.view.segment.count as usize)?;
                let living = self.view.marks.documents();
                let shown = living.filter(|document| self.view.shows(&self.run.scope, *document));
                self.measure_all(shown, 1.0, best)
            }
        }
    }

    fn measure(&self, document: u32, best: &mut Best<'a>) -> Result<(), Error> {
        if let Some(distance) = self.vectors.distance(self.probe, document)? {
            let mut hit = self.view.hit(document);
            hit.distances.push((self.knn.distance, distance));
            best.offer(hit);
        }
        self.run.budget.spend(self.vectors.cost(document))
    }

    /// With only codes, it passes over the documents that cannot be among the best, if errors stay within this `share` of their bounds.
    fn measure_all(
        &self,
        mut documents: impl Iterator<Item = u32>,
        share: f32,
        best: &mut Best<'a>,
    ) -> Result<(), Error> {
        if !self.vectors.has_only_codes() {
            return documents.try_for_each(|document| self.measure(document, best));
        }
        let (mut documents, mut shortlist) = (documents.peekable(), Vec::new());
        while let Some(document) = documents.next() {
            let (least, cost) = self.vectors.least(self.probe, document, share);
            self.run.budget.spend(cost)?;
            shortlist.extend(best.admits_distance(least).then_some((least, document)));
            if shortlist.len() < SHORTLIST_MAX && documents.peek().is_some() {
                continue;
            }
            shortlist.sort_unstable_by(|one, other| one.0.total_cmp(&other.0));
            for (least, document) in shortlist.drain(..) {
                if !best.admits_distance(least) {
                    break;
                }
                self.measure(document, best)?;
            }
        }
        Ok(())
    }

    /// At least `k` documents that the graph proposes.
    fn walk(&self) -> Result<Option<HashSet<u32>>, Error> {
        let Nearest {
            run,
            view,
            knn,
            vectors,
            ..
        } = self;
        let Some(settings) =
            graph_settings(vectors).filter(|_| knn.policy != Some(Policy::BruteForce))
        else {
            return Ok(None);
        };
        let documents = self
            .passing
            .as_ref()
            .map_or(view.marks.living as usize, Set::count);
        let share = documents as f64 / f64::from(view.segment.count);
        let nodes = share * f64::from(vectors.count());
        // A walk expands about `ef / share` nodes. This many take as long as comparing all candidates.
        let mut expansions = match knn.policy {
            Some(Policy::Batches) => f64::from(vectors.count()),
            _ => 2.0 * nodes / settings.m as f64,
        };
        let shows_all = view.shows_all(&run.scope);
        let accept = |node| match &self.passing {
            Some(set) => set.contains(vectors.owner(node)),
            None => shows_all || view.shows(&run.scope, vectors.owner(node)),
        };
        let least = knn
            .k
            .saturating_add(self.passing.as_ref().map_or(0, |_| FILTERED_EF));
        let mut ef = knn
            .ef_runtime
            .unwrap_or(settings.ef_runtime.max(least))
            .max(knn.k);
        while (ef as f64) < expansions * share {
            let found = vectors.walk(self.probe, ef, accept, || {
                expansions -= 0.5;
                expansions < 0.0
                    || run
                        .budget
                        .spend(vectors.exact.field.dimension + 64)
                        .is_err()
            });
            run.budget.spend(0)?;
            let Some(found) = found.filter(|found| found.len() == ef) else {
                break;
            };
            // Codes may swap near neighbours, so more than `k` are measured.
            let wanted = match vectors.has_only_codes() {
                true => ef,
                false => knn.k + knn.k / 4 + 2 + ef / 16,
            };
            let mut proposed = HashSet::with_capacity(wanted);
            for near in found {
                if proposed.len() < wanted
                    && proposed.insert(vectors.owner(near.node))
                    && !vectors.has_only_codes()
                {
                    vectors.exact.prefetch(near.node);
                }
            }
            if proposed.len() >= knn.k {
                return Ok(Some(proposed));
            }
            // Documents have several vectors each.
            ef *= 2;
        }
        Ok(None)
    }
}

impl<'a> Run<'a, '_> {
    /// The `k` nearest documents that pass the filter, nearest first. The distance adds nothing to their scores.
    pub fn nearest(
        &mut self,
        query: &Query,
        knn: &Knn,
        wanted: &Wanted,
    ) -> Result<Vec<Hit<'a>>, Error> {
        if knn.k == 0 {
            return Ok(Vec::new());
        }
        let field = vector_field(&self.context.schema, knn.field)?;
        let (probe, has_filter) = (Probe::new(&field, &knn.vector), query.root != Node::All);
        let mut best = Best::new(
            Order::Distance {
                distance: knn.distance,
                descending: false,
            },
            knn.k,
        );
        self.budget.lend(|| {
            let mut roots = if has_filter {
                self.compile(query, None)?
            } else {
                Vec::new()
            }
            .into_iter();
            self.views.iter().try_for_each(|view| {
                let mut passing = None;
                if let Some(root) = roots.next() {
                    let set = passing.insert(Set::default());
                    self.scan(view, root, None, &mut |matches| {
                        set.window_mut(matches.base).clone_from(matches.bits);
                        Ok(true)
                    })?;
                }
                let vectors = Vectors::open(view.segment, knn.field, field).reading(
                    self.scope.keys,
                    &self.context.schema.fields[knn.field].source,
                );
                Nearest {
                    run: self,
                    view,
                    knn,
                    probe: &probe,
                    vectors,
                    passing,
                }
                .search(&mut best)
            })
        })?;
        let mut hits = best.finish();
        let is_scored = wanted
            .scorer
            .is_some_and(|scorer| has_filter || scorer == Scorer::DocScore);
        if is_scored || has_filter && query.distances.len() > 1 {
            self.complete(query, wanted, &mut hits)?;
        }
        Ok(hits)
    }

    /// Gives the hits the scores and distances of the filter.
    fn complete(
        &mut self,
        query: &Query,
        wanted: &Wanted,
        hits: &mut [Hit<'a>],
    ) -> Result<(), Error> {
        let roots = self.prepare(query, wanted)?;
        let mut hits: Vec<&mut Hit> = hits.iter_mut().collect();
        hits.sort_unstable_by_key(|hit| hit.order());
        let mut rest = &mut hits[..];
        for (view, root) in self.views.iter().zip(roots) {
            let own;
            (own, rest) =
                rest.split_at_mut(rest.partition_point(|hit| hit.position == view.position));
            let among = Set::collect(own.iter().map(|hit| hit.document), &self.budget)?;
            self.scan(view, root, Some(&among), &mut |matches| {
                for found in matches.documents().map(|document| matches.hit(document)) {
                    let at = own.partition_point(|hit| hit.document < found.document);
                    own[at].score = found.score;
                    own[at].distances.extend(found.distances);
                }
                Ok(true)
            })?;
        }
        Ok(())
    }
}
