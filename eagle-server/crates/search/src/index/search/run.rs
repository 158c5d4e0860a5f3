//! One run of a query over all segments.

use super::budget::Budget;
use super::compile::Compiler;
use super::operator::Operator;
use super::ranges::Set;
use super::score::{Scores, Scoring};
use super::terms::Needs;
use super::{Hit, Scope, Scorer, Wanted};
use crate::Error;
use crate::index::bits::{Bits, WINDOW, place};
use crate::index::marks::Marked;
use crate::index::segment::Segment;
use crate::index::{Context, Index};
use crate::query::Query;
use hashbrown::HashMap;
use std::borrow::Cow;

/// A segment without the documents of slots outside the scope.
pub struct View<'a> {
    pub segment: &'a Segment,
    pub marks: Cow<'a, Marked>,
    pub position: u32,
}

impl<'a> View<'a> {
    #[inline]
    pub fn hit(&self, document: u32) -> Hit<'a> {
        Hit {
            segment: self.segment,
            position: self.position,
            document,
            score: 0.0,
            distances: Default::default(),
        }
    }

    pub fn shows_all(&self, scope: &Scope) -> bool {
        self.marks.deleted() == 0
            && self.marks.earliest[0] >= scope.now_ms
            && scope.may_read.is_none()
    }

    pub fn shows(&self, scope: &Scope, document: u32) -> bool {
        self.marks.is_living(document)
            && (self.marks.earliest_in(document)[0] >= scope.now_ms
                || self.marks.expiries(document)[0] >= scope.now_ms)
            && scope
                .may_read
                .is_none_or(|may_read| may_read(self.segment.key(document)))
    }

    /// Removes the documents that have expired or may not be read.
    fn hide(&self, scope: &Scope, base: u32, bits: &mut Bits) {
        if self.marks.earliest_in(base)[0] < scope.now_ms {
            if bits.count() > WINDOW as usize / 16 {
                let expiries = self.marks.expiries_in(base);
                bits.retain(0, |at| expiries[at as usize][0] >= scope.now_ms);
            } else {
                bits.retain(base, |document| {
                    self.marks.expiries(document)[0] >= scope.now_ms
                });
            }
        }
        if let Some(may_read) = scope.may_read {
            bits.retain(base, |document| may_read(self.segment.key(document)));
        }
    }
}

/// The matches in one window.
pub struct Matches<'m, 'a> {
    pub view: &'m View<'a>,
    pub base: u32,
    pub bits: &'m Bits,
    /// Empty without a scorer.
    scores: &'m Scores,
    /// Present if the query yields distances.
    root: Option<&'m Operator<'m>>,
}

impl<'a> Matches<'_, 'a> {
    #[inline]
    pub fn documents(&self) -> impl Iterator<Item = u32> {
        self.bits.documents(self.base)
    }

    #[inline]
    pub fn score(&self, document: u32) -> f64 {
        // An infinite weight times zero is not a number, and would have no place in an order.
        self.scores
            .get(place(document))
            .copied()
            .filter(|score| !score.is_nan())
            .unwrap_or(0.0)
    }

    pub fn hit(&self, document: u32) -> Hit<'a> {
        let mut hit = self.view.hit(document);
        hit.score = self.score(document);
        if let Some(root) = self.root {
            root.distances(document, &mut hit.distances);
        }
        hit
    }
}

/// Takes the matches of a window, and returns whether to go on.
type Visit<'v, 'a> = &'v mut dyn FnMut(&Matches<'_, 'a>) -> Result<bool, Error>;

pub struct Run<'a, 's> {
    pub context: &'a Context,
    pub views: Vec<View<'a>>,
    pub scope: Scope<'s>,
    pub budget: Budget,
    /// With the average length of documents.
    pub scorer: Option<(Scorer, f64)>,
    yields_distances: bool,
}

impl<'a, 's> Run<'a, 's> {
    pub fn new(index: &'a Index, scope: &Scope<'s>) -> Result<Self, Error> {
        let budget = Budget::new(scope.deadline)?;
        let mut views = Vec::with_capacity(index.segments.len());
        for (marked, position) in index.segments.iter().zip(0..) {
            let marks = scope
                .slots
                .map_or(Cow::Borrowed(&**marked), |slots| marked.restricted(slots));
            budget.spend(marked.segment.count as usize)?;
            if marks.living > 0 {
                views.push(View {
                    segment: &marked.segment,
                    marks,
                    position,
                });
            }
        }
        Ok(Run {
            context: &index.context,
            views,
            scope: *scope,
            budget,
            scorer: None,
            yields_distances: false,
        })
    }

    /// The operators for each view.
    pub fn compile<'q>(
        &self,
        query: &'q Query,
        scorer: Option<Scorer>,
    ) -> Result<Vec<Operator<'q>>, Error>
    where
        'a: 'q,
        's: 'q,
    {
        let needs = Needs {
            scores: scorer.is_some_and(|scorer| scorer != Scorer::DocScore),
            positions: scorer.is_some_and(Scorer::needs_positions),
        };
        let mut roots = Vec::with_capacity(self.views.len());
        for view in &self.views {
            let compiler = Compiler {
                context: self.context,
                segment: view.segment,
                keys: self.scope.keys,
                budget: &self.budget,
                is_dismax: scorer == Some(Scorer::DisMax),
            };
            roots.push(compiler.compile(&query.root, needs)?);
        }
        Ok(roots)
    }

    /// The number of documents, and the sum of their lengths.
    pub fn totals(&self) -> (u64, u64) {
        self.views.iter().fold((0, 0), |(count, length), view| {
            (
                count + u64::from(view.marks.living),
                length + view.marks.length,
            )
        })
    }

    /// The number of documents with each term that counts for scores.
    pub fn count_terms<'q>(
        &self,
        roots: &mut [Operator<'q>],
    ) -> Result<HashMap<&'q [u8], u64>, Error> {
        let (mut counts, mut terms) = (HashMap::new(), Vec::new());
        for (view, root) in self.views.iter().zip(roots) {
            root.scored_terms(&mut terms);
            // A term has one address in a segment, however often the query has it.
            terms.sort_unstable_by_key(|term| term.text.as_ptr());
            terms.dedup_by_key(|term| term.text.as_ptr());
            for term in terms.drain(..) {
                self.budget.spend(16)?;
                *counts.entry(term.text).or_default() += term.living(&view.marks, &self.budget)?;
            }
        }
        Ok(counts)
    }

    /// Compiles a query, and makes later scans yield its scores and distances.
    pub fn prepare<'q>(
        &mut self,
        query: &'q Query,
        wanted: &Wanted,
    ) -> Result<Vec<Operator<'q>>, Error>
    where
        'a: 'q,
        's: 'q,
    {
        let mut roots = self.compile(query, wanted.scorer)?;
        self.yields_distances = !query.distances.is_empty();
        let Some(scorer) = wanted.scorer else {
            return Ok(roots);
        };
        let (documents, length) = wanted
            .frequencies
            .map_or_else(|| self.totals(), |all| (all.documents, all.length));
        self.scorer = Some((scorer, length as f64 / documents.max(1) as f64));
        let own = match wanted.frequencies {
            None if scorer.needs_frequencies() => self.count_terms(&mut roots)?,
            _ => HashMap::new(),
        };
        let mut terms = Vec::new();
        roots
            .iter_mut()
            .for_each(|root| root.scored_terms(&mut terms));
        for term in terms {
            self.budget.spend(16)?;
            let having = wanted
                .frequencies
                .map_or_else(|| own.get(term.text), |all| all.terms.get(term.text));
            // A term may have been written since the shards were asked.
            term.idf = scorer.idf(having.copied().unwrap_or(1), documents);
        }
        Ok(roots)
    }

    pub fn scan_all(
        &mut self,
        query: &Query,
        wanted: &Wanted,
        visit: Visit<'_, 'a>,
    ) -> Result<(), Error> {
        let roots = self.prepare(query, wanted)?;
        for (view, root) in self.views.iter().zip(roots) {
            if !self.scan(view, root, None, visit)? {
                break;
            }
        }
        Ok(())
    }

    /// Visits the matches among all living documents of a view, or among some of them. Returns whether to go on.
    pub fn scan(
        &self,
        view: &View<'a>,
        mut root: Operator,
        among: Option<&Set>,
        visit: Visit<'_, 'a>,
    ) -> Result<bool, Error> {
        if root.cost == 0 {
            return Ok(true);
        }
        let scoring = self
            .scorer
            .map(|(scorer, length)| Scoring::new(scorer, length, view.segment));
        let mut scores = scoring.as_ref().map_or(Vec::new(), Scoring::borrow_scores);
        let (count, mut from) = (view.segment.count, 0);
        self.budget.lend(move || {
            while from < count {
                let next = among.map_or_else(|| root.next(from), |set| set.next(from));
                if next >= count {
                    break;
                }
                let base = next - next % WINDOW;
                from = base + WINDOW;
                let candidates = among.map_or(view.marks.living_in(base), |set| set.window(base));
                if root
                    .filter(base, count, candidates, &self.budget)?
                    .is_empty()
                {
                    continue;
                }
                let mut bits = root.matched.clone();
                let matched = bits.count();
                self.budget.spend(8 * matched)?;
                view.hide(&self.scope, base, &mut bits);
                if let Some(scoring) = &scoring {
                    scoring.score(&mut root, base, &bits, &mut scores, &self.budget)?;
                }
                let root = self.yields_distances.then_some(&root);
                if !visit(&Matches {
                    view,
                    base,
                    bits: &bits,
                    scores: &scores,
                    root,
                })? {
                    return Ok(false);
                }
                match matched < scores.len() / 32 {
                    true => bits.documents(0).for_each(|at| scores[at as usize] = 0.0),
                    false => scores.fill(0.0),
                }
            }
            Ok(true)
        })
    }
}
