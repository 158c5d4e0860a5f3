//! The postings of a term: its documents in packed blocks, with frequencies, fields and positions.

use super::coding::{gallop, u32_at};
use crate::schema::TextFields;
use bitpacking::{BitPacker, BitPacker4x};
use eagle_varint::{self as varint, take_trusted};

const BLOCK: usize = BitPacker4x::BLOCK_LEN;

/// The text fields from this number on share one bit in [`Posting::fields`]. Positions tell them apart.
pub const SHARED_FIELD: u8 = 31;

/// Stands for the document after the last.
pub const END: u32 = u32::MAX;

/// The occurrences of a term in a document.
#[derive(Clone, Copy)]
pub struct Posting<'a> {
    pub document: u32,
    pub frequency: u32,
    /// Never zero.
    pub fields: u32,
    pub positions: &'a [u8],
}

impl Posting<'_> {
    /// Encodes occurrences, each a field and a position, and returns the set of their fields.
    pub fn write_positions(out: &mut Vec<u8>, all: impl Iterator<Item = (u8, u32)>) -> u32 {
        let (mut fields, mut current, mut previous) = (0, None, 0);
        for (field, position) in all {
            if current.replace(field).unwrap_or(field.min(SHARED_FIELD)) != field {
                out.extend([0, field]);
            }
            fields |= 1 << field.min(SHARED_FIELD);
            varint::push(out, u64::from((position - previous).saturating_add(1)));
            previous = position;
        }
        fields
    }

    /// Visits the positions in the wanted fields, in rising order.
    #[inline]
    pub fn read_positions(&self, wanted: TextFields, mut visit: impl FnMut(u32)) {
        let (mut bytes, mut position) = (self.positions, 0u32);
        let mut is_wanted = wanted >> self.fields.trailing_zeros() & 1 != 0;
        while !bytes.is_empty() {
            match take_trusted(&mut bytes) as u32 {
                0 => is_wanted = wanted.wrapping_shr(take_trusted(&mut bytes) as u32) & 1 != 0,
                step => {
                    position = position.wrapping_add(step - 1);
                    if is_wanted {
                        visit(position);
                    }
                }
            }
        }
    }
}

/// Encodes the postings of one term after another.
#[derive(Default)]
pub struct Encoder {
    pub count: u32,
    /// The last document of the last packed block.
    previous: u32,
    skips: Vec<u8>,
    blocks: Vec<u8>,
    /// The postings of the open block: document, frequency less one, fields less one, and bytes of positions.
    open: Vec<[u32; 4]>,
    positions: Vec<u8>,
}

impl Encoder {
    #[inline]
    pub fn push(&mut self, posting: Posting) {
        let bytes = posting.positions.len() as u32;
        self.open.push([
            posting.document,
            posting.frequency - 1,
            posting.fields - 1,
            bytes,
        ]);
        self.positions.extend_from_slice(posting.positions);
        self.count += 1;
        if self.open.len() == BLOCK {
            self.pack();
        }
    }

    fn pack(&mut self) {
        let (packer, mut packed) = (BitPacker4x::new(), [0; 4 * BLOCK]);
        for stream in 0..4 {
            let values: [u32; BLOCK] = std::array::from_fn(|at| self.open[at][stream]);
            let length = if stream == 0 {
                let bits = packer.num_bits_sorted(self.previous, &values);
                packer.compress_sorted(self.previous, &values, &mut packed, bits)
            } else {
                packer.compress(&values, &mut packed, packer.num_bits(&values))
            };
            self.blocks.push((length * 8 / BLOCK) as u8);
            self.blocks.extend_from_slice(&packed[..length]);
        }
        self.blocks.append(&mut self.positions);
        self.previous = self.open[BLOCK - 1][0];
        self.open.clear();
        self.skips.extend(self.previous.to_le_bytes());
        self.skips.extend((self.blocks.len() as u32).to_le_bytes());
    }

    pub fn finish(&mut self, out: &mut Vec<u8>) {
        varint::push(out, u64::from(std::mem::take(&mut self.count)));
        out.append(&mut self.skips);
        out.append(&mut self.blocks);
        let mut previous = std::mem::take(&mut self.previous);
        for [document, ..] in &self.open {
            varint::push(out, u64::from(document - previous));
            previous = *document;
        }
        for [_, frequency, fields, bytes] in self.open.drain(..) {
            let head = bytes << 2 | u32::from(fields != 0) << 1 | u32::from(frequency != 0);
            varint::push(out, u64::from(head));
            for value in [frequency, fields].into_iter().filter(|value| *value != 0) {
                varint::push(out, u64::from(value));
            }
        }
        out.append(&mut self.positions);
    }
}

/// Reads postings forward, one block at a time.
#[derive(Clone, Default)]
pub struct Cursor<'a> {
    pub count: u32,
    skips: &'a [u8],
    blocks: &'a [u8],
    next_block: u32,
    /// The documents of the current block.
    pub documents: Vec<u32>,
    /// The first of `documents` that has not been passed.
    pub at: usize,
    /// The bytes of the current block that are not decoded.
    rest: &'a [u8],
    /// The block's frequencies less one, then its fields less one, then the ends of its positions.
    details: Vec<u32>,
    has_details: bool,
}

impl<'a> Cursor<'a> {
    pub fn new(bytes: &'a [u8]) -> Cursor<'a> {
        let mut cursor = Cursor::default();
        cursor.reset(bytes);
        cursor
    }

    /// Turns to other postings, and keeps the buffers.
    pub fn reset(&mut self, mut bytes: &'a [u8]) {
        self.count = take_trusted(&mut bytes) as u32;
        (self.skips, self.blocks) = bytes.split_at(self.count as usize / BLOCK * 8);
        (self.next_block, self.at) = (0, 0);
        self.documents.clear();
    }

    /// The most bytes that the buffers take.
    pub fn buffer_bytes(&self) -> usize {
        16 * BLOCK.min(self.count as usize)
    }

    /// Goes to the first document that is not below `target`, and returns it or [`END`].
    #[inline]
    pub fn seek(&mut self, target: u32) -> u32 {
        match self.documents.get(self.at) {
            Some(&document) if document >= target => document,
            _ => self.skip(target),
        }
    }

    fn skip(&mut self, target: u32) -> u32 {
        while self.documents[self.at..]
            .last()
            .is_none_or(|last| *last < target)
        {
            let packed = self.count / BLOCK as u32;
            if self.next_block > packed {
                self.at = self.documents.len();
                return END;
            }
            self.load(gallop(self.next_block..packed, |block| {
                u32_at(self.skips, block as usize * 8) < target
            }));
        }
        self.at += self.documents[self.at..].partition_point(|document| *document < target);
        self.documents[self.at]
    }

    fn load(&mut self, block: u32) {
        let (mut previous, start) = match block as usize * 8 {
            0 => (0, 0),
            at => (u32_at(self.skips, at - 8), u32_at(self.skips, at - 4)),
        };
        let mut bytes = &self.blocks[start as usize..];
        self.documents
            .resize(BLOCK.min(self.count as usize - block as usize * BLOCK), 0);
        if self.documents.len() == BLOCK {
            let length = BitPacker4x::new().decompress_sorted(
                previous,
                &bytes[1..],
                &mut self.documents,
                bytes[0],
            );
            bytes = &bytes[1 + length..];
        } else {
            for document in &mut self.documents {
                previous += take_trusted(&mut bytes) as u32;
                *document = previous;
            }
        }
        (self.rest, self.next_block, self.at, self.has_details) = (bytes, block + 1, 0, false);
    }

    /// The current block with the details of its postings. Without `with_positions`, which must be the same in all calls, the
    /// postings have no positions.
    #[inline]
    pub fn block(&mut self, with_positions: bool) -> Block<'_, 'a> {
        if !self.has_details {
            self.load_details(with_positions);
        }
        let (frequencies, rest) = self.details.split_at(self.documents.len());
        let (fields, ends) = rest.split_at(self.documents.len());
        let positions = with_positions.then_some(self.rest);
        Block {
            documents: &self.documents,
            frequencies,
            fields,
            ends,
            positions,
        }
    }

    fn load_details(&mut self, with_positions: bool) {
        let (count, mut bytes) = (self.documents.len(), self.rest);
        self.details.resize(3 * count, 0);
        if count == BLOCK {
            let packer = BitPacker4x::new();
            let (plain, ends) = self.details.split_at_mut(2 * BLOCK);
            for stream in plain.chunks_mut(BLOCK) {
                bytes = &bytes[1 + packer.decompress(&bytes[1..], stream, bytes[0])..];
            }
            if with_positions {
                // The lengths are the differences of the ends.
                bytes = &bytes[1 + packer.decompress_sorted(0, &bytes[1..], ends, bytes[0])..];
            }
        } else {
            let mut end = 0;
            for at in 0..count {
                let head = take_trusted(&mut bytes) as u32;
                let mut optional = |flag: u32| match head & flag {
                    0 => 0,
                    _ => take_trusted(&mut bytes) as u32,
                };
                end += head >> 2;
                self.details[at] = optional(1);
                self.details[count + at] = optional(2);
                self.details[2 * count + at] = end;
            }
        }
        (self.rest, self.has_details) = (bytes, true);
    }
}

/// A decoded block.
pub struct Block<'c, 'a> {
    pub documents: &'c [u32],
    frequencies: &'c [u32],
    fields: &'c [u32],
    ends: &'c [u32],
    positions: Option<&'a [u8]>,
}

impl<'a> Block<'_, 'a> {
    #[inline(always)]
    pub fn frequency(&self, at: usize) -> u32 {
        self.frequencies[at] + 1
    }

    #[inline(always)]
    pub fn posting(&self, at: usize) -> Posting<'a> {
        Posting {
            document: self.documents[at],
            frequency: self.frequency(at),
            fields: self.fields[at] + 1,
            positions: self.positions.map_or(&[], |bytes| {
                let start = if at == 0 { 0 } else { self.ends[at - 1] };
                &bytes[start as usize..self.ends[at] as usize]
            }),
        }
    }
}
