//! The checksum of RDB files and DUMP payloads: CRC-64 with the Jones polynomial.

use crc_fast::CrcAlgorithm::Crc64Redis;
use crc_fast::Digest;

/// The checksum of `bytes`.
pub fn checksum(bytes: &[u8]) -> u64 {
    crc_fast::checksum(Crc64Redis, bytes)
}

/// A checksum computed piece by piece, for a file that is not in memory.
pub struct Running(Box<Digest>);

impl Default for Running {
    fn default() -> Running {
        Running(Box::new(Digest::new(Crc64Redis)))
    }
}

impl Running {
    /// Adds bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The checksum of all that was added.
    pub fn end(self) -> u64 {
        self.0.finalize()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_published_check_value_comes_out() {
        assert_eq!(checksum(b"123456789"), 0xe9c6_d914_c4b8_d9ca);
        assert_eq!(checksum(b""), 0);
        let mut running = Running::default();
        running.add(b"1234");
        running.add(b"56789");
        assert_eq!(running.end(), checksum(b"123456789"));
    }
}
