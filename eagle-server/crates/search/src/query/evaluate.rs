//! The meaning of a query: its evaluation on one document, without an index. Tests compare the indexes with it.

use super::{Node, Pattern, Query};
use crate::document::{Document, Values, is_marked};
use crate::schema::{FieldId, FieldKind, Schema, TextFields};
use crate::shape::Shape;

impl Query {
    /// Whether the document matches. For KNN: whether it passes the filter and has a vector.
    pub fn matches(&self, schema: &Schema, document: &Document) -> bool {
        let subject = Subject { schema, document };
        let has_vector =
            |field| matches!(subject.values(field), Values::Vectors(bytes) if !bytes.is_empty());
        self.knn.as_ref().is_none_or(|knn| has_vector(knn.field))
            && subject.positions(&self.root).is_some()
    }
}

struct Subject<'a> {
    schema: &'a Schema,
    document: &'a Document,
}

impl Subject<'_> {
    fn values(&self, field: FieldId) -> &Values {
        &self.document.fields[field].values
    }

    /// If the node matches, the positions of its terms in order.
    fn positions(&self, node: &Node) -> Option<Vec<u32>> {
        let all = |nodes: &[Node]| {
            nodes
                .iter()
                .map(|node| self.positions(node))
                .collect::<Option<Vec<_>>>()
        };
        match node {
            Node::Text { fields, pattern } => {
                Some(self.occurrences(*fields, pattern)).filter(|found| !found.is_empty())
            }
            Node::And(nodes) => nodes.iter().try_fold(Vec::new(), |sum, node| {
                Some(merge(sum, self.positions(node)?))
            }),
            Node::Near(nodes, proximity) => {
                let lists = all(nodes)?;
                let holds = proximity.holds(&lists.iter().map(Vec::as_slice).collect::<Vec<_>>());
                holds.then(|| lists.into_iter().fold(Vec::new(), merge))
            }
            Node::Or(nodes) => nodes
                .iter()
                .filter_map(|node| self.positions(node))
                .reduce(merge),
            Node::Not(node) => self.positions(node).is_none().then(Vec::new),
            Node::Optional(node) => Some(self.positions(node).unwrap_or_default()),
            Node::Weight(_, node) => self.positions(node),
            _ => self.passes(node).then(Vec::new),
        }
    }

    fn occurrences(&self, fields: TextFields, pattern: &Pattern) -> Vec<u32> {
        let mut found = Vec::new();
        for (field, value) in self.schema.fields.iter().zip(&self.document.fields) {
            let (FieldKind::Text(text), Values::Terms(tokens)) = (field.kind, &value.values) else {
                continue;
            };
            for token in tokens.iter().take_while(|_| fields & text.bit() != 0) {
                let term = self.document.text(token.term);
                let is_word = !term.is_empty() && !is_marked(term);
                if (is_word || matches!(pattern, Pattern::Exact(_))) && pattern.matches(term) {
                    found.push(token.position);
                }
            }
        }
        found
    }

    /// Evaluates a node that has no positions.
    fn passes(&self, node: &Node) -> bool {
        match node {
            Node::All => true,
            Node::Keys(keys) => keys.binary_search(&self.document.key).is_ok(),
            Node::Missing(field) => *self.values(*field) == Values::Missing,
            Node::Tag { field, patterns } if let Values::Tags(tags) = self.values(*field) => {
                tags.iter().any(|tag| {
                    patterns
                        .iter()
                        .any(|pattern| pattern.matches(self.document.text(*tag)))
                })
            }
            Node::Numeric { field, range }
                if let Values::Numbers(numbers) = self.values(*field) =>
            {
                numbers.iter().any(|number| range.contains(*number))
            }
            Node::Geo {
                field,
                center,
                meters,
            } if let Values::Points(points) = self.values(*field) => points
                .iter()
                .any(|point| center.meters_to(*point) <= *meters),
            Node::Shape(test) if let Values::Shape(own) = self.values(test.field) => {
                Shape::decode(&test.stored, test.coordinates)
                    .and_then(|shape| shape.is_met_by(own, test.relation, &|_| Ok(())))
                    == Ok(true)
            }
            Node::VectorRange(range) => match (
                self.schema.fields[range.field].kind,
                self.values(range.field),
            ) {
                (FieldKind::Vector(field), Values::Vectors(bytes)) => bytes
                    .chunks(field.bytes())
                    .any(|own| field.distance(own, &range.vector) <= range.radius),
                _ => false,
            },
            _ => false,
        }
    }
}

fn merge(mut one: Vec<u32>, other: Vec<u32>) -> Vec<u32> {
    one.extend(other);
    one.sort();
    one.dedup();
    one
}
