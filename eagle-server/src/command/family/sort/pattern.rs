//! Looks up the values for BY and GET patterns: `weight_*`, `object_*->field`, or `#` for the element itself.
//!
//! A long string is stored in chunks, or compressed. SORT reads such a string chunk by chunk when it compares it or replies with it.
//! Joining the chunks would take too much memory, because many elements may have such values.

use super::number;
use super::order::TextOrder;
use crate::command::request::context::Context;
use crate::command::request::lookup::write_string;
use eagle_core::store::{LARGE_STRING_BYTES_MIN, ReadScope, StringValue};
use eagle_core::text::c_string::c_string;
use std::borrow::Cow;
use std::cmp::Ordering;

/// How many bytes of a long string are read at a time.
const PART_BYTES: u64 = 16 << 10;

/// The value that a pattern gives for an element.
pub(super) enum PatternValue<'a> {
    Bytes(Cow<'a, [u8]>),
    /// The key of a long string, which is stored in chunks.
    Long(Vec<u8>),
}

/// Replies with the value that `pattern` gives for `element`, or null if there is none or its type is wrong.
pub(super) fn reply(cx: &mut Context<'_>, pattern: &[u8], element: &[u8]) {
    if pattern == b"#" {
        return cx.out.bulk(element);
    }
    match look_up(cx, pattern, element) {
        None => cx.out.null(),
        Some(PatternValue::Bytes(bytes)) => cx.out.bulk(bytes),
        Some(PatternValue::Long(key)) => {
            let (db, out) = (cx.db(), &mut *cx.out);
            let written = cx
                .view
                .with_string(db, &key, |string| write_string(out, string));
            if !matches!(written, Ok(Some(()))) {
                cx.out.null();
            }
        }
    }
}

/// Returns the value that `pattern` gives for `element`, to be stored in a list. List elements must be contiguous, so
/// the chunks of a long string are joined.
pub(super) fn value<'t, 'a: 't>(
    cx: &Context<'a>,
    pattern: &[u8],
    element: &'t [u8],
) -> Option<Cow<'t, [u8]>> {
    if pattern == b"#" {
        return Some(Cow::Borrowed(element));
    }
    match look_up(cx, pattern, element)? {
        PatternValue::Bytes(bytes) => Some(bytes),
        PatternValue::Long(key) => {
            let found = cx.view.string(cx.db(), &key).ok()?;
            found.map(StringValue::into_cow)
        }
    }
}

/// Returns the value of the key or hash field that `pattern` names.
///
/// The key may be in any slot. So if a pattern contains `*`, all slots are locked.
pub(super) fn look_up<'a>(
    cx: &Context<'a>,
    pattern: &[u8],
    element: &[u8],
) -> Option<PatternValue<'a>> {
    let (key, field) = names(pattern, element)?;
    let db = cx.db();
    match field {
        None => {
            let found = cx.view.with_string(db, &key, |string| match string.text() {
                Some(text) => Some(text.to_cow()),
                None if string.len() >= LARGE_STRING_BYTES_MIN => None,
                None => Some(string.part(0..string.len()).into_owned().into()),
            });
            cx.note_lookup(!matches!(found, Ok(None)));
            Some(match found.ok()?? {
                Some(bytes) => PatternValue::Bytes(bytes),
                None => PatternValue::Long(key),
            })
        }
        Some(field) => {
            let scope = ReadScope::begin();
            let found = cx.view.hash(db, &key);
            cx.note_lookup(!matches!(found, Ok(None)));
            let value = found.ok().flatten()?.get(field)?;
            Some(PatternValue::Bytes(match scope.has_lent() {
                true => Cow::Owned(value.to_vec()),
                false => Cow::Borrowed(value),
            }))
        }
    }
}

impl PatternValue<'_> {
    /// Parses the value as a number, as C does.
    pub(super) fn number(&self, cx: &Context<'_>) -> Option<f64> {
        let key = match self {
            PatternValue::Bytes(bytes) => return number(bytes),
            PatternValue::Long(key) => key,
        };
        // Long strings are rarely numbers, and most contain another character early on.
        let mut text = Vec::new();
        for at in (0..).step_by(PART_BYTES as usize) {
            let part = part_of(cx, key, at);
            let part = c_string(&part);
            if !part.iter().all(|byte| is_in_numbers(*byte)) {
                return None;
            }
            text.extend_from_slice(part);
            if (part.len() as u64) < PART_BYTES {
                break;
            }
        }
        number(&text)
    }

    /// Compares two values part by part. In a locale, the first part that differs decides.
    pub(super) fn compare(
        &self,
        cx: &Context<'_>,
        other: &PatternValue<'_>,
        texts: &TextOrder,
    ) -> Ordering {
        if let (PatternValue::Bytes(a), PatternValue::Bytes(b)) = (self, other)
            && a.len().max(b.len()) as u64 <= PART_BYTES
        {
            return texts.compare(a, b);
        }
        for at in (0..).step_by(PART_BYTES as usize) {
            let (a, b) = (self.part(cx, at), other.part(cx, at));
            let order = texts.compare(&a, &b);
            if order != Ordering::Equal || (texts.cut(&a).len() as u64) < PART_BYTES {
                return order;
            }
        }
        Ordering::Equal
    }

    /// Returns up to [`PART_BYTES`] bytes from position `at` on.
    fn part(&self, cx: &Context<'_>, at: u64) -> Cow<'_, [u8]> {
        match self {
            PatternValue::Bytes(bytes) => {
                let len = bytes.len() as u64;
                let range = at.min(len) as usize..(at + PART_BYTES).min(len) as usize;
                Cow::Borrowed(&bytes[range])
            }
            PatternValue::Long(key) => Cow::Owned(part_of(cx, key, at)),
        }
    }
}

fn part_of(cx: &Context<'_>, key: &[u8], at: u64) -> Vec<u8> {
    let part = cx.view.string_part(cx.db(), key, at..at + PART_BYTES);
    part.ok().flatten().unwrap_or_default()
}

/// Whether the byte can be part of a number as C parses it, including leading white space.
fn is_in_numbers(byte: u8) -> bool {
    let is_spelled = b"+-.xpinty".contains(&byte.to_ascii_lowercase());
    byte.is_ascii_hexdigit() || is_spelled || matches!(byte, b' ' | b'\t'..=b'\r')
}

/// Returns the key that a pattern names, and the hash field if there is one. The first `*` is replaced by the element.
fn names<'p>(pattern: &'p [u8], element: &[u8]) -> Option<(Vec<u8>, Option<&'p [u8]>)> {
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let (prefix, rest) = (&pattern[..star], &pattern[star + 1..]);
    let arrow = rest.windows(2).position(|pair| pair == b"->");
    let (postfix, field) = match arrow {
        Some(at) if at + 2 < rest.len() => (&rest[..at], Some(&rest[at + 2..])),
        _ => (rest, None),
    };
    Some(([prefix, element, postfix].concat(), field))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_names_a_key_and_perhaps_a_field() {
        let shown = |pattern: &str| {
            let (key, field) = names(pattern.as_bytes(), b"5")?;
            let field = field.map_or("-", |field| std::str::from_utf8(field).unwrap());
            Some(format!("{} {field}", String::from_utf8(key).unwrap()))
        };
        assert_eq!(shown("w_*").as_deref(), Some("w_5 -"));
        assert_eq!(shown("*").as_deref(), Some("5 -"));
        assert_eq!(shown("a*b*c").as_deref(), Some("a5b*c -"));
        assert_eq!(shown("h_*->f").as_deref(), Some("h_5 f"));
        assert_eq!(shown("h_*_x->f->g").as_deref(), Some("h_5_x f->g"));
        assert_eq!(shown("h_*->").as_deref(), Some("h_5-> -"));
        assert_eq!(shown("h->f_*").as_deref(), Some("h->f_5 -"));
        assert_eq!(shown("fixed"), None);
    }

    #[test]
    fn all_that_is_read_as_a_number_is_made_of_the_bytes_of_numbers() {
        for text in ["-0x1.8P-3", "+INFINITY", " \t12e+5", "inf", "1E5", "\x0b7"] {
            assert!(number(text.as_bytes()).is_some(), "{text}");
            assert!(text.bytes().all(is_in_numbers), "{text}");
        }
        assert!(!is_in_numbers(b'z') && !is_in_numbers(b':') && !is_in_numbers(b'\n' - 2));
    }
}
