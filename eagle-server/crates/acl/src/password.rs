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
        let mut hash = Zeroizing::new([0; 32]);
        hex::decode_to_slice(text, &mut *hash).ok()?;
        (!text.iter().any(u8::is_ascii_uppercase)).then_some(PasswordHash(hash))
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
        f.write_str(&Zeroizing::new(hex::encode(self.0.as_slice())))
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(..)")
    }
}
