//! The expressions of `VSIM ... FILTER`, over the top-level fields of an element's JSON attributes.

mod fields;
mod parse;
#[cfg(test)]
mod tests;

use serde_json::Value as Json;

/// A parsed expression.
#[derive(Debug, Default)]
pub struct Filter {
    /// The names of the fields that it reads.
    fields: Vec<String>,
    /// Operands come before their operator.
    program: Vec<Step>,
    text_bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub enum FilterError {
    /// The text is wrong from this byte on.
    Syntax(usize),
    /// The text exceeds the limit that is named.
    Limit(&'static str),
}

#[derive(Debug)]
enum Step {
    Literal(Json),
    Field(usize),
    Not,
    Binary(Operator),
}

type Operator = fn(Value<'_>, Value<'_>) -> f64;

/// Each binary operator with its precedence. A longer sign stands before its prefix.
const OPERATORS: &[(&str, u8, Operator)] = &[
    ("or", 0, |a, b| (a.is_true() || b.is_true()).into()),
    ("||", 0, |a, b| (a.is_true() || b.is_true()).into()),
    ("and", 1, |a, b| (a.is_true() && b.is_true()).into()),
    ("&&", 1, |a, b| (a.is_true() && b.is_true()).into()),
    ("==", 2, |a, b| a.equals(b).into()),
    ("!=", 2, |a, b| (!a.equals(b)).into()),
    ("<=", 2, |a, b| (a.number() <= b.number()).into()),
    (">=", 2, |a, b| (a.number() >= b.number()).into()),
    ("<", 2, |a, b| (a.number() < b.number()).into()),
    (">", 2, |a, b| (a.number() > b.number()).into()),
    ("in", 2, |a, b| a.is_in(b).into()),
    ("+", 3, |a, b| a.number() + b.number()),
    ("-", 3, |a, b| a.number() - b.number()),
    ("**", 5, |a, b| a.number().powf(b.number())),
    ("*", 4, |a, b| a.number() * b.number()),
    ("/", 4, |a, b| a.number() / b.number()),
    ("%", 4, |a, b| a.number() % b.number()),
];

#[derive(Clone, Copy)]
enum Value<'a> {
    Null,
    Number(f64),
    Text(&'a str),
    List(&'a [Json]),
}

impl<'a> Value<'a> {
    /// Objects have no value.
    fn of(json: &'a Json) -> Option<Self> {
        eagle_budget::spend_bytes(json.as_str().map_or(0, str::len));
        Some(match json {
            Json::Null => Self::Null,
            Json::Bool(truth) => Self::Number((*truth).into()),
            Json::Number(number) => Self::Number(number.as_f64()?),
            Json::String(text) => Self::Text(text),
            Json::Array(items) => Self::List(items),
            Json::Object(_) => return None,
        })
    }

    fn number(self) -> f64 {
        /// Longer strings count as zero, so a comparison with each item of a list takes constant time.
        const DIGITS_MAX: usize = 255;
        match self {
            Self::Number(number) => number,
            Self::Text(text) if text.len() <= DIGITS_MAX => {
                text.trim_ascii_start().parse().unwrap_or(0.0)
            }
            _ => 0.0,
        }
    }

    fn is_true(self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(_) => true,
        }
    }

    fn equals(self, other: Self) -> bool {
        match (self, other) {
            (Self::Text(a), Self::Text(b)) => a == b,
            (Self::Null, other) | (other, Self::Null) => matches!(other, Self::Null),
            _ => self.number() == other.number(),
        }
    }

    fn is_in(self, other: Self) -> bool {
        match (self, other) {
            (_, Self::List(items)) => items
                .iter()
                .filter_map(Self::of)
                .any(|item| self.equals(item)),
            (Self::Text(part), Self::Text(whole)) => whole.contains(part),
            _ => false,
        }
    }
}

impl Filter {
    /// Whether there are attributes, they have all fields of the expression, and its value is true.
    pub fn matches(&self, attributes: &[u8]) -> bool {
        eagle_budget::spend_bytes(attributes.len());
        !attributes.is_empty()
            && self
                .evaluate(&fields::read(attributes, &self.fields))
                .is_some_and(Value::is_true)
    }

    /// Estimates the work of [`Filter::matches`], in the units of a search.
    pub(crate) fn work(&self, attributes: &[u8]) -> usize {
        16 * self.text_bytes + (16 + self.program.len()) * attributes.len()
    }

    fn evaluate<'a>(&'a self, fields: &'a [Option<Json>]) -> Option<Value<'a>> {
        let mut stack: Vec<Value<'_>> = Vec::new();
        for step in &self.program {
            let value = match step {
                Step::Literal(json) => Value::of(json)?,
                Step::Field(index) => Value::of(fields[*index].as_ref()?)?,
                Step::Not => Value::Number((!stack.pop()?.is_true()).into()),
                Step::Binary(operator) => {
                    let right = stack.pop()?;
                    Value::Number(operator(stack.pop()?, right))
                }
            };
            stack.push(value);
        }
        stack.pop()
    }
}
