//! Runs: the blocks that are too large for a slab, and take adjacent frames.

use super::{Block, Heap};
use crate::pmem::layout::{PAGE_FRAMES, PageEntry, Runs};
use crate::pmem::reserve::Draw;
use crate::pmem::{Offset, OutOfSpace, Pool, class};

impl Heap {
    pub(super) fn alloc_run(
        &self,
        bytes: usize,
        filled: usize,
        draw: Draw,
    ) -> Result<Block, OutOfSpace> {
        if bytes > Pool::BLOCK_BYTES_MAX {
            return Err(OutOfSpace);
        }
        let frames = class::run_frames(bytes);
        let first = match self.space.take(self.ground(), frames, filled, draw) {
            Ok(first) => first,
            Err(OutOfSpace) => {
                while !self.index_step(1024) {}
                self.space.take(self.ground(), frames, filled, draw)?
            }
        };
        // SAFETY: the frames were just taken.
        unsafe { self.clocks.clear(self.geometry.frame(first)) };
        Ok(Block {
            at: self.geometry.frame(first),
            word: self.geometry.page_entry(first / PAGE_FRAMES),
            place: Offset::NULL,
            bit: 0,
            extent: PageEntry::Runs(Runs::one(first % PAGE_FRAMES, frames)),
        })
    }

    /// Makes the frames of a run available again, after the grace period.
    pub fn release_run(&self, at: Offset, frames: u32) {
        self.space.give(self.geometry.frame_at(at), frames);
    }
}
