//! Reading from a byte slice that may contain wrong lengths.
//!
//! Invariant: a length is returned only if the slice really has that many bytes. So no caller allocates memory for
//! data that is not there. All other modules of the decoder read through this one.
//!
//! The slice may be the first part of a file ([`Cursor::partial`]). Then a value that goes on after the slice is not
//! an error: the caller tries again with a longer slice.

use super::DecodeError;

/// A position in a byte slice.
#[derive(Clone, Debug, PartialEq)]
pub struct Cursor<'a> {
    rest: &'a [u8],
    /// Bytes of the file after the slice, not read yet.
    behind: u64,
    /// How many more bytes may be decompressed.
    unpacked_max: u64,
}

impl<'a> Cursor<'a> {
    /// Starts at the first byte.
    pub fn new(bytes: &'a [u8]) -> Cursor<'a> {
        Cursor::partial(bytes, 0)
    }

    /// Like `new`, but the file has `behind` more bytes after the slice.
    pub fn partial(bytes: &'a [u8], behind: u64) -> Cursor<'a> {
        Cursor {
            rest: bytes,
            behind,
            unpacked_max: u64::MAX,
        }
    }

    /// From now on, reading fails with [`TOO_LARGE`] once compressed strings come to more than `bytes`.
    pub(super) fn limit_unpacked(&mut self, bytes: u64) {
        self.unpacked_max = bytes;
    }

    /// Counts a string that is about to be decompressed to `len` bytes.
    pub(super) fn count_unpacked(&mut self, len: u64) -> Result<(), DecodeError> {
        if self.unpacked_max != u64::MAX {
            self.unpacked_max = self.unpacked_max.checked_sub(len).ok_or(TOO_LARGE)?;
        }
        Ok(())
    }

    /// How many bytes are left.
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Whether every byte was read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// The next `len` bytes.
    pub fn take(&mut self, len: u64) -> Result<&'a [u8], DecodeError> {
        let at_hand = usize::try_from(len).ok();
        match at_hand.filter(|&len| len <= self.rest.len()) {
            Some(len) => {
                let (taken, rest) = self.rest.split_at(len);
                self.rest = rest;
                Ok(taken)
            }
            None => Err(self.short_of(len)),
        }
    }

    /// The error for `len` bytes that are not in the slice: they are not read yet, or do not exist.
    pub fn short_of(&self, len: u64) -> DecodeError {
        let there = (self.rest.len() as u64).saturating_add(self.behind);
        if len <= there {
            DecodeError::Incomplete
        } else {
            TRUNCATED
        }
    }

    /// The next `N` bytes, for integers of fixed width.
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        match self.rest.split_first_chunk() {
            Some((array, rest)) => {
                self.rest = rest;
                Ok(*array)
            }
            None => Err(self.short_of(N as u64)),
        }
    }

    /// The next byte.
    pub fn byte(&mut self) -> Result<u8, DecodeError> {
        self.array().map(|[byte]| byte)
    }
}

/// See [`Cursor::limit_unpacked`].
pub(super) const TOO_LARGE: DecodeError =
    DecodeError::Corrupt("the value is too large to be read at once");

const TRUNCATED: DecodeError = DecodeError::Corrupt("the value ends too early");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_beyond_the_end_is_handed_out() {
        let mut cursor = Cursor::new(b"abcd");
        assert_eq!(cursor.byte(), Ok(b'a'));
        assert_eq!(cursor.array(), Ok(*b"bc"));
        assert_eq!(cursor.take(2), Err(TRUNCATED));
        assert_eq!(cursor.take(u64::MAX), Err(TRUNCATED));
        assert_eq!(cursor.take(1), Ok(&b"d"[..]));
        assert!(cursor.is_empty());
        assert_eq!(cursor.byte(), Err(TRUNCATED));
    }

    #[test]
    fn what_follows_the_slice_is_not_missing() {
        let mut cursor = Cursor::partial(b"ab", 2);
        assert_eq!(cursor.take(4), Err(DecodeError::Incomplete));
        assert_eq!(cursor.array::<3>(), Err(DecodeError::Incomplete));
        assert_eq!(cursor.take(5), Err(TRUNCATED));
        assert_eq!(cursor.take(2), Ok(&b"ab"[..]));
        assert_eq!(cursor.byte(), Err(DecodeError::Incomplete));
    }
}
