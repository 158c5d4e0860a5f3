//! A chunk: neighbouring elements of an array in one block, which never changes.
//!
//! ```text
//!   u64      63..16 bytes that follow | 15..0 elements
//!   each     varint: missing indexes before it, 0 for the first | varint length | bytes
//! ```

use super::ArrayElement;
use crate::store::blocks::{PoolWriter, Reader};
use crate::store::btree::LeafEntry;
use crate::store::dash::Words;
use crate::store::encoding::varint;
use crate::store::error::StoreError;

const HEAD_BYTES: u64 = 8;
const COUNT_BITS: u32 = 16;

/// The most that elements weigh together in a chunk of more than one. Each write copies about so many bytes.
const WEIGHT_MAX: usize = 504;

/// A chunk, its head read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chunk<'a> {
    pub(super) at: u64,
    /// The index of the first element.
    pub(super) first: u64,
    pub(super) count: usize,
    body: &'a [u8],
}

impl<'a> Chunk<'a> {
    /// The chunk that an entry of the tree refers to.
    pub(super) fn read(reader: &Reader<'a>, entry: LeafEntry) -> Chunk<'a> {
        let head = reader.load(entry.b);
        Chunk {
            at: entry.b,
            first: entry.a,
            count: usize::from(head as u16),
            body: reader.bytes(entry.b + HEAD_BYTES, (head >> COUNT_BITS) as usize),
        }
    }

    /// The bytes in use of its block.
    pub(super) fn bytes(self) -> u64 {
        HEAD_BYTES + self.body.len() as u64
    }

    /// The elements, first to last.
    pub(super) fn elements(self) -> impl Iterator<Item = ArrayElement<'a>> + use<'a> {
        let (mut rest, mut next) = (self.body, self.first);
        std::iter::from_fn(move || {
            let index = next.wrapping_add(varint::take(&mut rest)?);
            next = index.wrapping_add(1);
            Some((index, varint::take_bytes(&mut rest)?))
        })
    }

    /// Whether `piece` is the very elements that were read from this chunk, so that it need not be written again.
    pub(super) fn is(self, piece: &[ArrayElement<'_>]) -> bool {
        let mut both = self.elements().zip(piece);
        piece.len() == self.count && both.all(|(a, b)| a.0 == b.0 && std::ptr::eq(a.1, b.1))
    }
}

/// Writes a chunk of these elements, of which there is one at least, to a fresh block.
pub(super) fn write(
    writer: &mut PoolWriter<'_, '_>,
    piece: &[ArrayElement<'_>],
) -> Result<u64, StoreError> {
    let mut front = Vec::with_capacity(WEIGHT_MAX);
    // The last value goes straight to the pool: if it is long, it is the only one.
    let (mut next, mut last): ArrayElement<'_> = (piece[0].0, &[]);
    for &(index, value) in piece {
        front.extend_from_slice(last);
        varint::push(&mut front, index - next);
        varint::push(&mut front, value.len() as u64);
        (next, last) = (index + 1, value);
    }
    let bytes = front.len() + last.len();
    let head = ((bytes as u64) << COUNT_BITS | piece.len() as u64).to_le_bytes();
    let at = writer.alloc(HEAD_BYTES as usize + bytes)?;
    writer.fill_pieces(at, [&head, &front, last]);
    Ok(at)
}

/// How elements that are too many for one chunk are shared out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fill {
    /// Each chunk gets as many as fit: for the end of an array, where nothing is likely to come in between.
    Full,
    /// All get about as much, so that each has room left.
    Even,
}

/// Cuts elements into the pieces that go into a chunk each.
pub(super) fn pieces<'s, 'e>(
    elements: &'s [ArrayElement<'e>],
    fill: Fill,
) -> impl Iterator<Item = &'s [ArrayElement<'e>]> {
    let enough = match fill {
        Fill::Full => WEIGHT_MAX,
        Fill::Even => {
            let total: usize = elements.iter().map(weight).sum();
            total.div_ceil(total.div_ceil(WEIGHT_MAX).max(1))
        }
    };
    let mut rest = elements;
    std::iter::from_fn(move || {
        let (first, others) = rest.split_first()?;
        let mut sum = weight(first);
        let fitting = others.iter().take_while(|element| {
            let has_room = sum < enough;
            sum += weight(element);
            has_room && sum <= WEIGHT_MAX
        });
        let piece;
        (piece, rest) = rest.split_at(1 + fitting.count());
        Some(piece)
    })
}

/// About the bytes that an element takes in a chunk.
fn weight(element: &ArrayElement<'_>) -> usize {
    element.1.len() + 3
}
