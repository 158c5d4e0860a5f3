//! The entry of sets in the table of types.

use super::edit::SetForm;
use crate::store::blocks::Blob;
use crate::store::checker::Checker;
use crate::store::encoding::intset::Intset;
use crate::store::encoding::packed_set::PackedSet;
use crate::store::entry::{Encoding, Kind, TypeCode, ValueType};
use crate::store::member_table::MemberTable;
use crate::store::types::Type;

impl ValueType {
    /// Sets.
    pub const SET: ValueType = ValueType::of_code(TypeCode::Set);
}

pub(in crate::store) const TYPE: Type = Type {
    id: ValueType::SET,
    name: Kind::Set.name(),
    len: |reader, blob| {
        SetForm::read(reader, blob)
            .expect("the blob holds a set")
            .len(reader)
    },
    bytes: |reader, blob, samples| MemberTable::read(reader, blob).bytes(reader, samples),
    copy: |change, blob| {
        let table = MemberTable::read(&change.writer.reader(), blob);
        Ok(table.duplicate(&mut change.writer)?.header())
    },
    check,
    discard: MemberTable::discard,
    check_trashed: |checker, header| checker.trashed_collection(header),
    parts: 1,
    defragment: |view, mover, step| {
        mover.members_step(view, step.header, step.part.position, |change, record| {
            change.move_member(step.header, record)
        })
    },
    #[cfg(test)]
    laws: super::laws::SUBJECT,
};

fn check(checker: &mut Checker<'_>, blob: &Blob) {
    if blob.is_apart() {
        checker.collection(blob.value_word(&checker.reader));
        return;
    }
    let (form, value) = (blob.plain_encoding(), blob.packed(&checker.reader));
    let (name, is_sound) = match form {
        Encoding::Listpack => ("packed set", PackedSet::is_sound(value)),
        _ => ("intset", Intset::is_sound(value)),
    };
    if !is_sound {
        checker.fault(format!("blob {:#x} is no proper {name}", blob.at()));
    }
}
