//! A run: elements one behind the other that can be read from both ends.
//!
//! An element begins and ends with a tag, whose upper bits say what stands between the two:
//!
//! ```text
//!   0nnnnnnn   n bytes                                   the same tag
//!   10llllll   nothing: the number 64 h + l              10hhhhhh
//!   11000www   a number of w + 1 bytes, little endian    the same tag
//!   111nnnnn   varint m, 32 m + n bytes, m mirrored      the same tag
//!   varint     seven bits a byte, low bits first, the top bit says that more follow; mirrored: last byte first
//! ```
//!
//! Runs that were written before format 6 are *untagged*: an element is varint length, bytes, the varint mirrored. Up to
//! 127 bytes that is the same. Such runs are read and shortened, but never extended.
//!
//! A run is the whole of a small list, and what fills the chunks of a large one. Reading is bounds-checked and stops at
//! the first thing that makes no sense, so damaged bytes cost elements but never a panic.

use smallvec::SmallVec;
use std::borrow::Cow;
use std::ops::Range;

use super::number;
use crate::store::entry::Text;

/// Bytes of a varint for any length that a block can have.
const VARINT_BYTES_MAX: usize = 5;

/// The lowest tag of each kind but the first.
const SMALL: u8 = 0x80;
const NUMBER: u8 = 0xc0;
const LONG: u8 = 0xe0;

/// The numbers that fit their two tags.
const SMALL_NUMBERS: Range<i64> = 0..1 << 12;

/// Bits of the length in the tag of a long element.
const LONG_BITS: u32 = 5;

/// The element of these bytes as it is best stored.
#[inline]
pub(crate) fn element(bytes: &[u8]) -> Text<'_> {
    Text::Bytes(bytes).canonical()
}

/// Bytes that an element takes.
#[inline]
pub(crate) fn element_bytes(element: Text<'_>) -> usize {
    2 + match element {
        Text::Int(number) if SMALL_NUMBERS.contains(&number) => 0,
        Text::Int(number) => number::width(number),
        Text::Bytes(bytes) if bytes.len() < usize::from(SMALL) => bytes.len(),
        Text::Bytes(bytes) => bytes.len() + 2 * varint_bytes(bytes.len() >> LONG_BITS),
    }
}

fn varint_bytes(value: usize) -> usize {
    (usize::BITS - value.leading_zeros()).div_ceil(7).max(1) as usize
}

/// Appends an element.
#[inline]
pub(crate) fn push<const N: usize>(out: &mut SmallVec<u8, N>, element: Text<'_>) {
    let mut between = |tag: u8, bytes: &[u8]| {
        out.reserve(bytes.len() + 2);
        out.push(tag);
        out.extend_from_slice_copy(bytes);
        out.push(tag);
    };
    match element {
        Text::Bytes(bytes) if bytes.len() < usize::from(SMALL) => between(bytes.len() as u8, bytes),
        Text::Int(number) if !SMALL_NUMBERS.contains(&number) => {
            let width = number::width(number);
            between(NUMBER + width as u8 - 1, &number.to_le_bytes()[..width]);
        }
        Text::Int(number) => out.extend([number & 0x3f, number >> 6].map(|six| SMALL | six as u8)),
        Text::Bytes(bytes) => {
            let mut head = [0; 1 + VARINT_BYTES_MAX];
            head[0] = LONG | bytes.len() as u8;
            let mut rest = bytes.len() >> LONG_BITS;
            let count = varint_bytes(rest).min(VARINT_BYTES_MAX);
            for byte in &mut head[1..=count] {
                *byte = rest as u8 | 0x80;
                rest >>= 7;
            }
            head[count] &= 0x7f;
            out.reserve(bytes.len() + 2 * (1 + count));
            out.extend_from_slice_copy(&head[..=count]);
            out.extend_from_slice_copy(bytes);
            out.extend(head[..=count].iter().rev().copied());
        }
    }
}

/// The elements of a run, from either end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ElementRun<'a> {
    bytes: &'a [u8],
    is_tagged: bool,
}

impl<'a> ElementRun<'a> {
    /// The run of these bytes.
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> ElementRun<'a> {
        let is_tagged = true;
        ElementRun { bytes, is_tagged }
    }

    /// The run of these bytes, which were written before format 6.
    pub(crate) fn untagged(bytes: &'a [u8]) -> ElementRun<'a> {
        let is_tagged = false;
        ElementRun { bytes, is_tagged }
    }

    /// Bytes of the elements that are left.
    #[inline]
    pub(crate) fn byte_len(&self) -> usize {
        self.bytes.len()
    }

    /// The bytes of these elements as a tagged run.
    #[inline]
    pub(crate) fn to_tagged(self) -> Cow<'a, [u8]> {
        if self.is_tagged {
            return Cow::Borrowed(self.bytes);
        }
        let mut bytes = SmallVec::<u8, 64>::new();
        self.for_each(|element| push(&mut bytes, element.canonical()));
        Cow::Owned(bytes.into_vec())
    }

    /// The run without so many elements at its front and at its back.
    #[inline]
    pub(crate) fn without(mut self, front: usize, back: usize) -> ElementRun<'a> {
        for _ in 0..front {
            let Some((_, bytes)) = self.outermost(self.bytes.iter()) else {
                break;
            };
            self.bytes = &self.bytes[bytes..];
        }
        for _ in 0..back {
            let Some((_, bytes)) = self.outermost(self.bytes.iter().rev()) else {
                break;
            };
            self.bytes = &self.bytes[..self.bytes.len() - bytes];
        }
        self
    }

    /// The runs before and after these elements, in a run of `len` elements. They are sought from the nearer end.
    pub(crate) fn around(
        self,
        elements: Range<usize>,
        len: usize,
    ) -> (ElementRun<'a>, ElementRun<'a>) {
        let behind = len.saturating_sub(elements.end);
        if elements.start <= behind {
            let rest = self.without(elements.start, 0);
            return (self.before(rest), rest.without(elements.len(), 0));
        }
        let front = self.without(0, behind);
        let bytes = &self.bytes[front.bytes.len()..];
        let after = ElementRun { bytes, ..self };
        (front.without(0, elements.len()), after)
    }

    /// The elements before `rest`, which is an end of this run.
    pub(crate) fn before(self, rest: ElementRun<'a>) -> ElementRun<'a> {
        let bytes = &self.bytes[..self.bytes.len() - rest.bytes.len()];
        ElementRun { bytes, ..self }
    }

    /// Measures the element at the end from which `inwards` reads: the bytes of its frame on either side, and all its
    /// bytes. `None` if the run has not so many.
    #[inline(always)]
    fn outermost(&self, mut inwards: impl Iterator<Item = &'a u8>) -> Option<(usize, usize)> {
        let tag = *inwards.next()?;
        let (frame, len) = match tag {
            ..SMALL => (1, usize::from(tag)),
            _ if !self.is_tagged => long_length(tag & 0x7f, 7, inwards)?,
            SMALL..NUMBER => (1, 0),
            NUMBER..LONG => (1, usize::from(tag & 7) + 1),
            LONG.. => long_length(tag - LONG, LONG_BITS, inwards)?,
        };
        let bytes = len + 2 * frame;
        (bytes <= self.bytes.len()).then_some((frame, bytes))
    }

    /// The element that was [measured](ElementRun::outermost), and begins at `start`.
    #[inline(always)]
    fn read(&self, start: usize, (frame, bytes): (usize, usize)) -> Text<'a> {
        let (rest, len) = (&self.bytes[start..], bytes - 2 * frame);
        match rest[0] {
            SMALL..NUMBER if self.is_tagged => {
                Text::Int(i64::from(rest[0] & 0x3f) | i64::from(rest[1] & 0x3f) << 6)
            }
            NUMBER..LONG if self.is_tagged => Text::Int(number::decode(&rest[1..], len)),
            _ => Text::Bytes(&rest[frame..frame + len]),
        }
    }
}

impl<'a> Iterator for ElementRun<'a> {
    type Item = Text<'a>;

    #[inline]
    fn next(&mut self) -> Option<Text<'a>> {
        let size = self.outermost(self.bytes.iter())?;
        let element = self.read(0, size);
        self.bytes = &self.bytes[size.1..];
        Some(element)
    }
}

impl<'a> DoubleEndedIterator for ElementRun<'a> {
    #[inline]
    fn next_back(&mut self) -> Option<Text<'a>> {
        let size = self.outermost(self.bytes.iter().rev())?;
        let start = self.bytes.len() - size.1;
        let element = self.read(start, size);
        self.bytes = &self.bytes[..start];
        Some(element)
    }
}

/// The bytes of a frame and the length that it states, of which the tag has the `low` bits and a varint the others.
fn long_length<'b>(
    low: u8,
    bits: u32,
    varint: impl Iterator<Item = &'b u8>,
) -> Option<(usize, usize)> {
    let mut high = 0;
    for (i, &byte) in varint.enumerate().take(VARINT_BYTES_MAX) {
        high |= usize::from(byte & 0x7f) << (7 * i);
        if byte < 0x80 {
            return Some((i + 2, high << bits | usize::from(low)));
        }
    }
    None
}

/// The untagged run of these elements, as programs before format 6 wrote it.
#[cfg(test)]
pub(crate) fn untagged_bytes(elements: &[Vec<u8>]) -> Vec<u8> {
    let framed = elements.iter().flat_map(|element| {
        let mut len = Vec::new();
        super::varint::push(&mut len, element.len() as u64);
        let mirrored: Vec<u8> = len.iter().rev().copied().collect();
        [len, element.clone(), mirrored].concat()
    });
    framed.collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn tagged_bytes(elements: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = SmallVec::<u8, 64>::new();
        for text in elements.iter().map(|bytes| element(bytes)) {
            let before = bytes.len();
            push(&mut bytes, text);
            assert_eq!(bytes.len() - before, element_bytes(text));
        }
        bytes.into_vec()
    }

    #[test]
    fn the_bytes_are_pinned() {
        let short = ["ab", "", "65", "4096", "-1"].map(Vec::from);
        let bytes = b"\x02ab\x02\0\0\x81\x81\xc1\0\x10\xc1\xc0\xff\xc0";
        assert_eq!(tagged_bytes(&short), bytes);
        let long = vec![b'x'; 4099];
        let bytes = [b"\xe3\x80\x01", &long[..], b"\x01\x80\xe3"].concat();
        assert_eq!(tagged_bytes(&[long]), bytes);
    }

    proptest! {
        #[test]
        fn both_ends_give_back_what_was_pushed(
            elements in prop::collection::vec(prop_oneof![
                9 => number::any_text(),
                1 => prop::sample::select(vec![127, 128, 4095, 4096, 16_383, 16_384]).prop_map(|len| vec![0xc3; len]),
            ], 0..20),
            turns: Vec<bool>,
        ) {
            let (tagged, untagged) = (tagged_bytes(&elements), untagged_bytes(&elements));
            for mut run in [ElementRun::new(&tagged), ElementRun::untagged(&untagged)] {
                prop_assert_eq!(&*run.to_tagged(), &tagged[..]);
                let third = elements.len() / 3;
                let middle = tagged_bytes(&elements[third..elements.len() - third / 2]);
                prop_assert_eq!(&*run.without(third, third / 2).to_tagged(), &middle[..]);
                let mut expected = elements.iter();
                for front in turns.iter().copied().chain(std::iter::repeat_n(true, elements.len() + 1)) {
                    let (got, wanted) = if front { (run.next(), expected.next()) } else { (run.next_back(), expected.next_back()) };
                    prop_assert_eq!(got.map(|text| text.to_vec()), wanted.cloned());
                }
                prop_assert_eq!(run.byte_len(), 0);
            }
        }

        #[test]
        fn damaged_bytes_never_panic(bytes: Vec<u8>) {
            for run in [ElementRun::new(&bytes), ElementRun::untagged(&bytes)] {
                prop_assert!(run.count() <= bytes.len());
                prop_assert!(run.rev().count() <= bytes.len());
                prop_assert!(run.without(2, 2).byte_len() <= bytes.len());
            }
        }
    }
}
