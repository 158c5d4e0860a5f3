//! Vector sets: named elements with the numbers `0..len`, each with a vector, attributes, and links to other numbers. The store does
//! not look into vectors or attributes, and does not choose links.
//!
//! ```text
//!   header ── directory ── pages ── elements      by number
//!          ── tree                                by name: `a` is the name's first bytes, `b` the number
//! ```
//!
//! The way by number may be followed without a lock, even while a writer is at work: offsets and links are atomic words, the other
//! bytes of an element never change, neither the directory nor a page ever shrinks, and no block is used again while a reader has its
//! pin. [`View::confirm_vectors`](crate::store::View::confirm_vectors) tells whether the elements that such a reader found are committed.

mod edit;
#[cfg(test)]
pub(super) mod laws;
mod read;
mod upkeep;

pub use edit::{NewElement, VectorStep};
pub use read::{Confirmation, ElementRef, VectorSetRef};

use super::Type;
use crate::store::btree::{Order, Tree};
use crate::store::dash::Words;
use crate::store::entry::ValueType;

// The words of the header. The first is the root of the tree.
const LEN_AT: u64 = 8;
const DIRECTORY_AT: u64 = 32;
/// The numbers for which the directory and the first page have room: a power of two.
const CAPACITY_AT: u64 = 40;
const ENTRY_AT: u64 = 48;
const ATTRIBUTED_AT: u64 = 56;
const BYTES_AT: u64 = 64;
const SHAPE_AT: u64 = 72;
const SETTINGS_AT: u64 = 80;
const MATRIX_AT: u64 = 88;
/// In the trash: how many pages and further blocks have been freed.
const DISCARDED_AT: u64 = 96;
const HEADER_BYTES: u64 = 104;

/// The numbers of a full page. Tests need several pages in small values.
const PAGE_LEN: u64 = if cfg!(test) { 8 } else { 512 };
const CAPACITY_MIN: u64 = 4;
/// The bits of the length of a name, and of attributes, in an element's first word.
const TEXT_BITS: u32 = 28;
const NO_LINK: u32 = u32::MAX;

impl ValueType {
    /// Vector sets.
    pub const VECTOR_SET: ValueType = ValueType::extended(9);
}

pub(super) const TYPE: Type = Type {
    id: ValueType::VECTOR_SET,
    name: "vectorset",
    len: |reader, blob| reader.load(blob.value_word(reader) + LEN_AT),
    bytes: upkeep::bytes,
    copy: upkeep::copy,
    check: |checker, blob| _ = upkeep::check(checker, blob.value_word(&checker.reader), true),
    discard: upkeep::discard,
    check_trashed: |checker, header| upkeep::check(checker, header, false),
    parts: 2,
    defragment: upkeep::defragment,
    #[cfg(test)]
    laws: laws::SUBJECT,
};

/// The properties that a vector set gets with its first element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VectorShape {
    pub vector_bytes: u32,
    /// An element has room for `2 * m` links on level 0, and for `m` on each further level.
    pub m: u32,
    /// A word for the caller.
    pub settings: u64,
}

impl VectorShape {
    /// The words of an element's links on a level.
    #[inline]
    fn row_words(self, level: usize) -> usize {
        (if level == 0 {
            self.m
        } else {
            self.m.div_ceil(2)
        }) as usize
    }

    /// The offset of a level's links in an element. The name follows the highest level.
    #[inline]
    fn row_at(self, level: usize) -> u64 {
        let below = level
            .checked_sub(1)
            .map_or(0, |upper| self.row_words(0) + upper * self.row_words(1));
        8 + u64::from(self.vector_bytes).next_multiple_of(8) + 8 * below as u64
    }
}

struct ByName;

impl Order for ByName {
    const KEYED: bool = true;
    const UNIT: bool = true;

    fn weight(_: u64) -> u64 {
        1
    }
}

fn tree(header: u64) -> Tree<ByName> {
    Tree::new(header)
}

/// The first bytes of a name, as a number that sorts alike.
pub(super) fn prefix(name: &[u8]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| name.get(at).copied().unwrap_or(0)))
}
