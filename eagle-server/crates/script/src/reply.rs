//! Converts the reply of a command to a Lua value.

use super::raise;
use super::stack::{Held, Result, Stack};
use eagle_core::text::double::parse_range_end;
use eagle_core::text::integer::parse_i64;

/// The most nested arrays in a command's reply.
const REPLY_DEPTH_MAX: usize = 128;

/// Pushes a complete reply, in either protocol version.
#[inline]
pub(super) fn push(stack: &mut Stack<'_>, reply: &[u8]) -> Result<()> {
    Reading(reply).value(stack, 0)
}

/// Pushes a table with one field, whose value `push` pushes.
fn wrapped<'s>(
    stack: &mut Stack<'s>,
    field: Held,
    push: impl FnOnce(&mut Stack<'s>) -> Result<()>,
) -> Result<()> {
    let table = stack.push_table(0, 1)?;
    stack.push_held(field)?;
    push(stack)?;
    stack.set(table)
}

/// Replaces the table on top by one that has room for only its `len` elements so far. From its first nil on, an array must grow as in
/// Redis, because `#` depends on which of its elements are in the table's array part.
#[cold]
fn shrink(stack: &mut Stack<'_>, table: usize, len: i32) -> Result<()> {
    let smaller = stack.push_array(len as usize)?;
    for position in 1..=len {
        stack.push_element(table, position)?;
        stack.set_element(smaller, position)?;
    }
    stack.replace(table);
    Ok(())
}

/// The rest of a reply.
struct Reading<'r>(&'r [u8]);

impl<'r> Reading<'r> {
    /// The type byte, and the rest of the line.
    #[inline]
    fn line(&mut self) -> (u8, &'r [u8]) {
        let end = self.0.iter().position(|byte| *byte == b'\r');
        let line = self.bytes(end.unwrap_or(self.0.len()));
        line.split_first()
            .map_or((b'_', &[][..]), |(kind, line)| (*kind, line))
    }

    /// The next `len` bytes, without the line break after them.
    #[inline]
    fn bytes(&mut self, len: usize) -> &'r [u8] {
        let bytes = self.0.get(..len).unwrap_or_default();
        self.0 = self.0.get(len + 2..).unwrap_or_default();
        bytes
    }

    fn value(&mut self, stack: &mut Stack<'_>, depth: usize) -> Result<()> {
        if depth > REPLY_DEPTH_MAX {
            return Err(raise::table(b"reached lua stack limit"));
        }
        let (kind, line) = self.line();
        let number = parse_i64(line);
        match (kind, number.and_then(|len| usize::try_from(len).ok())) {
            (b'$', Some(len)) => stack.push_string(self.bytes(len)),
            (b':', _) => stack.push_number(number.unwrap_or(0) as f64),
            (b'+', _) => wrapped(stack, Held::Ok, |stack| stack.push_string(line)),
            (b'*' | b'>', Some(len)) => {
                let table = stack.push_array(len)?;
                let mut must_grow = !stack.state().dialect.sizes_script_arrays_exactly;
                for position in 0..len as i32 {
                    if self.0.first() == Some(&b'_') && std::mem::take(&mut must_grow) {
                        shrink(stack, table, position)?;
                    }
                    self.value(stack, depth + 1)?;
                    stack.set_element(table, position + 1)?;
                }
                Ok(())
            }
            (b'$' | b'*', None) => stack.push_boolean(false),
            (_, len) => self.rare_value(stack, depth, kind, line, len),
        }
    }

    /// An error, or a type of RESP3.
    #[inline(never)]
    fn rare_value(
        &mut self,
        stack: &mut Stack<'_>,
        depth: usize,
        kind: u8,
        line: &[u8],
        len: Option<usize>,
    ) -> Result<()> {
        match (kind, len) {
            (b'-', _) => stack.push_error_table(&raise::with_code(&[b"-", line].concat()), true),
            (b'%', Some(len)) => wrapped(stack, Held::Map, |stack| {
                let map = stack.push_table(0, 0)?;
                (0..len).try_for_each(|_| {
                    self.value(stack, depth + 1)?;
                    self.value(stack, depth + 1)?;
                    stack.set(map)
                })
            }),
            (b'~', Some(len)) => wrapped(stack, Held::Set, |stack| {
                let set = stack.push_table(0, 0)?;
                (0..len).try_for_each(|_| {
                    self.value(stack, depth + 1)?;
                    stack.push_boolean(true)?;
                    stack.set(set)
                })
            }),
            (b'|', Some(len)) => {
                for _ in 0..2 * len {
                    self.value(stack, depth + 1)?;
                    stack.pop(1);
                }
                self.value(stack, depth + 1)
            }
            (b'#', _) => stack.push_boolean(line == b"t"),
            (b',', _) => {
                let number = match line {
                    b"nan" | b"-nan" => f64::NAN,
                    line => parse_range_end(line).unwrap_or(f64::NAN),
                };
                wrapped(stack, Held::Double, |stack| stack.push_number(number))
            }
            (b'(', _) => wrapped(stack, Held::BigNumber, |stack| stack.push_string(line)),
            (b'=', Some(len)) => wrapped(stack, Held::Verbatim, |stack| {
                let bytes = self.bytes(len);
                let verbatim = stack.push_table(0, 0)?;
                stack.push_string(bytes.get(..3).unwrap_or_default())?;
                stack.set_named(verbatim, "format")?;
                stack.push_string(bytes.get(4..).unwrap_or_default())?;
                stack.set_named(verbatim, "string")
            }),
            _ => stack.push_nil(),
        }
    }
}
