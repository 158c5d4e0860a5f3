//! Placing new blocks close together, for a pool on a disk.
//!
//! The kernel writes a whole page of the file for any change in it. A lane that fills the gaps of a nearly full slab changes a page for
//! each block. If half of the slab is free, the disk gets twice the blocks' bytes. So the pool's owner may let lanes take only such
//! *roomy* slabs, or else new ones. Under random overwrites the slabs then take 1.4 times the size of their blocks, and never twice.

use super::Heap;
use crate::pmem::class::{Class, TABLE};
use crate::pmem::layout::{FRAME_BYTES, PAGE_BYTES};
use crate::pmem::reserve::Draw;
use crate::pmem::slab::SlabState;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A block of this size changes pages of three times its bytes in the mean, wherever it lies, and a larger one less.
const SCATTERED_BYTES_MIN: u32 = FRAME_BYTES as u32 / 2;

/// The room that is spent on keeping new blocks together.
#[derive(Debug, Default)]
pub(super) struct Spare {
    /// The pool takes no pages for that once it has this many bytes in use; 0 if blocks are not kept together.
    pool_bytes_max: AtomicU64,
    /// Bytes of the slabs that were made although others had gaps.
    taken_bytes: AtomicU64,
}

impl Spare {
    /// Counts the room that was taken as waste from now on.
    pub fn forget(&self) {
        self.taken_bytes.store(0, Relaxed);
    }
}

/// The number of free blocks that makes a slab roomy.
pub(super) fn roomy_blocks(shape: &Class) -> u32 {
    match shape.block_bytes < SCATTERED_BYTES_MIN {
        true => shape.blocks / 2,
        false => u32::MAX,
    }
}

impl Heap {
    /// Has new blocks placed together, with new slabs as long as the pages in use have less than `bytes_max`; 0 turns it off.
    pub fn place_together(&self, bytes_max: u64) {
        self.spare.pool_bytes_max.store(bytes_max, Relaxed);
        if bytes_max == 0 {
            self.spare.forget();
        }
    }

    /// Bytes of the slabs that were made for that since the last defragmentation, or since it was last off. Some may be gone.
    pub fn spare_bytes(&self) -> u64 {
        self.spare.taken_bytes.load(Relaxed)
    }

    /// Whether the next blocks of a class should lie together. Those that a defragmentation moves must fill gaps.
    pub(super) fn places_together(&self, class: u8) -> bool {
        self.spare.pool_bytes_max.load(Relaxed) != 0
            && self.roomy_blocks(class) != u32::MAX
            && self.class(class).chosen.is_none()
    }

    /// Gives a lane a roomy slab, else a new one. At the limit it gets the one that has been gathering gaps for the longest time.
    pub(super) fn own_for_together(&self, class: u8) -> Option<u32> {
        if let Some(page) = self.own_listed(class, SlabState::Roomy) {
            return Some(page);
        }
        // Without gaps to fill, the pool grows with its data.
        self.class(class).first(SlabState::Ready)?;
        let used = u64::from(self.space.used()) * FRAME_BYTES;
        if used < self.spare.pool_bytes_max.load(Relaxed)
            && let Ok(page) = self.new_slab(class, Draw::Nothing)
        {
            let bytes = u64::from(TABLE[usize::from(class)].pages) * PAGE_BYTES;
            self.spare.taken_bytes.fetch_add(bytes, Relaxed);
            return Some(page);
        }
        self.own_listed(class, SlabState::Ready)
    }
}
