//! A hash table of command names of up to sixteen bytes. It ignores case and compares a few machine words.
//!
//! A name is stored as its first and its last bytes, which overlap if it is short, and its length. This identifies it.
//! The table uses open addressing and is never more than a quarter full.

/// Longer names are not in the table.
const BYTES_MAX: usize = 16;

/// The bit in which the two cases of an ASCII letter differ, in each of eight bytes.
const CASE: u64 = u64::from_le_bytes([0x20; 8]);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Name {
    first: u64,
    last: u64,
    /// 0 in an empty place.
    len: usize,
}

impl Name {
    /// `None` if `word` is too long or empty.
    #[inline]
    fn of(word: &[u8]) -> Option<Name> {
        let len = word.len();
        let (first, last) =
            if let (Some(first), Some(last)) = (word.first_chunk(), word.last_chunk()) {
                (u64::from_le_bytes(*first), u64::from_le_bytes(*last))
            } else if let (Some(first), Some(last)) = (word.first_chunk(), word.last_chunk()) {
                let (first, last) = (u32::from_le_bytes(*first), u32::from_le_bytes(*last));
                (first.into(), last.into())
            } else {
                let (first, last) = (word.first()?, word.last()?);
                (
                    u64::from(*first) | u64::from(word[len / 2]) << 8,
                    (*last).into(),
                )
            };
        (len <= BYTES_MAX).then_some(Name { first, last, len })
    }

    /// The same for all ways to write the name in upper and lower case.
    #[inline]
    fn hash(self) -> usize {
        const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
        let mixed = (self.first | CASE).wrapping_mul(ODD) ^ (self.last | CASE);
        (mixed.wrapping_mul(ODD) >> 32) as usize
    }
}

/// The case bit of each of the eight bytes that is a letter.
fn case_bits(bytes: u64) -> u64 {
    let bit = |byte: u8| u8::from(byte.is_ascii_lowercase()) << 5;
    u64::from_le_bytes(bytes.to_le_bytes().map(bit))
}

/// A name in lower case, and its value.
#[derive(Clone, Copy, Debug, Default)]
struct Place {
    name: Name,
    /// The bits of `name.first` and `name.last` that a word need not have: the case bits of letters.
    free: [u64; 2],
    id: usize,
}

impl Place {
    #[inline]
    fn holds(&self, word: Name) -> bool {
        word.first | self.free[0] == self.name.first
            && word.last | self.free[1] == self.name.last
            && word.len == self.name.len
    }
}

#[derive(Debug, Default)]
pub(in crate::command) struct Names {
    /// Their number is a power of two.
    places: Box<[Place]>,
}

impl Names {
    /// A table of these names, which must be in lower case. Names that are too long are left out. Of two names that
    /// want the same place, the shorter gets it: the commands that are used most have short names.
    pub(in crate::command) fn of<'n>(names: impl Iterator<Item = (&'n [u8], usize)>) -> Names {
        let mut names: Vec<(Name, usize)> = names
            .filter_map(|(word, id)| Some((Name::of(word)?, id)))
            .collect();
        names.sort_unstable_by_key(|(name, id)| (name.len, *id));
        let size = (4 * names.len()).next_power_of_two();
        let mut places = vec![Place::default(); size].into_boxed_slice();
        for (name, id) in names {
            let mut at = name.hash() % size;
            while places[at].name.len != 0 {
                at = (at + 1) % size;
            }
            let free = [name.first, name.last].map(case_bits);
            places[at] = Place { name, free, id };
        }
        Names { places }
    }

    /// Whether a name of this length can be in the table.
    pub(in crate::command) fn holds(word: &[u8]) -> bool {
        Name::of(word).is_some()
    }

    /// The value stored for the name `word`, in any case.
    #[inline]
    pub(in crate::command) fn find(&self, word: &[u8]) -> Option<usize> {
        let name = Name::of(word)?;
        let mask = self.places.len().wrapping_sub(1);
        let mut at = name.hash() & mask;
        loop {
            let place = self.places.get(at)?;
            if place.holds(name) {
                return Some(place.id);
            }
            if place.name.len == 0 {
                return None;
            }
            at = (at + 1) & mask;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_letters_have_two_cases() {
        for stored in (0..=u8::MAX).filter(|byte| !byte.is_ascii_uppercase()) {
            let names = Names::of([(&[b'x', stored][..], 7)].into_iter());
            for asked in 0..=u8::MAX {
                let due = (asked.to_ascii_lowercase() == stored).then_some(7);
                assert_eq!(names.find(&[b'X', asked]), due, "{stored} {asked}");
            }
        }
    }

    #[test]
    fn names_of_all_lengths_are_told_apart() {
        // Every length, and words that differ from it in one place or in their length.
        let words: Vec<Vec<u8>> = (1..=17)
            .map(|len| (0..len).map(|i| b'a' + i).collect())
            .collect();
        let names = Names::of(words.iter().enumerate().map(|(id, word)| (&**word, id)));
        for (id, word) in words.iter().enumerate() {
            let found = (word.len() <= BYTES_MAX).then_some(id);
            assert_eq!(names.find(word), found);
            assert_eq!(names.find(&word.to_ascii_uppercase()), found);
            for place in 0..word.len() {
                let mut other = word.clone();
                other[place] = b'_';
                assert_eq!(names.find(&other), None, "{}", other.escape_ascii());
            }
            assert_eq!(names.find(&[word, &b"\0"[..]].concat()), None);
        }
        assert_eq!(names.find(b""), None);
        assert_eq!(Names::default().find(b"get"), None);
    }
}
