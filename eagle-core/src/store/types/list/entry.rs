//! The entry of lists in the table of types.

use super::read::ListRef;
use super::{End, Large, ListForm};
use crate::store::blocks::{Blob, Reader};
use crate::store::entry::{Kind, TypeCode, ValueType};
use crate::store::mover::{Mover, Step, referred_step};
use crate::store::types::Type;
use crate::store::view::View;

impl ValueType {
    /// Lists.
    pub const LIST: ValueType = ValueType::of_code(TypeCode::List);
}

pub(in crate::store) const TYPE: Type = Type {
    id: ValueType::LIST,
    name: Kind::List.name(),
    len: |reader, blob| list(reader, blob).len(),
    bytes: |reader, blob, _| list(reader, blob).bytes(),
    copy: |change, blob| change.copied_list(blob),
    check: |checker, blob| {
        if blob.is_apart() {
            checker.list(blob.value_word(&checker.reader), true);
        } else {
            checker.packed_list(blob);
        }
    },
    discard: |writer, node, freed| super::discard(writer, node.at, freed),
    check_trashed: |checker, header| checker.list(header, false),
    parts: 2,
    defragment,
    #[cfg(test)]
    laws: super::laws::SUBJECT,
};

fn list<'a>(reader: &Reader<'a>, blob: &Blob) -> ListRef<'a> {
    ListRef::new(
        *reader,
        ListForm::read(reader, blob).expect("the blob holds a list"),
        None,
    )
}

/// Part 0 is the tree with its chunks, part 1 the chunks at the two ends.
fn defragment(view: &mut View<'_>, mover: &mut Mover<'_>, step: Step<'_>) -> Option<u64> {
    let list = Large {
        header: step.header,
    };
    if step.part.number == 0 {
        return referred_step(view, mover, list.tree(), step.part.position);
    }
    for end in [End::Head, End::Tail] {
        if let Some(chunk) = list.end(&view.reader(), end) {
            mover.look(view, chunk.at, |change| {
                change.move_named_by(list.end_at(end))
            });
        }
    }
    None
}
