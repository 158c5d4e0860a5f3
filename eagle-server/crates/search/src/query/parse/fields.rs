//! Clauses that name a field. Dialect 1 forgives unknown fields and wrong types; the later ones do not.

use super::terms::{NEEDS_INDEX_EMPTY, normalize};
use super::{Clause, Parser, Within, error_at};
use crate::Error;
use crate::document::Point;
use crate::query::lexer::{Kind, Token, unescape};
use crate::query::{Node, NumberRange, Pattern, meters_per};
use crate::schema::{FieldId, FieldKind, TextFields};
use crate::text::shown;

impl Parser<'_> {
    /// The set with the text field of this name, or an empty one.
    pub(super) fn text_field(&self, name: &[u8]) -> TextFields {
        match self
            .schema
            .text_fields()
            .find(|(field, _)| field.name == name)
        {
            Some(_) if self.schema.no_fields => TextFields::MAX,
            Some((_, text)) => text.bit(),
            None => 0,
        }
    }

    pub(super) fn known_field(&self, name: Token<'_>) -> Result<FieldId, Error> {
        self.schema
            .field(&unescape(name.text))
            .ok_or_else(|| error_at("Unknown field", name))
    }

    /// Makes the clause if the field has the type `kind`.
    fn typed(&self, name: Token<'_>, kind: &str, make: impl FnOnce(FieldId) -> Node) -> Clause {
        match self.known_field(name) {
            Ok(field) if self.schema.fields[field].kind.name() == kind => Ok(Some(make(field))),
            found if self.is_dialect_1() => Ok(found.ok().map(|_| Node::Nothing)),
            found => found.and(Err(error_at(&format!("Expected a {kind} field"), name))),
        }
    }

    pub(super) fn field_clause(&mut self) -> Clause {
        let name = self.lexer.advance();
        if self.kind() == Kind::Comparison {
            return self.comparison(name);
        }
        let mut names = vec![name];
        while self.take_sign(b'|') {
            self.spend(1, 0)?;
            names.push(
                self.expect(Kind::Word)
                    .or_else(|_| self.expect(Kind::Number))?,
            );
        }
        self.expect_sign(b':')?;
        if names.len() == 1 && self.take_sign(b'{') {
            return self.tags(name);
        }
        if names.len() == 1 && self.take_sign(b'[') {
            let node = self.range(name)?;
            return self.expect_sign(b']').map(|()| node);
        }
        let mut fields = 0;
        for &name in &names {
            if !self.is_dialect_1() {
                self.known_field(name)?;
            }
            fields |= self.text_field(&unescape(name.text));
        }
        let outer = (self.fields, self.is_in_field);
        (self.fields, self.is_in_field) = (self.fields & fields, true);
        let node = self.expression(Within::Field)?;
        (self.fields, self.is_in_field) = outer;
        // As in Redis, a syntax error in the clause comes before a wrong type of the field.
        for name in names {
            self.typed(name, "TEXT", |_| Node::Nothing)?;
        }
        Ok(node)
    }

    pub(super) fn missing(&mut self) -> Clause {
        self.lexer.advance();
        self.expect_sign(b'(')?;
        let name = self.expect(Kind::Field)?;
        let field = self.known_field(name)?;
        self.expect_sign(b')')?;
        match self.schema.fields[field].indexes_missing {
            true => Ok(Some(Node::Missing(field))),
            false => Err(error_at(
                "'ismissing' requires defining the field with 'INDEXMISSING'",
                name,
            )),
        }
    }

    fn tags(&mut self, name: Token<'_>) -> Clause {
        let field = self
            .known_field(name)
            .ok()
            .map(|id| &self.schema.fields[id]);
        let (keeps_case, allows_empty) = match field.map(|field| (field.kind, field.indexes_empty))
        {
            Some((FieldKind::Tag(tag), indexes_empty)) => (tag.is_case_sensitive, indexes_empty),
            _ => (false, true),
        };
        let mut patterns = Vec::new();
        loop {
            self.spend(1, 0)?;
            if matches!(self.kind(), Kind::Affix { .. } | Kind::Wildcard) {
                patterns.extend(self.pattern(keeps_case)?);
            } else {
                let is_quoted = self.kind() == Kind::Quoted;
                let mut tag = normalize(self.value()?, keeps_case);
                while self.is_at_value() {
                    self.spend(1, 0)?;
                    tag.push(b' ');
                    tag.extend(normalize(self.value()?, keeps_case));
                }
                if tag.is_empty() && is_quoted && !allows_empty {
                    return Err(NEEDS_INDEX_EMPTY.into());
                }
                patterns.push(Pattern::Exact(tag));
            }
            if !self.take_sign(b'|') {
                break;
            }
        }
        self.expect_sign(b'}')?;
        self.typed(name, "TAG", |field| Node::Tag { field, patterns })
    }

    fn comparison(&mut self, name: Token<'_>) -> Clause {
        let (operator, number) = (self.lexer.advance().text, self.number()?);
        let range = NumberRange {
            min: if operator[0] == b'<' {
                f64::NEG_INFINITY
            } else {
                number
            },
            max: if operator[0] == b'>' {
                f64::INFINITY
            } else {
                number
            },
            excludes_min: operator == b">",
            excludes_max: operator == b"<",
        };
        self.typed(name, "NUMERIC", |field| match operator {
            b"!=" => Node::Not(Node::Numeric { field, range }.into()),
            _ => Node::Numeric { field, range },
        })
    }

    /// The text between brackets: a range of numbers, a circle, a shape, or a range of vectors.
    fn range(&mut self, name: Token<'_>) -> Clause {
        if !self.is_dialect_1() && self.is_keyword("VECTOR_RANGE") {
            return self.vector_range(name).map(Some);
        }
        if !self.is_dialect_1() && self.kind() == Kind::Word && self.lexer.peek() == Kind::Parameter
        {
            return self.shape(name);
        }
        let (min, excludes_min) = self.bound()?;
        let is_single = self.kind() == Kind::Sign(b']') && !excludes_min && !self.is_dialect_1();
        let (max, excludes_max) = if is_single {
            (min, false)
        } else {
            self.bound()?
        };
        if self.kind() != Kind::Sign(b']') && !excludes_min && !excludes_max {
            return self.circle(
                name,
                Point {
                    longitude: min,
                    latitude: max,
                },
            );
        }
        if min > max {
            let name = shown(name.text);
            return Err(format!(
                "SEARCH_SYNTAX Invalid numeric range (min > max): @{name}:[{min:.6} {max:.6}]"
            )
            .into());
        }
        let range = NumberRange {
            min,
            max,
            excludes_min,
            excludes_max,
        };
        self.typed(name, "NUMERIC", |field| Node::Numeric { field, range })
    }

    fn circle(&mut self, name: Token<'_>, center: Point) -> Clause {
        let meters = self.number()?
            * meters_per(self.value()?).ok_or("SEARCH_SYNTAX Invalid GeoFilter unit")?;
        if center.longitude.abs() > 180.0 || center.latitude.abs() > 90.0 {
            return Err("SEARCH_SYNTAX Invalid GeoFilter lat/lon".into());
        }
        if meters <= 0.0 {
            return Err("SEARCH_SYNTAX Invalid GeoFilter radius".into());
        }
        self.typed(name, "GEO", |field| Node::Geo {
            field,
            center,
            meters,
        })
    }
}
