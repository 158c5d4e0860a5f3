//! `search-max-prefix-expansions`: a pattern stands only for its first terms in the whole index, however they lie in segments.

use super::Scope;
use super::run::Run;
use super::terms::expand;
use crate::Error;
use crate::index::Index;
use crate::index::segment::Group;
use crate::query::{Node, Pattern, Query};
use std::collections::BTreeSet;

impl Index {
    /// The query in which each pattern stands for at most `count` terms; `None` if none has more.
    pub fn narrowed(
        &self,
        query: &Query,
        count: usize,
        scope: &Scope,
    ) -> Result<Option<Query>, Error> {
        let mut narrowed = query.clone();
        let is_cut = Run::new(self, scope)?.narrow(&mut narrowed.root, count)?;
        Ok(is_cut.then_some(narrowed))
    }
}

impl Run<'_, '_> {
    /// Returns whether a pattern has lost terms.
    fn narrow(&self, node: &mut Node, count: usize) -> Result<bool, Error> {
        let mut is_cut = false;
        match node {
            Node::Text { pattern, .. } => is_cut = self.cut(Group::TEXT, pattern, count)?,
            Node::Tag { field, patterns } => {
                for pattern in patterns {
                    is_cut |= self.cut(Group::tags(*field), pattern, count)?;
                }
            }
            Node::And(nodes) | Node::Near(nodes, _) | Node::Or(nodes) => {
                for node in nodes {
                    is_cut |= self.narrow(node, count)?;
                }
            }
            Node::Not(node) | Node::Optional(node) | Node::Weight(_, node) => {
                is_cut = self.narrow(node, count)?
            }
            _ => {}
        }
        Ok(is_cut)
    }

    fn cut(&self, group: Group, pattern: &mut Pattern, count: usize) -> Result<bool, Error> {
        if let Pattern::Exact(_) = pattern {
            return Ok(false);
        }
        let mut terms = BTreeSet::new();
        for view in &self.views {
            let (dictionary, mut found) = (view.segment.dictionary(), Vec::new());
            self.budget
                .lend(|| expand(&dictionary, group, pattern, &self.budget, &mut found))?;
            let first = found.into_iter().take(count.saturating_add(1));
            terms.extend(first.map(|at| &dictionary.terms.get(at)[group.0.len()..]));
        }
        let last = terms
            .iter()
            .take(count)
            .next_back()
            .filter(|_| terms.len() > count);
        if let Some(last) = last {
            *pattern = Pattern::UpTo(Box::new(pattern.clone()), last.to_vec());
        }
        Ok(last.is_some())
    }
}
