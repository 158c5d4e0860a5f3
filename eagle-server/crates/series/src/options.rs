//! Numbers, and the options that create a series.
//!
//! As in Redis, an option is found wherever it stands, and unknown words are ignored. Clients depend on that: some send options after
//! the labels.

use crate::labels::parse_labels;
use crate::{Error, Policy, Result, Settings, Words, refusal};
use eagle_core::text::double::parse_f64;
use eagle_core::text::integer::parse_i64;
pub use eagle_protocol::words::{after, is, position};

pub fn integer(words: Words<'_>, at: usize) -> Option<i64> {
    parse_i64(words.get(at)?)
}

pub fn timestamp(word: &[u8]) -> Option<u64> {
    parse_i64(word)?.try_into().ok()
}

/// The value of a sample: a finite number in JSON's syntax, or NaN.
#[inline]
pub fn sample_value(word: &[u8]) -> Option<f64> {
    match word {
        [b'-', unsigned @ ..] => short_decimal(unsigned).map(|value| -value),
        _ => short_decimal(word),
    }
    .or_else(|| any_value(word))
}

/// A double holds 15 digits and their power of ten exactly, so one division rounds correctly.
#[inline]
fn short_decimal(word: &[u8]) -> Option<f64> {
    if word.len() > f64::DIGITS as usize
        || matches!(word, [] | [b'.', ..] | [.., b'.'] | [b'0', b'0'..=b'9', ..])
    {
        return None;
    }
    let (mut digits, mut divisor) = (0i64, 0i64);
    for byte in word {
        match byte {
            b'0'..=b'9' => (digits, divisor) = (10 * digits + i64::from(byte - b'0'), 10 * divisor),
            b'.' if divisor == 0 => divisor = 1,
            _ => return None,
        }
    }
    Some(digits as f64 / divisor.max(1) as f64)
}

pub fn any_value(word: &[u8]) -> Option<f64> {
    let value: f64 = str::from_utf8(word).ok()?.parse().ok()?;
    let unsigned = word.strip_prefix(b"-").unwrap_or(word);
    let digits = unsigned
        .iter()
        .take_while(|byte| byte.is_ascii_digit())
        .count();
    let is_strict = match unsigned.split_at(digits) {
        ([] | [b'0', _, ..], _) => false,
        (_, [b'.', fraction @ ..]) => fraction.first().is_some_and(u8::is_ascii_digit),
        _ => true,
    };
    (value.is_nan() || is_strict && value.is_finite()).then_some(value)
}

#[inline]
pub fn policy(words: Words<'_>, name: &str) -> Result<Option<Policy>> {
    let parse = |rest: Words<'_>| {
        let word = rest
            .first()
            .ok_or(refusal!("Couldn't parse DUPLICATE_POLICY"))?;
        Policy::parse(word).ok_or(refusal!("Unknown DUPLICATE_POLICY"))
    };
    after(words, name).map(parse).transpose()
}

/// Applies the options of TS.CREATE to `settings`. Also returns the piece with the labels, if the options name any.
pub fn creation(words: Words<'_>, mut settings: Settings) -> Result<(Settings, Option<Vec<u8>>)> {
    let labels = after(words, "LABELS").map(parse_labels).transpose()?;
    if let Some(rest) = after(words, "RETENTION") {
        let retention = integer(rest, 0).ok_or(refusal!("Couldn't parse RETENTION"))?;
        settings.retention = retention
            .try_into()
            .or(Err(Error::Text("TSDB: Couldn't parse RETENTION")))?;
    }
    if let Some(rest) = after(words, "CHUNK_SIZE") {
        settings.chunk_size = match integer(rest, 0).ok_or(refusal!("Couldn't parse CHUNK_SIZE"))? {
            size @ 48..=1_048_576 if size % 8 == 0 => size as u32,
            _ => {
                return Err(refusal!(
                    "CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]"
                ));
            }
        };
    }
    settings.is_uncompressed = match after(words, "ENCODING") {
        Some([]) => return Err(Error::Arity),
        Some([word, ..]) if is(word, "UNCOMPRESSED") => true,
        Some([word, ..]) if is(word, "COMPRESSED") => false,
        Some(_) => return Err(refusal!("unknown ENCODING parameter")),
        None => position(words, "UNCOMPRESSED").is_some(),
    };
    settings.policy = policy(words, "DUPLICATE_POLICY")?.or(settings.policy);
    if let Some(rest) = after(words, "IGNORE") {
        let both = integer(rest, 0).zip(rest.get(1).and_then(|word| parse_f64(word)));
        let (time, value) = both.ok_or(refusal!("Couldn't parse IGNORE"))?;
        if time < 0 || value < 0.0 {
            return Err(refusal!("IGNORE arguments cannot be negative"));
        }
        (settings.ignored_time, settings.ignored_value) = (time as u64, value);
    }
    Ok((settings, labels))
}
