//! The packed form of a small set: its members in insertion order, behind a byte of hash and a byte of length for each.
//!
//! ```text
//!   varint members | a mark for each | a length for each | the bytes of all
//!   mark   bit 0: the member is a number, little endian in its fewest bytes; bits 1..8: from a hash of the bytes
//! ```
//!
//! A search compares many marks at once and adds up the lengths before a hit, so it does not walk from member to
//! member. The hash has no key: at worst a search compares every member.
//!
//! A packed value is replaced whole, and damaged bytes cost members but never a panic.

use smallvec::SmallVec;

use super::number;
use super::packed::{USUAL_VARINT_BYTES, push_varint, varint};
use crate::store::entry::Text;
use crate::text::same::is_same;

/// No longer member can be packed.
pub(crate) const MEMBER_BYTES_MAX: usize = u8::MAX as usize;

const IS_NUMBER: u8 = 1;

/// A packed set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PackedSet<'a> {
    marks: &'a [u8],
    /// As many as there are marks.
    lens: &'a [u8],
    bytes: &'a [u8],
}

/// Where a member is: its position, and that of its bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Spot {
    index: usize,
    start: usize,
}

impl<'a> PackedSet<'a> {
    /// The set without members.
    pub(crate) const EMPTY: PackedSet<'static> = PackedSet {
        marks: b"",
        lens: b"",
        bytes: b"",
    };

    /// Reads the header.
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> PackedSet<'a> {
        let parts = varint(bytes).and_then(|(len, rest)| {
            let (marks, rest) = rest.split_at_checked(len)?;
            let (lens, bytes) = rest.split_at_checked(len)?;
            Some(PackedSet { marks, lens, bytes })
        });
        parts.unwrap_or(PackedSet::EMPTY)
    }

    /// Whether `bytes` are a packed set as it should be: not empty, of the size it says, and each member found at its
    /// own position, so that none is there twice or has a wrong mark.
    pub(crate) fn is_sound(bytes: &[u8]) -> bool {
        let set = PackedSet::new(bytes);
        let index_of = |member| set.locate(member).map(|spot| spot.index);
        set.len() > 0
            && sum(set.lens) == set.bytes.len()
            && set.iter().map(index_of).eq((0..set.len()).map(Some))
    }

    /// Number of members.
    pub(crate) fn len(&self) -> usize {
        self.marks.len()
    }

    /// Bytes of all members together.
    pub(crate) fn member_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The members in order. Each one that is the text of a number comes as a number.
    pub(crate) fn iter(&self) -> PackedSetIter<'a> {
        PackedSetIter(*self)
    }

    /// The member at a position below [`PackedSet::len`].
    pub(crate) fn get(&self, index: usize) -> Option<Text<'a>> {
        let (before, lens) = self.lens.split_at_checked(index)?;
        let (marks, bytes) = (&self.marks[index..], self.bytes.get(sum(before)..)?);
        PackedSetIter(PackedSet { marks, lens, bytes }).next()
    }

    /// Whether `member` is in the set.
    #[inline]
    pub(crate) fn contains(&self, member: Text<'_>) -> bool {
        self.locate(member).is_some()
    }

    #[inline]
    fn locate(&self, member: Text<'_>) -> Option<Spot> {
        let mut buffer = [0; 8];
        let (mark, bytes) = stored(member, &mut buffer);
        self.search(mark, bytes)
    }

    #[inline]
    fn search(&self, mark: u8, bytes: &[u8]) -> Option<Spot> {
        let mut spot = Spot { index: 0, start: 0 };
        for index in memchr::memchr_iter(mark, self.marks) {
            if usize::from(self.lens[index]) == bytes.len() {
                let start = spot.start + sum(&self.lens[spot.index..index]);
                spot = Spot { index, start };
                if is_same(self.bytes.get(start..start + bytes.len())?, bytes) {
                    return Some(spot);
                }
            }
        }
        None
    }

    /// How many of `members` there are, and the packed bytes without them. `None` if there is none of them.
    pub(crate) fn without(&self, members: &[&[u8]]) -> Option<(usize, Vec<u8>)> {
        let found = members.iter().map(|name| self.locate(Text::Bytes(name)));
        let mut gone: SmallVec<Spot, 8> = found.flatten().collect();
        if gone.is_empty() {
            return None;
        }
        gone.sort_unstable();
        gone.dedup();
        let mut out = Vec::with_capacity(USUAL_VARINT_BYTES + 2 * self.len() + self.bytes.len());
        push_varint(&mut out, self.len() - gone.len());
        for column in [self.marks, self.lens] {
            push_except(&mut out, column, gone.iter().map(|spot| (spot.index, 1)));
        }
        let bytes_of = |spot: &Spot| (spot.start, usize::from(self.lens[spot.index]));
        push_except(&mut out, self.bytes, gone.iter().map(bytes_of));
        Some((gone.len(), out))
    }
}

/// A packed set with further members.
pub(crate) struct GrownSet<'a> {
    old: PackedSet<'a>,
    marks: SmallVec<u8, 128>,
    lens: SmallVec<u8, 128>,
    bytes: SmallVec<u8, 256>,
}

impl<'a> GrownSet<'a> {
    pub(crate) fn new(old: PackedSet<'a>) -> GrownSet<'a> {
        GrownSet {
            old,
            marks: SmallVec::new(),
            lens: SmallVec::new(),
            bytes: SmallVec::new(),
        }
    }

    /// Number of members that were added.
    pub(crate) fn added(&self) -> usize {
        self.marks.len()
    }

    /// Bytes of all members together, old and new.
    pub(crate) fn member_bytes(&self) -> usize {
        self.old.member_bytes() + self.bytes.len()
    }

    /// Adds a member of at most [`MEMBER_BYTES_MAX`] bytes, unless it is there.
    pub(crate) fn add(&mut self, member: Text<'_>) {
        let mut buffer = [0; 8];
        let (mark, bytes) = stored(member, &mut buffer);
        let new = PackedSet {
            marks: &self.marks,
            lens: &self.lens,
            bytes: &self.bytes,
        };
        if self.old.search(mark, bytes).is_none() && new.search(mark, bytes).is_none() {
            let len = u8::try_from(bytes.len()).expect("longer members go to a table");
            self.marks.push(mark);
            self.lens.push(len);
            self.bytes.extend_from_slice_copy(bytes);
        }
    }

    /// The packed bytes.
    pub(crate) fn pack(&self) -> Vec<u8> {
        let (old, len) = (&self.old, self.old.len() + self.added());
        let mut out = Vec::with_capacity(USUAL_VARINT_BYTES + 2 * len + self.member_bytes());
        push_varint(&mut out, len);
        let columns: [(&[u8], &[u8]); 3] = [
            (old.marks, &self.marks),
            (old.lens, &self.lens),
            (old.bytes, &self.bytes),
        ];
        for (old, new) in columns {
            out.extend_from_slice(old);
            out.extend_from_slice(new);
        }
        out
    }
}

/// Iterator over the members of a packed set.
#[derive(Clone, Debug)]
pub(crate) struct PackedSetIter<'a>(PackedSet<'a>);

impl<'a> Iterator for PackedSetIter<'a> {
    type Item = Text<'a>;

    #[inline]
    fn next(&mut self) -> Option<Text<'a>> {
        let (mark, marks) = self.0.marks.split_first()?;
        let (len, lens) = self.0.lens.split_first()?;
        let (member, bytes) = self.0.bytes.split_at_checked(usize::from(*len))?;
        let member = match mark & IS_NUMBER {
            0 => Text::Bytes(member),
            _ => Text::Int(number::decode(self.0.bytes, member.len())),
        };
        self.0 = PackedSet { marks, lens, bytes };
        Some(member)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.0.len(), Some(self.0.len()))
    }
}

/// The mark of a member, and its bytes as they are stored.
#[inline]
fn stored<'m>(member: Text<'m>, buffer: &'m mut [u8; 8]) -> (u8, &'m [u8]) {
    match member.canonical() {
        Text::Bytes(bytes) => (hash(bytes), bytes),
        Text::Int(number) => {
            *buffer = number.to_le_bytes();
            let bytes = &buffer[..number::width(number)];
            (hash(bytes) | IS_NUMBER, bytes)
        }
    }
}

/// The upper seven bits of a mark. The function is part of the pool's format.
#[inline]
fn hash(bytes: &[u8]) -> u8 {
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
    let mix = |hash: u64, word: u64| (hash.rotate_left(32) ^ word).wrapping_mul(FACTOR);
    let last = match bytes.last_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => (bytes.iter().rev()).fold(0, |high, &byte| high << 8 | u64::from(byte)),
    };
    let words = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes);
    (mix(words.fold(0, mix), last) >> 56) as u8 & !IS_NUMBER
}

#[inline]
fn sum(lens: &[u8]) -> usize {
    // A sum of 16 bits is taken of many bytes at once, and 256 bytes cannot overflow it.
    let part = |lens: &[u8]| (lens.iter()).fold(0u16, |sum, &len| sum.wrapping_add(len.into()));
    lens.chunks(256).map(part).map(usize::from).sum()
}

/// Appends `all` without these stretches, each a start and a length, which ascend.
fn push_except(out: &mut Vec<u8>, all: &[u8], gone: impl Iterator<Item = (usize, usize)>) {
    let mut done = 0;
    for (start, len) in gone {
        out.extend_from_slice(&all[done..start]);
        done = start + len;
    }
    out.extend_from_slice(&all[done..]);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn grown(bytes: &[u8], members: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let mut set = GrownSet::new(PackedSet::new(bytes));
        for member in members {
            set.add(Text::Bytes(member.as_ref()));
        }
        set.pack()
    }

    #[test]
    fn the_bytes_are_pinned() {
        let bytes = grown(b"", &["ab", "-200", "a longer member", "", "ab"]);
        assert_eq!(
            bytes,
            b"\x04\x2e\xdf\x7c\x00\x02\x02\x0f\0ab\x38\xffa longer member"
        );
    }

    #[test]
    fn similar_members_get_different_marks() {
        for prefix in ["", "m", "element:", "a member with a long name "] {
            for suffix in ["", ":and a suffix"] {
                let members = Vec::from_iter((0..128).map(|n| format!("{prefix}{n}{suffix}")));
                let mut marks = PackedSet::new(&grown(b"", &members)).marks.to_vec();
                marks.sort_unstable();
                let alike = marks.chunk_by(|a, b| a == b).map(<[u8]>::len).max();
                assert!(alike <= Some(6), "{prefix}1{suffix}: {alike:?}");
            }
        }
    }

    proptest! {
        #[test]
        fn behaves_like_a_list_without_repeats(
            texts in prop::collection::vec(number::any_text(), 1..200),
            steps in prop::collection::vec((0..3u8, prop::collection::vec(any::<prop::sample::Index>(), 0..40)), 0..8),
        ) {
            let (mut model, mut bytes) = (Vec::<&[u8]>::new(), Vec::new());
            for (choice, picks) in steps {
                let members: Vec<&[u8]> = picks.iter().map(|pick| &pick.get(&texts)[..]).collect();
                if choice > 0 {
                    bytes = grown(&bytes, &members);
                    for member in members {
                        if !model.contains(&member) {
                            model.push(member);
                        }
                    }
                } else {
                    let known = model.len();
                    model.retain(|member| !members.contains(member));
                    let without = PackedSet::new(&bytes).without(&members);
                    let (removed, left) = without.unwrap_or((0, bytes));
                    prop_assert_eq!(removed, known - model.len());
                    bytes = left;
                }
                let set = PackedSet::new(&bytes);
                prop_assert_eq!(PackedSet::is_sound(&bytes), !model.is_empty());
                prop_assert!(set.iter().eq(model.iter().map(|member| Text::Bytes(member).canonical())));
                prop_assert!(set.iter().map(Some).chain([None]).eq((0..=set.len()).map(|index| set.get(index))));
                prop_assert!(texts.iter().all(|text| set.contains(Text::Bytes(text)) == model.contains(&&text[..])));
            }
        }

        #[test]
        fn damaged_bytes_never_panic(texts in prop::collection::vec(number::any_text(), 1..9), at: prop::sample::Index, byte: u8) {
            let mut bytes = grown(b"", &texts);
            *at.get_mut(&mut bytes) = byte;
            let (set, members) = (PackedSet::new(&bytes), Vec::from_iter(texts.iter().map(Vec::as_slice)));
            prop_assert!(set.iter().count() <= set.len());
            let _ = (set.get(3), set.without(&members), grown(&bytes, &texts), PackedSet::is_sound(&bytes));
        }
    }
}
