//! The values of properties.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Deserializer, Serialize};

/// The value of a property, or of an expression.
///
/// Values have a total order: null, numbers, texts, lists, maps.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum Value {
    /// The row lacks the property.
    #[default]
    Missing,
    Null,
    Number(f64),
    Text(Vec<u8>),
    List(#[serde(deserialize_with = "scalars")] Vec<Value>),
    /// The values of a JSON path. Calculations use the first one, and replies show all.
    Selection(Box<Selection>),
    /// An item of the result of COLLECT. Only the node that merges the shards' parts makes one.
    #[serde(skip)]
    Map(Vec<(Vec<u8>, Value)>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Selection {
    #[serde(deserialize_with = "scalar")]
    pub first: Value,
    /// The text of a JSON array.
    pub all: Vec<u8>,
}

/// The first variants of [`Value`]. Shards send no nested lists, so decoding needs no recursion.
#[derive(Deserialize)]
enum Scalar {
    Missing,
    Null,
    Number(f64),
    Text(Vec<u8>),
}

impl Scalar {
    fn into_value(self) -> Value {
        match self {
            Scalar::Missing => Value::Missing,
            Scalar::Null => Value::Null,
            Scalar::Number(number) => Value::Number(number),
            Scalar::Text(text) => Value::Text(text),
        }
    }
}

fn scalar<'a, D: Deserializer<'a>>(from: D) -> Result<Value, D::Error> {
    Scalar::deserialize(from).map(Scalar::into_value)
}

fn scalars<'a, D: Deserializer<'a>>(from: D) -> Result<Vec<Value>, D::Error> {
    Ok(Vec::deserialize(from)?
        .into_iter()
        .map(Scalar::into_value)
        .collect())
}

impl Value {
    pub fn text(text: &[u8]) -> Value {
        Value::Text(text.to_vec())
    }

    /// The value that calculations use.
    pub fn plain(&self) -> &Value {
        match self {
            Value::Selection(selection) => &selection.first,
            other => other,
        }
    }

    /// Whether the value is null or missing.
    pub fn is_null(&self) -> bool {
        matches!(self.plain(), Value::Missing | Value::Null)
    }

    pub fn is_missing(&self) -> bool {
        matches!(self, Value::Missing)
    }

    pub fn is_true(&self) -> bool {
        match self.plain() {
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(items) => !items.is_empty(),
            _ => false,
        }
    }

    /// A number, or the number that a text spells.
    pub fn to_number(&self) -> Option<f64> {
        match self.plain() {
            Value::Number(number) => Some(*number),
            Value::Text(text) => str::from_utf8(text).ok()?.parse().ok(),
            _ => None,
        }
    }

    pub fn as_text(&self) -> Option<&[u8]> {
        match self.plain() {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// A text, or the digits of a number. Other values give an empty text.
    pub fn to_text(&self) -> Cow<'_, [u8]> {
        match self.plain() {
            Value::Number(number) => number_text(*number, 12).into_bytes().into(),
            other => other.as_text().unwrap_or_default().into(),
        }
    }

    /// The items of a list, or else the value itself unless it is missing.
    pub fn items(&self) -> &[Value] {
        match self {
            Value::Missing => &[],
            Value::List(items) => items,
            other => std::slice::from_ref(other),
        }
    }

    /// The memory that the value takes.
    pub fn bytes(&self) -> usize {
        size_of::<Value>()
            + match self {
                Value::Text(text) => text.len(),
                Value::List(items) => items.iter().map(Value::bytes).sum(),
                Value::Selection(selection) => selection.first.bytes() + selection.all.len(),
                Value::Map(map) => Value::map_bytes(map),
                _ => 0,
            }
    }

    pub(crate) fn map_bytes(map: &[(Vec<u8>, Value)]) -> usize {
        map.iter()
            .map(|(name, value)| size_of_val(name) + name.len() + value.bytes())
            .sum()
    }

    fn rank(&self) -> u8 {
        match self {
            Value::Missing | Value::Null => 0,
            Value::Number(_) => 1,
            Value::Text(_) => 2,
            Value::List(_) => 3,
            Value::Map(_) => 4,
            Value::Selection(selection) => selection.first.rank(),
        }
    }
}

impl From<bool> for Value {
    fn from(is_true: bool) -> Value {
        Value::Number(f64::from(is_true))
    }
}

/// Gives both zeros the same bits, and all NaNs.
fn canonical(number: f64) -> f64 {
    if number.is_nan() {
        f64::NAN
    } else {
        number + 0.0
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        match (self.plain(), other.plain()) {
            (Value::Number(a), Value::Number(b)) => canonical(*a).total_cmp(&canonical(*b)),
            (Value::Text(a), Value::Text(b)) => a.cmp(b),
            (Value::List(a), Value::List(b)) => a.cmp(b),
            (Value::Map(a), Value::Map(b)) => a.cmp(b),
            (a, b) => a.rank().cmp(&b.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self.plain() {
            Value::Number(number) => canonical(*number).to_bits().hash(state),
            Value::Text(text) => text.hash(state),
            Value::List(items) => items.hash(state),
            Value::Map(map) => map.hash(state),
            _ => state.write_u8(0),
        }
    }
}

/// An integer with all its digits, or another number as C's `%g` prints it with this precision.
pub fn number_text(number: f64, precision: usize) -> String {
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return itoa::Buffer::new().format(number as i64).into();
    }
    let mut text = Vec::new();
    eagle_protocol::write_digits(&mut text, number, precision);
    String::from_utf8(text).expect("digits are ASCII")
}
