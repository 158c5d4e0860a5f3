//! Choosing slabs to be emptied, so that their pages can serve blocks of another size.
//!
//! A slab is worth emptying if the other slabs of its class have room for its blocks. That moves fewer bytes than it
//! frees, however full the slab is. Nothing is allocated from a slab that is being *drained*, and it is released with
//! its last block. The blocks are moved by whoever knows what refers to them, in one of two ways:
//!
//! - [`Heap::drain_sparse`] chooses all such slabs, for a walk through all data;
//! - [`Heap::drain_one`] hands out one slab with its blocks, for a caller that can tell from a block what refers to it.

use super::{Heap, locate};
use crate::pmem::{
    Offset,
    class::{self, TABLE},
    layout::PageEntry,
    slab::{ClassLists, SlabState},
};
use std::sync::atomic::Ordering;

/// How many slabs of each list are compared in search of a sparse one.
const LOOKS_MAX: usize = 8;

/// The states of slabs that have free blocks and no owner, the sparsest first.
const LISTED: [SlabState; 3] = [SlabState::Roomy, SlabState::Ready, SlabState::Thin];

/// After this many slabs in a row that could not be emptied singly, a class is passed over by so many searches.
const FAILURES_MAX: u8 = 4;
const SKIPS: u8 = 64;

/// A slab that is being drained.
#[derive(Debug)]
pub struct SparseSlab {
    /// Its allocated blocks, in ascending order. They are not reused while the caller stays pinned.
    pub blocks: Vec<Offset>,
    /// The size of each.
    pub block_bytes: u64,
    class: u8,
    page: u32,
    /// It was chosen for a walk, and stays drained until that ends.
    is_for_walk: bool,
}

/// What the search for a slab to empty has found.
#[derive(Debug)]
pub enum Sparsest {
    Found(SparseSlab),
    /// There are some, but only a walk can empty them.
    LeftToWalk,
    /// No class has a slab's worth of free blocks.
    None,
}

impl Heap {
    /// Chooses slabs to be emptied: in each class the sparsest ones, as many as the other slabs have free blocks for.
    /// Nothing is allocated from them until they are empty, or until [`Heap::stop_draining`]. Returns how many were
    /// chosen, and their pages.
    pub fn drain_sparse(&self) -> (usize, u32) {
        let (mut count, mut pages) = (0, 0);
        self.spare.forget();
        for class in 0..class::CLASSES as u8 {
            let shape = &TABLE[usize::from(class)];
            let mut lists = self.class(class);
            if lists.closed || lists.chosen.is_some() {
                continue;
            }
            let mut slabs: Vec<_> = self.with_free_blocks(&lists).collect();
            slabs.sort_unstable_by_key(|(_, free)| std::cmp::Reverse(*free));
            let mut room: u64 = slabs.iter().map(|(_, free)| u64::from(*free)).sum();
            let (mut moving, mut chosen) = (0, Vec::new());
            for (page, free) in slabs {
                room -= u64::from(free);
                moving += u64::from(shape.blocks.saturating_sub(free));
                if moving > room {
                    break;
                }
                self.drain(&mut lists, class, page);
                chosen.push(page);
            }
            count += chosen.len();
            pages += chosen.len() as u32 * shape.pages;
            chosen.reverse();
            lists.chosen = Some(chosen).filter(|chosen| !chosen.is_empty());
        }
        (count, pages)
    }

    /// Allows allocation again from the chosen slabs that are not empty yet.
    pub fn stop_draining(&self) {
        for class in 0..class::CLASSES as u8 {
            let mut lists = self.class(class);
            lists.chosen = None;
            while let Some(&page) = lists.draining.first() {
                self.reopen(&mut lists, class, page);
            }
        }
    }

    /// Whether an allocated block is in a slab that is being emptied.
    pub fn is_draining(&self, at: Offset) -> bool {
        match locate(&self.medium, self.geometry, at) {
            Some((head, block)) if block.bit != 0 => {
                // SAFETY: the caller's block is allocated, hence its slab is not released.
                unsafe { self.slabs.at(head) }
                    .is_some_and(|slab| slab.state() == SlabState::Draining)
            }
            _ => false,
        }
    }

    /// Begins to drain one slab: the sparsest that a short search finds. The caller ends with [`Heap::drained`].
    pub fn drain_one(&self) -> Sparsest {
        let (mut best, mut is_left) = (None, false);
        for class in 0..class::CLASSES as u8 {
            let mut lists = self.class(class);
            let found = self.sparsest_of(&mut lists, class);
            is_left |= found.is_some() || lists.chosen.is_some();
            if lists.skips > 0 {
                lists.skips -= 1;
            } else if let Some((_, free)) = found {
                let share = (u64::from(free) << 16) / u64::from(TABLE[usize::from(class)].blocks);
                best = best.max(Some((share, class)));
            }
        }
        match best.and_then(|(_, class)| self.drain_sparsest_of(class)) {
            Some(slab) => Sparsest::Found(slab),
            None if is_left => Sparsest::LeftToWalk,
            None => Sparsest::None,
        }
    }

    /// Ends what [`Heap::drain_one`] has begun. A slab that `is_emptied` is released after the grace period.
    /// Returns whether its class is left to a walk for a while.
    pub fn drained(&self, slab: &SparseSlab, is_emptied: bool) -> bool {
        let mut lists = self.class(slab.class);
        if is_emptied {
            lists.failures = 0;
            return false;
        }
        lists.failures = FAILURES_MAX.min(lists.failures + 1);
        if lists.failures == FAILURES_MAX {
            lists.skips = SKIPS;
        }
        if !slab.is_for_walk {
            self.reopen(&mut lists, slab.class, slab.page);
        }
        lists.failures == FAILURES_MAX
    }

    /// Gives a lane a slab that is being drained and has a free block.
    pub(super) fn own_draining(&self, class: u8) -> Option<u32> {
        let mut lists = self.class(class);
        let (page, slab) = lists.draining.iter().find_map(|&page| {
            // SAFETY: the class lock is held; a slab that is released leaves the set.
            let slab = unsafe { self.slabs.at(page) }?;
            (slab.free() > 0).then_some((page, slab))
        })?;
        lists.draining.remove(&page);
        lists.set_state(&self.slabs, page, slab, SlabState::Owned);
        Some(page)
    }

    fn drain_sparsest_of(&self, class: u8) -> Option<SparseSlab> {
        let shape = &TABLE[usize::from(class)];
        let mut lists = self.class(class);
        let (page, _) = self.sparsest_of(&mut lists, class)?;
        let chosen = lists.chosen.as_mut();
        let is_for_walk = chosen.and_then(Vec::pop).is_some();
        let (start, bitmap) = (self.geometry.page(page), self.bitmap(page));
        let mut blocks = Vec::new();
        for word in 0..shape.bitmap_words() as u64 {
            let mut bits = self.medium.load(bitmap.plus(8 * word), Ordering::Acquire);
            while bits != 0 {
                let index = 64 * word + u64::from(bits.trailing_zeros());
                blocks
                    .push(start.plus(u64::from(shape.data) + index * u64::from(shape.block_bytes)));
                bits &= bits - 1;
            }
        }
        self.drain(&mut lists, class, page);
        drop(lists);
        if let Some(pager) = self.medium.pager() {
            self.read_slab(pager, class, page);
        }
        Some(SparseSlab {
            blocks,
            block_bytes: u64::from(shape.block_bytes),
            class,
            page,
            is_for_walk,
        })
    }

    /// The slab of a class to empty next, and its free blocks: one that was chosen for a walk, as long as there is any.
    fn sparsest_of(&self, lists: &mut ClassLists, class: u8) -> Option<(u32, u32)> {
        if lists.closed {
            return None;
        }
        if let Some(chosen) = &mut lists.chosen {
            while let Some(&page) = chosen.last() {
                if lists.draining.contains(&page) {
                    // SAFETY: the class lock is held; a slab that is released leaves the set.
                    return unsafe { self.slabs.at(page) }.map(|slab| (page, slab.free()));
                }
                chosen.pop();
            }
        }
        // The others have room for the blocks of any one if all together have as many free ones as a slab holds.
        let mut lacking = TABLE[usize::from(class)].blocks;
        self.with_free_blocks(lists).find(|(_, free)| {
            lacking = lacking.saturating_sub(*free);
            lacking == 0
        })?;
        let some = |state| lists.listed(&self.slabs, state).take(LOOKS_MAX);
        let slabs = LISTED.into_iter().flat_map(some);
        slabs.max_by_key(|(_, free)| *free)
    }

    /// The slabs of a class that have free blocks and no owner: first page, and how many.
    fn with_free_blocks<'l>(
        &'l self,
        lists: &'l ClassLists,
    ) -> impl Iterator<Item = (u32, u32)> + 'l {
        (LISTED.into_iter()).flat_map(|state| lists.listed(&self.slabs, state))
    }

    /// Stops allocation from a slab that is listed, or drained already.
    fn drain(&self, lists: &mut ClassLists, class: u8, page: u32) {
        // SAFETY: such slabs of this class exist while its lock is held.
        let slab = unsafe { self.slabs.at(page) }.expect("a listed slab exists");
        lists.set_state(&self.slabs, page, slab, SlabState::Draining);
        lists.draining.insert(page);
        // It may have become empty in the meantime.
        self.settle_slab(lists, class, page);
    }

    /// Allows allocation from a slab again, if it is still being drained.
    fn reopen(&self, lists: &mut ClassLists, class: u8, page: u32) {
        if !lists.draining.remove(&page) {
            return;
        }
        debug_assert_eq!(self.entry(page), Some(PageEntry::Slab { class }));
        // SAFETY: the class lock is held; a slab that is released leaves the set.
        let slab = unsafe { self.slabs.at(page) }.expect("a drained slab exists");
        lists.set_state(&self.slabs, page, slab, SlabState::Full);
        self.settle_slab(lists, class, page);
    }
}
