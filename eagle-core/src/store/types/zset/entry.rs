//! The entry of sorted sets in the table of types.

use super::edit::ZsetForm;
use super::sorted::{Member, Sorted};
use crate::store::blocks::{Blob, PoolWriter, Reader};
use crate::store::change::Change;
use crate::store::checker::Checker;
use crate::store::dash::Words;
use crate::store::dash::layout::Record;
use crate::store::entry::{Kind, TypeCode, ValueType};
use crate::store::error::StoreError;
use crate::store::member_table::MemberTable;
use crate::store::mover::{Mover, Step, tree_step};
use crate::store::trash::Trashed;
use crate::store::types::{TREE_ENTRY_BYTES, Type};
use crate::store::view::View;

impl ValueType {
    /// Sorted sets.
    pub const ZSET: ValueType = ValueType::of_code(TypeCode::Zset);
}

pub(in crate::store) const TYPE: Type = Type {
    id: ValueType::ZSET,
    name: Kind::Zset.name(),
    len: |reader, blob| {
        ZsetForm::read(reader, blob)
            .expect("the blob holds a sorted set")
            .len(reader)
    },
    bytes,
    copy: |change, blob| change.copied_zset(blob),
    check,
    discard,
    check_trashed: |checker, header| checker.sorted(header, header + 24, None),
    parts: 2,
    defragment,
    #[cfg(test)]
    laws: super::laws::SUBJECT,
};

fn bytes(reader: &Reader<'_>, blob: &Blob, samples: usize) -> u64 {
    // The header begins like that of a set.
    let members = MemberTable::read(reader, blob);
    members.bytes(reader, samples) + TREE_ENTRY_BYTES * members.len(reader)
}

fn check(checker: &mut Checker<'_>, blob: &Blob) {
    if blob.is_apart() {
        let header = blob.value_word(&checker.reader);
        checker.sorted(header, 0, Some(checker.reader.load(header + 8)));
    } else if blob.is_dense() {
        checker.dense(blob);
    }
}

/// The tree goes first, as it only orders the members that the table holds.
fn discard(
    writer: &mut PoolWriter<'_, '_>,
    node: Trashed,
    freed: &mut usize,
) -> Result<bool, StoreError> {
    let tree = Sorted { header: node.at }.tree();
    if !tree.is_empty(writer) {
        tree.dismantle(writer, &mut |_, _| Ok(()))?;
        return Ok(false);
    }
    MemberTable::discard(writer, node, freed)
}

/// Part 0 is the table of members, part 1 the tree of their order.
fn defragment(view: &mut View<'_>, mover: &mut Mover<'_>, step: Step<'_>) -> Option<u64> {
    let (set, position) = (
        Sorted {
            header: step.header,
        },
        step.part.position,
    );
    match step.part.number {
        0 => mover.members_step(view, set.header, position, |change, record| {
            change.move_ranked(set, record)
        }),
        _ => tree_step(view, mover, set.tree(), position),
    }
}

impl Change<'_, '_> {
    /// Moves a member of a large sorted set.
    fn move_ranked(&mut self, set: Sorted, record: Record) -> Result<(), StoreError> {
        self.move_blob(set.header, record, None, |change, _, at| {
            let member = Member::read(&change.writer.reader(), record.blob());
            set.relink(&mut change.writer, member, at)
        })
    }
}
