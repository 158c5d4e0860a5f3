//! `cmsgpack`: MessagePack.
//!
//! A table is packed as an array if its keys are 1 to n without gaps, otherwise as a map. Whole numbers are packed as
//! integers.

use super::super::raise;
use super::super::stack::{Native, Result, Stack, Value};
use super::args::to_integer;
use super::filling::{Array, Map};
use super::structs::RESULTS_MAX;
use super::{push_library, push_real, set_texts};

/// Tables nested deeper are packed as nil, because a table may contain itself.
const NESTING_MAX: usize = 16;
/// Data nested deeper is refused.
const UNPACK_NESTING_MAX: usize = 4000;
/// The most bytes to pack.
const PACKED_BYTES_MAX: usize = 512 << 20;

const FUNCTIONS: &[(&str, Native)] = &[
    ("pack", pack),
    ("unpack", |stack| unpack(stack, 0, 0)),
    ("unpack_one", |stack| {
        let offset = stack.optional_integer(2, 0)?;
        unpack(stack, 1, offset)
    }),
    ("unpack_limit", |stack| {
        let (limit, offset) = (stack.integer(2)?, stack.optional_integer(3, 0)?);
        unpack(stack, limit, offset)
    }),
];

/// Pushes the library's table.
pub(super) fn push(stack: &mut Stack<'_>) -> Result<()> {
    let table = push_library(stack, FUNCTIONS)?;
    let texts = [
        ("_NAME", "cmsgpack"),
        ("_VERSION", "lua-cmsgpack 0.4.0"),
        ("_COPYRIGHT", "Copyright (C) 2012, Redis Ltd."),
        ("_DESCRIPTION", "MessagePack C implementation for Lua"),
    ];
    set_texts(stack, table, &texts)
}

fn pack(stack: &mut Stack<'_>) -> Result<usize> {
    if stack.arguments() == 0 {
        return Err(stack.bad(0, "MessagePack pack needs input."));
    }
    stack.state().with_buffer(|out| {
        let mut packer = Packer { out };
        for at in 0..stack.arguments() {
            packer.value(stack, at + 1, 0)?;
        }
        stack.return_string(out)
    })
}

struct Packer<'o> {
    out: &'o mut Vec<u8>,
}

impl Packer<'_> {
    #[inline]
    fn value(&mut self, stack: &mut Stack<'_>, index: usize, level: usize) -> Result<()> {
        match stack.value(index) {
            Value::String(text) => self.bytes(text),
            Value::Boolean(value) => self.out.push(0xc2 | u8::from(value)),
            Value::Number(value) => self.number(value),
            Value::Table if level < NESTING_MAX => return self.table(stack, index, level + 1),
            _ => self.out.push(0xc0),
        }
        if self.out.len() > PACKED_BYTES_MAX {
            return Err(raise::text(stack, "resulting string too large"));
        }
        Ok(())
    }

    fn bytes(&mut self, bytes: &[u8]) {
        match bytes.len() {
            len @ 0..32 => self.out.push(0xa0 | len as u8),
            len @ 32..0x100 => self.out.extend([0xd9, len as u8]),
            len => self.sized(0xda, len),
        }
        self.out.extend_from_slice(bytes);
    }

    /// Writes `tag` with a 16-bit length, or the next tag with a 32-bit one.
    fn sized(&mut self, tag: u8, len: usize) {
        if let Ok(len) = u16::try_from(len) {
            self.out.push(tag);
            self.out.extend(len.to_be_bytes());
        } else {
            self.out.push(tag + 1);
            self.out.extend((len as u32).to_be_bytes());
        }
    }

    fn number(&mut self, value: f64) {
        if value == to_integer(value) as f64 {
            self.integer(to_integer(value));
        } else if f64::from(value as f32) == value {
            self.out.push(0xca);
            self.out.extend((value as f32).to_be_bytes());
        } else {
            self.out.push(0xcb);
            self.out.extend(value.to_be_bytes());
        }
    }

    fn integer(&mut self, value: i64) {
        let bytes = value.to_be_bytes();
        let (tag, len) = match value {
            -32..=127 => {
                self.out.push(value as u8);
                return;
            }
            128..=0xff => (0xcc, 1),
            0x100..=0xffff => (0xcd, 2),
            0x1_0000..=0xffff_ffff => (0xce, 4),
            0x1_0000_0000.. => (0xcf, 8),
            -128..=-33 => (0xd0, 1),
            -0x8000..=-129 => (0xd1, 2),
            -0x8000_0000..=-0x8001 => (0xd2, 4),
            _ => (0xd3, 8),
        };
        self.out.push(tag);
        self.out.extend_from_slice(&bytes[8 - len..]);
    }

    /// `level` is that of the table's elements.
    #[inline(never)]
    fn table(&mut self, stack: &mut Stack<'_>, mut table: usize, level: usize) -> Result<()> {
        let top = stack.top();
        if push_real(stack, table)? {
            table = top + 1;
        }
        match array_len(stack, table)? {
            Some(len) => self.array(stack, table, len, level)?,
            None => self.map(stack, table, level)?,
        }
        if table > top {
            stack.truncate(top);
        }
        Ok(())
    }

    fn array(&mut self, stack: &mut Stack<'_>, table: usize, len: i32, level: usize) -> Result<()> {
        match len {
            0..16 => self.out.push(0x90 | len as u8),
            _ => self.sized(0xdc, len as usize),
        }
        for position in 0..len {
            stack.push_element(table, position + 1)?;
            self.value(stack, stack.top(), level)?;
            stack.pop(1);
        }
        Ok(())
    }

    /// Counts the pairs while it packs them, and then completes the header.
    fn map(&mut self, stack: &mut Stack<'_>, table: usize, level: usize) -> Result<()> {
        let (header, mut count) = (self.out.len(), 0);
        self.out.push(0x80);
        stack.for_each(table, |stack, key| {
            count += 1;
            self.value(stack, key, level)?;
            self.value(stack, key + 1, level).and(Ok(true))
        })?;
        if count < 16 {
            self.out[header] |= count as u8;
        } else {
            let mut long = Vec::new();
            Packer { out: &mut long }.sized(0xde, count);
            self.out.splice(header..=header, long);
        }
        Ok(())
    }
}

/// The number of pairs in a table, if its keys are 1 to that number.
fn array_len(stack: &mut Stack<'_>, table: usize) -> Result<Option<i32>> {
    let (mut count, mut max) = (0, 0);
    let has_positions = stack.for_each(table, |stack, key| {
        let position = stack.position(key);
        count += 1;
        max = max.max(position.unwrap_or(0));
        Ok(position.is_some())
    })?;
    Ok((has_positions && max == count).then_some(count))
}

/// Unpacks at most `limit` values from `offset` on. The first result is the offset after them. If both arguments are
/// zero, unpacks everything, without that result.
fn unpack(stack: &mut Stack<'_>, limit: i64, offset: i64) -> Result<usize> {
    let data = stack.string(1)?;
    if offset < 0 || limit < 0 {
        let text = format!(
            "Invalid request to unpack with offset of {} and limit of {}.",
            offset as i32,
            data.len() as i32
        );
        return Err(raise::text(stack, text));
    }
    let Some(rest) = data.get(offset as usize..) else {
        let text = format!(
            "Start offset {} greater than input length {}.",
            offset as i32,
            data.len() as i32
        );
        return Err(raise::text(stack, text));
    };
    let all = limit == 0 && offset == 0;
    let limit = if all { i64::from(i32::MAX) } else { limit };
    let mut unpacker = Unpacker { rest };
    let base = stack.top();
    while !unpacker.rest.is_empty() && ((stack.top() - base) as i64) < limit {
        if stack.top() >= RESULTS_MAX {
            let text = "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)";
            return Err(raise::text(stack, text));
        }
        unpacker.value(stack, 0)?;
    }
    if !all {
        stack.push_number(match unpacker.rest.len() {
            0 => -1.0,
            left => (data.len() - left) as f64,
        })?;
        stack.insert(base + 1);
    }
    Ok(stack.top() - base)
}

const NIL: u8 = 0xc0;

struct Unpacker<'a> {
    rest: &'a [u8],
}

impl<'a> Unpacker<'a> {
    #[inline]
    fn take(&mut self, stack: &Stack<'_>, len: usize) -> Result<&'a [u8]> {
        let taken = self.rest.split_off(..len);
        taken.ok_or_else(|| raise::text(stack, "Missing bytes in input."))
    }

    /// A big-endian number of `len` bytes.
    #[inline]
    fn unsigned(&mut self, stack: &Stack<'_>, len: usize) -> Result<u64> {
        let bytes = self.take(stack, len)?;
        Ok(bytes
            .iter()
            .fold(0, |all, byte| all << 8 | u64::from(*byte)))
    }

    fn signed(&mut self, stack: &Stack<'_>, len: usize) -> Result<f64> {
        let unused = 64 - 8 * len as u32;
        Ok(((self.unsigned(stack, len)? << unused) as i64 >> unused) as f64)
    }

    /// Pushes the next value.
    fn value(&mut self, stack: &mut Stack<'_>, level: usize) -> Result<()> {
        let tag = self.take(stack, 1)?[0];
        let number = match tag {
            0x00..=0x7f => tag.into(),
            0xe0..=0xff => (tag as i8).into(),
            0x80..=0x8f => return self.map(stack, usize::from(tag & 15), level),
            0x90..=0x9f => return self.array(stack, usize::from(tag & 15), level),
            0xa0..=0xbf => return self.string(stack, usize::from(tag & 31)),
            NIL => return stack.push_nil(),
            0xc2 | 0xc3 => return stack.push_boolean(tag == 0xc3),
            0xca => f32::from_bits(self.unsigned(stack, 4)? as u32).into(),
            0xcb => f64::from_bits(self.unsigned(stack, 8)?),
            // The largest unsigned numbers become negative.
            0xcc..=0xcf => self.unsigned(stack, 1 << (tag - 0xcc))? as i64 as f64,
            0xd0..=0xd3 => self.signed(stack, 1 << (tag - 0xd0))?,
            0xd9..=0xdb => {
                let len = self.unsigned(stack, 1 << (tag - 0xd9))? as usize;
                return self.string(stack, len);
            }
            0xdc | 0xdd => {
                let len = self.unsigned(stack, 2 << (tag - 0xdc))? as usize;
                return self.array(stack, len, level);
            }
            0xde | 0xdf => {
                let len = self.unsigned(stack, 2 << (tag - 0xde))? as usize;
                return self.map(stack, len, level);
            }
            _ => return Err(raise::text(stack, "Bad data format in input.")),
        };
        stack.push_number(number)
    }

    #[inline]
    fn string(&mut self, stack: &mut Stack<'_>, len: usize) -> Result<()> {
        let bytes = self.take(stack, len)?;
        stack.push_string(bytes)
    }

    #[inline(never)]
    fn array(&mut self, stack: &mut Stack<'_>, len: usize, level: usize) -> Result<()> {
        check_nesting(stack, len, level)?;
        let mut array = Array::new(stack);
        for _ in 0..len {
            let is_nil = self.rest.first() == Some(&NIL);
            self.value(stack, level + 1)?;
            match is_nil {
                true => array.add_nil(stack)?,
                false => array.add(stack)?,
            }
        }
        array.finish(stack)
    }

    #[inline(never)]
    fn map(&mut self, stack: &mut Stack<'_>, len: usize, level: usize) -> Result<()> {
        check_nesting(stack, len, level)?;
        let mut map = Map::new(stack);
        for _ in 0..len {
            self.value(stack, level + 1)?;
            self.value(stack, level + 1)?;
            map.add(stack)?;
        }
        map.finish(stack)
    }
}

/// Fails if the `len` elements of an array or map at `level` are nested too deeply.
#[inline]
fn check_nesting(stack: &Stack<'_>, len: usize, level: usize) -> Result<()> {
    if len > 0 && (level >= UNPACK_NESTING_MAX || stack.top() >= RESULTS_MAX) {
        let text = "stack overflow (in function mp_decode_to_lua_array)";
        return Err(raise::text(stack, text));
    }
    Ok(())
}
