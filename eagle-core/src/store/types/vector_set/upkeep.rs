//! Measuring, copying, checking, freeing and defragmenting a vector set.

use super::edit::{element_word, page_word, replace, store, write};
use super::{
    BYTES_AT, ByName, CAPACITY_AT, DIRECTORY_AT, DISCARDED_AT, HEADER_BYTES, LEN_AT, MATRIX_AT,
    PAGE_LEN, VectorSetRef, prefix, tree,
};
use crate::store::blocks::{Blob, PoolWriter, Reader};
use crate::store::btree::{Build, verify};
use crate::store::change::Change;
use crate::store::checker::{Checker, TreeWalk};
use crate::store::dash::{Words, WordsMut};
use crate::store::entry::ValueType;
use crate::store::error::StoreError;
use crate::store::mover::{BLOCKS_MAX, Mover, Step, tree_step};
use crate::store::trash::Trashed;
use crate::store::types::TREE_ENTRY_BYTES;
use crate::store::types::extended::alloc_header;
use crate::store::view::View;

pub(super) fn bytes(reader: &Reader<'_>, blob: &Blob, _: usize) -> u64 {
    let header = blob.value_word(reader);
    let set = VectorSetRef::at(*reader, header);
    HEADER_BYTES
        + reader.load(header + BYTES_AT)
        + u64::from(set.count()) * (8 + TREE_ENTRY_BYTES)
        + set.matrix().len() as u64
}

pub(super) fn copy(change: &mut Change<'_, '_>, blob: &Blob) -> Result<u64, StoreError> {
    let reader = change.writer.reader();
    let header = blob.value_word(&reader);
    let (len, capacity) = (
        reader.load(header + LEN_AT),
        reader.load(header + CAPACITY_AT),
    );
    let mut directory = vec![[0; 8]; capacity.div_ceil(PAGE_LEN) as usize];
    for (first, word) in (0..len).step_by(PAGE_LEN as usize).zip(&mut directory) {
        let mut page = vec![[0; 8]; capacity.min(PAGE_LEN) as usize];
        for (number, word) in (first..len).zip(&mut page) {
            *word = change
                .copied_block(reader.load(element_word(&reader, header, number)))?
                .to_le_bytes();
        }
        *word = write(&mut change.writer, [page.as_flattened(), &[], &[]])?.to_le_bytes();
    }
    let (mut names, mut cursor) = (Build::<ByName>::default(), tree(header).first(&reader));
    while let Some(entry) = cursor.take(&reader) {
        names.push(&mut change.writer, entry)?;
    }
    let root = names.finish(&mut change.writer)?;
    let further =
        (DIRECTORY_AT..HEADER_BYTES)
            .step_by(8)
            .map(|at| match (at, reader.load(header + at)) {
                (DIRECTORY_AT, _) => {
                    write(&mut change.writer, [directory.as_flattened(), &[], &[]])
                }
                (MATRIX_AT, matrix @ 1..) => change.copied_block(matrix),
                (_, word) => Ok(word),
            });
    let further = further.collect::<Result<Vec<_>, _>>()?;
    alloc_header(
        &mut change.writer,
        ValueType::VECTOR_SET,
        [root, len],
        &further,
    )
}

/// The offset and the size of a block besides the tree and the elements: first the pages, then the directory, then the matrix.
fn further_block(words: &impl Words, header: u64, index: u64) -> Option<(u64, u64)> {
    let word = |at| words.load(header + at);
    match index.checked_sub(word(LEN_AT).div_ceil(PAGE_LEN)) {
        None => Some((
            words.load(word(DIRECTORY_AT) + 8 * index),
            8 * word(CAPACITY_AT).min(PAGE_LEN),
        )),
        Some(0) => Some((word(DIRECTORY_AT), 8 * word(CAPACITY_AT).div_ceil(PAGE_LEN))),
        Some(1) if word(MATRIX_AT) != 0 => Some((word(MATRIX_AT), 8 + words.load(word(MATRIX_AT)))),
        Some(_) => None,
    }
}

/// This changes no word that a reader without a lock follows.
pub(super) fn discard(
    writer: &mut PoolWriter<'_, '_>,
    Trashed { at: header, .. }: Trashed,
    freed: &mut usize,
) -> Result<bool, StoreError> {
    let mut free = |writer: &mut PoolWriter<'_, '_>, block| {
        *freed += 1;
        writer.free(block)
    };
    if !tree(header).dismantle(writer, &mut |writer, entry| {
        free(writer, writer.load(element_word(writer, header, entry.b)))
    })? {
        return Ok(false);
    }
    let first = writer.load(header + DISCARDED_AT);
    let blocks: Vec<_> = (first..)
        .map_while(|index| further_block(writer, header, index))
        .take(BLOCKS_MAX)
        .collect();
    blocks
        .iter()
        .try_for_each(|&(block, _)| free(writer, block))?;
    store(writer, header + DISCARDED_AT, first + blocks.len() as u64)?;
    Ok(blocks.len() < BLOCKS_MAX)
}

pub(super) fn check(checker: &mut Checker<'_>, header: u64, is_whole: bool) -> bool {
    if !checker.reach(header, HEADER_BYTES) {
        return false;
    }
    let reader = checker.reader;
    let discarded = reader.load(header + DISCARDED_AT);
    let mut further = (discarded..).map_while(|index| further_block(&reader, header, index));
    if !further.all(|(block, bytes)| checker.reach(block, bytes)) || (discarded > 0 && !is_whole) {
        return true;
    }
    let mut walk = TreeWalk {
        checker,
        entries: Vec::new(),
    };
    verify::tree::<ByName, _>(&reader, reader.load(header), is_whole, &mut walk);
    let (entries, set) = (walk.entries, VectorSetRef::at(reader, header));
    let (mut previous, mut attributed, mut links) = (None, 0, Vec::new());
    for entry in &entries {
        let Some(element) = set.element(entry.b as u32) else {
            checker.fault(format!("vector set {header:#x} lacks element {}", entry.b));
            continue;
        };
        let texts = element.name.len() + element.attributes.len();
        checker.reach(
            element.at,
            set.shape().row_at(element.level + 1) + texts as u64,
        );
        attributed += u32::from(!element.attributes.is_empty());
        (0..=element.level).for_each(|level| set.links(element.number, level, &mut links));
        let is_in_order =
            previous.replace(element.name) < Some(element.name) && entry.a == prefix(element.name);
        if links.drain(..).any(|link| link >= set.count()) || !is_in_order {
            checker.fault(format!(
                "element {} of vector set {header:#x} is out of order or has a link to nothing",
                entry.b
            ));
        }
    }
    if is_whole
        && (entries.len() != set.count() as usize
            || attributed != set.attributed()
            || set.entry() >= set.count())
    {
        checker.fault(format!(
            "vector set {header:#x} has wrong counts or no entry"
        ));
    }
    true
}

/// Part 0 is the tree. Part 1 is the elements by number, each after the blocks that lead to it.
pub(super) fn defragment(
    view: &mut View<'_>,
    mover: &mut Mover<'_>,
    step: Step<'_>,
) -> Option<u64> {
    let (header, first) = (step.header, step.part.position);
    if step.part.number == 0 {
        return tree_step(view, mover, tree(header), first);
    }
    let reader = view.reader();
    let mut look = |word| {
        let block = reader.load(word);
        if block != 0 {
            mover.look(view, block, |change| {
                let copy = change.copied_block(block)?;
                replace(&mut change.writer, word, copy)
            });
        }
    };
    if first == 0 {
        look(header + DIRECTORY_AT);
        look(header + MATRIX_AT);
    }
    let (len, next) = (reader.load(header + LEN_AT), first + BLOCKS_MAX as u64);
    for number in first..next.min(len) {
        if number.is_multiple_of(PAGE_LEN) {
            look(page_word(&reader, header, number));
        }
        look(element_word(&reader, header, number));
    }
    (next < len).then_some(next)
}
