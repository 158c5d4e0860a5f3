//! Loops that the compiler vectorises for the instructions of the function into which they are inlined.

use std::ops::{Add, Mul, Sub};

/// The number of independent sums of floats.
pub(super) const LANES: usize = 32;

pub(crate) trait Float:
    Copy + Default + Add<Output = Self> + Sub<Output = Self> + Mul<Output = Self>
{
}
impl Float for f32 {}
impl Float for f64 {}

#[inline(always)]
pub(super) fn bf16(bytes: [u8; 2]) -> f32 {
    f32::from_bits(u32::from(u16::from_le_bytes(bytes)) << 16)
}

/// Widens a half-precision float without a branch or a call, either of which would keep a loop scalar.
#[inline(always)]
pub(super) fn f16(bytes: [u8; 2]) -> f32 {
    /// Two to the power of the difference between the exponents' biases.
    const REBIAS: f32 = (1u128 << (127 - 15)) as f32;
    let bits = u32::from(u16::from_le_bytes(bytes));
    let magnitude = f32::from_bits((bits & 0x7fff) << 13) * REBIAS;
    let infinite = u32::from(bits & 0x7c00 == 0x7c00) * f32::INFINITY.to_bits();
    f32::from_bits((bits & 0x8000) << 16 | magnitude.to_bits() | infinite)
}

#[inline(always)]
fn term<const L2: bool, T: Copy + Sub<Output = T> + Mul<Output = T>>(a: T, b: T) -> T {
    if L2 { (a - b) * (a - b) } else { a * b }
}

/// Sums the products, or with `L2` the squared differences.
#[inline(always)]
pub(crate) fn floats<const L2: bool, const N: usize, T: Float>(
    a: &[u8],
    b: &[u8],
    read: impl Fn([u8; N]) -> T,
) -> T {
    let (a, a_rest) = a.as_chunks::<N>().0.as_chunks::<LANES>();
    let (b, b_rest) = b.as_chunks::<N>().0.as_chunks::<LANES>();
    let mut sums = [T::default(); LANES];
    for (a, b) in a.iter().zip(b) {
        for lane in 0..LANES {
            sums[lane] = sums[lane] + term::<L2, T>(read(a[lane]), read(b[lane]));
        }
    }
    finish::<L2, N, T>(fold(&sums), a_rest, b_rest, read)
}

/// Adds the four quarters of the lanes. Inlined, this would lead the compiler to narrower vectors in the loop before it.
#[inline(never)]
fn fold<T: Float>(sums: &[T; LANES]) -> [T; 8] {
    std::array::from_fn(|at| (sums[at] + sums[at + 8]) + (sums[at + 16] + sums[at + 24]))
}

/// Adds the last eight sums, and the components that did not fill the lanes.
#[inline(always)]
pub(super) fn finish<const L2: bool, const N: usize, T: Float>(
    sums: [T; 8],
    a: &[[u8; N]],
    b: &[[u8; N]],
    read: impl Fn([u8; N]) -> T,
) -> T {
    let mut sum =
        ((sums[0] + sums[4]) + (sums[2] + sums[6])) + ((sums[1] + sums[5]) + (sums[3] + sums[7]));
    for (&a, &b) in a.iter().zip(b) {
        sum = sum + term::<L2, T>(read(a), read(b));
    }
    sum
}

#[inline(always)]
pub(super) fn integers<const L2: bool, const SIGNED: bool>(a: &[u8], b: &[u8]) -> i64 {
    /// The sum of this many terms fits 32 bits.
    const RUN: usize = 1 << 15;
    let read = |byte: u8| {
        if SIGNED {
            i32::from(byte.cast_signed())
        } else {
            i32::from(byte)
        }
    };
    let mut total = 0;
    for (a, b) in a.chunks(RUN).zip(b.chunks(RUN)) {
        let mut sum = 0;
        for (&a, &b) in a.iter().zip(b) {
            sum += term::<L2, i32>(read(a), read(b));
        }
        total += i64::from(sum);
    }
    total
}

#[inline(always)]
pub(super) fn hamming(a: &[u8], b: &[u8]) -> u32 {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks(), b.as_chunks());
    let mut sum = 0;
    for (&a, &b) in a.iter().zip(b) {
        sum += (u64::from_le_bytes(a) ^ u64::from_le_bytes(b)).count_ones();
    }
    for (a, b) in a_rest.iter().zip(b_rest) {
        sum += (a ^ b).count_ones();
    }
    sum
}

#[inline(always)]
pub(super) fn quantise(values: &[f32], codes: &mut [u8]) -> f32 {
    let range = values
        .iter()
        .fold(0.0, |range, value| value.abs().max(range));
    let scale = 127.0 / range;
    for (code, value) in codes.iter_mut().zip(values) {
        // With a range of zero the product is NaN, which becomes 0.
        *code = ((value * scale).round() as i8).max(-127).cast_unsigned();
    }
    range
}
