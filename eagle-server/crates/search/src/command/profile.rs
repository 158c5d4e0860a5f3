//! The second part of the reply to FT.PROFILE.

use std::time::Duration;

use super::plan::Step;
use super::{Partial, Request};
use crate::Reply;
use crate::query::{Node, Pattern};

#[derive(Clone, Copy)]
pub(super) struct Profile {
    /// Whether the children of unions are left out.
    pub is_limited: bool,
    pub parsing: Duration,
}

pub(super) fn milliseconds(time: Duration) -> Reply {
    Reply::Double(time.as_nanos() as f64 / 1e6)
}

fn processors(steps: &[Step]) -> impl Iterator<Item = Reply> {
    steps
        .iter()
        .map(|step| Reply::map([("Type", Reply::Simple(step.name()))]))
}

impl Profile {
    pub fn shard(self, request: &Request, part: &Partial) -> Reply {
        let mut iterators = self.iterators(&request.query.root);
        if request.query.knn.is_some() {
            iterators = Reply::map([
                ("Type", Reply::Simple("VECTOR")),
                ("Child iterator", iterators),
            ]);
        }
        let index = Reply::map([
            ("Type", Reply::Simple("Index")),
            ("Results processed", Reply::count(part.matches)),
        ]);
        let steps = [index].into_iter().chain(processors(request.shard_steps()));
        Reply::map([
            ("Total profile time", milliseconds(part.time)),
            ("Iterators profile", iterators),
            ("Result processors profile", Reply::Array(steps.collect())),
        ])
    }

    pub fn reply(self, request: &Request, results: Reply, shards: Vec<Reply>) -> Reply {
        let steps = processors(&request.plan.steps[request.shard_steps().len()..]);
        let coordinator = Reply::map([
            (
                "Total profile time",
                milliseconds(request.started.elapsed()),
            ),
            ("Parsing time", milliseconds(self.parsing)),
            ("Result processors profile", Reply::Array(steps.collect())),
        ]);
        let profile = Reply::map([
            ("Shards", Reply::Array(shards)),
            ("Coordinator", coordinator),
        ]);
        match request.settings.resp3 {
            true => Reply::map([("Results", results), ("Profile", profile)]),
            false => Reply::Array(vec![results, profile]),
        }
    }

    fn iterators(self, node: &Node) -> Reply {
        let kind = match node {
            Node::Weight(_, child) => return self.iterators(child),
            Node::All => "WILDCARD",
            Node::Nothing => "EMPTY",
            Node::Text { .. } => "TEXT",
            Node::Tag { .. } => "TAG",
            Node::Numeric { .. } => "NUMERIC",
            Node::Geo { .. } => "GEO",
            Node::Shape(_) => "GEO-SHAPE",
            Node::Missing(_) => "MISSING",
            Node::VectorRange(_) => "METRIC - VECTOR DISTANCE",
            Node::Keys(_) => "ID-LIST",
            Node::And(_) | Node::Near(..) => "INTERSECT",
            Node::Or(_) => "UNION",
            Node::Not(_) => "NOT",
            Node::Optional(_) => "OPTIONAL",
        };
        let detail = match node {
            Node::Text {
                pattern: Pattern::Exact(term),
                ..
            } => Some(("Term", Reply::Bulk(crate::document::spelled(term)))),
            Node::Or(children) if self.is_limited => Some((
                "Child iterators",
                Reply::bulk(format!(
                    "The number of iterators in the union is {}",
                    children.len()
                )),
            )),
            _ if node.children().is_empty() => None,
            _ => Some((
                "Child iterators",
                Reply::Array(
                    node.children()
                        .iter()
                        .map(|child| self.iterators(child))
                        .collect(),
                ),
            )),
        };
        Reply::map([("Type", Reply::Simple(kind))].into_iter().chain(detail))
    }
}
