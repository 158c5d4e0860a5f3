//! Long compressed strings: checked in place, and decompressed piece by piece.
//!
//! Short strings are simply decompressed. For a string of 100 MB, that would need another 100 MB of memory, besides
//! the payload and the pool. Decompressing piece by piece needs only the last few kilobytes of output.

use super::DecodeError;
use super::lzf::{self, DISTANCE_MAX, Step};

/// Strings of at least this length are decompressed piece by piece.
pub(super) const LONG_BYTES_MIN: u64 = 1 << 20;

/// A compressed string that has been checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackedString<'a> {
    packed: &'a [u8],
    len: u64,
}

impl<'a> PackedString<'a> {
    /// Checks that `packed` decompresses to `len` bytes.
    pub(super) fn check(packed: &'a [u8], len: u64) -> Result<PackedString<'a>, DecodeError> {
        lzf::walk(packed, len, |_, _| {})?;
        let packed = if len == 0 { &[] } else { packed };
        Ok(PackedString { packed, len })
    }

    /// Length in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Starts to decompress it.
    pub fn unpack(&self) -> Unpacking<'a> {
        Unpacking {
            rest: self.packed,
            recent: Vec::new(),
            next: 0,
        }
    }
}

/// A string being decompressed.
#[derive(Clone, Debug)]
pub struct Unpacking<'a> {
    rest: &'a [u8],
    /// The last bytes of output, at least as many as back references can reach.
    recent: Vec<u8>,
    /// The first of them that has not been returned yet.
    next: usize,
}

impl Unpacking<'_> {
    /// The most bytes to keep, apart from one step's output.
    const RECENT_MAX: usize = 8 * DISTANCE_MAX;

    /// Appends the next `len` bytes, or all that are left.
    pub fn append(&mut self, len: usize, out: &mut Vec<u8>) {
        let mut missing = len;
        while missing > 0 {
            let ready = &self.recent[self.next..];
            let part = ready.len().min(missing);
            out.extend_from_slice(&ready[..part]);
            self.next += part;
            missing -= part;
            if missing > 0 && !self.make() {
                return;
            }
        }
    }

    /// Decompresses some more bytes, once all earlier ones have been returned. False at the end.
    fn make(&mut self) -> bool {
        if self.recent.len() >= Self::RECENT_MAX {
            self.recent.drain(..self.recent.len() - DISTANCE_MAX);
            self.next = DISTANCE_MAX;
        }
        // The input has been checked, so no step fails.
        let Ok(Some(step)) = Step::split_off(&mut self.rest) else {
            return false;
        };
        step.append_to(&mut self.recent);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn unpacking_gives_what_decompressing_gives(
            words in proptest::collection::vec(prop_oneof![
                proptest::collection::vec(any::<u8>(), 0..40),
                (any::<u8>(), 1..20_000usize).prop_map(|(byte, len)| vec![byte; len]),
                Just(b"a fixed phrase that returns".to_vec()),
            ], 0..30),
            pieces in proptest::collection::vec(1..30_000usize, 1..8),
        ) {
            let plain = words.concat();
            let mut packed = Vec::new();
            lzf::compress(&mut packed, &plain[..], usize::MAX).unwrap();
            let string = PackedString::check(&packed, plain.len() as u64).unwrap();
            let (mut unpacking, mut out) = (string.unpack(), Vec::new());
            for piece in pieces.iter().cycle() {
                let before = out.len();
                unpacking.append(*piece, &mut out);
                prop_assert!(unpacking.recent.len() <= Unpacking::RECENT_MAX + 264);
                if out.len() - before < *piece {
                    break;
                }
            }
            prop_assert_eq!(out, plain);
        }

        #[test]
        fn what_passes_is_what_can_be_decompressed(bytes in proptest::collection::vec(any::<u8>(), 0..200), len in 0..5000u64) {
            let checked = PackedString::check(&bytes, len).map(|_| ());
            prop_assert_eq!(checked, lzf::decompress(&bytes, len).map(|_| ()));
        }
    }
}
