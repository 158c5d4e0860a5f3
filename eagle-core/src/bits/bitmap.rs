//! Bit operations on strings: reading and setting a bit, counting, finding, and combining strings.

use std::ops::RangeInclusive;

use crate::sync::vectorised;

/// The bit at a position; beyond the end all bits are zero.
pub fn get(bytes: &[u8], bit: u64) -> bool {
    usize::try_from(bit >> 3)
        .ok()
        .and_then(|at| bytes.get(at))
        .is_some_and(|byte| byte & mask(bit) != 0)
}

/// Sets or clears the bit at a position within the string.
pub fn set(bytes: &mut [u8], bit: u64, on: bool) {
    let byte = &mut bytes[(bit >> 3) as usize];
    if on {
        *byte |= mask(bit);
    } else {
        *byte &= !mask(bit);
    }
}

/// The mask of a bit in its byte.
fn mask(bit: u64) -> u8 {
    0x80 >> (bit & 7)
}

/// How many bits are set.
pub fn count(bytes: &[u8]) -> u64 {
    vectorised(
        #[inline(always)]
        || count_words(bytes),
    )
}

#[inline(always)]
fn count_words(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let in_words: u64 = words
        .iter()
        .map(|word| u64::from(u64::from_ne_bytes(*word).count_ones()))
        .sum();
    let in_rest: u64 = rest.iter().map(|byte| u64::from(byte.count_ones())).sum();
    in_words + in_rest
}

/// How many bits of a range are set. The range must not be empty, and must be within the string.
pub fn count_in(bytes: &[u8], bits: &RangeInclusive<u64>) -> u64 {
    let (first, last) = ((bits.start() >> 3) as usize, (bits.end() >> 3) as usize);
    let before = bytes[first] & !(0xff >> (bits.start() & 7));
    let behind = bytes[last] & !(0xff << (7 - (bits.end() & 7)));
    let outside = u64::from(before.count_ones() + behind.count_ones());
    count(&bytes[first..=last]) - outside
}

/// The first bit of a range that is `on`. The range must not be empty, and must be within the string.
pub fn find_in(bytes: &[u8], bits: &RangeInclusive<u64>, on: bool) -> Option<u64> {
    let (first, last) = ((bits.start() >> 3) as usize, (bits.end() >> 3) as usize);
    // Looking for a zero is looking for a one in the complement.
    let flip = if on { 0 } else { 0xff };
    let found =
        |at: usize, byte: u8| (byte != 0).then(|| 8 * at as u64 + u64::from(byte.leading_zeros()));
    let head = (bytes[first] ^ flip) & 0xff >> (bits.start() & 7);
    let at = if let Some(at) = found(first, head) {
        at
    } else {
        let skip = first + 1;
        let tail = bytes.get(skip..=last)?;
        let at = skip + first_other(tail, flip)?;
        found(at, bytes[at] ^ flip)?
    };
    (at <= *bits.end()).then_some(at)
}

/// The position of the first byte that differs from `plain`.
pub(crate) fn first_other(bytes: &[u8], plain: u8) -> Option<usize> {
    vectorised(
        #[inline(always)]
        || first_other_by_blocks(bytes, plain),
    )
}

#[inline(always)]
fn first_other_by_blocks(bytes: &[u8], plain: u8) -> Option<usize> {
    /// A block is checked without a branch.
    const BLOCK_BYTES: usize = 128;
    let plain_word = u64::from_ne_bytes([plain; 8]);
    let mut from = 0;
    for block in bytes.as_chunks::<BLOCK_BYTES>().0 {
        let words = block.as_chunks().0.iter();
        if words.fold(0, |all, word| all | u64::from_ne_bytes(*word) ^ plain_word) != 0 {
            break;
        }
        from += BLOCK_BYTES;
    }
    let words = bytes[from..].as_chunks().0.iter();
    from += 8 * words.take_while(|word| **word == [plain; 8]).count();
    let rest = bytes[from..].iter().position(|byte| *byte != plain)?;
    Some(from + rest)
}

/// How strings are combined (BITOP).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    And,
    Or,
    Xor,
    /// The complement of the only string.
    Not,
    /// The bits of the first string that no other one has.
    OnlyFirst,
    /// The bits of the other strings that the first one has not.
    OnlyOthers,
    /// The bits of the first string that some other one has too.
    FirstAndAny,
    /// The bits that exactly one string has.
    One,
}

/// Combines strings. Shorter ones are extended with zeros.
pub fn combine(operation: Operation, strings: &[&[u8]]) -> Vec<u8> {
    let mut result = Vec::new();
    append_combined(&mut result, operation, strings);
    result
}

/// Like [`combine`], but appends the result to `out`.
pub fn append_combined(out: &mut Vec<u8>, operation: Operation, strings: &[&[u8]]) {
    let len = strings.iter().map(|string| string.len()).max().unwrap_or(0);
    let Some((first, others)) = strings.split_first() else {
        return;
    };
    let start = out.len();
    out.reserve(len);
    out.extend_from_slice(first);
    out.resize(start + len, 0);
    vectorised(
        #[inline(always)]
        || combine_with(&mut out[start..], operation, others),
    );
}

/// Combines the first string, which is in `result`, with the others. None of them is longer.
#[inline(always)]
fn combine_with(result: &mut [u8], operation: Operation, others: &[&[u8]]) {
    let any_other = || combine(Operation::Or, others);
    match operation {
        Operation::Not => result.iter_mut().for_each(|byte| *byte = !*byte),
        Operation::And => merge(result, others, |a, b| a & b),
        Operation::Or => merge(result, others, |a, b| a | b),
        Operation::Xor => merge(result, others, |a, b| a ^ b),
        Operation::OnlyFirst => merge(result, others, |a, b| a & !b),
        Operation::OnlyOthers => merge(result, &[&any_other()], |a, b| !a & b),
        Operation::FirstAndAny => merge(result, &[&any_other()], |a, b| a & b),
        Operation::One => {
            let mut twice = vec![0; result.len()];
            for other in others {
                for ((seen, twice), byte) in result.iter_mut().zip(&mut twice).zip(*other) {
                    *twice |= *seen & byte;
                    *seen |= byte;
                }
            }
            merge(result, &[&twice], |seen, twice| seen & !twice);
        }
    }
}

/// Combines `result` with one string after the other. None of them is longer.
#[inline(always)]
fn merge(result: &mut [u8], others: &[&[u8]], of: impl Fn(u8, u8) -> u8) {
    for other in others {
        let (shared, rest) = result.split_at_mut(other.len());
        let pairs = shared.iter_mut().zip(*other);
        pairs.for_each(|(byte, other)| *byte = of(*byte, *other));
        // Most operations leave a byte as it is where the other string has ended.
        if of(0xff, 0) != 0xff {
            rest.fill(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bits(bytes: &[u8]) -> Vec<bool> {
        (0..8 * bytes.len() as u64)
            .map(|bit| get(bytes, bit))
            .collect()
    }

    fn sparse_bytes() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![10 => Just(0u8), 10 => Just(0xffu8), 1 => any::<u8>()];
        prop::collection::vec(byte, 1..60)
    }

    #[test]
    fn the_first_other_byte_is_found_at_every_place_of_a_block() {
        for (plain, len) in [(0, 300), (0xff, 384)] {
            let mut bytes = vec![plain; len];
            assert_eq!(first_other(&bytes, plain), None);
            for at in (0..len).rev() {
                bytes[at] ^= 1 << (at % 8);
                assert_eq!(first_other(&bytes, plain), Some(at));
                assert_eq!(first_other_by_blocks(&bytes, plain), Some(at));
            }
        }
    }

    /// The bit that an operation makes of the bits of the first string and of the others.
    fn model(operation: Operation, first: bool, others: &[bool]) -> bool {
        let set = others.iter().filter(|bit| **bit).count();
        match operation {
            Operation::And => first && set == others.len(),
            Operation::Or => first || set > 0,
            Operation::Xor => first != (set % 2 == 1),
            Operation::Not => !first,
            Operation::OnlyFirst => first && set == 0,
            Operation::OnlyOthers => !first && set > 0,
            Operation::FirstAndAny => first && set > 0,
            Operation::One => usize::from(first) + set == 1,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn long_strings_give_the_same_with_any_instructions(
            strings in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..400), 1..4),
        ) {
            use Operation::*;
            let slices: Vec<&[u8]> = strings.iter().map(Vec::as_slice).collect();
            let set = bits(slices[0]).into_iter().filter(|bit| *bit).count() as u64;
            prop_assert_eq!((count(slices[0]), count_words(slices[0])), (set, set));
            let len = strings.iter().map(Vec::len).max().unwrap();
            for operation in [And, Or, Xor, Not, OnlyFirst, OnlyOthers, FirstAndAny, One] {
                let expected: Vec<bool> = (0..8 * len as u64).map(|bit| {
                    let all: Vec<bool> = slices.iter().map(|string| get(string, bit)).collect();
                    model(operation, all[0], &all[1..])
                }).collect();
                let (mut chosen, mut portable) = (vec![7], strings[0].clone());
                append_combined(&mut chosen, operation, &slices);
                portable.resize(len, 0);
                combine_with(&mut portable, operation, &slices[1..]);
                prop_assert_eq!(bits(&portable), expected);
                prop_assert_eq!(chosen, [&[7], &portable[..]].concat());
            }
        }
    }

    proptest! {
        #[test]
        fn ranges_agree_with_single_bits(bytes in sparse_bytes(), a: prop::sample::Index, b: prop::sample::Index) {
            let bits = bits(&bytes);
            let (a, b) = (a.index(bits.len()), b.index(bits.len()));
            let (first, last) = (a.min(b), a.max(b));
            let range = first as u64..=last as u64;
            let part = &bits[first..=last];
            prop_assert_eq!(count_in(&bytes, &range), part.iter().filter(|bit| **bit).count() as u64);
            for on in [false, true] {
                let expected = part.iter().position(|bit| *bit == on).map(|at| (first + at) as u64);
                prop_assert_eq!(find_in(&bytes, &range, on), expected);
            }
        }

        #[test]
        fn setting_changes_one_bit(mut bytes in sparse_bytes(), at: prop::sample::Index, on: bool) {
            let mut expected = bits(&bytes);
            let at = at.index(expected.len());
            expected[at] = on;
            set(&mut bytes, at as u64, on);
            prop_assert_eq!(bits(&bytes), expected);
            prop_assert!(!get(&bytes, u64::MAX));
        }

        #[test]
        fn combining_goes_bit_by_bit(strings in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..9), 1..5)) {
            let slices: Vec<&[u8]> = strings.iter().map(Vec::as_slice).collect();
            let len = strings.iter().map(Vec::len).max().unwrap();
            let byte = |string: &Vec<u8>, at: usize| string.get(at).copied().unwrap_or(0);
            let fold = |f: fn(u8, u8) -> u8| -> Vec<u8> {
                (0..len).map(|at| strings.iter().map(|s| byte(s, at)).reduce(f).unwrap()).collect()
            };
            prop_assert_eq!(combine(Operation::And, &slices), fold(|a, b| a & b));
            prop_assert_eq!(combine(Operation::Or, &slices), fold(|a, b| a | b));
            prop_assert_eq!(combine(Operation::Xor, &slices), fold(|a, b| a ^ b));
            let complement: Vec<u8> = strings[0].iter().map(|byte| !byte).collect();
            prop_assert_eq!(combine(Operation::Not, &slices[..1]), complement);
        }
    }
}
