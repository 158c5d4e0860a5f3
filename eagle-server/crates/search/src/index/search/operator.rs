//! Evaluates a query on one window of a segment at a time.
//!
//! First each operator narrows a set of candidates, and keeps its result. Then scores, positions and distances are read from the
//! operators that have matched, only for documents that need them.

use super::budget::Budget;
use super::hit::Distances;
use super::ranges::Condition;
use super::score::{Scorer, Scores, Scoring};
use super::terms::{Term, Terms};
use crate::Error;
use crate::index::bits::{Bits, place};
use crate::index::segment::postings::END;
use crate::query::Proximity;
use smallvec::SmallVec;

pub enum Kind<'a> {
    All,
    Terms(Terms<'a>),
    Condition(Condition<'a>),
    And {
        /// The children by rising cost.
        order: Vec<usize>,
        proximity: Option<Proximity>,
        /// Buffers for the positions of each child.
        lists: Vec<Vec<u32>>,
    },
    Or,
    Not,
    Optional,
}

pub struct Operator<'a> {
    pub kind: Kind<'a>,
    pub children: Vec<Operator<'a>>,
    /// An upper estimate of the number of matches.
    pub cost: usize,
    pub weight: f64,
    /// The candidates of the last call of `filter` that match.
    pub matched: Bits,
}

impl<'a> Operator<'a> {
    pub fn new(cost: usize, kind: Kind<'a>, children: Vec<Operator<'a>>) -> Self {
        Operator {
            kind,
            children,
            cost,
            weight: 1.0,
            matched: Bits::EMPTY,
        }
    }

    pub fn weighted(mut self, weight: f64) -> Self {
        self.weight *= weight;
        self
    }

    /// Lists the terms that count for scores.
    pub fn scored_terms<'o>(&'o mut self, out: &mut Vec<&'o mut Term<'a>>) {
        match &mut self.kind {
            Kind::Terms(terms) if terms.needs.scores => out.extend(&mut terms.terms),
            _ => self
                .children
                .iter_mut()
                .for_each(|child| child.scored_terms(out)),
        }
    }

    /// A document from `base` on, before whose window there is no match.
    pub fn next(&mut self, base: u32) -> u32 {
        match &mut self.kind {
            _ if self.cost == 0 => END,
            Kind::Terms(terms) => terms.next(base),
            Kind::Condition(condition) => condition.next(base),
            Kind::And { order, .. } => order
                .first()
                .map_or(base, |at| self.children[*at].next(base)),
            Kind::Or => self
                .children
                .iter_mut()
                .map(|child| child.next(base))
                .min()
                .unwrap_or(END),
            Kind::All | Kind::Not | Kind::Optional => base,
        }
    }

    /// Returns the candidates that match. Windows must come in rising order. The segment has `count` documents.
    pub fn filter(
        &mut self,
        base: u32,
        count: u32,
        candidates: &Bits,
        budget: &Budget,
    ) -> Result<&Bits, Error> {
        budget.spend(64)?;
        let Operator {
            kind,
            children,
            matched,
            ..
        } = self;
        matched.clone_from(if matches!(kind, Kind::Terms(_) | Kind::Or) {
            &Bits::EMPTY
        } else {
            candidates
        });
        match kind {
            Kind::All => {}
            Kind::Terms(terms) => terms.filter(base, candidates, matched, budget)?,
            Kind::Condition(condition) => condition.filter(base, count, matched, budget)?,
            Kind::And {
                order,
                proximity,
                lists,
            } => {
                for at in order {
                    *matched = children[*at].filter(base, count, matched, budget)?.clone();
                    if matched.is_empty() {
                        return Ok(matched);
                    }
                }
                if let Some(proximity) = proximity {
                    lists.resize(children.len(), Vec::new());
                    for document in std::mem::replace(matched, Bits::EMPTY).documents(base) {
                        let mut all = SmallVec::<&[u32], 8>::new();
                        for (child, list) in children.iter_mut().zip(lists.iter_mut()) {
                            child.sorted_positions(document, list, budget)?;
                            all.push(list);
                        }
                        if proximity.holds(&all) {
                            matched.insert(document);
                        }
                    }
                }
            }
            Kind::Or => {
                for child in children {
                    matched.unite(child.filter(base, count, candidates, budget)?);
                }
            }
            Kind::Not => matched.subtract(children[0].filter(base, count, candidates, budget)?),
            Kind::Optional => {
                children[0].filter(base, count, candidates, budget)?;
            }
        }
        Ok(matched)
    }

    #[inline]
    fn sorted_positions(
        &mut self,
        document: u32,
        out: &mut Vec<u32>,
        budget: &Budget,
    ) -> Result<(), Error> {
        let capacity = out.capacity();
        out.clear();
        match &mut self.kind {
            Kind::Terms(terms) if terms.terms.len() == 1 => terms.positions(document, out),
            _ => {
                self.positions(document, out);
                out.sort_unstable();
            }
        }
        if out.capacity() > capacity {
            budget.allocate((out.capacity() - capacity) * size_of::<u32>())?;
        }
        budget.spend(1 + self.children.len() + out.len())
    }

    fn positions(&mut self, document: u32, out: &mut Vec<u32>) {
        match &mut self.kind {
            _ if !self.matched.contains(document) => {}
            Kind::Terms(terms) => terms.positions(document, out),
            _ => self
                .children
                .iter_mut()
                .for_each(|child| child.positions(document, out)),
        }
    }

    /// The divisor by which the older scorers favour documents with their terms close together: the Euclidean norm of the least
    /// distances between consecutive children.
    pub fn spread(
        &mut self,
        document: u32,
        [previous, own]: &mut [Vec<u32>; 2],
        budget: &Budget,
    ) -> Result<u64, Error> {
        let (mut sum, mut count) = (0u64, 0u64);
        previous.clear();
        for child in self
            .children
            .iter_mut()
            .filter(|child| child.matched.contains(document))
        {
            count += 1;
            child.sorted_positions(document, own, budget)?;
            let gaps = own.iter().flat_map(|position| {
                let at = previous.partition_point(|other| other < position);
                previous[at.saturating_sub(1)..]
                    .iter()
                    .take(2)
                    .map(|other| other.abs_diff(*position))
            });
            sum = sum.saturating_add(u64::from(gaps.min().unwrap_or(0)).pow(2));
            if !own.is_empty() {
                std::mem::swap(previous, own);
            }
        }
        Ok(if sum > 0 {
            sum.isqrt()
        } else {
            count.max(2) - 1
        })
    }

    /// Adds the distances that the vector ranges yield for a document.
    pub fn distances(&self, document: u32, out: &mut Distances) {
        match &self.kind {
            _ if !self.matched.contains(document) => {}
            Kind::Condition(condition) => out.extend(condition.distance(document)),
            _ => self
                .children
                .iter()
                .for_each(|child| child.distances(document, out)),
        }
    }

    /// Adds to the scores of the wanted documents that the operator has matched.
    pub fn score(
        &self,
        base: u32,
        wanted: &Bits,
        weight: f64,
        scoring: &Scoring,
        scores: &mut Scores,
    ) {
        let (mut wanted, weight) = (wanted.clone(), weight * self.weight);
        wanted.intersect(&self.matched);
        match &self.kind {
            _ if weight == 0.0 || wanted.is_empty() => {}
            Kind::Terms(terms) => terms.score(&wanted, weight, scoring, scores),
            Kind::Condition(_) if scoring.scorer.is_standard() => {}
            Kind::All | Kind::Condition(_) => {
                for document in wanted.documents(base) {
                    scores[place(document)] += weight * scoring.curve.at(document, 1);
                }
            }
            Kind::Or if scoring.scorer == Scorer::DisMax => {
                let (mut best, mut own) = (scoring.borrow_scores(), scoring.borrow_scores());
                for child in &self.children {
                    child.score(base, &wanted, weight, scoring, &mut own);
                    for at in child.matched.documents(0).map(place) {
                        best[at] = best[at].max(std::mem::take(&mut own[at]));
                    }
                }
                for at in wanted.documents(0).map(place) {
                    scores[at] += std::mem::take(&mut best[at]);
                }
                scoring.return_scores(best);
                scoring.return_scores(own);
            }
            _ => self
                .children
                .iter()
                .for_each(|child| child.score(base, &wanted, weight, scoring, scores)),
        }
    }
}
