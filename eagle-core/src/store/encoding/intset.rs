//! The packed form of a small set of integers: sorted, of one width, as Redis packs it too.
//!
//! ```text
//!   u32 width of a member in bytes (2, 4, 8), u32 members, then the members in ascending order; little endian
//! ```
//!
//! The width is that of the widest member the set ever had: it grows with a member that needs it and never shrinks.
//! An intset is never changed in place; a new one is built and replaces it. Reading is bounds-checked, so damaged
//! bytes cost members but never a panic.

use std::ops::Range;

use smallvec::SmallVec;

/// Bytes before the members.
const HEADER_BYTES: usize = 8;

/// An intset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Intset<'a> {
    bytes: &'a [u8],
    width: usize,
    members: &'a [u8],
}

impl<'a> Intset<'a> {
    /// The intset without members.
    pub(crate) const EMPTY: Intset<'static> = Intset {
        bytes: b"\x02\0\0\0\0\0\0\0",
        width: 2,
        members: b"",
    };

    /// Reads the header.
    pub(crate) fn new(bytes: &'a [u8]) -> Intset<'a> {
        Intset::checked(bytes).unwrap_or(Intset::EMPTY)
    }

    /// The intset in `bytes`, if its header agrees with their number.
    fn checked(bytes: &'a [u8]) -> Option<Intset<'a>> {
        let (header, members) = bytes.split_at_checked(HEADER_BYTES)?;
        let (width, len) = header.split_first_chunk()?;
        let width = u32::from_le_bytes(*width) as usize;
        let len = u32::from_le_bytes(len.try_into().ok()?) as usize;
        let fits = matches!(width, 2 | 4 | 8) && len.checked_mul(width)? == members.len();
        fits.then_some(Intset {
            bytes,
            width,
            members,
        })
    }

    /// Whether `bytes` are an intset as it should be: of the size it says, and in order.
    pub(crate) fn is_sound(bytes: &[u8]) -> bool {
        Intset::checked(bytes).is_some_and(|set| set.iter().is_sorted_by(|a, b| a < b))
    }

    /// The intset as it is packed.
    pub(crate) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Number of members.
    pub(crate) fn len(&self) -> usize {
        self.members.len() / self.width
    }

    /// The member at a position below [`Intset::len`].
    pub(crate) fn get(&self, at: usize) -> Option<i64> {
        self.members.chunks_exact(self.width).nth(at).map(decode)
    }

    /// The members in ascending order.
    pub(crate) fn iter(&self) -> IntsetIter<'a> {
        IntsetIter {
            width: self.width,
            rest: self.members,
        }
    }

    /// Whether `member` is in the set.
    #[inline]
    pub(crate) fn contains(&self, member: i64) -> bool {
        self.search(member).is_ok()
    }

    /// The position of `member`, or else the one that it would get.
    #[inline]
    fn search(&self, member: i64) -> Result<usize, usize> {
        fn among<const WIDTH: usize>(members: &[u8], member: i64) -> Result<usize, usize> {
            let (members, _) = members.as_chunks::<WIDTH>();
            members.binary_search_by_key(&member, |bytes| decode(bytes))
        }
        match self.width {
            2 => among::<2>(self.members, member),
            4 => among::<4>(self.members, member),
            _ => among::<8>(self.members, member),
        }
    }

    /// The set with `more`, which are ascending and not in it.
    pub(crate) fn with(&self, more: &[i64]) -> Vec<u8> {
        let width = more
            .iter()
            .map(|&member| width_of(member))
            .fold(self.width, usize::max);
        let mut bytes = header(width, self.len() + more.len());
        let mut done = 0;
        for &new in more {
            let (Ok(at) | Err(at)) = self.search(new);
            self.copy(done..at, width, &mut bytes);
            encode(&mut bytes, width, new);
            done = done.max(at);
        }
        self.copy(done..self.len(), width, &mut bytes);
        bytes
    }

    /// The set without these members; `None` if it has none of them.
    pub(crate) fn without(&self, members: impl Iterator<Item = i64>) -> Option<Vec<u8>> {
        let found = members.filter_map(|member| self.search(member).ok());
        let mut gone: SmallVec<usize, 8> = found.collect();
        if gone.is_empty() {
            return None;
        }
        gone.sort_unstable();
        gone.dedup();
        let mut bytes = header(self.width, self.len() - gone.len());
        let mut done = 0;
        for at in gone.into_iter().chain([self.len()]) {
            self.copy(done..at, self.width, &mut bytes);
            done = at + 1;
        }
        Some(bytes)
    }

    /// Appends the members at these positions to a set of this width.
    fn copy(&self, positions: Range<usize>, width: usize, out: &mut Vec<u8>) {
        let bytes = positions.start * self.width..positions.end * self.width;
        let members = self.members.get(bytes).unwrap_or_default();
        if width == self.width {
            out.extend_from_slice(members);
        } else {
            let members = members.chunks_exact(self.width);
            members.for_each(|member| encode(out, width, decode(member)));
        }
    }
}

/// Iterator over the members of an intset.
#[derive(Clone, Debug)]
pub(crate) struct IntsetIter<'a> {
    width: usize,
    rest: &'a [u8],
}

impl Iterator for IntsetIter<'_> {
    type Item = i64;

    #[inline]
    fn next(&mut self) -> Option<i64> {
        let (member, rest) = self.rest.split_at_checked(self.width)?;
        self.rest = rest;
        Some(decode(member))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = self.rest.len() / self.width;
        (len, Some(len))
    }
}

fn width_of(member: i64) -> usize {
    if i16::try_from(member).is_ok() {
        2
    } else if i32::try_from(member).is_ok() {
        4
    } else {
        8
    }
}

fn header(width: usize, len: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES + width * len);
    bytes.extend_from_slice(&(width as u32).to_le_bytes());
    bytes.extend_from_slice(&(len as u32).to_le_bytes());
    bytes
}

fn encode(bytes: &mut Vec<u8>, width: usize, member: i64) {
    bytes.extend_from_slice(&member.to_le_bytes()[..width]);
}

/// A member of two, four or eight bytes.
#[inline]
fn decode(bytes: &[u8]) -> i64 {
    match *bytes {
        [a, b] => i16::from_le_bytes([a, b]).into(),
        [a, b, c, d] => i32::from_le_bytes([a, b, c, d]).into(),
        _ => bytes.try_into().map_or(0, i64::from_le_bytes),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn number() -> impl Strategy<Value = i64> {
        prop_oneof![
            -5..40i64,
            any::<i16>().prop_map(i64::from),
            any::<i32>().prop_map(i64::from),
            any::<i64>()
        ]
    }

    #[test]
    fn the_bytes_are_those_of_redis() {
        let set = Intset::EMPTY.with(&[-1, 5]);
        assert_eq!(set, b"\x02\0\0\0\x02\0\0\0\xff\xff\x05\0");
        let wide = Intset::new(&set).with(&[70_000]);
        assert_eq!(
            wide,
            b"\x04\0\0\0\x03\0\0\0\xff\xff\xff\xff\x05\0\0\0\x70\x11\x01\0"
        );
        let left = Intset::new(&wide).without([70_000].into_iter()).unwrap();
        assert_eq!(left[..8], b"\x04\0\0\0\x02\0\0\0"[..], "the width stays");
        assert_eq!(Intset::new(&left).without([6].into_iter()), None);
    }

    proptest! {
        #[test]
        fn behaves_like_a_sorted_set(steps in prop::collection::vec((any::<bool>(), prop::collection::vec(number(), 0..6)), 0..20)) {
            let mut model = BTreeSet::new();
            let mut bytes = Intset::EMPTY.with(&[]);
            for (add, members) in steps {
                let set = Intset::new(&bytes);
                if add {
                    let new: BTreeSet<i64> = members.iter().copied().filter(|&member| !set.contains(member)).collect();
                    let next = set.with(&new.into_iter().collect::<Vec<_>>());
                    bytes = next;
                    model.extend(members);
                } else {
                    let next = set.without(members.iter().copied());
                    let known = model.len();
                    model.retain(|member| !members.contains(member));
                    prop_assert_eq!(next.is_some(), model.len() < known);
                    bytes = next.unwrap_or(bytes);
                }
                prop_assert!(Intset::is_sound(&bytes));
                let set = Intset::new(&bytes);
                prop_assert_eq!(set.len(), model.len());
                prop_assert!(set.iter().eq(model.iter().copied()));
                prop_assert!(model.iter().enumerate().all(|(at, &member)| set.contains(member) && set.get(at) == Some(member)));
            }
        }

        #[test]
        fn damaged_bytes_never_panic(bytes: Vec<u8>, member: i64) {
            let set = Intset::new(&bytes);
            prop_assert!(set.iter().count() <= bytes.len());
            let _ = (set.contains(member), set.with(&[member]), Intset::is_sound(&bytes));
        }
    }
}
