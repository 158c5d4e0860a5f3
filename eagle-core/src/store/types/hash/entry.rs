//! The entry of hashes in the table of types.

use super::edit::HashForm;
use super::timed_table::TimedTable;
use crate::store::blocks::{Blob, Reader};
use crate::store::change::Change;
use crate::store::checker::Checker;
use crate::store::dash::layout::Record;
use crate::store::entry::{Encoding, Kind, TypeCode, ValueType};
use crate::store::error::StoreError;
use crate::store::field_index::move_due;
use crate::store::member_table::MemberTable;
use crate::store::mover::{Mover, Step, tree_step};
use crate::store::types::{TREE_ENTRY_BYTES, Type};
use crate::store::view::View;

impl ValueType {
    /// Hashes.
    pub const HASH: ValueType = ValueType::of_code(TypeCode::Hash);
}

pub(in crate::store) const TYPE: Type = Type {
    id: ValueType::HASH,
    name: Kind::Hash.name(),
    len: |reader, blob| {
        HashForm::read(reader, blob)
            .expect("the blob holds a hash")
            .len(reader)
    },
    bytes,
    copy,
    check,
    discard: MemberTable::discard,
    check_trashed: |checker, header| checker.trashed_collection(header),
    parts: 2,
    defragment,
    #[cfg(test)]
    laws: super::laws::SUBJECT,
};

/// The large hash in a blob, if its fields may expire.
fn timed(reader: &Reader<'_>, blob: &Blob) -> Option<TimedTable> {
    (blob.encoding() == Encoding::HashtableEx).then(|| TimedTable::read(reader, blob))
}

fn bytes(reader: &Reader<'_>, blob: &Blob, samples: usize) -> u64 {
    let expiring = timed(reader, blob).map_or(0, |table| table.dues().weight(reader));
    MemberTable::read(reader, blob).bytes(reader, samples) + TREE_ENTRY_BYTES * expiring
}

fn copy(change: &mut Change<'_, '_>, blob: &Blob) -> Result<u64, StoreError> {
    let (reader, writer) = (change.writer.reader(), &mut change.writer);
    Ok(match timed(&reader, blob) {
        Some(table) => table.duplicate(writer)?.header,
        None => MemberTable::read(&reader, blob).duplicate(writer)?.header(),
    })
}

fn check(checker: &mut Checker<'_>, blob: &Blob) {
    let reader = checker.reader;
    match blob.encoding() {
        Encoding::Hashtable => checker.collection(blob.value_word(&reader)),
        Encoding::HashtableEx => checker.timed(blob.at(), blob.value_word(&reader)),
        Encoding::ListpackEx => checker.packed_timed(blob.at(), blob.value(&reader)),
        _ => {}
    }
}

/// Part 0 is the table of fields, part 1 the tree of their expiry times.
fn defragment(view: &mut View<'_>, mover: &mut Mover<'_>, step: Step<'_>) -> Option<u64> {
    let (header, position) = (step.header, step.part.position);
    let timed = timed(&view.reader(), &step.blob);
    match step.part.number {
        0 => mover.members_step(view, header, position, |change, record| match timed {
            Some(table) => change.move_timed(table, record),
            None => change.move_member(header, record),
        }),
        _ => tree_step(view, mover, timed?.dues(), position),
    }
}

impl Change<'_, '_> {
    /// Moves a field of a large hash whose fields may expire.
    fn move_timed(&mut self, table: TimedTable, record: Record) -> Result<(), StoreError> {
        self.move_blob(table.header, record, None, |change, blob, at| {
            let reader = change.writer.reader();
            match blob.ttl_at(&reader, record) {
                Some(due) => move_due(
                    table.dues(),
                    &mut change.writer,
                    blob.key(&reader),
                    Some(due),
                    Some((due, at)),
                ),
                None => Ok(()),
            }
        })
    }
}
