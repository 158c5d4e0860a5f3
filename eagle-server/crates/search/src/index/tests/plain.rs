//! Scores and distances by their definitions, for one document at a time.

use crate::document::{Document, SOUND_MARK, STEM_MARK, Values};
use crate::index::Scorer;
use crate::query::{Node, Pattern};
use crate::schema::{FieldId, FieldKind, Schema, TextFields};
use std::collections::BTreeMap;

/// Whether the term is a tag, and its text.
type Term = (bool, Vec<u8>);

/// A document with the frequency of each term, and the field and position of each occurrence.
pub struct Plain {
    pub document: Document,
    pub terms: BTreeMap<Term, (u32, Vec<(TextFields, u32)>)>,
}

impl Plain {
    pub fn new(schema: &Schema, document: Document) -> Plain {
        let mut terms = BTreeMap::<_, (u32, Vec<_>)>::new();
        for (field, value) in schema.fields.iter().zip(&document.fields) {
            if let (FieldKind::Text(field), Values::Terms(tokens)) = (field.kind, &value.values) {
                for token in tokens {
                    let text = document.text(token.term);
                    let (frequency, places) = terms.entry((false, text.to_vec())).or_default();
                    *frequency += field.frequency(text.starts_with(&[STEM_MARK]));
                    places.push((field.bit(), token.position));
                }
            } else if let Values::Tags(tags) = &value.values {
                terms.extend(
                    tags.iter()
                        .map(|tag| ((true, document.text(*tag).to_vec()), (1, Vec::new()))),
                );
            }
        }
        Plain { document, terms }
    }
}

pub fn distance(
    schema: &Schema,
    document: &Document,
    field: FieldId,
    vector: &[u8],
) -> Option<f64> {
    let (FieldKind::Vector(field), Values::Vectors(bytes)) =
        (schema.fields[field].kind, &document.fields[field].values)
    else {
        return None;
    };
    bytes
        .chunks(field.bytes())
        .map(|own| field.distance(own, vector))
        .reduce(f64::min)
}

pub struct Corpus<'a> {
    schema: &'a Schema,
    scorer: Scorer,
    count: f64,
    length: f64,
    having: BTreeMap<&'a Term, f64>,
}

impl<'a> Corpus<'a> {
    /// Takes each document with the number of its copies.
    pub fn new(
        schema: &'a Schema,
        scorer: Scorer,
        all: impl Iterator<Item = (&'a Plain, f64)>,
    ) -> Self {
        let mut corpus = Corpus {
            schema,
            scorer,
            count: 0.0,
            length: 0.0,
            having: BTreeMap::new(),
        };
        for (plain, copies) in all {
            corpus.count += copies;
            corpus.length += copies * f64::from(plain.document.length);
            plain
                .terms
                .keys()
                .for_each(|term| *corpus.having.entry(term).or_default() += copies);
        }
        corpus
    }

    fn is_standard(&self) -> bool {
        matches!(self.scorer, Scorer::Bm25Std | Scorer::Bm25StdTanh(_))
    }

    fn term(&self, plain: &Plain, term: Option<&Term>) -> f64 {
        let frequency = term
            .filter(|_| !self.schema.no_frequencies)
            .map_or(1.0, |term| plain.terms[term].0.into());
        let idf =
            term.map(|term| self.having[term])
                .map_or(1.0, |having| match self.is_standard() {
                    true => ((self.count + 1.0) / (having + 0.5)).ln(),
                    false => (1.0 + (self.count + 1.0) / having).log2().floor(),
                });
        let average = self.length / self.count;
        let relative = if average > 0.0 {
            f64::from(plain.document.length) / average
        } else {
            1.0
        };
        match self.scorer {
            _ if self.is_standard() => {
                idf * frequency * 2.2 / (frequency + 1.2 * (0.25 + 0.75 * relative))
            }
            Scorer::Bm25 => idf * frequency / (frequency + 1.2 * (0.5 + 0.5 * average)),
            Scorer::DisMax => frequency,
            _ => idf * frequency,
        }
    }

    /// The score and the positions of each child that matches.
    fn children(&self, plain: &Plain, node: &Node) -> Vec<(f64, Vec<u32>)> {
        let matches =
            |child: &&Node| super::query((*child).clone()).matches(self.schema, &plain.document);
        node.children()
            .iter()
            .filter(matches)
            .map(|child| self.node(plain, child))
            .collect()
    }

    fn node(&self, plain: &Plain, node: &Node) -> (f64, Vec<u32>) {
        let mut parts = self.children(plain, node);
        for (term, (_, places)) in &plain.terms {
            match (node, term) {
                (Node::Text { fields, pattern }, (false, text)) if pattern.matches(text) => {
                    let positions: Vec<u32> = places
                        .iter()
                        .filter(|(field, _)| field & fields != 0)
                        .map(|place| place.1)
                        .collect();
                    if !positions.is_empty()
                        && (matches!(pattern, Pattern::Exact(_))
                            || text.first() > Some(&SOUND_MARK))
                    {
                        parts.push((self.term(plain, Some(term)), positions));
                    }
                }
                (Node::Tag { patterns, .. }, (true, text))
                    if patterns.iter().any(|pattern| pattern.matches(text)) =>
                {
                    parts.push((self.term(plain, Some(term)), Vec::new()))
                }
                _ => {}
            }
        }
        let (sum, best) = parts.iter().fold((0.0, 0f64), |(sum, best), part| {
            (sum + part.0, best.max(part.0))
        });
        let score = match node {
            Node::All => self.term(plain, None),
            Node::Numeric { .. } | Node::Geo { .. } | Node::Shape(_) if !self.is_standard() => {
                self.term(plain, None)
            }
            Node::Text { .. } => best,
            Node::Tag { patterns, .. } if patterns.len() == 1 => best,
            Node::Tag { .. } | Node::Or(_) if self.scorer == Scorer::DisMax => best,
            Node::Weight(weight, _) => weight * sum,
            _ => sum,
        };
        (score, parts.into_iter().flat_map(|part| part.1).collect())
    }

    fn spread(&self, plain: &Plain, root: &Node) -> f64 {
        if let Node::Weight(_, child) = root {
            return self.spread(plain, child);
        }
        let children = self.children(plain, root);
        let lists: Vec<_> = children
            .iter()
            .map(|child| &child.1)
            .filter(|list| !list.is_empty())
            .collect();
        let gaps = lists.windows(2).filter_map(|pair| {
            pair[0]
                .iter()
                .flat_map(|one| pair[1].iter().map(|other| one.abs_diff(*other)))
                .min()
        });
        match gaps.map(|gap| gap * gap).sum::<u32>() {
            0 => children.len().max(2) as f64 - 1.0,
            sum => sum.isqrt().into(),
        }
    }

    /// The document must match.
    pub fn score(&self, plain: &Plain, root: &Node) -> f64 {
        let (sum, own) = (self.node(plain, root).0, f64::from(plain.document.score));
        let divided = |norm: u32| {
            if norm == 0 {
                0.0
            } else {
                own * sum / f64::from(norm) / self.spread(plain, root)
            }
        };
        match self.scorer {
            Scorer::Bm25Std | Scorer::Bm25StdNorm => own * sum,
            Scorer::Bm25StdTanh(factor) => (own * sum / factor).tanh(),
            Scorer::Bm25 => divided(1),
            Scorer::TfIdf => divided(
                plain
                    .terms
                    .iter()
                    .filter(|(term, _)| !term.0)
                    .map(|(_, found)| found.0)
                    .max()
                    .unwrap_or(0),
            ),
            Scorer::TfIdfDocNorm => divided(plain.document.length),
            Scorer::DisMax => sum,
            Scorer::DocScore => own,
        }
    }
}
