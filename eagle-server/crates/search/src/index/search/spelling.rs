//! The words of an index that are spelled like a given one.

use super::Scope;
use super::run::Run;
use super::terms::expand;
use crate::Error;
use crate::index::Index;
use crate::index::segment::Group;
use crate::query::{Node, Pattern, Query};
use crate::schema::TextFields;
use std::collections::BTreeSet;

/// A word of the documents in a scope.
pub struct Spelling<'a> {
    pub word: &'a [u8],
    /// The number of documents with it.
    pub documents: u64,
    /// Whether one of them has it in the wanted fields.
    pub is_in_fields: bool,
}

/// Looks up words in one state of an index.
pub struct Speller<'a, 's>(Run<'a, 's>);

impl Index {
    pub fn speller<'s>(&self, scope: &Scope<'s>) -> Result<Speller<'_, 's>, Error> {
        Run::new(self, scope).map(Speller)
    }
}

impl<'a> Speller<'a, '_> {
    pub fn documents(&self) -> u64 {
        self.0.totals().0
    }

    /// The words that match a pattern, in ascending order.
    pub fn find(&self, pattern: &Pattern, fields: TextFields) -> Result<Vec<Spelling<'a>>, Error> {
        let (run, mut words, mut spellings) = (&self.0, BTreeSet::new(), Vec::new());
        for view in &run.views {
            let (dictionary, mut found) = (view.segment.dictionary(), Vec::new());
            expand(&dictionary, Group::TEXT, pattern, &run.budget, &mut found)?;
            words.extend(found.into_iter().map(|at| &dictionary.terms.get(at)[2..]));
        }
        for word in words {
            let documents = self.count(word, TextFields::MAX)?;
            if documents > 0 {
                spellings.push(Spelling {
                    word,
                    documents,
                    is_in_fields: fields == TextFields::MAX || self.count(word, fields)? > 0,
                });
            }
        }
        Ok(spellings)
    }

    fn count(&self, word: &[u8], fields: TextFields) -> Result<u64, Error> {
        let (run, mut count) = (&self.0, 0);
        let query = Query {
            root: Node::Text {
                fields,
                pattern: Pattern::Exact(word.to_vec()),
            },
            knn: None,
            distances: Vec::new(),
        };
        run.budget.lend(|| {
            for (view, root) in run.views.iter().zip(run.compile(&query, None)?) {
                run.scan(view, root, None, &mut |matches| {
                    count += matches.bits.count() as u64;
                    Ok(true)
                })?;
            }
            Ok(count)
        })
    }
}
