//! Numbers as Lua prints and parses them (`%.14g`, `strtod`), with short ways for numbers of few digits.

use eagle_protocol::write_digits;

/// The significant digits of Lua's `tostring`.
pub(crate) const PRECISION: usize = 14;

/// A double holds any decimal number with so many digits: it is printed as it was parsed.
const EXACT_DIGITS: usize = f64::DIGITS as usize;

const POWERS: [f64; EXACT_DIGITS + 1] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
];

/// Parses `[-]digits[.digits]` at the start of a text. Returns the number and its length. The caller checks that no
/// exponent follows.
#[inline]
pub(crate) fn parse_plain(text: &[u8]) -> Option<(f64, usize)> {
    let sign = usize::from(text.first() == Some(&b'-'));
    let (mut at, mut digits) = (sign, 0u64);
    let mut read_digits = |at: &mut usize| {
        let start = *at;
        while let Some(digit @ b'0'..=b'9') = text.get(*at) {
            digits = digits
                .wrapping_mul(10)
                .wrapping_add(u64::from(digit - b'0'));
            *at += 1;
        }
        *at - start
    };
    let (whole, mut decimals) = (read_digits(&mut at), 0);
    if text.get(at) == Some(&b'.') {
        at += 1;
        decimals = read_digits(&mut at);
    }
    if whole == 0 {
        return None;
    }
    if whole + decimals > EXACT_DIGITS {
        return Some((str::from_utf8(&text[..at]).ok()?.parse().ok()?, at));
    }
    // Both operands are exact, so the quotient is rounded once, as by `strtod`.
    let number = digits as i64 as f64 / POWERS[decimals];
    Some((if sign == 1 { -number } else { number }, at))
}

/// Like [`write_general`], but only for a number that is the double of a decimal one with few digits. Returns whether
/// it has written.
#[inline]
fn write_short(out: &mut Vec<u8>, number: f64, precision: usize) -> bool {
    const DECIMALS_MAX: usize = 6;
    let size = number.abs();
    // Smaller numbers have an exponent.
    if size != 0.0 && size < 1e-4 {
        return false;
    }
    for (decimals, power) in POWERS[..=DECIMALS_MAX].iter().enumerate() {
        let digits = (size * power + 0.5) as i64;
        if digits as f64 >= POWERS[precision] {
            return false;
        }
        if digits as f64 / power != size {
            continue;
        }
        if number.is_sign_negative() {
            out.push(b'-');
        }
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(digits as u64).as_bytes();
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(decimals));
        out.extend_from_slice(if whole.is_empty() { b"0" } else { whole });
        if decimals > 0 {
            out.extend_from_slice(&b".000000"[..=decimals - fraction.len()]);
            out.extend_from_slice(fraction);
        }
        return true;
    }
    false
}

/// Writes a number with `precision` significant digits, at most 14, like `%g`.
pub(crate) fn write_general(out: &mut Vec<u8>, number: f64, precision: usize) {
    if !write_short(out, number, precision) {
        write_digits(out, number, precision);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn general(number: f64, precision: usize) -> String {
        let mut text = Vec::new();
        write_general(&mut text, number, precision);
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn numbers_are_printed_as_c_does() {
        for (number, text) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (1.0, "1"),
            (0.1, "0.1"),
            (1e14, "1e+14"),
            (123456789012345.0, "1.2345678901234e+14"),
            (123456789012355.0, "1.2345678901236e+14"),
            (12345678901234.0, "12345678901234"),
            (1.0 / 3.0, "0.33333333333333"),
            (-0.001 / 3.0, "-0.00033333333333333"),
            (1e-5, "1e-05"),
            (0.0001, "0.0001"),
            (-2.5e300, "-2.5e+300"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
        ] {
            assert_eq!(general(number, 14), text);
        }
        assert_eq!(general(2.34567, 3), "2.35");
        assert_eq!(general(99.9, 2), "1e+02");
    }

    #[test]
    fn the_short_ways_agree_with_the_long_ones() {
        let mut bits = 1u64;
        for round in 0..20_000 {
            bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (whole, fraction) = (bits >> 1 >> (round % 64), (bits >> 20) % 1000);
            let sign = ["", "-"][round % 2];
            let text = format!("{sign}{whole}.{fraction:00$}", round % 9);
            let number: f64 = text.parse().unwrap();
            let (plain, len) = parse_plain(text.as_bytes()).unwrap();
            assert_eq!((plain.to_bits(), len), (number.to_bits(), text.len()));
            let (mut long, precision) = (Vec::new(), PRECISION - round % 7 * (round % 3));
            write_digits(&mut long, number, precision);
            assert_eq!(general(number, precision).as_bytes(), long, "{text}");
        }
    }
}
