//! The formulas of scores, which are those of Redis 8.

use super::budget::Budget;
use super::operator::Operator;
use crate::Error;
use crate::index::bits::{Bits, WINDOW, place};
use crate::index::segment::coding::Column;
use crate::index::segment::{Section, Segment};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// BM25's saturation. Redis has it in single precision, which shows in the digits of scores.
const K1: f64 = 1.2f32 as f64;
const K1_PLUS_ONE: f64 = 2.2f32 as f64;

/// A way to score documents.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Scorer {
    #[default]
    Bm25Std,
    /// Yields the scores of BM25STD. The caller divides them by the greatest of all shards.
    Bm25StdNorm,
    /// The hyperbolic tangent of BM25STD divided by this factor.
    Bm25StdTanh(f64),
    Bm25,
    TfIdf,
    TfIdfDocNorm,
    DisMax,
    DocScore,
}

impl Scorer {
    pub fn parse(name: &[u8]) -> Option<Scorer> {
        let scorers = [
            ("BM25STD", Scorer::Bm25Std),
            ("BM25STD.NORM", Scorer::Bm25StdNorm),
            ("BM25STD.TANH", Scorer::Bm25StdTanh(4.0)),
            ("BM25", Scorer::Bm25),
            ("TFIDF", Scorer::TfIdf),
            ("TFIDF.DOCNORM", Scorer::TfIdfDocNorm),
            ("DISMAX", Scorer::DisMax),
            ("DOCSCORE", Scorer::DocScore),
        ];
        scorers
            .into_iter()
            .find_map(|(own, scorer)| name.eq_ignore_ascii_case(own.as_bytes()).then_some(scorer))
    }

    /// Whether the score of a document depends on other documents.
    pub fn needs_frequencies(self) -> bool {
        !matches!(self, Scorer::DisMax | Scorer::DocScore)
    }

    pub(super) fn is_standard(self) -> bool {
        matches!(
            self,
            Scorer::Bm25Std | Scorer::Bm25StdNorm | Scorer::Bm25StdTanh(_)
        )
    }

    pub(super) fn needs_positions(self) -> bool {
        self.needs_frequencies() && !self.is_standard()
    }

    /// The weight of a term that `having` of `all` documents have.
    pub(super) fn idf(self, having: u64, all: u64) -> f64 {
        match self {
            Scorer::DisMax | Scorer::DocScore => 1.0,
            _ if self.is_standard() => {
                (1.0 + (all.saturating_sub(having) as f64 + 0.5) / (having as f64 + 0.5)).ln()
            }
            _ => (1.0 + (all as f64 + 1.0) / having.max(1) as f64)
                .log2()
                .floor(),
        }
    }
}

/// The figures of a whole index on which the scores of a query depend. Expired keys count until they are removed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Frequencies {
    pub(super) documents: u64,
    pub(super) length: u64,
    /// The number of documents with each term.
    pub(super) terms: BTreeMap<Vec<u8>, u64>,
}

impl Frequencies {
    /// Adds the figures of another shard.
    pub fn add(&mut self, other: &Frequencies) {
        self.documents = self.documents.saturating_add(other.documents);
        self.length = self.length.saturating_add(other.length);
        for (term, count) in &other.terms {
            let sum = self.terms.entry(term.clone()).or_default();
            *sum = sum.saturating_add(*count);
        }
    }
}

/// The scores of the documents of a window.
pub type Scores = [f64];

/// The score of a term by its frequency `f`, before weights: `gain f / (saturation f + floor + slope length)`.
#[derive(Clone, Copy)]
pub struct Curve<'a> {
    gain: f64,
    saturation: f64,
    floor: f64,
    slope: f64,
    lengths: Column<'a>,
}

impl Curve<'_> {
    #[inline(always)]
    pub fn at(&self, document: u32, frequency: u32) -> f64 {
        let (frequency, length) = (
            f64::from(frequency),
            f64::from(self.lengths.get(document) as u32),
        );
        self.gain * frequency / (self.saturation * frequency + self.floor + self.slope * length)
    }
}

/// A scorer at work on one segment.
pub struct Scoring<'a> {
    pub scorer: Scorer,
    pub curve: Curve<'a>,
    pub segment: &'a Segment,
    spare: RefCell<Vec<Vec<f64>>>,
}

impl<'a> Scoring<'a> {
    pub fn new(scorer: Scorer, average_length: f64, segment: &'a Segment) -> Self {
        let (gain, saturation, floor, slope) = match scorer {
            Scorer::Bm25 => (1.0, 1.0, K1 * (0.5 + 0.5 * average_length), 0.0),
            _ if scorer.is_standard() && average_length > 0.0 => {
                (K1_PLUS_ONE, 1.0, K1 * 0.25, K1 * 0.75 / average_length)
            }
            _ => (1.0, 0.0, 1.0, 0.0),
        };
        let curve = Curve {
            gain,
            saturation,
            floor,
            slope,
            lengths: segment.column(Section::Lengths),
        };
        Scoring {
            scorer,
            curve,
            segment,
            spare: RefCell::default(),
        }
    }

    /// Zeros for one window.
    pub fn borrow_scores(&self) -> Vec<f64> {
        self.spare
            .borrow_mut()
            .pop()
            .unwrap_or_else(|| vec![0.0; self.segment.count.min(WINDOW) as usize])
    }

    /// The scores must be zeros again.
    pub fn return_scores(&self, scores: Vec<f64>) {
        self.spare.borrow_mut().push(scores);
    }

    /// Computes the scores of documents that `root` has matched. They must be zeros before.
    pub fn score(
        &self,
        root: &mut Operator,
        base: u32,
        wanted: &Bits,
        scores: &mut Scores,
        budget: &Budget,
    ) -> Result<(), Error> {
        root.score(base, wanted, 1.0, self, scores);
        let own_scores = self.segment.column(Section::Scores);
        match self.scorer {
            Scorer::DisMax => return Ok(()),
            Scorer::Bm25Std | Scorer::Bm25StdNorm
                if own_scores.constant() == Some(1f32.to_bits().into()) =>
            {
                return Ok(());
            }
            _ => {}
        }
        let norms = self.segment.column(if self.scorer == Scorer::TfIdf {
            Section::TopFrequencies
        } else {
            Section::Lengths
        });
        let mut lists = Default::default();
        for document in wanted.documents(base) {
            let own = f64::from(f32::from_bits(own_scores.get(document) as u32));
            let score = own * scores[place(document)];
            let mut spread = || {
                root.spread(document, &mut lists, budget)
                    .map(|spread| spread as f64)
            };
            scores[place(document)] = match self.scorer {
                Scorer::DocScore => own,
                Scorer::Bm25StdTanh(factor) => (score / factor).tanh(),
                Scorer::Bm25 => score / spread()?,
                Scorer::TfIdf | Scorer::TfIdfDocNorm => match norms.get(document) {
                    0 => 0.0,
                    norm => score / norm as f64 / spread()?,
                },
                _ => score,
            };
        }
        Ok(())
    }
}
