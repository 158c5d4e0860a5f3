//! The entry of arrays in the table of types.

use super::{ArrayRef, Sparse};
use crate::store::blocks::{Blob, Reader};
use crate::store::entry::{Kind, TypeCode, ValueType};
use crate::store::mover::referred_step;
use crate::store::types::Type;

impl ValueType {
    /// Arrays.
    pub const ARRAY: ValueType = ValueType::of_code(TypeCode::Array);
}

pub(in crate::store) const TYPE: Type = Type {
    id: ValueType::ARRAY,
    name: Kind::Array.name(),
    len: |reader, blob| array(reader, blob).count(),
    bytes: |reader, blob, samples| array(reader, blob).bytes(samples),
    copy: |change, blob| change.copied_array(blob),
    check: |checker, blob| {
        checker.sparse(blob.value_word(&checker.reader), true);
    },
    discard: |writer, node, freed| Sparse { header: node.at }.discard(writer, freed),
    check_trashed: |checker, header| checker.sparse(header, false),
    parts: 1,
    defragment: |view, mover, step| {
        let array = Sparse {
            header: step.header,
        };
        referred_step(view, mover, array.tree(), step.part.position)
    },
    #[cfg(test)]
    laws: super::laws::SUBJECT,
};

fn array<'a>(reader: &Reader<'a>, blob: &Blob) -> ArrayRef<'a> {
    let header = blob.value_word(reader);
    ArrayRef {
        reader: *reader,
        array: Sparse { header },
    }
}
