//! Arrays: values at indexes from 0 to 2^64-2, of which any may be missing.
//!
//! ```text
//!   entry blob   byte offset of the header
//!   header 40 B  root word of the tree | elements | trash link | 4 | next index to insert at
//!   the tree     a: index of a chunk's first element, b: byte offset of the chunk
//! ```
//!
//! Only elements that exist take room or time. Neighbours share a chunk, which never changes: a write replaces
//! it. The tree and the header are changed by logged stores, so readers hold the slot's lock.
//!
//! Invariants: an array has an element at least, and so has each chunk; indexes ascend through all chunks.

mod check;
mod chunk;
mod edit;
pub(super) mod entry;
#[cfg(test)]
pub(super) mod laws;
mod read;
mod view;

use crate::store::blocks::{Blob, PoolWriter, Reader};
use crate::store::btree::{Cursor, Order, Tree};
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::TypeCode;
use crate::store::error::StoreError;
pub use read::ArrayRef;
pub use view::Deleted;

/// An index and the value there.
pub type ArrayElement<'a> = (u64, &'a [u8]);

const COUNT_AT: u64 = 8;
const NEXT_AT: u64 = 32;
const HEADER_BYTES: u64 = 40;

/// The order of chunks in the tree: by the index of their first elements.
pub(in crate::store) struct ByIndex;

impl Order for ByIndex {
    const KEYED: bool = true;
    const UNIT: bool = true;

    fn weight(_: u64) -> u64 {
        1
    }
}

/// An array, known by its header.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Sparse {
    pub(in crate::store) header: u64,
}

impl Sparse {
    /// The array in an entry's blob.
    fn of(reader: &Reader<'_>, blob: &Blob) -> Result<Sparse, StoreError> {
        match blob.code() {
            TypeCode::Array => Ok(Sparse {
                header: blob.value_word(reader),
            }),
            _ => Err(StoreError::WrongType),
        }
    }

    /// The tree of chunks.
    pub(in crate::store) fn tree(self) -> Tree<ByIndex> {
        Tree::new(self.header)
    }

    /// A cursor at the chunk where `index` belongs: the last one that does not begin behind it, or else the first.
    fn chunk_for<W: Words>(self, words: &W, index: u64) -> Cursor<ByIndex> {
        let mut cursor = self.tree().seek(words, |entry| entry.a <= index);
        cursor.prev(words);
        cursor
    }

    /// Frees some chunks of an array in the trash; whether none is left.
    pub(in crate::store) fn discard(
        self,
        writer: &mut PoolWriter<'_, '_>,
        freed: &mut usize,
    ) -> Result<bool, StoreError> {
        self.tree()
            .dismantle(writer, &mut |writer: &mut PoolWriter<'_, '_>, entry| {
                *freed += 1;
                writer.free(entry.b)
            })
    }
}
