//! Passwords, stored and compared only as SHA-256 hashes.

use sha2::{Digest, Sha256};
use std::fmt;
use std::hash::{Hash, Hasher};
use subtle::ConstantTimeEq;
use zeroize::{Zeroize, Zeroizing};

/// The hash of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(Zeroizing<[u8; 32]>);

/// For lookups that are not constant-time, by clients that may see all hashes anyway. A login is checked by
/// [comparison](PasswordHash::is) instead.
impl Hash for PasswordHash {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.as_slice().hash(state);
    }
}

impl PasswordHash {
    /// The hash of a password in clear text.
    pub fn of(password: &[u8]) -> PasswordHash {
        let hash = PasswordHash(Zeroizing::new(digest(password)));
        wipe_stack();
        hash
    }

    /// Reads 64 lower-case hex digits.
    pub fn parse(text: &[u8]) -> Option<PasswordHash> {
        let digit = |byte: u8| match byte {
            b'0'..=b'9' => Some(byte - b'0'),
            b'a'..=b'f' => Some(byte - b'a' + 10),
            _ => None,
        };
        let (pairs, []) = text.as_chunks::<2>() else {
            return None;
        };
        let mut hash = Zeroizing::new([0; 32]);
        if pairs.len() != hash.len() {
            return None;
        }
        for (byte, [high, low]) in hash.iter_mut().zip(pairs) {
            *byte = digit(*high)? << 4 | digit(*low)?;
        }
        Some(PasswordHash(hash))
    }

    /// Compares in constant time, so the duration does not tell where they differ.
    pub fn is(&self, other: &PasswordHash) -> bool {
        self.0.ct_eq(&*other.0).into()
    }
}

/// Leaves data on the stack, including the end of the password. Call `wipe_stack` afterwards.
#[inline(never)]
fn digest(password: &[u8]) -> [u8; 32] {
    Sha256::digest(password).into()
}

/// Wipes the part of the stack that the caller's last call has used. Wiping the hasher is not enough, because the
/// compiler may have moved it and left copies.
#[inline(never)]
fn wipe_stack() {
    /// More than the hash function uses in any build.
    const WORDS: usize = 1024;
    [0u64; WORDS].zeroize();
}

/// 64 hex digits.
impl fmt::Display for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(..)")
    }
}
