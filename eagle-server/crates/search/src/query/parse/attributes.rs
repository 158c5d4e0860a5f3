//! The attributes of a clause: `=> { $name: value; ... }`.

use super::{Clause, Parser};
use crate::Error;
use crate::document::SOUND_MARK;
use crate::query::lexer::Kind;
use crate::query::{Node, Pattern};
use crate::text::{parse_number, shown};

#[derive(Clone, Copy)]
pub(super) struct Attribute<'a> {
    pub name: &'a [u8],
    pub value: &'a [u8],
}

impl Attribute<'_> {
    pub fn invalid(self) -> Error {
        format!(
            "SEARCH_SYNTAX Invalid value ({}) for `{}`",
            shown(self.value),
            shown(self.name)
        )
        .into()
    }

    pub fn unknown(self) -> Error {
        format!(
            "SEARCH_OPTION_INVALID Invalid attribute {}",
            shown(self.name)
        )
        .into()
    }

    pub fn number(self, is_valid: impl Fn(f64) -> bool) -> Result<f64, Error> {
        parse_number(self.value)
            .filter(|number| number.is_finite() && is_valid(*number))
            .ok_or_else(|| self.invalid())
    }

    pub fn integer(self, min: i32) -> Result<i64, Error> {
        Ok(self.number(|number| number.fract() == 0.0 && number >= min.into())? as i64)
    }

    fn boolean(self) -> Result<bool, Error> {
        match &self.value.to_ascii_lowercase()[..] {
            b"true" | b"1" => Ok(true),
            b"false" | b"0" => Ok(false),
            _ => Err(self.invalid()),
        }
    }
}

impl<'a> Parser<'a> {
    pub(super) fn attributes(&mut self) -> Result<Vec<Attribute<'a>>, Error> {
        let mut attributes = Vec::new();
        self.expect_sign(b'{')?;
        loop {
            self.spend(1, 0)?;
            if self.kind() == Kind::Parameter {
                let name = self.lexer.advance().text;
                self.expect_sign(b':')?;
                attributes.push(Attribute {
                    name,
                    value: self.value()?,
                });
            }
            if !self.take_sign(b';') {
                return self.expect_sign(b'}').map(|()| attributes);
            }
        }
    }

    /// `$phonetic`. A word has its sound by default. As in Redis, the attribute of a group does not reach the words in it.
    fn choose_sound(&self, node: &mut Node, is_wanted: bool) -> Result<(), Error> {
        let word = match &*node {
            Node::Or(forms) if Node::are_forms_of_a_word(forms) => &forms[0],
            node => node,
        };
        if let Node::Text {
            fields,
            pattern: Pattern::Exact(_),
        } = word
            && is_wanted
            && !self.options.verbatim
            && !self.has_sounds(*fields)
        {
            return Err("SEARCH_QUERY_BAD field does not support phonetics".into());
        }
        if let Node::Or(forms) = node
            && !is_wanted
        {
            forms.retain(|form| {
                !matches!(form, Node::Text { pattern, .. } if pattern.prefix().first() == Some(&SOUND_MARK))
            });
        }
        Ok(())
    }

    pub(super) fn with_attributes(&mut self, node: Option<Node>) -> Clause {
        let attributes = self.attributes()?;
        let (mut weight, mut node) = match node {
            None => return Ok(None),
            Some(Node::Weight(weight, node)) => (weight, *node),
            Some(node) => (1.0, node),
        };
        let (mut slop, mut in_order) = (None, false);
        for attribute in attributes {
            match (&attribute.name.to_ascii_lowercase()[..], &mut node) {
                (b"weight", _) => weight = attribute.number(|weight| weight >= 0.0)?,
                (b"slop", _) => {
                    slop = u32::try_from(attribute.integer(-1)?.min(u32::MAX.into())).ok()
                }
                (b"inorder", _) => in_order = attribute.boolean()?,
                (b"phonetic", node) => self.choose_sound(node, attribute.boolean()?)?,
                (b"epsilon", Node::VectorRange(range)) => {
                    range.epsilon = Some(attribute.number(|epsilon| epsilon > 0.0)?)
                }
                (b"yield_distance_as", Node::VectorRange(range)) if range.distance.is_none() => {
                    range.distance = Some(self.add_distance(attribute.value)?);
                }
                _ => return Err(attribute.unknown()),
            }
        }
        if let Node::And(nodes) = node {
            node = self.near(nodes, slop, in_order);
        }
        Ok(Some(if weight == 1.0 {
            node
        } else {
            Node::Weight(weight, node.into())
        }))
    }
}
