//! The entry of strings in the table of types.

use super::StringShape;
use super::large::{self, Large, chunks};
use crate::store::blocks::Blob;
use crate::store::checker::Checker;
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::{Encoding, Kind, TypeCode, ValueType};
use crate::store::mover::{BLOCKS_MAX, Mover, Step};
use crate::store::types::Type;
use crate::store::view::View;

impl ValueType {
    /// Strings, which bitmaps and HyperLogLogs are too.
    pub const STRING: ValueType = ValueType::of_code(TypeCode::String);
}

pub(in crate::store) const TYPE: Type = Type {
    id: ValueType::STRING,
    name: Kind::String.name(),
    len: |reader, blob| match StringShape::read(reader, blob).expect("the blob holds a string") {
        StringShape::Text(text) => text.len() as u64,
        StringShape::Large(large) => large.len(reader),
        StringShape::Compressed(string) => string.len(),
    },
    bytes: |reader, blob, _| Large::read(reader, blob).bytes(reader),
    copy: |change, blob| {
        let large = Large::read(&change.writer.reader(), blob);
        Ok(large.duplicate(&mut change.writer)?.header)
    },
    check,
    discard: |writer, node, freed| large::discard(writer, node.at, freed),
    check_trashed: |checker, header| checker.large_string(header, false),
    parts: 1,
    defragment,
    #[cfg(test)]
    laws: super::laws::SUBJECT,
};

fn check(checker: &mut Checker<'_>, blob: &Blob) {
    if blob.is_apart() {
        checker.large_string(blob.value_word(&checker.reader), true);
    } else if blob.encoding() == Encoding::Int && blob.value(&checker.reader).len() < 8 {
        checker.fault(format!("blob {:#x} is no integer", blob.at()));
    }
}

/// Moves some chunks, and the directory with the first ones.
fn defragment(view: &mut View<'_>, mover: &mut Mover<'_>, step: Step<'_>) -> Option<u64> {
    let (string, position) = (
        Large {
            header: step.header,
        },
        step.part.position,
    );
    if position == 0 {
        let directory = string.directory(&view.reader());
        mover.look(view, directory, |change| {
            change.move_named_by(string.directory_at())
        });
    }
    let reader = view.reader();
    let (directory, count) = (string.directory(&reader), chunks(string.len(&reader)));
    let end = count.min(position + BLOCKS_MAX as u64);
    for number in position..end {
        let word_at = directory + 8 * number;
        let chunk = view.reader().load(word_at);
        if chunk != 0 {
            let block = large::block_of(chunk);
            mover.look(view, block, |change| {
                let at = change.copied_block(block)?;
                change.writer.publish(word_at, chunk - block + at)?;
                change.writer.free(block)
            });
        }
    }
    (end < count).then_some(end)
}
