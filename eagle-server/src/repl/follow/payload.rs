//! Receiving a snapshot from the primary. Either its length comes first, or it ends with a mark.
//!
//! After a snapshot of known length, the stream follows at once. After a mark, the primary sends nothing until this
//! node has confirmed it. So if the received bytes end with the mark, the snapshot is complete.

use super::wire::Wire;
pub use eagle_persist::transfer::Length;
use eagle_persist::transfer::MARK_BYTES;
use std::io::{self, Read};
use std::sync::atomic::Ordering::Relaxed;

/// A snapshot to be read to its end.
pub struct Payload<'w> {
    wire: &'w mut Wire,
    length: Length,
    /// Bytes read so far.
    passed: u64,
    /// The mark was found and removed.
    is_marked: bool,
}

impl<'w> Payload<'w> {
    /// Reads the length or the mark.
    pub fn begin(wire: &'w mut Wire) -> io::Result<Payload<'w>> {
        let line = wire.line()?;
        if line[0] == b'-' {
            return Err(io::Error::other(format!(
                "MASTER aborted replication with an error: {}",
                line[1..].escape_ascii()
            )));
        }
        let length = Length::parse(&line).ok_or_else(|| {
            io::Error::other(format!(
                "Bad protocol from MASTER, the first byte is not '$' (we received '{}')",
                line.escape_ascii()
            ))
        })?;
        let link = wire.link();
        let bytes = match length {
            Length::Counted(bytes) => bytes,
            Length::Marked(_) => 0,
        };
        link.snapshot_bytes.store(bytes, Relaxed);
        link.snapshot_bytes_read.store(0, Relaxed);
        Ok(Payload {
            wire,
            length,
            passed: 0,
            is_marked: false,
        })
    }

    pub fn length(&self) -> Length {
        self.length
    }

    /// Tells the primary that this node is still there.
    pub fn keep_alive(&mut self) -> io::Result<()> {
        self.wire.keep_alive()
    }

    /// How many buffered bytes certainly belong to the snapshot; `None` after its end.
    fn ready(&mut self) -> Option<usize> {
        let buffered = self.wire.bytes();
        match self.length {
            Length::Counted(bytes) if bytes == self.passed => None,
            Length::Counted(bytes) => {
                let left = bytes - self.passed;
                Some(left.min(buffered.len() as u64) as usize)
            }
            Length::Marked(_) if self.is_marked => None,
            Length::Marked(mark) => {
                let ready = buffered.len().saturating_sub(MARK_BYTES);
                if ready == 0 && buffered.ends_with(&mark) {
                    self.wire.pass(MARK_BYTES);
                    self.is_marked = true;
                    return None;
                }
                Some(ready)
            }
        }
    }
}

impl Read for Payload<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if into.is_empty() {
            return Ok(0);
        }
        loop {
            match self.ready() {
                None => return Ok(0),
                Some(0) => {
                    self.wire.keep_alive()?;
                    self.wire.read_more()?;
                }
                Some(ready) => {
                    let count = ready.min(into.len());
                    into[..count].copy_from_slice(&self.wire.bytes()[..count]);
                    self.wire.pass(count);
                    self.passed += count as u64;
                    let read = &self.wire.link().snapshot_bytes_read;
                    read.store(self.passed, Relaxed);
                    return Ok(count);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_length_are_read() {
        let mark = [b'f'; MARK_BYTES];
        let line = [&b"$EOF:"[..], &mark].concat();
        assert_eq!(Length::parse(&line), Some(Length::Marked(mark)));
        assert_eq!(Length::parse(b"$EOF:short"), None);
        assert_eq!(Length::parse(b"$123"), Some(Length::Counted(123)));
        assert_eq!(Length::parse(b"$-1"), None);
        assert_eq!(Length::parse(b"+OK"), None);
    }
}
