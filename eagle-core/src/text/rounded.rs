//! The first 17 decimal digits of a double, correctly rounded, as `%.17g` prints them.

use std::io::Write;

/// The least number of 17 digits, and the least of 18.
const LOW: u64 = 10u64.pow(16);
const HIGH: u64 = 10u64.pow(17);

/// The powers of five whose product with a significand fits 128 bits.
const FIVES: [u128; 33] = {
    let mut powers = [1; 33];
    let mut at = 1;
    while at < powers.len() {
        powers[at] = 5 * powers[at - 1];
        at += 1;
    }
    powers
};

/// The digits of a finite number that is not negative, as an integer, and the decimal exponent of the first one.
pub(super) fn seventeen_digits(value: f64) -> (u64, i32) {
    by_integers(value).unwrap_or_else(|| by_formatting(value))
}

/// Computes the digits exactly with one multiplication. That works from about 10^-16 to 10^15; `None` for others.
fn by_integers(value: f64) -> Option<(u64, i32)> {
    const HIDDEN_BIT: u64 = 1 << 52;
    let bits = value.to_bits();
    let significand = u128::from(bits & (HIDDEN_BIT - 1) | HIDDEN_BIT);
    let binary = (bits >> 52) as i32 - 1023;
    // The binary exponent times log10(2), rounded down: the decimal exponent, or one less.
    let mut exponent = (binary * 1233) >> 12;
    loop {
        let scale = 16 - exponent;
        // The value times 10^scale is `scaled` divided by 2^shift.
        let scaled = significand * FIVES.get(usize::try_from(scale).ok()?)?;
        let shift = Some(52 - binary - scale).filter(|shift| (1..128).contains(shift))?;
        let digits = (scaled >> shift) as u64;
        if digits >= HIGH {
            exponent += 1;
            continue;
        }
        let (rest, half) = (scaled & ((1 << shift) - 1), 1 << (shift - 1));
        // A tie goes to the even digit.
        let rounded = digits + u64::from(rest > half || rest == half && digits % 2 == 1);
        return Some(match rounded {
            HIGH => (LOW, exponent + 1),
            _ => (rounded, exponent),
        });
    }
}

fn by_formatting(value: f64) -> (u64, i32) {
    let mut scratch = [0u8; 32];
    let mut free = &mut scratch[..];
    write!(free, "{value:.16e}").expect("17 digits and an exponent fit 32 bytes");
    let written = 32 - free.len();
    // d.dddddddddddddddde[-]x
    let digits = scratch[..1].iter().chain(&scratch[2..18]);
    let digits = digits.fold(0, |sum, digit| 10 * sum + u64::from(digit - b'0'));
    let exponent = std::str::from_utf8(&scratch[19..written]).ok();
    let exponent = exponent.and_then(|text| text.parse().ok());
    (digits, exponent.expect("`e` is followed by an integer"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_give_the_digits_of_the_standard_library() {
        let agrees =
            |value: f64| assert_eq!(seventeen_digits(value), by_formatting(value), "{value:e}");
        let edges = (-25..25).map(|power| format!("1e{power}").parse::<f64>().unwrap());
        for edge in edges.chain((-70..70).map(|power| 2f64.powi(power))) {
            [edge.next_down(), edge, edge.next_up()]
                .into_iter()
                .for_each(agrees);
        }
        let mut state = 1u64;
        for round in 0..50_000 {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            // Few bits make ties.
            let significand = (state >> 11 >> (round % 50)) as f64;
            agrees(significand * 2f64.powi(-(round % 109)));
        }
        assert_eq!(by_integers(0.1), Some((10_000_000_000_000_001, -1)));
        assert_eq!(seventeen_digits(0.0), (0, 0));
    }
}
