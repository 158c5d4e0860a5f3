//! Checksums inside the append-only files. Each write to a file begins with a `#` line that has the checksum of the requests in that write:
//!
//! ```text
//! #SUM:<bytes that follow>:<their hash>:<bytes of the file that were on disk by then>
//! ```
//!
//! The checksums detect changed bytes, and sectors that a power cut has left as zeros. Releases up to 0.4.0 wrote no checksum for a write
//! of less than a sector or more than 64 MiB.
//!
//! The last number distinguishes a power cut from other damage: a power cut cannot lose bytes that were already synced.

use super::form::{Scan, Scanner};
use std::io::{self, Write};
use xxhash_rust::xxh3::xxh3_64;

/// The smallest unit a disk writes.
pub const SECTOR_BYTES: u64 = 512;

/// A base file gets one checksum line for about this many bytes.
const PIECE_BYTES: usize = 256 << 10;

pub const MARK: &[u8] = b"#SUM:";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sum {
    pub bytes: u64,
    hash: u64,
    pub synced: u64,
}

impl Sum {
    /// Computes the checksum of `bytes`, or returns `None` if `bytes` is empty. `synced` is the number of bytes of the file that are
    /// already synced to disk.
    pub fn of(bytes: &[u8], synced: u64) -> Option<Sum> {
        (!bytes.is_empty()).then(|| Sum {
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
        (words.next().is_none() && sum.bytes > 0).then_some(sum)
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

/// The length of the complete, well-formed requests at the start of `text`.
pub(super) fn complete_len(text: &[u8]) -> usize {
    let (mut scanner, mut end) = (Scanner::default(), 0);
    while let Scan::Whole(len) = scanner.scan(&text[end..])
        && scanner.broken().is_none()
    {
        end += len;
    }
    end
}

/// A writer that inserts checksum lines between the requests of a base file.
pub(crate) struct Summing<W> {
    out: W,
    waiting: Vec<u8>,
    /// When `waiting` reaches this length, the complete requests in it are written out with a checksum line.
    due_bytes: usize,
}

impl<W: Write> Summing<W> {
    pub fn new(out: W) -> Summing<W> {
        Summing {
            out,
            waiting: Vec::new(),
            due_bytes: PIECE_BYTES,
        }
    }

    fn write_complete(&mut self) -> io::Result<()> {
        let stamp_len = match self.waiting.first() {
            Some(b'#') => memchr::memchr(b'\n', &self.waiting).map_or(0, |end| end + 1),
            _ => 0,
        };
        let (stamp, rest) = self.waiting.split_at(stamp_len);
        let requests = &rest[..complete_len(rest)];
        let line = Sum::of(requests, 0).map(Sum::to_line).unwrap_or_default();
        for part in [stamp, line.as_bytes(), requests] {
            self.out.write_all(part)?;
        }
        self.waiting.drain(..stamp_len + requests.len());
        self.due_bytes = self.waiting.len() + PIECE_BYTES;
        Ok(())
    }

    pub fn finish(mut self) -> io::Result<W> {
        self.write_complete()?;
        self.out.write_all(&self.waiting)?;
        Ok(self.out)
    }
}

impl<W: Write> Write for Summing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.waiting.extend_from_slice(bytes);
        if self.waiting.len() >= self.due_bytes {
            self.write_complete()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write_complete()?;
        self.out.flush()
    }
}
