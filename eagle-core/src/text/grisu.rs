//! Few decimal digits that read back as the same double, by Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly
//! and Accurately with Integers", 2010).
//!
//! Redis since 7.2 and Valkey print scores with this algorithm. Its digits are not always the shortest, nor the nearest:
//! 1e23 has sixteen nines. So the standard library, which finds the best digits, would give another text now and then.

use std::sync::LazyLock;

use rustc_apfloat::ieee::X87DoubleExtended;
use rustc_apfloat::{Float, Round};

/// A positive number: `digits` times ten to the power of `exponent`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Decimal {
    pub(super) digits: u64,
    pub(super) exponent: i32,
}

/// A positive number: `significand` times two to the power of `exponent`.
#[derive(Clone, Copy, Debug)]
struct Binary {
    significand: u64,
    exponent: i32,
}

impl Binary {
    /// The same number with the top bit of its significand set.
    fn normal(significand: u64, exponent: i32) -> Binary {
        let shift = significand.leading_zeros();
        Binary {
            significand: significand << shift,
            exponent: exponent - shift as i32,
        }
    }
}

/// The table has every eighth power of ten, from this one on.
const POWER_MIN: i32 = -348;
const POWER_STEP: i32 = 8;
const POWERS: usize = 87;

/// Powers of ten, rounded to 64 bits: that is the significand of an 80-bit number.
static TABLE: LazyLock<[Binary; POWERS]> = LazyLock::new(|| {
    std::array::from_fn(|at| {
        let text = format!("1e{}", POWER_MIN + POWER_STEP * at as i32);
        let power = X87DoubleExtended::from_str_r(&text, Round::NearestTiesToEven);
        let bits = power.expect("the text is a number").value.to_bits();
        Binary {
            significand: bits as u64,
            exponent: (bits >> 64) as i32 - 16383 - 63,
        }
    })
});

/// The power of ten that leaves a number of this binary exponent with 32 to 60 bits behind the point, and its decimal
/// exponent. Where two powers do, the estimate decides, and with it sometimes the last digit.
fn scale_for(exponent: i32) -> (Binary, i32) {
    let estimate = (f64::from(-(exponent + POWERS as i32)) * std::f64::consts::LOG10_2) as i32;
    let mut at = (estimate - POWER_MIN) / POWER_STEP;
    loop {
        let power = TABLE[at as usize];
        match exponent + power.exponent + 64 {
            ..-60 => at += 1,
            -60..=-32 => return (power, POWER_MIN + POWER_STEP * at),
            _ => at -= 1,
        }
    }
}

/// The digits of a finite number greater than zero.
pub(super) fn decimal(value: f64) -> Decimal {
    decimal_by(value, cut)
}

#[inline]
fn decimal_by(value: f64, cut: impl Fn(u128, u128, u128, u128) -> Decimal) -> Decimal {
    const HIDDEN_BIT: u64 = 1 << 52;
    let bits = value.to_bits();
    let (significand, exponent) = match (bits >> 52) as i32 {
        0 => (bits, -1074),
        field => ((bits & (HIDDEN_BIT - 1)) | HIDDEN_BIT, field - 1075),
    };
    // Everything between the midpoints to the two neighbours reads back as `value`. Below a power of two the neighbour
    // is half as far.
    let upper = Binary::normal(2 * significand + 1, exponent - 1);
    let quarters = |count: u64| count << (exponent - 2 - upper.exponent);
    let lower = quarters(4 * significand - if significand == HIDDEN_BIT { 1 } else { 2 });
    let (power, power_of_ten) = scale_for(upper.exponent);
    let scaled = |significand: u64| {
        (u128::from(significand) * u128::from(power.significand) + (1 << 63)) >> 64
    };
    // The products may be wrong by one, so both ends move inwards.
    let top = scaled(upper.significand) - 1;
    let width = top - (scaled(lower) + 1);
    let to_value = top - scaled(quarters(4 * significand));
    let one = 1u128 << -(upper.exponent + power.exponent + 64);
    let mut found = cut(top, width, to_value, one);
    found.exponent -= power_of_ten;
    found
}

/// Cuts as many digits off `top` as leave it within `width`, then lowers the last one while that brings it nearer to
/// the value, which is `to_value` below `top`. All are counted in parts of `one`.
fn cut(top: u128, mut width: u128, mut to_value: u128, one: u128) -> Decimal {
    // `one` is a power of two, and `top` has at most 32 bits before the point. So no long number is ever divided.
    let shift = one.trailing_zeros();
    let (mut digits, mut below) = ((top >> shift) as u64, top & (one - 1));
    let (mut exponent, mut unit) = (0, one);
    if below <= width {
        while exponent < 9 && below + u128::from(digits % 10) * unit <= width {
            below += u128::from(digits % 10) * unit;
            (digits, unit, exponent) = (digits / 10, 10 * unit, exponent + 1);
        }
    } else {
        // These are less than `one`, which is at most 2^60, so ten times as much fits a word.
        let (mut rest, mut room, mask) = (below as u64, width as u64, one as u64 - 1);
        while rest >= room {
            digits = 10 * digits + ((10 * rest) >> shift);
            (rest, room, to_value) = ((10 * rest) & mask, 10 * room, 10 * to_value);
            exponent -= 1;
        }
        (below, width) = (rest.into(), room.into());
    }
    while below + unit <= width && (below + unit).abs_diff(to_value) < below.abs_diff(to_value) {
        digits -= 1;
        below += unit;
    }
    Decimal { digits, exponent }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The plain form of [`cut`].
    fn cut_by_dividing(mut top: u128, mut width: u128, mut to_value: u128, one: u128) -> Decimal {
        let mut exponent = 9;
        let mut unit = one * 1_000_000_000;
        while top % unit > width || (exponent < 0 && top % unit == width) {
            if exponent > 0 {
                unit /= 10;
            } else {
                (top, width, to_value) = (10 * top, 10 * width, 10 * to_value);
            }
            exponent -= 1;
        }
        let (mut digits, mut below) = (top / unit, top % unit);
        while below + unit <= width && (below + unit).abs_diff(to_value) < below.abs_diff(to_value)
        {
            digits -= 1;
            below += unit;
        }
        Decimal {
            digits: digits as u64,
            exponent,
        }
    }

    #[test]
    fn digits_are_cut_as_by_dividing() {
        let mut state = 1u64;
        for round in 0..20_000 {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            let few_digits =
                ((state >> 32 >> (round % 30)) + 1) as f64 * 10f64.powi(round % 60 - 30);
            let any = f64::from_bits(state >> 1 >> (round % 7 / 6 * (round % 60)));
            for value in [few_digits, any]
                .into_iter()
                .filter(|value| value.is_finite() && *value > 0.0)
            {
                let (fast, plain) = (decimal(value), decimal_by(value, cut_by_dividing));
                assert_eq!(
                    (fast.digits, fast.exponent),
                    (plain.digits, plain.exponent),
                    "{value:e}"
                );
            }
        }
    }
}
