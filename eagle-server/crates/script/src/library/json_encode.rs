//! Converts Lua values to JSON.
//!
//! A table becomes an array if its keys are positive integers and it is not too sparse, otherwise an object. An empty
//! table becomes an object, unless its metatable marks it as an array.

use super::super::raise;
use super::args::type_name;
use super::behind_face;
use super::cjson::{ARRAY_MARK, InvalidNumbers, Settings};
use mlua::{Error, Lua, LuaString, Table, Value};

/// Deeper nesting is refused whatever the settings say, to protect the C stack.
const NESTING_MAX: i32 = 4000;
/// The longest JSON text.
const JSON_BYTES_MAX: usize = 512 << 20;

pub(super) fn encode(lua: &Lua, settings: &Settings, value: &Value) -> mlua::Result<LuaString> {
    let mut encoder = Encoder {
        lua,
        settings,
        out: Vec::new(),
    };
    encoder.value(value, 0)?;
    lua.create_string(encoder.out)
}

struct Encoder<'a> {
    lua: &'a Lua,
    settings: &'a Settings,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn refuse(&self, value: &Value, why: &str) -> Error {
        let text = format!("Cannot serialise {}: {why}", type_name(value));
        raise::text(self.lua, text)
    }

    fn value(&mut self, value: &Value, depth: i32) -> mlua::Result<()> {
        match value {
            Value::Nil => self.out.extend_from_slice(b"null"),
            Value::LightUserData(pointer) if pointer.0.is_null() => {
                self.out.extend_from_slice(b"null");
            }
            Value::Boolean(true) => self.out.extend_from_slice(b"true"),
            Value::Boolean(false) => self.out.extend_from_slice(b"false"),
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Integer(number) => return self.number(*number as f64, value),
            Value::Number(number) => return self.number(*number, value),
            Value::Table(table) => return self.table(table, depth + 1),
            other => return Err(self.refuse(other, "type not supported")),
        }
        if self.out.len() > JSON_BYTES_MAX {
            return Err(raise::text(self.lua, "resulting string too large"));
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: i32) -> mlua::Result<()> {
        if depth > self.settings.encode_depth_max.get().min(NESTING_MAX) {
            let text = format!("Cannot serialise, excessive nesting ({depth})");
            return Err(raise::text(self.lua, text));
        }
        let real = behind_face(self.lua, table)?;
        let table = real.as_ref().unwrap_or(table);
        let mark = table
            .metatable()
            .map(|meta| meta.raw_get::<bool>(ARRAY_MARK));
        let is_marked = mark.transpose()?.unwrap_or(false);
        let len = match is_marked {
            true => Some(table.raw_len() as _),
            false => self.array_len(table)?,
        };
        match len {
            Some(0) if is_marked => self.out.extend_from_slice(b"[]"),
            Some(len @ 1..) => {
                for index in 1..=len {
                    self.out.push(if index == 1 { b'[' } else { b',' });
                    self.value(&table.raw_get(index)?, depth)?;
                }
                self.out.push(b']');
            }
            _ => self.object(table, depth)?,
        }
        Ok(())
    }

    fn object(&mut self, table: &Table, depth: i32) -> mlua::Result<()> {
        self.out.push(b'{');
        let mut is_first = true;
        for pair in table.pairs::<Value, Value>() {
            let (key, value) = pair?;
            if !std::mem::take(&mut is_first) {
                self.out.push(b',');
            }
            match &key {
                Value::String(text) => self.string(&text.as_bytes()),
                Value::Integer(_) | Value::Number(_) => {
                    self.out.push(b'"');
                    self.value(&key, depth)?;
                    self.out.push(b'"');
                }
                other => {
                    return Err(self.refuse(other, "table key must be a number or string"));
                }
            }
            self.out.push(b':');
            self.value(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    /// The length of a table that becomes an array; otherwise `None`.
    fn array_len(&self, table: &Table) -> mlua::Result<Option<i64>> {
        let (mut max, mut items) = (0i64, 0i64);
        for pair in table.pairs::<Value, Value>() {
            let key = match pair?.0 {
                Value::Integer(key) => key as f64,
                Value::Number(key) => key,
                _ => return Ok(None),
            };
            if key < 1.0 || key.floor() != key || key > f64::from(i32::MAX) {
                return Ok(None);
            }
            max = max.max(key as i64);
            items += 1;
        }
        let settings = self.settings;
        let ratio = i64::from(settings.sparse_ratio.get());
        let is_sparse =
            ratio > 0 && max > items * ratio && max > i64::from(settings.sparse_safe.get());
        if is_sparse && !settings.sparse_convert.get() {
            let table = Value::Table(table.clone());
            return Err(self.refuse(&table, "excessively sparse array"));
        }
        Ok((!is_sparse).then_some(max))
    }

    fn string(&mut self, text: &[u8]) {
        self.out.push(b'"');
        for byte in text {
            match byte {
                b'"' => self.out.extend_from_slice(b"\\\""),
                b'\\' => self.out.extend_from_slice(b"\\\\"),
                b'/' => self.out.extend_from_slice(b"\\/"),
                8 => self.out.extend_from_slice(b"\\b"),
                9 => self.out.extend_from_slice(b"\\t"),
                10 => self.out.extend_from_slice(b"\\n"),
                12 => self.out.extend_from_slice(b"\\f"),
                13 => self.out.extend_from_slice(b"\\r"),
                0..32 | 127 => self.out.extend(format!("\\u{byte:04x}").bytes()),
                other => self.out.push(*other),
            }
        }
        self.out.push(b'"');
    }

    fn number(&mut self, number: f64, value: &Value) -> mlua::Result<()> {
        if !number.is_finite() {
            match self.settings.encode_invalid_numbers.get() {
                InvalidNumbers::Refused => {
                    return Err(self.refuse(value, "must not be NaN or Inf"));
                }
                InvalidNumbers::AsNull => {
                    self.out.extend_from_slice(b"null");
                    return Ok(());
                }
                InvalidNumbers::AsTheyAre => {}
            }
        }
        let precision = self.settings.precision.get() as usize;
        self.out.extend(general(number, precision).bytes());
        Ok(())
    }
}

/// Formats a number with `precision` significant digits, like `%g`.
fn general(number: f64, precision: usize) -> String {
    if number.is_nan() {
        return "nan".to_owned();
    }
    if number.is_infinite() {
        return if number < 0.0 { "-inf" } else { "inf" }.to_owned();
    }
    let scientific = format!("{number:.*e}", precision - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let trimmed = |text: &str| -> String {
        if text.contains('.') {
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        } else {
            text.to_owned()
        }
    };
    if exponent < -4 || exponent >= precision as i32 {
        let sign = if exponent < 0 { '-' } else { '+' };
        return format!("{}e{sign}{:02}", trimmed(mantissa), exponent.abs());
    }
    let decimals = (precision as i32 - 1 - exponent) as usize;
    trimmed(&format!("{number:.decimals$}"))
}

#[cfg(test)]
mod tests {
    use super::general;

    #[test]
    fn numbers_are_printed_as_c_does() {
        for (number, text) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (1.0, "1"),
            (0.1, "0.1"),
            (1e14, "1e+14"),
            (123456789012345.0, "1.2345678901234e+14"),
            (12345678901234.0, "12345678901234"),
            (1.0 / 3.0, "0.33333333333333"),
            (1e-5, "1e-05"),
            (0.0001, "0.0001"),
            (-2.5e300, "-2.5e+300"),
        ] {
            assert_eq!(general(number, 14), text);
        }
        assert_eq!(general(2.34567, 3), "2.35");
    }
}
