//! Tests of the index. `EAGLEDB_SEARCH_SEEDS` sets the number of generated histories.

mod codes;
mod examples;
mod generate;
mod graphs;
mod histories;
mod plain;

use super::{Hit, Index, Order, Scope, Wanted};
use crate::query::{Node, Query};

fn query(root: Node) -> Query {
    Query {
        root,
        knn: None,
        distances: Vec::new(),
    }
}

fn hits<'a>(index: &'a Index, query: &Query, scope: &Scope, wanted: &Wanted) -> Vec<Hit<'a>> {
    let mut hits = Vec::new();
    let mut keep = |hit: &Hit<'a>| {
        hits.push(hit.clone());
        Ok(true)
    };
    index.search(query, scope, wanted, &mut keep).unwrap();
    hits
}

fn count(index: &Index, query: &Query, scope: &Scope) -> Result<u64, crate::Error> {
    index
        .top(query, scope, &Wanted::default(), Order::Score, 0)
        .map(|top| top.total)
}

/// Runs all merges that are due, and returns the bytes that they wrote.
fn settle(index: &mut Index, is_idle: bool) -> usize {
    index.seal();
    let mut bytes = 0;
    while let Some(merge) = index
        .plan_merge(is_idle, true, usize::MAX)
        .or_else(|| index.plan_merge(is_idle, false, usize::MAX))
    {
        let merged = merge.run(1, &|| true).unwrap();
        bytes += merged.parts()[0].1.len();
        index.install(merged);
    }
    bytes
}

fn reopen(index: &mut Index) {
    index.seal();
    let opened = Index::open(index.schema().clone(), &index.manifest(), index.parts()).unwrap();
    assert_eq!(opened.stats(), index.stats());
    *index = opened;
}
