//! What the store layer asks of a pool that is [paged](super::paging): whether a word or a block is in memory.

use super::alloc::locate;
use super::{Lacking, Offset, Pager, PagingCounts, Pool, Worth, class};

/// So many bytes of a block have its header and, in nearly all cases, its key.
const HEAD_BYTES: u64 = 256;

impl Pool {
    /// Turns paging on or off. Returns whether it is on: only a file on a disk can be paged. While it is, somebody must
    /// call [`Pager::sweep_step`]; at first, [`Pager::check_step`] must go round once.
    pub fn set_paging(&self, is_wanted: bool) -> bool {
        let is_on = self.heap().set_paging(is_wanted);
        if is_on {
            self.keep_bitmaps_apart();
        }
        is_on
    }

    /// Whether only a part of the pool is kept in memory.
    #[inline]
    pub fn is_paging(&self) -> bool {
        self.medium().pager().is_some()
    }

    /// The pager, if the pool is paged or has been.
    pub fn pager(&self) -> Option<Pager<'_>> {
        self.medium().last_pager()
    }

    /// What paging has done since the pool was opened.
    pub fn paging_counts(&self) -> PagingCounts {
        self.medium().paging_counts()
    }

    /// Loads a word if it is in memory. Else it is 0, and added to `lacking`. Any offset is allowed; a damaged word is 0.
    #[inline]
    pub fn peek(&self, at: Offset, worth: Worth, lacking: &mut Lacking) -> u64 {
        let medium = self.medium();
        let is_sound = || at.raw() <= medium.end() - 8 && medium.check(at, 8).is_ok();
        match self.has(at.raw(), 8, worth, lacking) && is_sound() {
            true => medium.peek(at),
            false => 0,
        }
    }

    #[inline]
    fn has(&self, at: u64, len: u64, worth: Worth, lacking: &mut Lacking) -> bool {
        let pager = self.medium().pager();
        pager.is_none_or(|pager| pager.has(at, len, worth, lacking))
    }

    /// Whether a block is in memory; if it is a run, its head is enough unless `is_read`. What is not there is added to
    /// `lacking`, and so is the block's bit if it `is_freed`. `false` if no block can begin at `at`.
    pub fn has_block(
        &self,
        at: Offset,
        is_read: bool,
        is_freed: bool,
        lacking: &mut Lacking,
    ) -> bool {
        let heap = self.heap();
        let Some((_, block)) = locate(&heap.medium, heap.geometry, at) else {
            return false;
        };
        let len = match block.bytes() {
            bytes if is_read || bytes <= class::SLAB_BLOCK_BYTES_MAX as u64 => bytes,
            _ => HEAD_BYTES,
        };
        // First, as it is worth more if both are in one page.
        if is_freed {
            self.has(block.word.raw(), 8, Worth::Bitmap, lacking);
        }
        self.has(at.raw(), len, Worth::Data, lacking)
    }

    /// Has the system begin to read the head of a block. Any offset is allowed.
    pub fn read_head(&self, at: Offset) {
        if let Some(pager) = self.medium().pager() {
            pager.read_ahead(at.raw(), HEAD_BYTES);
        }
    }
}
