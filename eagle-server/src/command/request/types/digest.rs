//! The hash of DEBUG DIGEST.
//!
//! The digest `d` has 20 bytes, all zero at first. Two steps change it, where S is SHA-1:
//!
//! ```text
//!   add(x)    d = d xor S(x)         the order of such steps does not matter
//!   mix(x)    d = S(d xor S(x))      the order matters
//! ```

use sha1::{Digest as _, Sha1};
use std::fmt;

const BYTES: usize = 20;

/// An unfinished digest.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(in crate::command) struct Digest([u8; BYTES]);

impl Digest {
    pub fn add(&mut self, bytes: &[u8]) {
        self.add_hash(Sha1::new_with_prefix(bytes));
    }

    /// Adds the finished digest of a part, such as a field with its value.
    pub fn add_part(&mut self, part: Digest) {
        self.add(&part.0);
    }

    fn add_hash(&mut self, hash: Sha1) {
        self.0
            .iter_mut()
            .zip(hash.finalize())
            .for_each(|(byte, other)| *byte ^= other);
    }

    pub fn mix(&mut self, bytes: &[u8]) {
        self.mix_hash(Sha1::new_with_prefix(bytes));
    }

    /// Like [`Digest::mix`], for bytes that were hashed in pieces.
    pub fn mix_hash(&mut self, hash: Sha1) {
        self.add_hash(hash);
        self.0 = Sha1::digest(self.0).into();
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adding_ignores_order_and_mixing_does_not() {
        let digest = |steps: &[(bool, &[u8])]| {
            let mut digest = Digest::default();
            for (mixed, bytes) in steps {
                if *mixed {
                    digest.mix(bytes);
                } else {
                    digest.add(bytes);
                }
            }
            digest
        };
        assert_eq!(
            digest(&[(false, b"a"), (false, b"b")]),
            digest(&[(false, b"b"), (false, b"a")])
        );
        assert_ne!(
            digest(&[(true, b"a"), (true, b"b")]),
            digest(&[(true, b"b"), (true, b"a")])
        );
        assert_eq!(Digest::default().to_string(), "0".repeat(40));
    }

    #[test]
    fn a_string_has_the_digest_redis_gives_it() {
        let of = |value: &[u8]| {
            let mut digest = Digest::default();
            digest.mix(&0u32.to_be_bytes());
            digest.mix(value);
            digest.to_string()
        };
        assert_eq!(of(b"b"), "b78559cd22bce6e6df712eb99ce7f3b08e8f8f1f");
        assert_eq!(of(b"123"), "89f7f51b707418f666d5b45e053bd5bbbf82ac2b");
    }
}
