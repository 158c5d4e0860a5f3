//! Converts Lua values to JSON.
//!
//! A table becomes an array if its keys are positive integers and it is not too sparse, otherwise an object. An empty
//! table becomes an object, unless its metatable marks it as an array.

use super::super::raise;
use super::super::stack::{Error, Result, Stack, Value};
use super::cjson::{ARRAY_MARK, InvalidNumbers, Settings};
use super::{numbers, push_real};

/// Deeper nesting is refused whatever the settings say, to protect the C stack.
const NESTING_MAX: i32 = 4000;
/// Nested tables are refused from this height of Lua's stack on, which ends at 8,000.
const TOP_MAX: usize = 7990;
/// The longest JSON text.
const JSON_BYTES_MAX: usize = 512 << 20;

/// For each byte, the letter that follows the backslash in its escape sequence; 0 if it needs none.
const ESCAPES: [u8; 256] = {
    let mut escapes = [0; 256];
    let mut byte = 0;
    while byte < 128 {
        escapes[byte as usize] = match byte {
            b'"' | b'\\' | b'/' => byte,
            8 => b'b',
            9 => b't',
            10 => b'n',
            12 => b'f',
            13 => b'r',
            0..32 | 127 => b'u',
            _ => 0,
        };
        byte += 1;
    }
    escapes
};

/// Pushes the JSON text of the value at `index`.
pub(super) fn encode(stack: &mut Stack<'_>, settings: &Settings, index: usize) -> Result<()> {
    stack.state().with_buffer(|out| {
        Encoder { settings, out }.value(stack, index, 0)?;
        stack.push_string(out)
    })
}

struct Encoder<'a> {
    settings: &'a Settings,
    out: &'a mut Vec<u8>,
}

#[cold]
fn refuse(stack: &Stack<'_>, value: Value<'_>, why: &str) -> Error {
    raise::text(
        stack,
        format!("Cannot serialise {}: {why}", value.type_name()),
    )
}

impl Encoder<'_> {
    fn value(&mut self, stack: &mut Stack<'_>, index: usize, depth: i32) -> Result<()> {
        match stack.value(index) {
            Value::Nil | Value::Null => self.out.extend_from_slice(b"null"),
            Value::Boolean(true) => self.out.extend_from_slice(b"true"),
            Value::Boolean(false) => self.out.extend_from_slice(b"false"),
            Value::String(text) => self.string(text),
            Value::Number(number) => self.number(stack, number)?,
            Value::Table => self.table(stack, index, depth + 1)?,
            other => return Err(refuse(stack, other, "type not supported")),
        }
        if self.out.len() > JSON_BYTES_MAX {
            return Err(raise::text(stack, "resulting string too large"));
        }
        Ok(())
    }

    #[inline(never)]
    fn table(&mut self, stack: &mut Stack<'_>, mut table: usize, depth: i32) -> Result<()> {
        let top = stack.top();
        if depth > self.settings.encode_depth_max.min(NESTING_MAX) || top > TOP_MAX {
            let text = format!("Cannot serialise, excessive nesting ({depth})");
            return Err(raise::text(stack, text));
        }
        let mut is_marked = false;
        if stack.push_metatable(table)? {
            push_real(stack, top + 1)?;
            is_marked = stack.push_named(stack.top(), ARRAY_MARK)?.is_true();
            stack.truncate(top);
            if push_real(stack, table)? {
                table = top + 1;
            }
        }
        let len = match is_marked {
            true => Some(stack.length(table) as i32),
            false => self.array_len(stack, table)?,
        };
        match len {
            Some(0) if is_marked => self.out.extend_from_slice(b"[]"),
            Some(len @ 1..) => {
                for position in 0..len {
                    self.out.push(if position == 0 { b'[' } else { b',' });
                    stack.push_element(table, position + 1)?;
                    self.value(stack, stack.top(), depth)?;
                    stack.pop(1);
                }
                self.out.push(b']');
            }
            _ => self.object(stack, table, depth)?,
        }
        if table > top {
            stack.truncate(top);
        }
        Ok(())
    }

    fn object(&mut self, stack: &mut Stack<'_>, table: usize, depth: i32) -> Result<()> {
        self.out.push(b'{');
        let start = self.out.len();
        stack.for_each(table, |stack, key| {
            if self.out.len() > start {
                self.out.push(b',');
            }
            match stack.value(key) {
                Value::String(text) => self.string(text),
                Value::Number(number) => {
                    self.out.push(b'"');
                    self.number(stack, number)?;
                    self.out.push(b'"');
                }
                other => return Err(refuse(stack, other, "table key must be a number or string")),
            }
            self.out.push(b':');
            self.value(stack, key + 1, depth).and(Ok(true))
        })?;
        self.out.push(b'}');
        Ok(())
    }

    /// The length of a table that becomes an array; otherwise `None`.
    fn array_len(&self, stack: &mut Stack<'_>, table: usize) -> Result<Option<i32>> {
        let (mut max, mut items) = (0, 0i64);
        let has_positions = stack.for_each(table, |stack, key| {
            let position = stack.position(key);
            items += 1;
            max = max.max(position.unwrap_or(0));
            Ok(position.is_some())
        })?;
        if !has_positions {
            return Ok(None);
        }
        let settings = self.settings;
        let ratio = i64::from(settings.sparse_ratio);
        let is_sparse = ratio > 0 && i64::from(max) > items * ratio && max > settings.sparse_safe;
        if is_sparse && !settings.sparse_convert {
            return Err(refuse(stack, Value::Table, "excessively sparse array"));
        }
        Ok((!is_sparse).then_some(max))
    }

    fn string(&mut self, mut text: &[u8]) {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        self.out.push(b'"');
        loop {
            let (plain, rest) = text.split_at(plain_len(text));
            self.out.extend_from_slice(plain);
            let Some((byte, rest)) = rest.split_first() else {
                return self.out.push(b'"');
            };
            let byte = usize::from(*byte);
            self.out.extend_from_slice(&[b'\\', ESCAPES[byte]]);
            if ESCAPES[byte] == b'u' {
                let code = [b'0', b'0', DIGITS[byte >> 4], DIGITS[byte & 15]];
                self.out.extend_from_slice(&code);
            }
            text = rest;
        }
    }

    fn number(&mut self, stack: &Stack<'_>, number: f64) -> Result<()> {
        if !number.is_finite() {
            match self.settings.encode_invalid_numbers {
                InvalidNumbers::Refused => {
                    return Err(refuse(
                        stack,
                        Value::Number(number),
                        "must not be NaN or Inf",
                    ));
                }
                InvalidNumbers::AsNull => {
                    self.out.extend_from_slice(b"null");
                    return Ok(());
                }
                InvalidNumbers::AsTheyAre => {}
            }
        }
        numbers::write_general(self.out, number, self.settings.precision as usize);
        Ok(())
    }
}

/// How many bytes at the start of a text need no escape sequence.
#[inline]
fn plain_len(text: &[u8]) -> usize {
    // Without branches or a table, so that the compiler tests a whole chunk at once.
    let is_special =
        |byte: u8| (byte < 32) | (byte == b'"') | (byte == b'\\') | (byte == b'/') | (byte == 127);
    let is_plain = |chunk: &&[u8; 16]| {
        !chunk
            .iter()
            .fold(false, |any, byte| any | is_special(*byte))
    };
    let skipped = 16 * text.as_chunks().0.iter().take_while(is_plain).count();
    let mut rest = text[skipped..].iter();
    let found = rest.position(|byte| ESCAPES[usize::from(*byte)] != 0);
    found.map_or(text.len(), |at| skipped + at)
}
