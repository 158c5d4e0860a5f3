//! The trial type: a sequence of records that grows at its end. It exists only in tests, as the pattern of an extended
//! type and as the proof that one needs nothing outside its folder.
//!
//! A single short record is packed. Otherwise the header's first word is the root of a tree with an entry for each
//! record: `a` is its length, `b` its block. Readers hold the slot's lock.

#[cfg(test)]
pub(super) mod laws;
mod view;

use super::extended::{Body, alloc_header};
use super::{TREE_ENTRY_BYTES, Type};
use crate::store::blocks::{PoolWriter, Reader};
use crate::store::btree::{Build, LeafEntry, Order, Tree, verify};
use crate::store::checker::{Checker, TreeWalk};
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::ValueType;
use crate::store::error::StoreError;
use crate::store::mover::referred_step;
use crate::store::trash::HEADER_BYTES;

impl ValueType {
    /// The trial type.
    pub const TRIAL: ValueType = ValueType::extended(63);
}

pub(super) const TYPE: Type = Type {
    id: ValueType::TRIAL,
    name: "trialtype",
    len: |reader, blob| match Body::of(reader, blob) {
        Body::Packed(_) => 1,
        Body::Apart(header) => tree(header).weight(reader),
    },
    bytes: |reader, blob, _| {
        let all = records(*reader, Body::of(reader, blob), 0);
        let blocks = all.map(|record| record.len() as u64 + TREE_ENTRY_BYTES);
        HEADER_BYTES as u64 + blocks.sum::<u64>()
    },
    copy: |change, blob| {
        let reader = change.writer.reader();
        build(
            &mut change.writer,
            records(reader, Body::of(&reader, blob), 0),
        )
    },
    check: |checker, blob| {
        if let Body::Apart(header) = Body::of(&checker.reader, blob) {
            check(checker, header, true);
        }
    },
    discard: |writer, node, freed| {
        tree(node.at).dismantle(writer, &mut |writer, entry| {
            *freed += 1;
            writer.free(entry.b)
        })
    },
    check_trashed: |checker, header| check(checker, header, false),
    parts: 1,
    defragment: |view, mover, step| {
        referred_step(view, mover, tree(step.header), step.part.position)
    },
    #[cfg(test)]
    laws: laws::SUBJECT,
};

/// The order of the records: by position.
struct Records;

impl Order for Records {
    const KEYED: bool = false;

    fn weight(_: u64) -> u64 {
        1
    }
}

fn tree(header: u64) -> Tree<Records> {
    Tree::new(header)
}

/// The records from position `from` on.
fn records<'a>(reader: Reader<'a>, body: Body<'a>, from: u64) -> impl Iterator<Item = &'a [u8]> {
    let (packed, mut cursor) = match body {
        Body::Packed(record) => ((from == 0).then_some(record), None),
        Body::Apart(header) => (None, Some(tree(header).seek_weight(&reader, from).0)),
    };
    let entries = std::iter::from_fn(move || cursor.as_mut()?.take(&reader));
    packed
        .into_iter()
        .chain(entries.map(move |entry| reader.bytes(entry.b, entry.a as usize)))
}

/// Writes a record to a fresh block; returns its entry for the tree.
fn write(writer: &mut PoolWriter<'_, '_>, record: &[u8]) -> Result<LeafEntry, StoreError> {
    let (a, b) = (record.len() as u64, writer.alloc(record.len().max(1))?);
    writer.fill(b, record);
    Ok(LeafEntry { a, b })
}

/// Writes a value to fresh blocks; returns its header.
fn build<'r>(
    writer: &mut PoolWriter<'_, '_>,
    records: impl Iterator<Item = &'r [u8]>,
) -> Result<u64, StoreError> {
    let mut tree = Build::<Records>::default();
    for record in records {
        let entry = write(writer, record)?;
        tree.push(writer, entry)?;
    }
    let root = tree.finish(writer)?;
    alloc_header(writer, ValueType::TRIAL, [root, 0], &[])
}

fn check(checker: &mut Checker<'_>, header: u64, is_whole: bool) -> bool {
    if !checker.reach(header, HEADER_BYTES as u64) {
        return false;
    }
    let (reader, entries) = (checker.reader, Vec::new());
    let mut walk = TreeWalk { checker, entries };
    verify::tree::<Records, _>(&reader, reader.load(header), is_whole, &mut walk);
    for entry in walk.entries {
        checker.reach(entry.b, entry.a);
    }
    true
}
