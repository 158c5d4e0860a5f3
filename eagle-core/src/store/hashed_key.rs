//! Keys with their hash slot and hash, computed once.
//!
//! A command needs both several times: to find the slot to lock, to prefetch, to look the key up, to change it.
//! Computing them costs as much as the look-up itself, so the first who does passes them on. A key is recognised by
//! the address of its bytes, not by their content: that is one comparison.

use std::cell::Cell;

use super::dash::hash::Hash;
use crate::text::same::is_same;

/// A key with its slot and hash.
#[derive(Clone, Copy, Debug)]
pub struct HashedKey<'k> {
    key: &'k [u8],
    slot: u16,
    hash: Hash,
}

impl HashedKey<'_> {
    /// Whether `key` is this very slice, by address.
    #[inline]
    pub(super) fn is(&self, key: &[u8]) -> bool {
        std::ptr::eq(self.key, key)
    }

    /// The hash.
    #[inline]
    pub(super) fn hash(&self) -> Hash {
        self.hash
    }

    /// The hash slot.
    #[inline]
    pub fn slot(&self) -> u16 {
        self.slot
    }
}

impl<'k> HashedKey<'k> {
    /// A key with its slot and hash.
    #[inline]
    pub(super) fn new(key: &'k [u8], slot: u16, hash: Hash) -> HashedKey<'k> {
        HashedKey { key, slot, hash }
    }

    /// The slice by which the key is recognised.
    #[inline]
    pub fn key(&self) -> &'k [u8] {
        self.key
    }

    /// The slot and hash for a copy of this key; `None` if `other` is no copy.
    #[inline]
    pub fn for_copy<'c>(&self, other: &'c [u8]) -> Option<HashedKey<'c>> {
        is_same(self.key, other).then_some(HashedKey::new(other, self.slot, self.hash))
    }

    #[inline]
    pub(super) fn address(&self) -> KeyAddress {
        KeyAddress {
            at: self.key,
            slot: self.slot,
            hash: self.hash,
        }
    }
}

/// A [`HashedKey`] that does not borrow its bytes. It must be forgotten before other bytes take their place.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyAddress {
    at: *const [u8],
    slot: u16,
    hash: Hash,
}

impl KeyAddress {
    /// The slot and hash of `key`, if it is this very slice.
    #[inline(always)]
    pub(super) fn of<'k>(&self, key: &'k [u8]) -> Option<HashedKey<'k>> {
        std::ptr::eq(self.at, key).then_some(HashedKey::new(key, self.slot, self.hash))
    }
}

/// Takes `key` off the row, if it comes next in it.
#[inline]
pub(super) fn next_of<'a>(row: &Cell<&'a [HashedKey<'a>]>, key: &[u8]) -> Option<HashedKey<'a>> {
    let (next, rest) = row.get().split_first()?;
    let known = next.is(key).then_some(*next);
    if known.is_some() {
        row.set(rest);
    }
    known
}

/// The keys of buffered requests, in their order, with their slots and hashes.
///
/// Only addresses are kept. Whoever writes to the buffer must call [`HashedKeys::clear`] first.
#[derive(Debug, Default)]
pub struct HashedKeys {
    keys: Vec<Address>,
    /// The first key that has not been taken yet.
    next: usize,
    /// Two neighbours are in the same slot.
    has_run: bool,
}

#[derive(Clone, Copy, Debug)]
struct Address {
    at: *const [u8],
    slot: u16,
    hash: Hash,
    /// The request only reads its keys, and locks nothing.
    only_reads: bool,
}

impl HashedKeys {
    /// The slots and hashes of the keys that have not been taken yet.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (u16, Hash)> {
        let waiting = self.keys.iter().skip(self.next);
        waiting.map(|key| (key.slot, key.hash))
    }

    /// Forgets all keys.
    #[inline]
    pub fn clear(&mut self) {
        self.keys.clear();
        self.next = 0;
        self.has_run = false;
    }

    /// Adds a key.
    #[inline]
    pub(super) fn push(&mut self, key: &[u8], slot: u16, hash: Hash) {
        let at = std::ptr::from_ref(key);
        self.has_run |= self.keys.last().is_some_and(|last| last.slot == slot);
        self.keys.push(Address {
            at,
            slot,
            hash,
            only_reads: false,
        });
    }

    /// Adds the key of the next request.
    pub fn push_next(&mut self, key: HashedKey<'_>) {
        self.push(key.key, key.slot, key.hash);
    }

    /// Whether two neighbouring requests are about the same slot.
    #[inline]
    pub fn has_run(&self) -> bool {
        self.has_run
    }

    /// Treats the requests as if no two neighbours were about the same slot.
    pub fn ignore_runs(&mut self) {
        self.has_run = false;
    }

    /// Notes which requests only read their keys, and lock nothing.
    pub fn note_reads(&mut self, only_read: impl Iterator<Item = bool>) {
        for (key, only_reads) in self.keys.iter_mut().zip(only_read) {
            key.only_reads = only_reads;
        }
    }

    /// The keys of the requests that follow the one ending with `word`.
    #[inline]
    fn behind(&self, word: &[u8]) -> &[Address] {
        let keys = &self.keys[self.next..];
        let own = keys.iter().take_while(|key| key.at.cast() <= word.as_ptr());
        &keys[own.count()..]
    }

    /// Whether the request that follows the one ending with `word` is about `slot` as well.
    #[inline]
    pub fn goes_on(&self, slot: u16, word: &[u8]) -> bool {
        self.has_run
            && self
                .behind(word)
                .first()
                .is_some_and(|key| key.slot == slot)
    }

    /// The slot of the first key, if it is one of the request that ends with `word`.
    pub fn first_slot(&self, word: &[u8]) -> Option<u16> {
        let first = self.keys.first()?;
        (first.at.cast() <= word.as_ptr()).then_some(first.slot)
    }

    /// Whether the next requests, as far as they are about `slot`, all only read it.
    pub fn only_reads(&self, slot: u16, word: &[u8]) -> bool {
        let mut run = self.behind(word).iter().take_while(|key| key.slot == slot);
        run.all(|key| key.only_reads)
    }

    /// The slot and hash of `key`, if it is there. Keys are taken in their order; some may be skipped.
    #[inline]
    pub fn take<'k>(&mut self, key: &'k [u8]) -> Option<HashedKey<'k>> {
        let waiting = self.keys.get(self.next..)?;
        let found = waiting
            .iter()
            .position(|known| std::ptr::eq(known.at, key))?;
        let Address { slot, hash, .. } = waiting[found];
        self.next += found + 1;
        Some(HashedKey { key, slot, hash })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_recognised_by_their_place_and_in_their_order() {
        let bytes = *b"aabb";
        let (first, second, twin) = (&bytes[..1], &bytes[1..2], &bytes[..2]);
        let mut keys = HashedKeys::default();
        keys.push(first, 1, Hash::from_raw(10));
        keys.push(second, 2, Hash::from_raw(20));
        assert!(keys.take(twin).is_none() && keys.take(b"a").is_none());
        assert_eq!(keys.take(second).map(|key| key.slot()), Some(2));
        assert!(keys.take(first).is_none(), "it comes before");
        keys.clear();
        assert!(keys.take(second).is_none());
    }

    #[test]
    fn a_run_is_of_requests_that_follow_each_other() {
        let bytes = *b"axaybxayby";
        let words: Vec<&[u8]> = bytes.chunks(1).collect();
        let mut keys = HashedKeys::default();
        for (key, slot) in [(0, 1), (2, 1), (4, 2), (6, 1), (8, 2)] {
            assert_eq!(keys.has_run(), key > 2);
            keys.push(words[key], slot, Hash::from_raw(0));
        }
        keys.note_reads([true, true, false, true, true].into_iter());
        // The first request is that of the first two words.
        assert_eq!(keys.first_slot(words[1]), Some(1));
        assert!(keys.goes_on(1, words[1]) && keys.only_reads(1, words[1]));
        assert!(!keys.goes_on(2, words[1]));
        keys.take(words[0]);
        assert!(keys.goes_on(1, words[1]));
        keys.take(words[2]);
        assert!(!keys.goes_on(1, words[3]) && keys.goes_on(2, words[3]));
        assert!(!keys.only_reads(2, words[3]));
        assert!(!keys.goes_on(2, words[9]), "none is behind");
    }

    #[test]
    fn a_row_is_gone_through_in_its_order() {
        let bytes = *b"aba";
        let [a, b, again] = [&bytes[..1], &bytes[1..2], &bytes[2..]];
        let known = |key, slot| HashedKey::new(key, slot, Hash::from_raw(0));
        let keys = [known(a, 1), known(b, 2), known(again, 1)];
        let row = Cell::new(&keys[..]);
        let slot_of = |key| next_of(&row, key).map(|known| known.slot());
        assert_eq!(slot_of(b), None, "it is not its turn");
        assert_eq!([slot_of(a), slot_of(a)], [Some(1), None]);
        assert_eq!([slot_of(b), slot_of(again)], [Some(2), Some(1)]);
        assert_eq!(slot_of(again), None);
    }
}
