//! EXPLAINSCORE: how the score of a document came about, in the words of Redis.

use super::operator::{Kind, Operator};
use super::ranges::Set;
use super::run::Run;
use super::score::Scoring;
use super::{Scope, Scorer, Wanted};
use crate::Error;
use crate::document::spelled;
use crate::index::Index;
use crate::index::segment::{Section, hash_key};
use crate::query::Query;
use crate::text::shown;
use hashbrown::HashMap;

/// A value, and the lines that explain it. Each line begins with a tab for each level below the first.
type Explained = (f64, String);

impl Index {
    /// The explanation for each of the keys that matches. The scope must show them.
    pub fn explain_scores<'a>(
        &'a self,
        query: &Query,
        scope: &Scope,
        wanted: &Wanted,
        keys: &[&[u8]],
    ) -> Result<HashMap<&'a [u8], String>, Error> {
        let mut run = Run::new(self, scope)?;
        let (roots, mut texts) = (run.prepare(query, wanted)?, HashMap::new());
        let Some((scorer, average_length)) = run.scorer else {
            return Ok(texts);
        };
        for (view, mut root) in run.views.iter().zip(roots) {
            let (segment, budget) = (view.segment, &run.budget);
            let documents = keys
                .iter()
                .filter_map(|key| segment.find(key, hash_key(key, run.context.seed)))
                .filter(|document| view.marks.is_living(*document));
            budget.spend(8 * keys.len())?;
            let scoring = Scoring::new(scorer, average_length, segment);
            for (base, bits) in Set::collect(documents, budget)?.windows() {
                let matched = root.filter(base, segment.count, bits, budget)?.clone();
                for document in matched.documents(base) {
                    let explainer = Explainer {
                        scoring: &scoring,
                        average_length,
                        document,
                    };
                    let slop = root.spread(document, &mut Default::default(), budget)?;
                    let text = explainer.whole(&root, slop);
                    budget.allocate(text.len())?;
                    texts.insert(segment.key(document), text);
                }
            }
        }
        Ok(texts)
    }
}

fn with_details(head: String, details: &[Explained]) -> String {
    let lines = details.iter().flat_map(|(_, text)| text.lines());
    lines.fold(head, |all, line| all + "\n\t" + line)
}

struct Explainer<'a> {
    scoring: &'a Scoring<'a>,
    average_length: f64,
    document: u32,
}

impl Explainer<'_> {
    fn column(&self, section: Section) -> u64 {
        self.scoring.segment.column(section).get(self.document)
    }

    fn whole(&self, root: &Operator, slop: u64) -> String {
        let own = f64::from(f32::from_bits(self.column(Section::Scores) as u32));
        let (words, details) = self.operator(root);
        let bm25 = format!("Final BM25 : words BM25 {words:.2} * document score {own:.2}");
        let head = match self.scoring.scorer {
            Scorer::DocScore => return format!("Document's score is {own:.2}"),
            Scorer::DisMax => return details,
            Scorer::Bm25Std | Scorer::Bm25StdNorm => bm25,
            Scorer::Bm25 => format!("{bm25} / slop {slop}"),
            Scorer::Bm25StdTanh(factor) => {
                let score = words * own;
                let head = format!(
                    "Final Normalized BM25 : tanh(stretch factor 1/{factor} * Final BM25 {score:.2})"
                );
                return with_details(head, &[(score, with_details(bm25, &[(words, details)]))]);
            }
            scorer @ (Scorer::TfIdf | Scorer::TfIdfDocNorm) => {
                let (section, name) = match scorer {
                    Scorer::TfIdf => (Section::TopFrequencies, "max frequency"),
                    _ => (Section::Lengths, "length"),
                };
                match self.column(section) {
                    0 => return format!("Document {name} is 0"),
                    norm => format!(
                        "Final TFIDF : words TFIDF {words:.2} * document score {own:.2} / norm {norm} / slop {slop}"
                    ),
                }
            }
        };
        with_details(head, &[(words, details)])
    }

    /// This follows [`Operator::score`].
    fn operator(&self, operator: &Operator) -> Explained {
        let (weight, scorer) = (operator.weight, self.scoring.scorer);
        let irrelevant = || (0.0, "Irrelevant token -> score is 0".to_owned());
        match &operator.kind {
            Kind::Terms(terms) => {
                let found = Vec::from_iter(terms.found_in(self.document));
                let leaf = |weight, (text, idf, frequency): (&[u8], f64, u32)| {
                    self.leaf(weight, Some((&text[2..], idf)), frequency)
                };
                match found[..] {
                    [] => irrelevant(),
                    [only] => leaf(weight, only),
                    _ => {
                        let leaves = Vec::from_iter(found.into_iter().map(|one| leaf(1.0, one)));
                        self.group(weight, &leaves, terms.takes_best)
                    }
                }
            }
            Kind::Condition(_) if scorer.is_standard() => irrelevant(),
            Kind::All | Kind::Condition(_) => self.leaf(weight, None, 1),
            kind => {
                let matched = operator.children.iter();
                let matched = matched.filter(|child| child.matched.contains(self.document));
                let takes_best = matches!(kind, Kind::Or) && scorer == Scorer::DisMax;
                match &Vec::from_iter(matched.map(|child| self.operator(child)))[..] {
                    [] => irrelevant(),
                    children => self.group(weight, children, takes_best),
                }
            }
        }
    }

    fn group(&self, weight: f64, children: &[Explained], takes_best: bool) -> Explained {
        let values = children.iter().map(|(value, _)| *value);
        let total = match takes_best {
            true => values.fold(0.0, f64::max),
            false => values.sum(),
        };
        let value = weight * total;
        let head = match self.scoring.scorer {
            Scorer::DisMax => {
                format!("{value:.2} = Weight {weight:.2} * children DISMAX {total:.2}")
            }
            Scorer::TfIdf | Scorer::TfIdfDocNorm => {
                format!("(Weight {weight:.2} * total children TFIDF {total:.2})")
            }
            _ => format!("(Weight {weight:.2} * children BM25 {total:.2})"),
        };
        (value, with_details(head, children))
    }

    /// `term` has the text and the IDF. Other conditions have neither.
    fn leaf(&self, weight: f64, term: Option<(&[u8], f64)>, frequency: u32) -> Explained {
        let (text, idf) = term.unwrap_or((b"*", 1.0));
        let value = weight * idf * self.scoring.curve.at(self.document, frequency);
        let (product, average) = (
            format!("{value:.2} = Weight {weight:.2}"),
            self.average_length,
        );
        let line = match (self.scoring.scorer, term) {
            (Scorer::DisMax, _) => format!("DISMAX {product} * Frequency {frequency}"),
            (Scorer::TfIdf | Scorer::TfIdfDocNorm, None) => {
                format!("(TFIDF {product} * Frequency {frequency})")
            }
            (Scorer::TfIdf | Scorer::TfIdfDocNorm, _) => {
                format!("(TFIDF {product} * TF {frequency} * IDF {idf:.2})")
            }
            (Scorer::Bm25, _) => {
                let factor = String::from_iter(term.map(|_| format!(" * IDF {idf:.2}")));
                format!(
                    "({product}{factor} * F {frequency} / (F {frequency} + k1 1.2 * (1 - b 0.5 + b 0.5 * Average Len {average:.2})))"
                )
            }
            _ => {
                let (text, length) = (shown(&spelled(text)), self.column(Section::Lengths));
                format!(
                    "{text}: ({product} * IDF {idf:.2} * (F {frequency}.00 * (k1 1.2 + 1)) / (F {frequency}.00 + k1 1.2 * \
                    (1 - b 0.75 + b 0.75 * Doc Len {length} / Average Doc Len {average:.2})))"
                )
            }
        };
        (value, line)
    }
}
