//! Commands on sorted sets whose scores are geographic positions.

mod geohash;
mod member;
mod query;
mod search;
mod shape;

use crate::command::request::errors::CommandError;
use crate::command::request::spec::Family;
use eagle_core::text::double;

pub const FAMILY: Family = Family {
    name: "geo",
    commands: &[
        &member::GEOADD,
        &member::GEODIST,
        &member::GEOHASH,
        &member::GEOPOS,
        &search::GEORADIUS,
        &search::GEORADIUSBYMEMBER,
        &search::GEORADIUSBYMEMBER_RO,
        &search::GEORADIUS_RO,
        &search::GEOSEARCH,
        &search::GEOSEARCHSTORE,
    ],
};

const UNKNOWN_UNIT: CommandError =
    CommandError::new("ERR unsupported unit provided. please use M, KM, FT, MI");

/// Metres in a unit.
fn metres(unit: &[u8]) -> Result<f64, CommandError> {
    const UNITS: [(&str, f64); 4] = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];
    let known = UNITS
        .iter()
        .find(|(name, _)| unit.eq_ignore_ascii_case(name.as_bytes()));
    known.map(|(_, metres)| *metres).ok_or(UNKNOWN_UNIT)
}

/// Parses a number among the arguments; returns `error` if it is invalid.
fn number(word: &[u8], error: CommandError) -> Result<f64, CommandError> {
    double::parse_f64(word).ok_or(error)
}

/// Formats a distance for the reply: with four decimals.
fn distance_text(distance: f64) -> String {
    let scaled = (distance * 10_000.0).round_ties_even() as i64;
    with_decimals(scaled < 0, scaled.unsigned_abs(), 4)
}

/// Formats a coordinate, which is at most 180 degrees, for the reply: up to 17 decimals, without trailing zeros.
fn coordinate_text(coordinate: f64) -> String {
    const DECIMALS: u32 = 17;
    const HIDDEN_BIT: u64 = 1 << 52;
    // The coordinate times 10^17 is exactly `product` divided by 2^shift. A longer shift would give 0 too.
    let bits = coordinate.abs().to_bits();
    let product = u128::from(bits & (HIDDEN_BIT - 1) | HIDDEN_BIT) * 5u128.pow(DECIMALS);
    let shift = (1075 - DECIMALS as i32 - (bits >> 52) as i32).clamp(1, 127);
    // A tie goes to the even digit.
    let scaled = ((product + (1 << (shift - 1)) - 1 + (product >> shift & 1)) >> shift) as u64;
    let mut text = with_decimals(coordinate < 0.0 && scaled > 0, scaled, DECIMALS);
    text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
    text
}

/// The text of `scaled` divided by 10^`decimals`.
#[inline]
fn with_decimals(is_negative: bool, scaled: u64, decimals: u32) -> String {
    let (one, mut digits) = (10u64.pow(decimals), itoa::Buffer::new());
    let mut text = String::with_capacity(24);
    if is_negative {
        text.push('-');
    }
    text.push_str(digits.format(scaled / one));
    text.push('.');
    // The leading 1 keeps the zeros behind the point.
    text.push_str(&digits.format(one + scaled % one)[1..]);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distances_have_four_decimals() {
        for (distance, text) in [
            (0.0, "0.0000"),
            (0.00004, "0.0000"),
            (0.7750, "0.7750"),
            (166274.151561, "166274.1516"),
            (12.5, "12.5000"),
        ] {
            assert_eq!(distance_text(distance), text);
        }
    }

    #[test]
    fn coordinates_have_the_digits_of_the_standard_library() {
        let mut state = 1u64;
        for round in 0..20_000 {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            // Few bits make ties.
            let kept = u64::MAX << (round % 60);
            let degrees = (state & kept) as i64 as f64 / i64::MAX as f64 * 180.0;
            for coordinate in [degrees, degrees / 2f64.powi(round % 53), 180.0, -180.0] {
                let text = format!("{coordinate:.17}");
                let text = text.trim_end_matches('0').trim_end_matches('.');
                let text = if text == "-0" { "0" } else { text };
                assert_eq!(coordinate_text(coordinate), text);
            }
        }
    }

    #[test]
    fn coordinates_end_with_a_digit_that_counts() {
        for (coordinate, text) in [
            (0.0, "0"),
            (-0.0, "0"),
            (10.0, "10"),
            (13.361389338970184, "13.36138933897018433"),
            (-1e-18, "0"),
        ] {
            assert_eq!(coordinate_text(coordinate), text);
        }
    }
}
