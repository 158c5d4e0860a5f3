//! The parser of queries. This file has the operators; the others have the operands.

mod attributes;
mod fields;
mod shapes;
mod terms;
mod vectors;

use super::lexer::{Kind, Lexer, Token};
use super::{Node, Options, Proximity, Query};
use crate::Error;
use crate::schema::{Schema, TextFields};
use crate::text::{parse_number, shown};

/// The most parentheses and operators that are open at once.
const NESTING_MAX: usize = 256;
/// The most levels of the tree. Chains like `((a | b) | c) | d` make one level.
const DEPTH_MAX: usize = 64;
const CLAUSES_MAX: usize = 1 << 17;
/// For the text, with each use of a parameter or a synonym.
const BYTES_MAX: usize = 16 << 20;

/// `None` is a clause that the query ignores, such as a stop word.
type Clause = Result<Option<Node>, Error>;

/// The operator whose operand is being read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Within {
    Group,
    Or,
    /// The second or a later `|` in a union that names no field. In dialect 2, a field ends its operand.
    TextOr,
    And,
    Not,
    Optional,
    Field,
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    schema: &'a Schema,
    options: &'a Options<'a>,
    /// Sorted by name.
    params: Vec<(&'a [u8], &'a [u8])>,
    /// The fields that terms are searched in.
    fields: TextFields,
    is_in_field: bool,
    /// The clauses so far that name a field.
    field_clauses: usize,
    distances: Vec<Vec<u8>>,
    nesting: usize,
    clauses: usize,
    bytes: usize,
}

impl Query {
    pub fn parse(text: &[u8], schema: &Schema, options: &Options<'_>) -> Result<Query, Error> {
        let mut parser = Parser {
            lexer: Lexer::new(&text[..text.len().min(BYTES_MAX)], options.dialect <= 1),
            schema,
            options,
            params: options.params.to_vec(),
            fields: TextFields::MAX,
            is_in_field: false,
            field_clauses: 0,
            distances: Vec::new(),
            nesting: 0,
            clauses: 0,
            bytes: 0,
        };
        parser.spend(0, text.len())?;
        parser.params.sort_by_key(|(name, _)| *name);
        if !options.in_fields.is_empty() {
            parser.fields = options
                .in_fields
                .iter()
                .fold(0, |all, name| all | parser.text_field(name));
        }
        let root = match parser.kind() {
            Kind::End => None,
            _ if parser.take_star() => Some(Node::All),
            _ => parser.expression(Within::Group)?,
        };
        let has_knn = !parser.is_dialect_1() && parser.take(Kind::Arrow);
        let knn = has_knn
            .then(|| parser.knn(!matches!(root, None | Some(Node::All))))
            .transpose()?;
        parser.expect(Kind::End)?;
        let mut root = root.unwrap_or(if has_knn { Node::All } else { Node::Nothing });
        parser.finish(&mut root, 1)?;
        Ok(Query {
            root,
            knn,
            distances: parser.distances,
        })
    }
}

fn error_at(message: &str, token: Token<'_>) -> Error {
    format!(
        "SEARCH_SYNTAX {message} at offset {} near {}",
        token.offset,
        shown(token.text)
    )
    .into()
}

fn too_deep() -> Error {
    "SEARCH_SYNTAX Syntax error: the query is nested too deeply".into()
}

/// One node for any number of clauses.
fn combine(mut nodes: Vec<Node>, operator: fn(Vec<Node>) -> Node) -> Option<Node> {
    if nodes.len() > 1 {
        Some(operator(nodes))
    } else {
        nodes.pop()
    }
}

impl<'a> Parser<'a> {
    fn is_dialect_1(&self) -> bool {
        self.options.dialect <= 1
    }

    fn kind(&self) -> Kind {
        self.lexer.token.kind
    }

    fn unexpected(&self) -> Error {
        let error = error_at("Syntax error", self.lexer.token);
        match self.is_dialect_1() && !self.params.is_empty() {
            true => error + " (parameters and vectors need DIALECT 2)",
            false => error,
        }
    }

    fn take(&mut self, kind: Kind) -> bool {
        self.kind() == kind && self.lexer.advance().kind == kind
    }

    fn take_sign(&mut self, sign: u8) -> bool {
        self.take(Kind::Sign(sign))
    }

    fn is_keyword(&self, keyword: &str) -> bool {
        self.kind() == Kind::Word
            && self
                .lexer
                .token
                .text
                .eq_ignore_ascii_case(keyword.as_bytes())
    }

    /// Without a parenthesis, `ismissing` is a word like any other.
    fn is_at_missing(&self) -> bool {
        !self.is_dialect_1()
            && self.is_keyword("ismissing")
            && self.lexer.peek() == Kind::Sign(b'(')
    }

    fn expect(&mut self, kind: Kind) -> Result<Token<'a>, Error> {
        if self.kind() == kind {
            Ok(self.lexer.advance())
        } else {
            Err(self.unexpected())
        }
    }

    fn expect_sign(&mut self, sign: u8) -> Result<(), Error> {
        self.expect(Kind::Sign(sign)).map(drop)
    }

    fn spend(&mut self, clauses: usize, bytes: usize) -> Result<(), Error> {
        self.clauses += clauses;
        self.bytes += bytes;
        match self.clauses > CLAUSES_MAX || self.bytes > BYTES_MAX {
            true => Err(format!(
                "SEARCH_LIMIT_OVER A query is limited to {CLAUSES_MAX} clauses and {BYTES_MAX} bytes"
            )
            .into()),
            false => Ok(()),
        }
    }

    fn parameter(&mut self, name: &[u8]) -> Result<&'a [u8], Error> {
        let Ok(at) = self.params.binary_search_by_key(&name, |(own, _)| own) else {
            return Err(format!(
                "SEARCH_PARAM_NOT_FOUND Parameter not found `{}`",
                shown(name)
            )
            .into());
        };
        let value = self.params[at].1;
        self.spend(0, value.len()).map(|()| value)
    }

    fn is_at_value(&self) -> bool {
        matches!(self.kind(), Kind::Word | Kind::Number | Kind::Quoted)
            || self.kind() == Kind::Parameter && !self.is_dialect_1()
    }

    /// A word, a number, quoted text or the value of a parameter, with its escapes.
    fn value(&mut self) -> Result<&'a [u8], Error> {
        if !self.is_at_value() {
            return Err(self.unexpected());
        }
        let token = self.lexer.advance();
        if token.kind == Kind::Parameter {
            self.parameter(token.text)
        } else {
            Ok(token.text)
        }
    }

    /// A number, and whether `(` precedes it, in the query or in the value of its parameter.
    fn bound(&mut self) -> Result<(f64, bool), Error> {
        let (is_exclusive, mut sign) = (self.take_sign(b'('), 1.0);
        while self.take_sign(b'-') {
            sign = -sign;
        }
        if !matches!(self.kind(), Kind::Number | Kind::Parameter) {
            return Err(self.unexpected());
        }
        let (name, text) = (self.lexer.token.text, self.value()?);
        let digits = text.strip_prefix(b"(");
        let number =
            parse_number(digits.unwrap_or(text)).ok_or_else(|| invalid_number(text, name))?;
        Ok((sign * number + 0.0, is_exclusive || digits.is_some()))
    }

    fn number(&mut self) -> Result<f64, Error> {
        let token = self.lexer.token;
        match self.bound()? {
            (number, false) => Ok(number),
            _ => Err(error_at("Syntax error", token)),
        }
    }

    /// Takes a `*` within any number of parentheses.
    fn take_star(&mut self) -> bool {
        let (start, mut open) = (self.lexer, 0);
        while open < NESTING_MAX && !self.is_dialect_1() && self.take_sign(b'(') {
            open += 1;
        }
        let is_star = self.take_sign(b'*') && (0..open).all(|_| self.take_sign(b')'));
        if !is_star {
            self.lexer = start;
        }
        is_star
    }

    /// Whether the current token continues the operand of an operator. This is the precedence of Redis's grammars, in which
    /// the strength of a blank depends on the token after it.
    fn continues(&self, within: Within) -> bool {
        use Within::{And, Field, Group, Not, Optional, Or, TextOr};
        match (self.kind(), self.is_dialect_1()) {
            (Kind::End | Kind::Sign(b')'), _) => false,
            (Kind::Arrow, true) => true,
            (Kind::Arrow, false) => within != Field && self.lexer.peek() != Kind::Sign(b'['),
            _ if within == Group => true,
            (Kind::Sign(b'|'), is_dialect_1) => is_dialect_1 && within != Or,
            (Kind::Sign(b'~'), true) => false,
            (Kind::Sign(b'"' | b'-'), true) => within == Optional,
            (_, true) => matches!(within, Not | Optional),
            (
                Kind::Number
                | Kind::Parameter
                | Kind::Wildcard
                | Kind::Affix { .. }
                | Kind::Sign(b'%'),
                false,
            ) => within != And,
            (Kind::Field, false) => within == Or,
            (_, false) => within == Or || within == TextOr && !self.is_at_missing(),
        }
    }

    fn expression(&mut self, within: Within) -> Clause {
        self.nesting += 1;
        if self.nesting > NESTING_MAX {
            return Err(too_deep());
        }
        // The terms of `@field:(a b)` stay a phrase of their own, which matters for SLOP.
        let mut is_closed = self.kind() == Kind::Field;
        let (field_clauses, mut is_text_union) = (self.field_clauses, false);
        let mut left = self.operand()?;
        while self.continues(within) {
            if self.take(Kind::Arrow) {
                left = self.with_attributes(left)?;
                continue;
            }
            let operator = if self.take_sign(b'|') {
                Within::Or
            } else {
                Within::And
            };
            let is_or = operator == Within::Or && !self.is_dialect_1();
            let extends_text = is_or && is_text_union && self.kind() != Kind::Field;
            let right = self.expression(if extends_text {
                Within::TextOr
            } else {
                operator
            })?;
            is_text_union = is_or && self.field_clauses == field_clauses;
            left = join(left, operator, right, is_closed);
            is_closed = false;
        }
        self.nesting -= 1;
        Ok(left)
    }

    fn operand(&mut self) -> Clause {
        self.spend(1, 0)?;
        if self.take_sign(b'(') {
            let node = self.expression(Within::Group)?;
            self.expect_sign(b')').map(|()| node)
        } else if self.take_sign(b'-') {
            Ok(self.expression(Within::Not)?.map(|node| match node {
                Node::Not(inner) => *inner,
                node => Node::Not(node.into()),
            }))
        } else if self.take_sign(b'~') {
            Ok(self
                .expression(Within::Optional)?
                .map(|node| Node::Optional(node.into())))
        } else if self.kind() == Kind::Field && (self.is_dialect_1() || !self.is_in_field) {
            self.field_clauses += 1;
            self.field_clause()
        } else if self.is_at_missing() {
            self.field_clauses += 1;
            self.missing()
        } else {
            self.text_clause()
        }
    }

    /// An intersection, with the command's SLOP and INORDER as defaults.
    fn near(&self, nodes: Vec<Node>, slop: Option<u32>, in_order: bool) -> Node {
        let (slop, in_order) = (
            slop.or(self.options.slop),
            in_order || self.options.in_order,
        );
        match (slop.is_some() || in_order) && !self.schema.no_offsets {
            true => Node::Near(
                nodes,
                Proximity {
                    slop: slop.unwrap_or(u32::MAX),
                    in_order,
                },
            ),
            false => Node::And(nodes),
        }
    }

    /// Applies SLOP and INORDER, and checks the depth.
    fn finish(&self, node: &mut Node, depth: usize) -> Result<(), Error> {
        if let Node::And(nodes) = node {
            *node = self.near(std::mem::take(nodes), None, false);
        }
        match node {
            _ if depth > DEPTH_MAX => Err(too_deep()),
            Node::And(nodes) | Node::Near(nodes, _) | Node::Or(nodes) => nodes
                .iter_mut()
                .try_for_each(|node| self.finish(node, depth + 1)),
            Node::Not(node) | Node::Optional(node) | Node::Weight(_, node) => {
                self.finish(node, depth + 1)
            }
            _ => Ok(()),
        }
    }
}

fn invalid_number(value: &[u8], name: &[u8]) -> Error {
    format!(
        "SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value ({}) for parameter `{}`",
        shown(value),
        shown(name)
    )
    .into()
}

fn join(
    left: Option<Node>,
    operator: Within,
    right: Option<Node>,
    is_closed: bool,
) -> Option<Node> {
    let mut nodes = match (left, operator) {
        (Some(Node::And(nodes)), Within::And) if !is_closed => nodes,
        (Some(Node::Or(nodes)), Within::Or) if !Node::are_forms_of_a_word(&nodes) => nodes,
        (left, _) => Vec::from_iter(left),
    };
    nodes.extend(right);
    combine(
        nodes,
        if operator == Within::Or {
            Node::Or
        } else {
            Node::And
        },
    )
}
