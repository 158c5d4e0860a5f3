//! From the offset of a block to its state on the medium, by the page table alone. Recovery does this too, before there
//! is a heap.

use super::Block;
use crate::pmem::{
    Offset,
    class::TABLE,
    layout::{self, FRAME_BYTES, Geometry, PageEntry},
    medium::{Medium, Site},
};
use std::sync::atomic::Ordering;

/// The block that starts at `at`, allocated or not, and the first page of its slab or run. `None` if no block can
/// start there.
#[inline]
pub fn locate(medium: &Medium, geometry: Geometry, at: Offset) -> Option<(u32, Block)> {
    let page = geometry.page_of(at)?;
    let word = medium.load(geometry.page_entry(page), Ordering::Acquire);
    match layout::slab_class(word) {
        Some(class) => locate_in_slab(geometry, at, (page, word), class),
        None => locate_elsewhere(medium, geometry, at, page, word),
    }
}

/// The same for an offset that is not in the first page of a slab.
fn locate_elsewhere(
    medium: &Medium,
    geometry: Geometry,
    at: Offset,
    page: u32,
    word: u64,
) -> Option<(u32, Block)> {
    match PageEntry::decode(word)? {
        PageEntry::SlabTail { back } => {
            let head = page.checked_sub(back)?;
            let word = medium.load(geometry.page_entry(head), Ordering::Acquire);
            locate_in_slab(geometry, at, (head, word), layout::slab_class(word)?)
        }
        PageEntry::Runs(runs) => {
            let inside = at.raw() - geometry.page(page).raw();
            let is_frame = inside.is_multiple_of(FRAME_BYTES);
            let run = runs.beginning_at((inside / FRAME_BYTES) as u32);
            let block = Block {
                at,
                word: geometry.page_entry(page),
                place: Offset::NULL,
                bit: 0,
                extent: PageEntry::Runs(run.filter(|_| is_frame)?),
            };
            Some((page, block))
        }
        PageEntry::Run { .. }
        | PageEntry::Slab { .. }
        | PageEntry::Free
        | PageEntry::Log { .. }
        | PageEntry::Lanes
        | PageEntry::Seals { .. }
        | PageEntry::Bitmaps { .. } => None,
    }
}

/// The same in a slab of a class, whose first page is `head` and has this word.
#[inline]
fn locate_in_slab(
    geometry: Geometry,
    at: Offset,
    (head, word): (u32, u64),
    class: u8,
) -> Option<(u32, Block)> {
    let shape = &TABLE[usize::from(class)];
    let slab = geometry.page(head);
    let inside = (at.raw() - slab.raw()).checked_sub(u64::from(shape.data))? as u32;
    let index = inside / shape.block_bytes;
    if inside != index * shape.block_bytes || index >= shape.blocks {
        return None;
    }
    let block = Block {
        at,
        word: layout::slab_bitmap(word, slab).plus(u64::from(index / 64) * 8),
        place: slab.plus(8 + u64::from(index / 64) * 8),
        bit: 1 << (index % 64),
        extent: PageEntry::Slab { class },
    };
    Some((head, block))
}

/// Sets a block's state on the medium and starts flushing it. Idempotent.
#[inline]
pub fn set_allocated(medium: &Medium, block: &Block, allocated: bool) {
    match block.extent {
        _ if block.bit != 0 && allocated => {
            medium.set_bits(block.word, block.bit);
        }
        _ if block.bit != 0 => {
            medium.clear_bits(block.word, block.bit);
        }
        // Another run may start in the same page, and belong to another transaction.
        extent @ PageEntry::Runs(_) if allocated => {
            medium.set_bits(block.word, extent.encode());
        }
        PageEntry::Runs(run) => {
            medium.clear_bits(block.word, run.bits());
        }
        extent if allocated => medium.store(block.word, extent.encode()),
        _ => medium.store(block.word, PageEntry::Free.encode()),
    }
    medium.flush(block.word, 8, Site::Bits);
}
