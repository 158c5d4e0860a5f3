//! Queries on a snapshot of an index.

mod budget;
mod compile;
mod expansions;
mod explain;
mod hit;
mod nearest;
mod operator;
mod ranges;
mod run;
mod score;
mod spelling;
mod terms;
mod top;

pub use hit::{Hit, Sorted};
pub use score::{Frequencies, Scorer};
pub use spelling::{Speller, Spelling};
pub use top::{Order, Top};

use super::Index;
use super::segment::Group;
use super::segment::postings::{Cursor, END};
use crate::query::{Pattern, Query};
use crate::schema::FieldId;
use crate::{Deadline, Error, Keys, Slots};
use eagle_budget::Claim;
use run::Run;

/// A test of a key.
type KeyTest<'a> = &'a dyn Fn(&[u8]) -> bool;

/// The documents that a query may find. The others are not counted, and are not among the `k` of KNN.
#[derive(Clone, Copy, Default)]
pub struct Scope<'a> {
    /// Keys with an earlier expiry are left out.
    pub now_ms: u64,
    pub slots: Option<&'a Slots>,
    pub may_read: Option<KeyTest<'a>>,
    pub deadline: Deadline,
    /// They have the exact vectors of which a segment has only codes. Without them, such distances are estimates.
    pub keys: Option<&'a dyn Keys>,
}

/// The scores that a query computes.
#[derive(Clone, Copy, Default)]
pub struct Wanted<'a> {
    /// Without one, all scores are zero.
    pub scorer: Option<Scorer>,
    /// Those of all shards. Without them, the index uses its own.
    pub frequencies: Option<&'a Frequencies>,
}

impl Index {
    /// Visits the matches in the order of their last change, or for KNN from the nearest, while `visit` returns true.
    pub fn search<'a>(
        &'a self,
        query: &Query,
        scope: &Scope,
        wanted: &Wanted,
        visit: &mut dyn FnMut(&Hit<'a>) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let mut run = Run::new(self, scope)?;
        let mut visit_all = |hits: &mut dyn Iterator<Item = Hit<'a>>| {
            for (hit, count) in hits.zip(1u64..) {
                if !visit(&hit)? {
                    return Ok(false);
                }
                if count % 256 == 0 {
                    scope.deadline.check()?;
                }
            }
            Ok(true)
        };
        match &query.knn {
            Some(knn) => visit_all(&mut run.nearest(query, knn, wanted)?.into_iter()).map(drop),
            None => run.scan_all(query, wanted, &mut |matches| {
                visit_all(&mut matches.documents().map(|document| matches.hit(document)))
            }),
        }
    }

    /// The frequencies of a query's terms in the slots of the scope.
    pub fn frequencies(&self, query: &Query, scope: &Scope) -> Result<Frequencies, Error> {
        let run = Run::new(self, scope)?;
        let (documents, length) = run.totals();
        let counts = run.count_terms(&mut run.compile(query, Some(Scorer::Bm25Std))?)?;
        let terms = counts
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .map(|(term, count)| (term.to_vec(), count))
            .collect();
        Ok(Frequencies {
            documents,
            length,
            terms,
        })
    }

    /// The tags that the documents in the scope have in a field, sorted.
    pub fn tag_values(&self, field: FieldId, scope: &Scope) -> Result<Vec<Vec<u8>>, Error> {
        let run = Run::new(self, scope)?;
        let (mut tags, mut cursor) = (Vec::new(), Cursor::default());
        for view in &run.views {
            let (dictionary, mut found) = (view.segment.dictionary(), Vec::new());
            terms::expand(
                &dictionary,
                Group::tags(field),
                &Pattern::Prefix(Vec::new()),
                &run.budget,
                &mut found,
            )?;
            for at in found {
                run.budget.spend(64)?;
                cursor.reset(dictionary.postings.get(at));
                let mut document = cursor.seek(0);
                while document != END && !view.shows(scope, document) {
                    run.budget.spend(8)?;
                    document = cursor.seek(document + 1);
                }
                tags.extend((document != END).then(|| &dictionary.terms.get(at)[2..]));
            }
        }
        tags.sort();
        tags.dedup();
        Claim::default().raise_to(
            tags.iter()
                .map(|tag| size_of::<Vec<u8>>() + tag.len())
                .sum(),
        )?;
        Ok(tags.into_iter().map(<[u8]>::to_vec).collect())
    }
}
