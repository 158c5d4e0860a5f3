//! A reply as a tree, which can be written in RESP2 or RESP3, and the text of numbers in replies.

use eagle_core::resp::Writer;
use std::io::Write;

/// A reply. RESP2 has no maps, sets, doubles or booleans: it gets flat arrays, strings and integers in their place.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Null,
    Boolean(bool),
    Integer(i64),
    Double(f64),
    /// A simple string. Users' text belongs in [`Reply::Bulk`].
    Simple(&'static str),
    Bulk(Vec<u8>),
    Array(Vec<Reply>),
    Set(Vec<Reply>),
    Map(Vec<(Reply, Reply)>),
}

impl Reply {
    pub fn bulk(text: impl AsRef<[u8]>) -> Reply {
        Reply::Bulk(text.as_ref().to_vec())
    }

    /// An integer from an unsigned number.
    pub fn count(count: impl TryInto<i64>) -> Reply {
        Reply::Integer(count.try_into().unwrap_or(i64::MAX))
    }

    /// A map whose keys are simple strings.
    pub fn map(entries: impl IntoIterator<Item = (&'static str, Reply)>) -> Reply {
        Reply::Map(
            entries
                .into_iter()
                .map(|(name, value)| (Reply::Simple(name), value))
                .collect(),
        )
    }

    /// Appends the reply to `out`. Modules print doubles differently, so `double` writes those.
    pub fn write(self, out: &mut Writer, double: &impl Fn(&mut Writer, f64)) {
        match self {
            Reply::Null => out.null(),
            Reply::Boolean(is_true) => out.bool(is_true),
            Reply::Integer(number) => out.integer(number),
            Reply::Double(number) => double(out, number),
            Reply::Simple(text) => out.simple(text),
            Reply::Bulk(bytes) => {
                eagle_budget::need(if out.is_empty() { 0 } else { bytes.len() });
                out.bulk_owned(bytes);
            }
            Reply::Array(items) => {
                out.array(items.len());
                items.into_iter().for_each(|item| item.write(out, double));
            }
            Reply::Set(items) => {
                out.set(items.len());
                items.into_iter().for_each(|item| item.write(out, double));
            }
            Reply::Map(entries) => {
                out.map(entries.len());
                for (name, value) in entries {
                    name.write(out, double);
                    value.write(out, double);
                }
            }
        }
    }
}

/// Writes a number with `precision` significant digits, from 1 to 24, like C's `%g`.
pub fn write_digits(out: &mut Vec<u8>, number: f64, precision: usize) {
    if number.is_nan() {
        return out.extend_from_slice(b"nan");
    }
    if number.is_sign_negative() {
        out.push(b'-');
    }
    if number.is_infinite() {
        return out.extend_from_slice(b"inf");
    }
    let mut buffer = std::io::Cursor::new([0; 32]);
    let _ = write!(buffer, "{:.*e}", precision - 1, number.abs());
    let text = str::from_utf8(&buffer.get_ref()[..buffer.position() as usize]).unwrap_or_default();
    let (mantissa, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let (first, rest) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let is_scientific = exponent < -4 || exponent >= precision as i32;
    let fraction = if exponent < 0 && !is_scientific {
        out.extend_from_slice(&b"0.000"[..=exponent.unsigned_abs() as usize]);
        out.extend_from_slice(first.as_bytes());
        rest.trim_end_matches('0')
    } else {
        let (whole, fraction) = rest.split_at(if is_scientific { 0 } else { exponent as usize });
        let fraction = fraction.trim_end_matches('0');
        out.extend(first.bytes().chain(whole.bytes()));
        out.extend((!fraction.is_empty()).then_some(b'.'));
        fraction
    };
    out.extend_from_slice(fraction.as_bytes());
    if is_scientific {
        let _ = write!(out, "e{exponent:+03}");
    }
}
