//! Numbers in packed forms: an element that is the strict text of an `i64` may be stored in binary.

use super::packed::{push_varint, string};
use crate::store::entry::Text;
use crate::sync::{Guard, scratch};
use crate::text::integer::parse_i64;
use crate::text::same::is_same;

/// The fewest bytes that hold a number with its sign: 1 to 8.
#[inline]
pub(super) fn width(number: i64) -> usize {
    let magnitude = number ^ number >> 63;
    (72 - magnitude.leading_zeros() as usize) / 8
}

/// The number in the first `width` bytes, little endian and with its sign. The bytes behind them only make it faster.
#[inline]
pub(super) fn decode(bytes: &[u8], width: usize) -> i64 {
    let word = match bytes.first_chunk() {
        Some(word) => i64::from_le_bytes(*word),
        None => (bytes.iter().rev()).fold(0, |high, &byte| high << 8 | i64::from(byte)),
    };
    let unused = 64 - 8 * width.clamp(1, 8);
    word << unused >> unused
}

/// Appends a value of a packed hash, or a member of a packed sorted set: varint length and bytes, or a number.
///
/// A number is `0x7f + width`, a zero, and its bytes. No varint begins like that, so texts that were written before format 6
/// read the same.
#[inline]
pub(super) fn push_text(out: &mut Vec<u8>, text: &[u8]) {
    /// Shorter numbers would save too little to be worth formatting them for every read.
    const DIGITS_MIN: usize = 6;
    if text.len() >= DIGITS_MIN
        && let Some(number) = parse_i64(text)
    {
        let width = width(number);
        out.extend_from_slice(&[0x7f + width as u8, 0]);
        out.extend_from_slice(&number.to_le_bytes()[..width]);
    } else {
        push_varint(out, text.len());
        out.extend_from_slice(text);
    }
}

/// What [`push_text`] has written at the front of `bytes`, and the rest.
#[inline]
pub(super) fn take_text(bytes: &[u8]) -> Option<(Text<'_>, &[u8])> {
    match bytes {
        [len @ ..0x80, rest @ ..] => {
            let (text, rest) = rest.split_at_checked(usize::from(*len))?;
            Some((Text::Bytes(text), rest))
        }
        [tag @ 0x80..0x88, 0, rest @ ..] => {
            let width = usize::from(tag - 0x7f);
            Some((Text::Int(decode(rest, width)), rest.get(width..)?))
        }
        _ => string(bytes).map(|(text, rest)| (Text::Bytes(text), rest)),
    }
}

/// The bytes of an element. The digits of a number are [held](scratch) like a decompressed value.
#[inline]
pub(in crate::store) fn spelled<'a>(guard: &'a Guard, element: Text<'a>) -> &'a [u8] {
    match element {
        Text::Bytes(bytes) => bytes,
        Text::Int(number) => scratch::copy(guard, itoa::Buffer::new().format(number).as_bytes()),
    }
}

/// An element that is searched for. It matches both its bytes and its number, as older pools have numbers as text.
#[derive(Clone, Copy)]
pub(in crate::store) struct Sought<'s> {
    bytes: &'s [u8],
    number: Option<i64>,
}

impl<'s> Sought<'s> {
    #[inline]
    pub(in crate::store) fn new(bytes: &'s [u8]) -> Sought<'s> {
        let number = parse_i64(bytes);
        Sought { bytes, number }
    }

    /// Whether a stored element is this one.
    #[inline]
    pub(in crate::store) fn is(&self, element: Text<'_>) -> bool {
        match element {
            Text::Bytes(bytes) => is_same(bytes, self.bytes),
            Text::Int(number) => self.number == Some(number),
        }
    }
}

/// Texts for tests: numbers of every width, texts that are almost numbers, and other bytes.
#[cfg(test)]
pub(in crate::store) fn any_text() -> impl proptest::strategy::Strategy<Value = Vec<u8>> {
    use proptest::prelude::*;
    let number = || (any::<i64>(), 0..64u32).prop_map(|(number, shift)| number >> shift);
    let edges = (0..64u32, -1..=1i64, any::<bool>()).prop_map(|(bit, step, is_negated)| {
        let edge = (1i64 << bit).wrapping_add(step);
        if is_negated {
            edge.wrapping_neg()
        } else {
            edge
        }
    });
    let almost = ["", "-", "-0", "+1", "1 ", "9223372036854775808"];
    prop_oneof![
        3 => number().prop_map(|number| number.to_string().into_bytes()),
        2 => edges.prop_map(|number| number.to_string().into_bytes()),
        1 => number().prop_map(|number| format!("0{number}").into_bytes()),
        1 => prop::sample::select(almost.to_vec()).prop_map(|text| text.as_bytes().to_vec()),
        3 => prop::collection::vec(any::<u8>(), 0..20),
        1 => prop::collection::vec(any::<u8>(), 100..=255),
    ]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_number_needs_its_width_and_no_less(number: i64, shift in 0..64u32) {
            let number = number >> shift;
            let (bytes, width) = (number.to_le_bytes(), width(number));
            prop_assert_eq!(decode(&bytes[..width], width), number);
            prop_assert_eq!(decode(&[&bytes[..width], &[0xa5; 7]].concat(), width), number);
            prop_assert!(width == 1 || decode(&bytes, width - 1) != number);
        }

        #[test]
        fn a_text_comes_back_and_is_never_longer_than_before_format_6(text in any_text(), tail: Vec<u8>) {
            let (mut old, mut new) = (Vec::new(), Vec::new());
            super::super::varint::push_bytes(&mut old, &text);
            push_text(&mut new, &text);
            prop_assert!(new.len() <= old.len());
            for mut bytes in [old, new] {
                bytes.extend_from_slice(&tail);
                let (found, rest) = take_text(&bytes).unwrap();
                prop_assert!(Sought::new(&text).is(found));
                prop_assert_eq!((&found.to_vec(), rest), (&text, &tail[..]));
            }
        }
    }
}
