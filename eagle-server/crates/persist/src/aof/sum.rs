//! Checksums in the incremental files, as `#` lines before the data that one write appends:
//!
//! ```text
//! #SUM:<bytes that follow>:<their hash>:<bytes of the file that were on disk by then>
//! ```
//!
//! After a power cut, sectors inside the last part of a file may be missing and read as zeros. Inside a long value,
//! only a checksum can show that. A write shorter than a sector needs none: there the zeros stand where a request
//! should begin.
//!
//! The last number distinguishes a power cut from other damage: a power cut cannot lose bytes that were already synced.

use xxhash_rust::xxh3::xxh3_64;

/// The smallest unit a disk writes.
pub const SECTOR_BYTES: u64 = 512;

/// Longer writes get no checksum, and a checksum line for more bytes is ignored.
pub const SUMMED_BYTES_MAX: u64 = 64 << 20;

pub const MARK: &[u8] = b"#SUM:";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sum {
    pub bytes: u64,
    hash: u64,
    pub synced: u64,
}

impl Sum {
    /// The checksum of `bytes`, if they need one. `synced` bytes of the file are on disk.
    pub fn of(bytes: &[u8], synced: u64) -> Option<Sum> {
        let is_needed = (SECTOR_BYTES..=SUMMED_BYTES_MAX).contains(&(bytes.len() as u64));
        is_needed.then(|| Sum {
            bytes: bytes.len() as u64,
            hash: xxh3_64(bytes),
            synced,
        })
    }

    pub fn is_of(&self, bytes: &[u8]) -> bool {
        xxh3_64(bytes) == self.hash
    }

    /// Parses a line (with its end) if it is a checksum line.
    pub fn parse(line: &[u8]) -> Option<Sum> {
        let text = line.strip_prefix(MARK)?.strip_suffix(b"\r\n")?;
        let mut words = std::str::from_utf8(text).ok()?.split(':');
        let sum = Sum {
            bytes: words.next()?.parse().ok()?,
            hash: u64::from_str_radix(words.next()?, 16).ok()?,
            synced: words.next()?.parse().ok()?,
        };
        (words.next().is_none() && sum.bytes <= SUMMED_BYTES_MAX).then_some(sum)
    }

    pub fn to_line(self) -> String {
        let Sum {
            bytes,
            hash,
            synced,
        } = self;
        format!("#SUM:{bytes}:{hash:016x}:{synced}\r\n")
    }
}
