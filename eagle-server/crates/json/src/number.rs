//! Numbers: their values, their texts, and arrays of 32-bit floats.

use crate::value::{
    DECIMAL, DOUBLE, EXACT, FLOATS, Items, PLAIN, SHORT, TEXT, UNSIGNED, Value, word,
};

impl Value<'_> {
    pub fn single(self) -> f32 {
        f32::from_le_bytes(*self.body.first_chunk().expect("four bytes"))
    }

    /// The digits, the number of digits after the point, and whether it is negative.
    fn decimal(self) -> (u64, usize, bool) {
        let raw = eagle_varint::take_trusted(&mut { self.body });
        (raw >> 1, usize::from(self.tag - DECIMAL) + 1, raw & 1 == 1)
    }

    /// The value of a number.
    pub fn float(self) -> f64 {
        match self.tag {
            EXACT => self.single().into(),
            SHORT => shortest(self.single()),
            DOUBLE => f64::from_bits(word(self.body, 0)),
            UNSIGNED => word(self.body, 0) as f64,
            TEXT => parse(self.body),
            DECIMAL..PLAIN => {
                // Both operands are exact, so the quotient is rounded correctly.
                let (digits, scale, is_negative) = self.decimal();
                let size = digits as f64 / 10u64.pow(scale as u32) as f64;
                if is_negative { -size } else { size }
            }
            _ => self.integer().unwrap_or(0) as f64,
        }
    }

    pub fn print_number(self, out: &mut Vec<u8>) {
        let mut buffer = itoa::Buffer::new();
        match (self.integer(), self.tag) {
            (Some(number), _) => out.extend_from_slice(buffer.format(number).as_bytes()),
            (_, UNSIGNED) => out.extend_from_slice(buffer.format(word(self.body, 0)).as_bytes()),
            (_, TEXT) => out.extend_from_slice(self.body),
            // Outside this range, the two widths choose different notations.
            (_, SHORT) if (2e-5..1e6).contains(&self.single().abs()) => {
                out.extend_from_slice(zmij::Buffer::new().format_finite(self.single()).as_bytes());
            }
            (_, DECIMAL..PLAIN) => {
                let (digits, scale, is_negative) = self.decimal();
                let digits = buffer.format(digits).as_bytes();
                let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
                out.extend(is_negative.then_some(b'-'));
                out.extend_from_slice(if whole.is_empty() { b"0" } else { whole });
                out.push(b'.');
                out.resize(out.len() + scale - fraction.len(), b'0');
                out.extend_from_slice(fraction);
            }
            _ => print_float(out, self.float()),
        }
    }
}

pub(crate) fn parse(text: &[u8]) -> f64 {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.unwrap_or(f64::NAN)
}

/// The double nearest to `digits / 10^scale`, if it is also a 32-bit float, as in most embeddings. `None` means that [`parse`] must decide.
pub(crate) fn exact_single(digits: u64, scale: usize) -> Option<f32> {
    const POWERS: [(u128, f64); 23] = {
        let (mut powers, mut at) = ([(0, 0.0); 23], 0);
        while at < powers.len() {
            let power = 10u128.pow(at as u32);
            powers[at] = (power, 1.0 / power as f64);
            at += 1;
        }
        powers
    };
    let (power, inverse) = *POWERS.get(scale)?;
    let guess = (i64::try_from(digits).ok()? as f64 * inverse) as f32;
    // The guess is `(2^23 + fraction) / 2^shift`. Below a power of two the doubles are closer together, so those are left out.
    let fraction = Some(guess.to_bits() & 0x7f_ffff).filter(|fraction| *fraction != 0)?;
    let shift = 150u32.checked_sub(guess.to_bits() >> 23)?;
    // In units of `1 / (10^scale * 2^shift)`, half the gap between two doubles is `10^scale / 2^30`. No term exceeds 2^105.
    let distance = (u128::from(digits) << shift).abs_diff(u128::from(1 << 23 | fraction) * power);
    (distance << 30 < power).then_some(guess)
}

/// The value of the shortest text of a 32-bit float.
pub(crate) fn shortest(single: f32) -> f64 {
    parse(zmij::Buffer::new().format(single).as_bytes())
}

#[inline]
pub(crate) fn print_float(out: &mut Vec<u8>, number: f64) {
    let mut buffer = zmij::Buffer::new();
    let text = buffer.format_finite(number).as_bytes();
    match number.abs() < 1e15 {
        true => out.extend_from_slice(text),
        false => out.extend(text.iter().filter(|byte| **byte != b'+')),
    }
}

pub(crate) fn write_float(out: &mut Vec<u8>, number: f64) {
    match f64::from(number as f32) == number {
        true => Value {
            tag: EXACT,
            body: &(number as f32).to_le_bytes(),
        }
        .write(out),
        false => Value {
            tag: DOUBLE,
            body: &number.to_le_bytes(),
        }
        .write(out),
    }
}

/// The elements as an array of 32-bit floats, if that is shorter and each prints as before.
pub(crate) fn floats(count: usize, items: &[u8]) -> Option<Vec<u8>> {
    let single = |value: Value<'_>, tag: u8| {
        let keeps_text = match value.tag {
            own if own == tag => return Some(value.single()),
            EXACT | SHORT | DOUBLE => false,
            DECIMAL..PLAIN => value.decimal().0.is_multiple_of(10) && value.tag != DECIMAL,
            _ => true,
        };
        let number = (!keeps_text).then(|| value.float())?;
        let back = if tag == EXACT {
            f64::from(number as f32)
        } else {
            shortest(number as f32)
        };
        (back == number).then_some(number as f32)
    };
    if count < 8 || items.len() <= 4 * count {
        return None;
    }
    [EXACT, SHORT].into_iter().find_map(|tag| {
        let mut body = Vec::new();
        for value in Items::of(items) {
            let single = single(value, tag)?;
            if body.is_empty() {
                body.reserve_exact(1 + 4 * count);
                body.push(tag);
            }
            body.extend_from_slice(&single.to_le_bytes());
        }
        Some(
            Value {
                tag: FLOATS,
                body: &body,
            }
            .to_vec(),
        )
    })
}

/// A format of floats, for `FPHA` and the typed arrays of CBOR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Width {
    Brain,
    Half,
    Single,
    Double,
}

impl Width {
    /// The nearest number of a 16-bit format; infinite beyond its range.
    fn nearest(self, number: f64) -> f64 {
        let (bits, exponent_max) = if self == Width::Half {
            (10, 15)
        } else {
            (7, 127)
        };
        let exponent = ((number.to_bits() >> 52 & 0x7ff) as i32 - 1023).max(1 - exponent_max);
        let step = 2f64.powi(exponent - bits);
        let near = (number / step).round_ties_even() * step;
        if near.abs() < 2f64.powi(exponent_max + 1) {
            near
        } else {
            f64::INFINITY
        }
    }

    /// The number with the fewest digits that this format takes for `number`; `None` beyond its range.
    pub fn round(self, number: f64) -> Option<f64> {
        let rounded = match self {
            Width::Double => number,
            Width::Single => shortest(number as f32),
            Width::Half | Width::Brain => {
                let near = self.nearest(number);
                let mut texts = (0..5).map(|digits| parse(format!("{near:.digits$e}").as_bytes()));
                texts
                    .find(|short| near.fract() != 0.0 && self.nearest(*short) == near)
                    .unwrap_or(near)
            }
        };
        rounded.is_finite().then_some(rounded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// The texts lie on both sides of the border between a 32-bit float and the next double.
        #[test]
        fn the_short_way_to_a_single_agrees_with_parsing(bits in 0x3800_0001u32..0x4b00_0000) {
            let single = f32::from_bits(bits | 1);
            let scale = (17.0 - single.log10().floor()) as usize;
            let text = format!("{:.scale$}", f64::from(single)).replace('.', "");
            let middle: u64 = text.parse().unwrap();
            for digits in middle - 120..middle + 120 {
                let is_single = parse(format!("{digits}e-{scale}").as_bytes()) == f64::from(single);
                prop_assert_eq!(exact_single(digits, scale), is_single.then_some(single));
            }
        }
    }
}
