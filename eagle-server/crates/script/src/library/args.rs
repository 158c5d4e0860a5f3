//! Arguments of a Rust function called from Lua, converted like those of Lua's own functions; and single results.

use super::super::raise;
use super::super::stack::{Error, Result, Stack, Value};

impl<'a> Stack<'a> {
    /// Whether the argument at `index` is missing or nil.
    pub(crate) fn is_none_or_nil(&self, index: usize) -> bool {
        index > self.arguments() || self.is_nil(index)
    }

    /// An argument that is a number, or a string that contains one.
    #[inline]
    pub(crate) fn as_number(&self, index: usize) -> Option<f64> {
        (index <= self.arguments()).then(|| self.to_number(index))?
    }

    /// An argument that is a string, or a number, which is converted in its place.
    #[inline]
    pub(crate) fn as_string(&mut self, index: usize) -> Result<Option<&'a [u8]>> {
        loop {
            match self.argument(index) {
                Some(Value::String(text)) => return Ok(Some(text)),
                Some(Value::Number(_)) => self.make_string(index)?,
                _ => return Ok(None),
            }
        }
    }

    /// Like [`Stack::as_number`], with an error for any other argument.
    #[inline]
    pub(crate) fn number(&self, index: usize) -> Result<f64> {
        self.as_number(index)
            .ok_or_else(|| self.wrong_type(index, "number"))
    }

    /// A number truncated to an integer, like a cast in C.
    pub(crate) fn integer(&self, index: usize) -> Result<i64> {
        self.number(index).map(to_integer)
    }

    /// Like [`Stack::integer`], with a default.
    pub(crate) fn optional_integer(&self, index: usize, default: i64) -> Result<i64> {
        if self.is_none_or_nil(index) {
            Ok(default)
        } else {
            self.integer(index)
        }
    }

    /// Like [`Stack::as_string`], with an error for any other argument.
    #[inline]
    pub(crate) fn string(&mut self, index: usize) -> Result<&'a [u8]> {
        self.as_string(index)?
            .ok_or_else(|| self.wrong_type(index, "string"))
    }

    /// The error `bad argument #index to 'function' (why)`.
    pub(crate) fn bad(&self, index: usize, why: impl AsRef<[u8]>) -> Error {
        raise::argument(self, index, why)
    }

    #[cold]
    pub(crate) fn wrong_type(&self, index: usize, expected: &str) -> Error {
        let got = self.argument(index).map_or("no value", Value::type_name);
        self.bad(index, format!("{expected} expected, got {got}"))
    }

    #[inline]
    pub(crate) fn return_number(&mut self, number: impl Into<f64>) -> Result<usize> {
        self.push_number(number.into()).and(Ok(1))
    }

    pub(crate) fn return_boolean(&mut self, value: bool) -> Result<usize> {
        self.push_boolean(value).and(Ok(1))
    }

    pub(crate) fn return_string(&mut self, bytes: &[u8]) -> Result<usize> {
        self.push_string(bytes).and(Ok(1))
    }
}

/// Converts a double to a 64-bit integer. Out of range, the result is `i64::MIN`, as for a C cast on x86-64.
#[inline]
pub(crate) fn to_integer(value: f64) -> i64 {
    if (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&value) {
        value as i64
    } else {
        i64::MIN
    }
}
