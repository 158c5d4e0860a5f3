//! The fields that a request names. It need not wait for later ones that are being added to the index.

use super::plan::Origin;
use super::{Command, Request};
use crate::query::{Node, Query};
use crate::schema::{FieldId, FieldKind, Schema, TextFields};

impl Request {
    /// The number of the schema's first fields that include all which the request needs from the index. A word that is searched
    /// in all text fields names none.
    pub fn fields_used(&self) -> usize {
        let of_command = match &self.command {
            Command::Hybrid(hybrid) => last_in_query(&self.schema, &hybrid.nearest),
            Command::TagValues(field) => Some(*field),
            _ => None,
        };
        let of_columns = self.plan.columns.iter().filter_map(|origin| match origin {
            Origin::Index(field) => Some(*field),
            _ => None,
        });
        let last = last_in_query(&self.schema, &self.query)
            .max(of_command)
            .max(of_columns.max());
        last.map_or(0, |field| field + 1)
    }
}

fn last_in_query(schema: &Schema, query: &Query) -> Option<FieldId> {
    last_in(schema, &query.root).max(query.knn.as_ref().map(|knn| knn.field))
}

fn last_in(schema: &Schema, node: &Node) -> Option<FieldId> {
    match node {
        Node::All
        | Node::Nothing
        | Node::Keys(_)
        | Node::Text {
            fields: TextFields::MAX,
            ..
        } => None,
        Node::Text { fields, .. } => schema.fields.iter().rposition(
            |field| matches!(field.kind, FieldKind::Text(text) if fields & text.bit() != 0),
        ),
        Node::Tag { field, .. }
        | Node::Numeric { field, .. }
        | Node::Geo { field, .. }
        | Node::Missing(field) => Some(*field),
        Node::Shape(test) => Some(test.field),
        Node::VectorRange(range) => Some(range.field),
        Node::And(_)
        | Node::Near(..)
        | Node::Or(_)
        | Node::Not(_)
        | Node::Optional(_)
        | Node::Weight(..) => node
            .children()
            .iter()
            .filter_map(|child| last_in(schema, child))
            .max(),
    }
}
