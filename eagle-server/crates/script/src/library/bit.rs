//! `bit`: operations on 32-bit integers, as in LuaJIT.

use super::super::stack::{Native, Result, Stack};

pub(super) const FUNCTIONS: &[(&str, Native)] = &[
    ("tobit", |stack| unary(stack, |b| b)),
    ("bnot", |stack| unary(stack, |b| !b)),
    ("band", |stack| fold(stack, |a, b| a & b)),
    ("bor", |stack| fold(stack, |a, b| a | b)),
    ("bxor", |stack| fold(stack, |a, b| a ^ b)),
    ("lshift", |stack| shift(stack, |b, n| b << n)),
    ("rshift", |stack| shift(stack, |b, n| b >> n)),
    ("arshift", |stack| {
        shift(stack, |b, n| (b as i32 >> n) as u32)
    }),
    ("rol", |stack| shift(stack, u32::rotate_left)),
    ("ror", |stack| shift(stack, u32::rotate_right)),
    ("bswap", |stack| unary(stack, u32::swap_bytes)),
    ("tohex", tohex),
];

/// The low 32 bits of an argument, after rounding to the nearest integer.
#[inline]
fn bits(stack: &Stack<'_>, index: usize) -> Result<u32> {
    /// Adding this moves the integer part to the low bits of the mantissa.
    const SHIFT: f64 = 6_755_399_441_055_744.0;
    Ok((stack.number(index)? + SHIFT).to_bits() as u32)
}

fn unary(stack: &mut Stack<'_>, op: impl Fn(u32) -> u32) -> Result<usize> {
    stack.return_number(op(bits(stack, 1)?) as i32)
}

fn fold(stack: &mut Stack<'_>, op: impl Fn(u32, u32) -> u32) -> Result<usize> {
    let mut all = bits(stack, 1)?;
    for index in (1..stack.arguments()).rev() {
        all = op(all, bits(stack, index + 1)?);
    }
    stack.return_number(all as i32)
}

fn shift(stack: &mut Stack<'_>, op: impl Fn(u32, u32) -> u32) -> Result<usize> {
    stack.return_number(op(bits(stack, 1)?, bits(stack, 2)? & 31) as i32)
}

/// `bit.tohex(x [, digits])`: in upper case if `digits` is negative.
fn tohex(stack: &mut Stack<'_>) -> Result<usize> {
    let value = bits(stack, 1)?;
    let wanted = match stack.arguments() {
        1 => 8,
        _ => bits(stack, 2)? as i32,
    };
    let digits = match wanted {
        ..0 => b"0123456789ABCDEF",
        _ => b"0123456789abcdef",
    };
    let text: [u8; 8] = std::array::from_fn(|at| digits[(value >> (28 - 4 * at) & 15) as usize]);
    stack.return_string(&text[8 - wanted.unsigned_abs().min(8) as usize..])
}
