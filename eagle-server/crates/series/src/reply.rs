//! Samples and labels in replies.

use crate::TIME_MAX;
use eagle_core::resp::{Protocol, Writer};

pub fn is_resp3(out: &Writer) -> bool {
    out.protocol() == Protocol::Resp3
}

/// Begins a map in RESP3, and an array with an element for each entry in RESP2.
pub fn entries(out: &mut Writer, len: usize) {
    if is_resp3(out) {
        out.map(len)
    } else {
        out.array(len)
    }
}

/// Begins one of the [`entries`], which has a name and `len` further elements.
pub fn entry(out: &mut Writer, name: &[u8], len: usize) {
    eagle_budget::need(name.len());
    if is_resp3(out) {
        out.bulk(name);
        out.array(len);
    } else {
        out.array(1 + len);
        out.bulk(name);
    }
}

pub fn label(out: &mut Writer, name: &[u8], value: Option<&[u8]>) {
    eagle_budget::need(name.len());
    if !is_resp3(out) {
        out.array(2);
    }
    out.bulk(name);
    out.bulk_or_null(value);
}

pub fn labels<'l>(out: &mut Writer, labels: impl Iterator<Item = (&'l [u8], &'l [u8])> + Clone) {
    entries(out, labels.clone().count());
    labels.for_each(|(name, value)| label(out, name, Some(value)));
}

/// The text of a row, which is written from its end, as digits are.
struct Line {
    bytes: [u8; Line::BYTES],
    start: usize,
}

impl Line {
    const BYTES: usize = 64;

    #[inline(always)]
    fn prepend(&mut self, text: &[u8]) {
        self.start -= text.len();
        self.bytes[self.start..][..text.len()].copy_from_slice(text);
    }

    #[inline(always)]
    fn prepend_number(&mut self, mut number: u64) {
        while number >= 10_000 {
            self.prepend(&four_digits((number % 10_000) as u32).to_le_bytes());
            number /= 10_000;
        }
        let digits = four_digits(number as u32);
        self.prepend(&digits.to_le_bytes());
        self.start += ((digits ^ ZEROS).trailing_zeros() as usize / 8).min(3);
    }

    /// Writes the fewest digits that identify the value.
    #[inline(always)]
    fn prepend_value(&mut self, value: f64, is_resp3: bool) {
        self.prepend(b"\r\n");
        let size = value.abs();
        let scaled = (size * 1e4 + 0.5) as i64;
        if ((1.0..1e11).contains(&size) || size == 0.0) && scaled as f64 / 1e4 == size {
            let (whole, fraction) = (scaled as u64 / 10_000, (scaled % 10_000) as u32);
            if fraction != 0 {
                let digits = four_digits(fraction);
                let zeros = (digits ^ ZEROS).leading_zeros() / 8;
                self.prepend(&(digits << (8 * zeros)).to_le_bytes());
                self.start += zeros as usize;
                self.prepend(b".");
            }
            self.prepend_number(whole);
        } else {
            self.prepend_long(size, is_resp3);
        }
        if value.is_sign_negative() && !value.is_nan() {
            self.prepend(b"-");
        }
        self.prepend(if is_resp3 { b"," } else { b"+" });
    }

    /// In RESP2, Redis writes values below 1 and very large ones with an exponent: `2.5E-1`.
    fn prepend_long(&mut self, size: f64, is_resp3: bool) {
        const FRACTIONS_END: f64 = (1u64 << 52) as f64;
        if size.is_nan() {
            return self.prepend(if is_resp3 { b"nan" } else { b"NaN" });
        } else if size.is_infinite() {
            return self.prepend(if is_resp3 { b"inf" } else { b"Infinity" });
        }
        let mut buffer = zmij::Buffer::new();
        let text = buffer.format_finite(size);
        if is_resp3 || (1.0..FRACTIONS_END).contains(&size) {
            return self.prepend(text.strip_suffix(".0").unwrap_or(text).as_bytes());
        }
        if let Some(fraction) = text.strip_prefix("0.") {
            let digits = fraction.trim_start_matches('0');
            self.prepend_number((fraction.len() - digits.len() + 1) as u64);
            self.prepend(b"E-");
            if digits.len() > 1 {
                self.prepend(&digits.as_bytes()[1..]);
                self.prepend(b".");
            }
            return self.prepend(&digits.as_bytes()[..1]);
        }
        let whole = (1.0..1e17).contains(&size).then(|| size.to_string());
        let text = whole
            .filter(|text| !text.ends_with('0'))
            .unwrap_or_else(|| format!("{size:E}"));
        self.prepend(text.as_bytes());
    }
}

const ZEROS: u32 = u32::from_le_bytes(*b"0000");

/// The digits of a number below 10,000, with the first one in the lowest byte.
#[inline(always)]
fn four_digits(number: u32) -> u32 {
    let pairs = (number / 100) | (number % 100) << 16;
    // 103 / 1024 is close enough to a tenth for numbers below 100.
    let tens = (pairs * 103) >> 10 & 0x000f_000f;
    ZEROS | tens | (pairs - 10 * tens) << 8
}

/// Writes a timestamp with its values. Returns whether the reply may grow further.
#[inline]
pub fn row(out: &mut Writer, time: u64, values: &[f64]) -> bool {
    eagle_budget::spend(1);
    let (mut line, time) = (
        Line {
            bytes: [0; Line::BYTES],
            start: Line::BYTES,
        },
        time.min(TIME_MAX),
    );
    if values.len() != 1 {
        out.array(1 + values.len());
        out.unsigned(time);
    }
    for value in values {
        line.start = Line::BYTES;
        line.prepend_value(*value, is_resp3(out));
        if values.len() == 1 {
            line.prepend(b"\r\n");
            line.prepend_number(time);
            line.prepend(b"*2\r\n:");
        }
        out.raw(&line.bytes[line.start..]);
    }
    !out.has_overflowed()
}

/// Writes a timestamp with an array of its values. Returns whether the reply may grow further.
pub fn nested_row(out: &mut Writer, time: u64, values: &[f64]) -> bool {
    eagle_budget::spend(values.len());
    out.array(2);
    out.unsigned(time.min(TIME_MAX));
    out.array(values.len());
    let mut line = Line {
        bytes: [0; Line::BYTES],
        start: Line::BYTES,
    };
    for value in values {
        line.start = Line::BYTES;
        line.prepend_value(*value, is_resp3(out));
        out.raw(&line.bytes[line.start..]);
    }
    !out.has_overflowed()
}
