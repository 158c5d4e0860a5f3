//! Computes one checksum over all incremental append-only files. The pool stores it in [its note on these files](super::written).
//!
//! The [checksums inside the files](super::sum) only detect damaged bytes. This checksum also proves that the files lack no write of the
//! pool, so that they may be loaded in place of a damaged pool.
//!
//! ```text
//! bit 0       always 0, to distinguish this word from the hash of a manifest
//!     1       always 1
//!     2..34   CRC-32C of the last file
//!     34..64  the CRC-32C values of the earlier files, combined into 30 bits
//! ```

use super::manifest::{AofPlace, Manifest};
use std::fs::File;
use std::io::{self, Read};

/// The number of bytes that are read from a file at a time.
const PIECE_BYTES: u64 = 1 << 20;

const EARLIER_MASK: u32 = (1 << 30) - 1;

/// The checksum of a series of incremental files. The default value is the checksum of an empty series.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Checksum {
    earlier: u32,
    last: u32,
}

impl Checksum {
    /// Computes the checksum of the incremental files. Reads at most `last_bytes` of the last file.
    pub fn read(place: &AofPlace, manifest: &Manifest, last_bytes: u64) -> io::Result<Checksum> {
        let mut checksum = Checksum::default();
        for (number, part) in (1..).zip(&manifest.increments) {
            let is_last = number == manifest.increments.len();
            let file = File::open(place.path_of(&part.name))?;
            let bytes = if is_last { last_bytes } else { u64::MAX };
            checksum = checksum.with_next_file().with_read(file.take(bytes))?;
        }
        Ok(checksum)
    }

    /// The checksum after `bytes` were appended to the last file.
    pub(super) fn with(self, bytes: &[u8]) -> Checksum {
        let last = crc32c::crc32c_append(self.last, bytes);
        Checksum { last, ..self }
    }

    /// The checksum after all bytes of `input` were appended to the last file.
    pub(super) fn with_read(mut self, mut input: impl Read) -> io::Result<Checksum> {
        let mut piece = Vec::new();
        while input.by_ref().take(PIECE_BYTES).read_to_end(&mut piece)? > 0 {
            self = self.with(&piece);
            piece.clear();
            eagle_base::progress::step();
        }
        Ok(self)
    }

    /// The checksum after a new, empty file was added.
    pub(super) fn with_next_file(self) -> Checksum {
        let earlier = crc32c::crc32c_append(self.earlier, &self.last.to_le_bytes());
        let is_first = self == Checksum::default();
        Checksum {
            earlier: if is_first { 0 } else { earlier & EARLIER_MASK },
            last: 0,
        }
    }

    pub fn to_word(self) -> u64 {
        u64::from(self.earlier) << 34 | u64::from(self.last) << 2 | 2
    }

    pub(super) fn from_word(word: u64) -> Option<Checksum> {
        (word & 3 == 2).then_some(Checksum {
            earlier: (word >> 34) as u32,
            last: (word >> 2) as u32,
        })
    }
}
