//! The syntax of expressions.

use std::cmp::Ordering::{Equal, Greater, Less};

use super::{Expression, Function, Node, Operator, Value, shown};
use crate::Error;

const BYTES_MAX: usize = 1 << 20;
const OPERANDS_MAX: usize = 4096;
const DEPTH_MAX: usize = 128;

/// The operand of `!` extends over comparisons, and that of a sign over powers.
const COMPARISON: u8 = 3;
const POWER: u8 = 6;

/// Each with its precedence. A symbol stands before the shorter ones that it begins with.
const OPERATORS: [(&str, Operator, u8); 14] = [
    ("||", Operator::Or, 1),
    ("&&", Operator::And, 2),
    ("==", Operator::Is(Equal), COMPARISON),
    ("!=", Operator::IsNot(Equal), COMPARISON),
    ("<=", Operator::IsNot(Greater), COMPARISON),
    (">=", Operator::IsNot(Less), COMPARISON),
    ("<", Operator::Is(Less), COMPARISON),
    (">", Operator::Is(Greater), COMPARISON),
    ("+", Operator::Add, 4),
    ("-", Operator::Subtract, 4),
    ("*", Operator::Multiply, 5),
    ("/", Operator::Divide, 5),
    ("%", Operator::Remainder, 5),
    ("^", Operator::Power, POWER),
];

pub(super) fn expression(text: &[u8]) -> Result<Expression, Error> {
    if text.len() > BYTES_MAX {
        return Err(too_large(BYTES_MAX, "bytes"));
    }
    let mut parser = Parser {
        length: text.len(),
        rest: text,
        operands: 0,
        properties: Vec::new(),
    };
    let root = parser.chain(0, 0)?;
    match parser.rest.trim_ascii_start() {
        [] => Ok(Expression {
            root,
            properties: parser.properties,
        }),
        _ => Err(parser.syntax_error()),
    }
}

fn too_large(limit: usize, unit: &str) -> Error {
    format!("SEARCH_LIMIT_OVER An expression may have {limit} {unit} at most").into()
}

struct Parser<'a> {
    length: usize,
    rest: &'a [u8],
    operands: usize,
    properties: Vec<Vec<u8>>,
}

impl<'a> Parser<'a> {
    fn syntax_error(&self) -> Error {
        let offset = self.length - self.rest.len();
        format!(
            "SEARCH_EXPR Syntax error at offset {offset} near '{}'",
            shown(self.rest)
        )
        .into()
    }

    fn take(&mut self, symbol: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest
            .strip_prefix(symbol.as_bytes())
            .map(|rest| self.rest = rest)
            .is_some()
    }

    fn expect(&mut self, symbol: &str) -> Result<(), Error> {
        self.take(symbol)
            .then_some(())
            .ok_or_else(|| self.syntax_error())
    }

    /// Operands joined by operators with this precedence or a higher one.
    fn chain(&mut self, lowest: u8, depth: usize) -> Result<Node, Error> {
        if depth > DEPTH_MAX {
            return Err(too_large(DEPTH_MAX, "levels"));
        }
        let first = self.operand(depth + 1)?;
        let (mut rest, mut former) = (Vec::new(), 0);
        while let Some(&(_, operator, precedence)) = OPERATORS
            .iter()
            .find(|(symbol, _, precedence)| *precedence >= lowest && self.take(symbol))
        {
            if (former, precedence) == (COMPARISON, COMPARISON) {
                return Err(self.syntax_error());
            }
            former = precedence;
            // Only powers apply from right to left.
            rest.push((operator, self.chain(POWER.min(precedence + 1), depth + 1)?));
        }
        Ok(if rest.is_empty() {
            first
        } else {
            Node::Chain(first.into(), rest)
        })
    }

    fn operand(&mut self, depth: usize) -> Result<Node, Error> {
        self.operands += 1;
        if self.operands > OPERANDS_MAX {
            return Err(too_large(OPERANDS_MAX, "operands"));
        }
        if self.take("(") {
            let inner = self.chain(0, depth)?;
            self.expect(")").map(|()| inner)
        } else if self.take("!") {
            Ok(Node::Not(self.chain(COMPARISON, depth)?.into()))
        } else if self.take("@") {
            self.property()
        } else if let Some(quote) = ["'", "\""].into_iter().find(|quote| self.take(quote)) {
            let text = self.unescape(|byte| [byte] != quote.as_bytes());
            self.expect(quote)
                .map(|()| Node::Literal(Value::Text(text)))
        } else if let Some(number) = self.number() {
            Ok(Node::Literal(Value::Number(number)))
        } else if self.take("-") {
            let zero = Node::Literal(Value::Number(0.0));
            Ok(Node::Chain(
                zero.into(),
                vec![(Operator::Subtract, self.chain(POWER, depth)?)],
            ))
        } else {
            self.symbol(depth)
        }
    }

    /// Takes the bytes that are accepted or escaped.
    fn unescape(&mut self, accepts: impl Fn(u8) -> bool) -> Vec<u8> {
        let mut text = Vec::new();
        loop {
            let (byte, rest): (_, &'a [u8]) = match self.rest {
                [b'\\', byte, rest @ ..]
                    if byte.is_ascii_punctuation() || byte.is_ascii_whitespace() =>
                {
                    (byte, rest)
                }
                [byte, rest @ ..] if accepts(*byte) => (byte, rest),
                _ => return text,
            };
            text.push(*byte);
            self.rest = rest;
        }
    }

    fn property(&mut self) -> Result<Node, Error> {
        let name = self.unescape(is_in_name);
        if name.is_empty() {
            return Err(self.syntax_error());
        }
        let known = self.properties.iter().position(|known| *known == name);
        Ok(Node::Property(known.unwrap_or_else(|| {
            self.properties.push(name);
            self.properties.len() - 1
        })))
    }

    fn number(&mut self) -> Option<f64> {
        let belongs = |(at, byte): &(usize, &u8)| match byte {
            b'+' | b'-' => *at == 0 || self.rest[at - 1].eq_ignore_ascii_case(&b'e'),
            _ => **byte == b'.' || byte.is_ascii_alphanumeric(),
        };
        let (text, rest) = self
            .rest
            .split_at(self.rest.iter().enumerate().take_while(belongs).count());
        let number = str::from_utf8(text).ok()?.parse().ok()?;
        self.rest = rest;
        Some(number)
    }

    /// `NULL`, or the call of a function.
    fn symbol(&mut self, depth: usize) -> Result<Node, Error> {
        if !self.rest.first().is_some_and(u8::is_ascii_alphabetic) {
            return Err(self.syntax_error());
        }
        let name = self.unescape(is_in_name);
        if !self.take("(") {
            return match name == b"NULL" {
                true => Ok(Node::Literal(Value::Null)),
                false => Err(format!("SEARCH_EXPR Unknown symbol '{}'", shown(&name)).into()),
            };
        }
        let mut arguments = Vec::new();
        while !self.take(")") {
            if !arguments.is_empty() {
                self.expect(",")?;
            }
            arguments.push(self.chain(0, depth)?);
        }
        Ok(Node::Call(
            Function::find(&name, arguments.len())?,
            arguments,
        ))
    }
}

fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}
