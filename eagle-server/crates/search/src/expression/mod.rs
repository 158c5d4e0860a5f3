//! The expressions of APPLY and FILTER.

mod functions;
mod parse;
#[cfg(test)]
mod tests;
mod time;
mod value;

pub use value::{Selection, Value, number_text};

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::Error;
use crate::text::shown;
use functions::Function;

/// The bytes that one evaluation may read and make. This bounds its time and its memory.
const WORK_MAX: usize = 256 << 20;

/// A parsed expression.
#[derive(Clone, Debug, PartialEq)]
pub struct Expression {
    root: Node,
    properties: Vec<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq)]
enum Node {
    Literal(Value),
    /// A position among the expression's properties.
    Property(usize),
    Not(Box<Node>),
    /// Operators that apply from left to right. A long sum is no deep tree.
    Chain(Box<Node>, Vec<(Operator, Node)>),
    Call(&'static Function, Vec<Node>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Operator {
    Or,
    And,
    /// Whether the operands have this order, or whether they have another one.
    Is(Ordering),
    IsNot(Ordering),
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

impl Expression {
    pub fn parse(text: &[u8]) -> Result<Expression, Error> {
        parse::expression(text)
    }

    /// The names of the properties that the expression reads, without `@`.
    pub fn properties(&self) -> &[Vec<u8>] {
        &self.properties
    }

    /// Evaluates the FILTER of an index, with one value for each property. A comparison with a missing value is false.
    pub fn holds(&self, values: &[Value]) -> Result<bool, Error> {
        let mut evaluation = Evaluation {
            names: &self.properties,
            property: &|at| &values[at],
            is_strict: false,
            work: Work(0),
        };
        Ok(evaluation.value(&self.root)?.is_true())
    }

    /// Evaluates a step of an aggregation; `columns` has the position of each property in the row.
    /// Also returns the number of bytes that were handled.
    pub fn evaluate(&self, row: &[Value], columns: &[usize]) -> Result<(Value, usize), Error> {
        let mut evaluation = Evaluation {
            names: &self.properties,
            property: &|at| &row[columns[at]],
            is_strict: true,
            work: Work(0),
        };
        Ok((
            evaluation.value(&self.root)?.into_owned(),
            evaluation.work.0,
        ))
    }
}

/// The bytes that an evaluation has handled.
struct Work(usize);

impl Work {
    fn add(&mut self, bytes: usize) -> Result<(), Error> {
        self.0 = self.0.saturating_add(bytes);
        match self.0 > WORK_MAX.min(eagle_budget::query_bytes_max()) {
            true => Err("SEARCH_LIMIT_OVER The expression handles too much text".into()),
            false => Ok(()),
        }
    }
}

struct Evaluation<'a, 'f> {
    names: &'a [Vec<u8>],
    property: &'f dyn Fn(usize) -> &'a Value,
    /// Whether a missing value is an error.
    is_strict: bool,
    work: Work,
}

impl<'a> Evaluation<'a, '_> {
    fn value(&mut self, node: &'a Node) -> Result<Cow<'a, Value>, Error> {
        let value = match node {
            Node::Literal(value) => Cow::Borrowed(value),
            Node::Property(at) => match (self.property)(*at) {
                Value::Missing if self.is_strict => return Err(self.missing(*at)),
                value => Cow::Borrowed(value),
            },
            Node::Not(operand) => Cow::Owned((!self.value(operand)?.is_true()).into()),
            Node::Chain(first, rest) => {
                let mut left = self.value(first)?;
                for (operator, right) in rest {
                    left = Cow::Owned(self.apply(&left, *operator, right)?);
                }
                left
            }
            Node::Call(function, arguments) => self.call(function, arguments)?,
        };
        self.work.add(value.bytes())?;
        Ok(value)
    }

    fn missing(&self, property: usize) -> Error {
        let name = shown(&self.names[property]);
        format!("SEARCH_VALUE_NOT_FOUND Could not find the value for a parameter name, consider using EXISTS if applicable for {name}").into()
    }

    fn call(
        &mut self,
        function: &Function,
        arguments: &'a [Node],
    ) -> Result<Cow<'a, Value>, Error> {
        use functions::Body;
        match (&function.body, arguments) {
            (Body::Case, _) => match self.value(&arguments[0])?.is_true() {
                true => self.value(&arguments[1]),
                false => self.value(&arguments[2]),
            },
            (Body::Exists, [Node::Property(at)]) => {
                Ok(Cow::Owned((!(self.property)(*at).is_null()).into()))
            }
            (Body::Exists, _) => Ok(Cow::Owned((!self.value(&arguments[0])?.is_null()).into())),
            (Body::Plain(body), _) => {
                let values = arguments
                    .iter()
                    .map(|node| self.value(node))
                    .collect::<Result<_, _>>()?;
                let mut call = functions::Call {
                    name: function.name,
                    values,
                    work: &mut self.work,
                };
                body(&mut call).map(Cow::Owned)
            }
        }
    }

    fn apply(&mut self, left: &Value, operator: Operator, right: &'a Node) -> Result<Value, Error> {
        let calculate: fn(f64, f64) -> f64 = match operator {
            Operator::Or => return Ok((left.is_true() || self.value(right)?.is_true()).into()),
            Operator::And => return Ok((left.is_true() && self.value(right)?.is_true()).into()),
            Operator::Is(order) | Operator::IsNot(order) => {
                let right = self.value(right)?;
                let has_both = !left.is_missing() && !right.is_missing();
                let is_wanted = operator == Operator::Is(order);
                // NaN differs from every number, and is neither less nor greater.
                let is_nan = |value: &Value| matches!(value.plain(), Value::Number(number) if number.is_nan());
                if is_nan(left) || is_nan(&right) {
                    return Ok((has_both && order.is_eq() && !is_wanted).into());
                }
                return Ok((has_both && has_order(left, &right, order)? == is_wanted).into());
            }
            Operator::Add => |a, b| a + b,
            Operator::Subtract => |a, b| a - b,
            Operator::Multiply => |a, b| a * b,
            Operator::Divide => |a, b| a / b,
            Operator::Remainder => |a, b| a % b,
            Operator::Power => f64::powf,
        };
        match (left.to_number(), self.value(right)?.to_number()) {
            (Some(a), Some(b)) => Ok(Value::Number(calculate(a, b))),
            _ => Err("SEARCH_NUMERIC_VALUE_INVALID Invalid numeric value".into()),
        }
    }
}

/// A text that is compared with a number is read as a number.
fn has_order(left: &Value, right: &Value, order: Ordering) -> Result<bool, Error> {
    let ((Value::Number(_), Value::Text(text)) | (Value::Text(text), Value::Number(_))) =
        (left.plain(), right.plain())
    else {
        return Ok(left.cmp(right) == order);
    };
    match (left.to_number(), right.to_number()) {
        (Some(a), Some(b)) => Ok(Value::Number(a).cmp(&Value::Number(b)) == order),
        _ if order.is_eq() => Ok(false),
        _ => Err(format!(
            "SEARCH_NUMERIC_VALUE_INVALID Error converting string '{}' to number",
            shown(text)
        )
        .into()),
    }
}
