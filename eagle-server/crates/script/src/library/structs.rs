//! `struct`: packs values in the byte layouts of C, and unpacks them.

use super::super::raise;
use super::super::stack::{Native, Result, Stack};
use super::args::to_integer;
use eagle_core::text::c_string::c_string;

/// The size of the largest integer.
const INTEGER_BYTES_MAX: usize = 32;
const ALIGN_MAX: usize = 8;

pub(super) const FUNCTIONS: &[(&str, Native)] =
    &[("pack", pack), ("unpack", unpack), ("size", size)];

/// A format string being parsed.
struct Format<'a> {
    rest: &'a [u8],
    little: bool,
    align: usize,
}

impl<'a> Format<'a> {
    fn new(text: &'a [u8]) -> Format<'a> {
        Format {
            rest: c_string(text),
            little: true,
            align: 1,
        }
    }

    /// The next option, its size, and the padding that it needs at position `at`.
    fn next(&mut self, stack: &Stack<'_>, at: usize) -> Result<Option<(u8, usize, usize)>> {
        let Some((&option, rest)) = self.rest.split_first() else {
            return Ok(None);
        };
        self.rest = rest;
        let size = match option {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'f' => 4,
            b'c' => self.count(stack, 1)?,
            b'i' | b'I' => {
                let size = self.count(stack, 4)?;
                if size > INTEGER_BYTES_MAX {
                    return Err(raise::text(
                        stack,
                        format!("integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"),
                    ));
                }
                size
            }
            _ => 0,
        };
        let mut padding = 0;
        if size != 0 && option != b'c' {
            let unit = size.min(self.align);
            padding = unit.wrapping_sub(at & (unit - 1)) & (unit - 1);
        }
        Ok(Some((option, size, padding)))
    }

    /// Parses the number after an option.
    fn count(&mut self, stack: &Stack<'_>, default: usize) -> Result<usize> {
        if !self.rest.first().is_some_and(u8::is_ascii_digit) {
            return Ok(default);
        }
        let mut count = 0i32;
        while let Some((digit, rest)) = self.rest.split_first()
            && digit.is_ascii_digit()
        {
            let digit = i32::from(digit - b'0');
            count = count
                .checked_mul(10)
                .and_then(|count| count.checked_add(digit))
                .ok_or_else(|| raise::text(stack, "integral size overflow"))?;
            self.rest = rest;
        }
        Ok(count as usize)
    }

    /// Handles an option that does not stand for a value.
    fn control(&mut self, stack: &Stack<'_>, option: u8) -> Result<()> {
        match option {
            b' ' => {}
            b'>' => self.little = false,
            b'<' => self.little = true,
            b'!' => {
                let align = self.count(stack, ALIGN_MAX)?;
                if !align.is_power_of_two() {
                    return Err(raise::text(
                        stack,
                        format!("alignment {align} is not a power of 2"),
                    ));
                }
                self.align = align;
            }
            other => {
                let why = [b"invalid format option '", &[other][..], b"'"].concat();
                return Err(stack.bad(1, why));
            }
        }
        Ok(())
    }
}

/// The longest packed string: more than any value can have.
const PACKED_BYTES_MAX: usize = 512 << 20;

fn pack(stack: &mut Stack<'_>) -> Result<usize> {
    stack.state().with_buffer(|out| pack_into(stack, out))
}

/// The index of a value to pack. As in Redis's `struct` library, the error calls a missing one nil.
fn present(stack: &Stack<'_>, index: usize, expected: &str) -> Result<usize> {
    if index > stack.arguments() {
        return Err(stack.bad(index, format!("{expected} expected, got nil")));
    }
    Ok(index)
}

fn pack_into(stack: &mut Stack<'_>, out: &mut Vec<u8>) -> Result<usize> {
    let mut format = Format::new(stack.string(1)?);
    let mut index = 2;
    while let Some((option, size, padding)) = format.next(stack, out.len())? {
        out.resize(out.len() + padding, 0);
        let little = format.little;
        match option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                let number = stack.number(present(stack, index, "number")?)?;
                put_integer(out, number, size, little);
                index += 1;
            }
            b'x' => out.push(0),
            b'f' => {
                let number = stack.number(present(stack, index, "number")?)? as f32;
                out.extend(ordered(number.to_le_bytes(), little));
                index += 1;
            }
            b'd' => {
                let number = stack.number(present(stack, index, "number")?)?;
                out.extend(ordered(number.to_le_bytes(), little));
                index += 1;
            }
            b'c' | b's' => {
                let bytes = stack.string(present(stack, index, "string")?)?;
                let size = if size == 0 { bytes.len() } else { size };
                if bytes.len() < size {
                    // As in Redis's `struct` library, the error names the next argument's index.
                    return Err(stack.bad(index + 1, "string too short"));
                }
                out.extend_from_slice(&bytes[..size]);
                if option == b's' {
                    out.push(0);
                }
                index += 1;
            }
            other => format.control(stack, other)?,
        }
        if out.len() > PACKED_BYTES_MAX {
            return Err(raise::text(stack, "resulting string too large"));
        }
    }
    stack.return_string(out)
}

fn ordered<const N: usize>(mut bytes: [u8; N], little: bool) -> [u8; N] {
    if !little {
        bytes.reverse();
    }
    bytes
}

fn put_integer(out: &mut Vec<u8>, number: f64, size: usize, little: bool) {
    let value = if number < 9_223_372_036_854_775_808.0 {
        to_integer(number) as u64
    } else {
        number as u64
    };
    let byte = |i: usize| value.checked_shr(8 * i as u32).unwrap_or(0) as u8;
    if little {
        out.extend((0..size).map(byte));
    } else {
        out.extend((0..size).rev().map(byte));
    }
}

fn get_integer(bytes: &[u8], little: bool, signed: bool) -> f64 {
    let mut value = 0u64;
    let mut add = |byte: &u8| value = value << 8 | u64::from(*byte);
    if little {
        bytes.iter().rev().for_each(&mut add);
    } else {
        bytes.iter().for_each(&mut add);
    }
    if !signed {
        return value as f64;
    }
    let bits = 8 * bytes.len() as u32;
    if (1..64).contains(&bits) {
        ((value << (64 - bits)) as i64 >> (64 - bits)) as f64
    } else {
        value as i64 as f64
    }
}

/// `struct.unpack(format, data [, position])`: returns the values, then the position after them.
fn unpack(stack: &mut Stack<'_>) -> Result<usize> {
    let text = stack.string(1)?;
    let data = stack.string(2)?;
    let position = stack.optional_integer(3, 1)?;
    if position == 0 {
        return Err(stack.bad(3, "offset must be 1 or greater"));
    }
    let mut at = (position as usize).wrapping_sub(1);
    let mut format = Format::new(text);
    let take = |stack: &Stack<'_>, at: usize, size: usize| {
        let end = at.checked_add(size);
        end.and_then(|end| data.get(at..end))
            .ok_or_else(|| stack.bad(2, "data string too short"))
    };
    while let Some((option, mut size, padding)) = format.next(stack, at)? {
        at = at.saturating_add(padding);
        let bytes = take(stack, at, size)?;
        if stack.top() >= RESULTS_MAX {
            return Err(raise::text(stack, "stack overflow (too many results)"));
        }
        let little = format.little;
        match option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                let signed = option.is_ascii_lowercase();
                stack.push_number(get_integer(bytes, little, signed))?;
            }
            b'x' => {}
            b'f' => {
                let bytes: [u8; 4] = bytes.try_into().unwrap_or_default();
                let number = f32::from_le_bytes(ordered(bytes, little));
                stack.push_number(number.into())?;
            }
            b'd' => {
                let bytes: [u8; 8] = bytes.try_into().unwrap_or_default();
                let number = f64::from_le_bytes(ordered(bytes, little));
                stack.push_number(number)?;
            }
            b'c' => {
                if size == 0 {
                    let previous = (stack.top() > stack.arguments()).then(|| stack.top());
                    let Some(previous) = previous.and_then(|index| stack.to_number(index)) else {
                        return Err(raise::text(stack, "format 'c0' needs a previous size"));
                    };
                    stack.pop(1);
                    size = usize::try_from(to_integer(previous)).unwrap_or(usize::MAX);
                }
                stack.push_string(take(stack, at, size)?)?;
            }
            b's' => {
                let rest = &data[at..];
                let Some(end) = rest.iter().position(|byte| *byte == 0) else {
                    return Err(raise::text(stack, "unfinished string in data"));
                };
                size = end + 1;
                stack.push_string(&rest[..end])?;
            }
            other => format.control(stack, other)?,
        }
        at += size;
    }
    // As in Redis's `struct` library, a position before the start wraps to one far after the end. Scripts see this only
    // if nothing is read.
    stack.push_number(at.wrapping_add(1) as i64 as f64)?;
    Ok(stack.top() - stack.arguments())
}

/// The most arguments and results of a call together: Lua gives a function 8,000 places on its stack.
pub(super) const RESULTS_MAX: usize = 7998;

/// `struct.size(format)`.
fn size(stack: &mut Stack<'_>) -> Result<usize> {
    let text = stack.string(1)?;
    let mut format = Format::new(text);
    let mut at = 0usize;
    while let Some((option, size, padding)) = format.next(stack, at)? {
        if option == b's' {
            return Err(stack.bad(1, "option 's' has no fixed size"));
        }
        if option == b'c' && size == 0 {
            return Err(stack.bad(1, "option 'c0' has no fixed size"));
        }
        if !option.is_ascii_alphanumeric() {
            format.control(stack, option)?;
        }
        at = at.saturating_add(padding).saturating_add(size);
    }
    stack.return_number(at as f64)
}
