//! Arguments of a Rust function called from Lua, converted like those of Lua's own functions.

use super::super::raise;
use mlua::{Error, Lua, LuaString, MultiValue, Value};

/// The arguments of a call.
pub(crate) struct Arguments {
    lua: Lua,
    values: MultiValue,
}

impl Arguments {
    pub(crate) fn new(lua: &Lua, values: MultiValue) -> Arguments {
        Arguments {
            lua: lua.clone(),
            values,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }

    /// Appends a nil.
    pub(crate) fn push_nil(&mut self) {
        self.values.push_back(Value::Nil);
    }

    /// The argument at `index`, starting at 1.
    pub(crate) fn get(&self, index: usize) -> Option<&Value> {
        self.values.get(index - 1)
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Value> {
        self.values.iter()
    }

    /// Whether the argument at `index` is missing or nil.
    pub(crate) fn is_none_or_nil(&self, index: usize) -> bool {
        self.get(index).is_none_or(Value::is_nil)
    }

    /// A number, or a string that contains one.
    pub(crate) fn number(&self, index: usize) -> mlua::Result<f64> {
        let value = self.get(index);
        value
            .and_then(|value| as_number(&self.lua, value))
            .ok_or_else(|| self.wrong_type(index, "number"))
    }

    /// A number truncated to an integer, like a cast in C.
    pub(crate) fn integer(&self, index: usize) -> mlua::Result<i64> {
        self.number(index).map(to_integer)
    }

    /// Like [`Arguments::integer`], with a default.
    pub(crate) fn optional_integer(&self, index: usize, default: i64) -> mlua::Result<i64> {
        if self.is_none_or_nil(index) {
            Ok(default)
        } else {
            self.integer(index)
        }
    }

    /// A string, or a number converted to one.
    pub(crate) fn string(&self, index: usize) -> mlua::Result<LuaString> {
        let value = self.get(index);
        value
            .and_then(|value| as_string(&self.lua, value))
            .ok_or_else(|| self.wrong_type(index, "string"))
    }

    /// The error `bad argument #index to 'function' (why)`.
    pub(crate) fn bad(&self, index: usize, why: impl AsRef<[u8]>) -> Error {
        raise::argument(&self.lua, index, why)
    }

    fn wrong_type(&self, index: usize, expected: &str) -> Error {
        let got = self.get(index).map_or("no value", type_name);
        self.bad(index, format!("{expected} expected, got {got}"))
    }
}

/// The name of the value's type in Lua.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Nil => "nil",
        Value::Boolean(_) => "boolean",
        Value::Integer(_) | Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Table(_) => "table",
        Value::Function(_) => "function",
        Value::Thread(_) => "thread",
        _ => "userdata",
    }
}

/// Converts a number or string like `tonumber`.
pub(crate) fn as_number(lua: &Lua, value: &Value) -> Option<f64> {
    match value {
        Value::Integer(value) => Some(*value as f64),
        Value::Number(value) => Some(*value),
        Value::String(_) => lua.coerce_number(value.clone()).ok().flatten(),
        _ => None,
    }
}

/// Converts a string or number like `tostring`.
pub(crate) fn as_string(lua: &Lua, value: &Value) -> Option<LuaString> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Integer(_) | Value::Number(_) => lua.coerce_string(value.clone()).ok().flatten(),
        _ => None,
    }
}

/// Converts a double to a 64-bit integer. Out of range, the result is `i64::MIN`, as for a C cast on x86-64.
pub(crate) fn to_integer(value: f64) -> i64 {
    if (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&value) {
        value as i64
    } else {
        i64::MIN
    }
}
