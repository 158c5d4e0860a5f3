//! JSON documents, as numbered *pieces* of bytes. The store does not look into a piece; piece 0 is the root.
//!
//! A document without further pieces is packed. Otherwise the header has the root word of a tree, and the bytes of all pieces.
//! In the tree, `a` is a piece's number and `b` its block: a 32-bit length, then the bytes. A block never changes.

#[cfg(test)]
pub(super) mod laws;
mod view;

pub use view::JsonRef;

use super::extended::{Body, alloc_header};
use super::{TREE_ENTRY_BYTES, Type};
use crate::store::blocks::{Blob, PoolWriter, Reader};
use crate::store::btree::{Build, Cursor, LeafEntry, Order, Tree, verify};
use crate::store::change::Change;
use crate::store::checker::{Checker, TreeWalk};
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::ValueType;
use crate::store::error::StoreError;
use crate::store::mover::referred_step;
use crate::store::trash::HEADER_BYTES;

pub(super) const BYTES_AT: u64 = 8;
pub(super) const LENGTH_BYTES: usize = 4;

impl ValueType {
    /// JSON documents.
    pub const JSON: ValueType = ValueType::extended(1);
}

pub(super) const TYPE: Type = Type {
    id: ValueType::JSON,
    name: "ReJSON-RL",
    len: |reader, blob| match Body::of(reader, blob) {
        Body::Packed(_) => 1,
        Body::Apart(header) => tree(header).weight(reader),
    },
    bytes: |reader, blob, _| {
        let header = blob.value_word(reader);
        let overhead = tree(header).weight(reader) * (TREE_ENTRY_BYTES + LENGTH_BYTES as u64);
        HEADER_BYTES as u64 + reader.load(header + BYTES_AT) + overhead
    },
    copy: |change, blob| copy(change, blob, ValueType::JSON),
    check: |checker, blob| {
        if let Body::Apart(header) = Body::of(&checker.reader, blob) {
            check(checker, header, true, are_pieces);
        }
    },
    discard: |writer, node, freed| {
        tree(node.at).dismantle(writer, &mut |writer, entry| {
            *freed += 1;
            writer.free(entry.b)
        })
    },
    check_trashed: |checker, header| check(checker, header, false, are_pieces),
    parts: 1,
    defragment: |view, mover, step| {
        referred_step(view, mover, tree(step.header), step.part.position)
    },
    #[cfg(test)]
    laws: laws::SUBJECT,
};

/// The order of the pieces.
pub(super) struct ByNumber;

impl Order for ByNumber {
    const KEYED: bool = true;
    const UNIT: bool = true;

    fn weight(_: u64) -> u64 {
        1
    }
}

pub(super) fn tree(header: u64) -> Tree<ByNumber> {
    Tree::new(header)
}

pub(super) fn length(reader: &Reader<'_>, at: u64) -> usize {
    let bytes = reader.bytes(at, LENGTH_BYTES).first_chunk();
    bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes) as usize)
}

pub(super) fn read<'a>(reader: &Reader<'a>, at: u64) -> &'a [u8] {
    reader.bytes(at + LENGTH_BYTES as u64, length(reader, at))
}

/// Writes a piece to a fresh block; returns its entry for the tree.
fn write(
    writer: &mut PoolWriter<'_, '_>,
    number: u64,
    piece: &[u8],
) -> Result<LeafEntry, StoreError> {
    let at = writer.alloc(LENGTH_BYTES + piece.len())?;
    writer.fill_pieces(at, [&(piece.len() as u32).to_le_bytes(), piece]);
    Ok(LeafEntry { a: number, b: at })
}

/// Replaces the `old` entry at the cursor by a piece; either may be missing. Keeps the sum of the pieces' `bytes`.
pub(super) fn exchange(
    writer: &mut PoolWriter<'_, '_>,
    header: u64,
    (cursor, old): (&Cursor<ByNumber>, Option<LeafEntry>),
    (number, piece): (u64, Option<&[u8]>),
    bytes: &mut u64,
) -> Result<(), StoreError> {
    *bytes += piece.map_or(0, |piece| piece.len() as u64);
    let new = piece.map(|piece| write(writer, number, piece));
    match (old, new.transpose()?) {
        (None, None) => {}
        (None, Some(new)) => tree(header).insert(writer, cursor, new)?,
        (Some(_), Some(new)) => tree(header).replace(writer, cursor, new)?,
        (Some(_), None) => _ = tree(header).remove(writer, cursor)?,
    }
    if let Some(old) = old {
        *bytes -= length(&writer.reader(), old.b) as u64;
        writer.free(old.b)?;
    }
    Ok(())
}

/// Writes pieces with ascending numbers to fresh blocks; returns their header.
fn build<'p>(
    writer: &mut PoolWriter<'_, '_>,
    id: ValueType,
    pieces: impl Iterator<Item = (u64, &'p [u8])>,
) -> Result<u64, StoreError> {
    let (mut tree, mut bytes) = (Build::<ByNumber>::default(), 0);
    for (number, piece) in pieces {
        let entry = write(writer, number, piece)?;
        tree.push(writer, entry)?;
        bytes += piece.len() as u64;
    }
    let root = tree.finish(writer)?;
    alloc_header(writer, id, [root, bytes], &[])
}

pub(super) fn copy(
    change: &mut Change<'_, '_>,
    blob: &Blob,
    id: ValueType,
) -> Result<u64, StoreError> {
    let reader = change.writer.reader();
    let mut cursor = tree(blob.value_word(&reader)).first(&reader);
    let entries = std::iter::from_fn(|| cursor.take(&reader));
    build(
        &mut change.writer,
        id,
        entries.map(|entry| (entry.a, read(&reader, entry.b))),
    )
}

fn are_pieces(_: &Reader<'_>, entries: &[LeafEntry]) -> bool {
    entries.first().is_some_and(|root| root.a == 0)
        && entries.is_sorted_by(|one, next| one.a < next.a)
}

/// `is_ordered` checks the entries of a whole tree.
pub(super) fn check(
    checker: &mut Checker<'_>,
    header: u64,
    is_whole: bool,
    is_ordered: fn(&Reader<'_>, &[LeafEntry]) -> bool,
) -> bool {
    if !checker.reach(header, HEADER_BYTES as u64) {
        return false;
    }
    let (reader, entries) = (checker.reader, Vec::new());
    let mut walk = TreeWalk { checker, entries };
    verify::tree::<ByNumber, _>(&reader, reader.load(header), is_whole, &mut walk);
    let (entries, mut bytes) = (walk.entries, 0);
    for entry in &entries {
        let len = length(&reader, entry.b);
        checker.reach(entry.b, (LENGTH_BYTES + len) as u64);
        bytes += len as u64;
    }
    if is_whole && (!is_ordered(&reader, &entries) || bytes != reader.load(header + BYTES_AT)) {
        checker.fault(format!(
            "value {header:#x} has pieces out of order or a wrong size"
        ));
    }
    true
}
