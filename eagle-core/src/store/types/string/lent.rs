//! Reading a string's bytes after its view has ended, without a copy.

use super::read::StringRead;
use crate::pmem::Offset;
use crate::store::entry::Text;
use crate::store::keyspace::Keyspace;
use crate::sync::Guard;

/// The place of a string's bytes in the pool. They stay unchanged for as long as the guard under which they were found.
#[derive(Clone, Copy, Debug)]
pub struct LentString {
    at: Offset,
    len: usize,
}

impl StringRead<'_, '_> {
    /// Returns the place of the string's bytes, if they lie in one piece and are not compressed. The string must be committed.
    pub fn lend(&self) -> Option<LentString> {
        let Text::Bytes(bytes) = self.text()? else {
            return None;
        };
        Some(LentString {
            at: self.reader.pool.offset_of(bytes)?,
            len: bytes.len(),
        })
    }
}

impl LentString {
    /// The bytes. `guard` must be the guard of the view that found the string.
    pub fn bytes<'g>(self, keyspace: &'g Keyspace, guard: &'g Guard) -> &'g [u8] {
        keyspace.pool().bytes(self.at, self.len, guard)
    }
}
