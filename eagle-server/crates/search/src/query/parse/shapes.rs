//! The clause of a GEOSHAPE field: `@field:[WITHIN $shape]`.

use super::{Clause, Parser, error_at};
use crate::query::lexer::{Kind, Token};
use crate::query::{Node, ShapeTest};
use crate::schema::FieldKind;
use crate::shape::{self, Relation};
use crate::text::shown;

impl Parser<'_> {
    pub(super) fn shape(&mut self, name: Token<'_>) -> Clause {
        let predicate = self.lexer.advance();
        let relation = Relation::parse(predicate.text)
            .ok_or_else(|| error_at("Syntax error: Expecting a geoshape predicate", predicate))?;
        let field = self.known_field(name)?;
        let FieldKind::Shape(coordinates) = self.schema.fields[field].kind else {
            return Err(error_at("Expected a GEOSHAPE field", name));
        };
        let parameter = self.expect(Kind::Parameter)?;
        let text = self.parameter(parameter.text)?;
        self.spend(shape::vertices_in(text), 0)?;
        let stored = shape::parse(text, coordinates)
            .map_err(|error| format!("SEARCH_QUERY_BAD Error querying geoshape index: {error}"))?;
        Ok(Some(Node::Shape(Box::new(ShapeTest {
            field,
            coordinates,
            relation,
            stored,
            shown: shown(text),
        }))))
    }
}
