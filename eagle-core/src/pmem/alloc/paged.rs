//! Allocation while the pool is [paged](crate::pmem::paging).
//!
//! A store to a page that is not in memory waits for the disk, and the whole page is written later. So blocks that are
//! written together should lie together: a slab is allocated from again only when a third of it is free, and only after
//! it has been read, in one piece and ahead of its use. That costs the disk as much as to move the slab's other blocks
//! away, and nothing has to be moved. Under random writes, about a sixth of the slabs' space is free.

use super::{Heap, together};
use crate::pmem::class::{self, TABLE};
use crate::pmem::layout::{PAGE_BYTES, PageEntry};
use crate::pmem::paging::Pager;
use crate::pmem::slab::SlabState;
use smallvec::SmallVec;
use std::ops::Range;
use std::sync::atomic::Ordering;

/// One part in this many of a slab must be free.
const FREE_SHARE: u32 = 3;

/// How many pages of the slabs that come next are read ahead.
const AHEAD_PAGES: u32 = 8;

impl Heap {
    /// Turns paging on or off. Returns whether it is on: only a file on a disk can be paged.
    pub fn set_paging(&self, is_wanted: bool) -> bool {
        let is_on = self.medium.set_paging(is_wanted);
        for class in 0..class::CLASSES as u8 {
            let shape = &TABLE[usize::from(class)];
            // All slabs that are worth it are in one list, in whose order they are read ahead.
            let (ready, roomy) = match is_on {
                true => (shape.ready.max(shape.blocks / FREE_SHARE), u32::MAX),
                false => (shape.ready, together::roomy_blocks(shape)),
            };
            let before = [(&self.ready, ready), (&self.roomy, roomy)]
                .map(|(of, blocks)| of[usize::from(class)].swap(blocks, Ordering::Relaxed));
            if before != [ready, roomy] {
                self.sort_slabs(class);
            }
        }
        is_on
    }

    /// Puts the slabs of a class into the lists that fit their free blocks.
    fn sort_slabs(&self, class: u8) {
        let lists = self.class(class);
        let listed = [SlabState::Thin, SlabState::Ready, SlabState::Roomy]
            .map(|state| lists.listed(&self.slabs, state));
        let pages: Vec<u32> = listed.into_iter().flatten().map(|(page, _)| page).collect();
        drop(lists);
        for page in pages {
            self.settle_given(class, page);
        }
    }

    /// Gives a lane the next slab that is worth allocating from, if that is in memory or many wait behind it. Has the
    /// system read the ones that come next.
    pub(super) fn own_read(&self, pager: Pager<'_>, class: u8) -> Option<u32> {
        let ahead = AHEAD_PAGES.div_ceil(TABLE[usize::from(class)].pages) as usize;
        let lists = self.class(class);
        let ready = lists.listed(&self.slabs, SlabState::Ready).take(ahead + 1);
        let next: SmallVec<u32, 16> = ready.map(|(page, _)| page).collect();
        drop(lists);
        let (first, behind) = next.split_first()?;
        let is_read = self.read_slab(pager, class, *first);
        for page in behind {
            self.read_slab(pager, class, *page);
        }
        let may_take = is_read || behind.len() == ahead;
        may_take.then(|| self.own_listed(class, SlabState::Ready))?
    }

    /// Has the system read the bitmaps of the first slabs that begin in `pages`, if the pool is paged.
    pub(super) fn read_bitmaps(&self, pages: Range<u32>, slabs_max: usize) {
        const SLABS_MAX: usize = 64;
        let Some(pager) = self.medium.pager() else {
            return;
        };
        let is_slab = |page: &u32| matches!(self.entry(*page), Some(PageEntry::Slab { .. }));
        for page in pages.filter(is_slab).take(slabs_max.min(SLABS_MAX)) {
            pager.read_ahead(self.bitmap(page).raw(), 8);
        }
    }

    /// Has the system read a slab. Returns whether that was not necessary.
    pub(super) fn read_slab(&self, pager: Pager<'_>, class: u8, page: u32) -> bool {
        let bytes = u64::from(TABLE[usize::from(class)].pages) * PAGE_BYTES;
        pager.read_ahead(self.geometry.page(page).raw(), bytes)
    }
}
