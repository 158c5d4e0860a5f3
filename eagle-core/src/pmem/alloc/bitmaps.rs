//! Bitmaps that lie apart from their slabs, in pages that hold nothing else.
//!
//! Each write frees a block, and so changes the bitmap of any slab. In the slabs' own first frames, the bitmaps would take
//! a sixteenth of the data's size in memory, and have to be written all the time. Together they take a thousandth. So a pool
//! on a disk makes its new slabs this way, once it has been [paged](crate::pmem::paging) or has grown beyond a small size.
//!
//! A page is cut into *cells* of one size, a power of two. A cell is in use if a slab's word in the page table names it, so
//! nothing else is stored, and a crash cannot leak one.

use super::Heap;
use crate::pmem::class::TABLE;
use crate::pmem::layout::{self, Geometry, PAGE_BYTES, PageEntry};
use crate::pmem::medium::Site;
use crate::pmem::{Offset, reserve::Draw};
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::Ordering;

const CELLS_MAX: usize = (PAGE_BYTES / layout::CELL_BYTES_MIN) as usize;

/// Which cells are in use.
#[derive(Debug, Default)]
pub(super) struct Cells {
    pages: HashMap<u32, CellPage>,
    /// The pages that have a free cell, each behind the size of its cells.
    with_room: BTreeSet<(u8, u32)>,
}

#[derive(Debug)]
struct CellPage {
    size: u8,
    used: [u64; CELLS_MAX / 64],
    count: usize,
}

impl Cells {
    /// Adds a page without any cell in use, unless it is known.
    pub fn add_page(&mut self, page: u32, size: u8) {
        self.pages.entry(page).or_insert_with(|| {
            self.with_room.insert((size, page));
            CellPage {
                size,
                used: [0; _],
                count: 0,
            }
        });
    }

    /// Notes that the cell at `at` is in use. Returns whether it was free.
    pub fn take(&mut self, geometry: Geometry, at: Offset, size: u8) -> bool {
        let (page, index) = place_of(geometry, at, size);
        self.add_page(page, size);
        let cells = self.pages.get_mut(&page).expect("it was added");
        let (word, bit) = (&mut cells.used[index / 64], 1 << (index % 64));
        let was_free = *word & bit == 0;
        *word |= bit;
        cells.count += 1;
        if cells.count == CELLS_MAX >> size {
            self.with_room.remove(&(size, page));
        }
        was_free
    }

    /// The first free cell of a size.
    fn find(&self, geometry: Geometry, size: u8) -> Option<Offset> {
        let (_, page) = self.with_room.range((size, 0)..(size + 1, 0)).next()?;
        let mut words = self.pages[page].used.iter().enumerate();
        let (word, bits) = words.find(|(_, bits)| **bits != !0)?;
        let index = 64 * word as u64 + u64::from(bits.trailing_ones());
        Some(
            geometry
                .page(*page)
                .plus(index * (layout::CELL_BYTES_MIN << size)),
        )
    }

    /// Frees a cell. Returns its page if that has no other, and forgets it then.
    fn give(&mut self, geometry: Geometry, at: Offset, size: u8) -> Option<u32> {
        let (page, index) = place_of(geometry, at, size);
        let cells = self.pages.get_mut(&page)?;
        debug_assert_eq!(cells.size, size);
        cells.used[index / 64] &= !(1 << (index % 64));
        cells.count -= 1;
        if cells.count > 0 {
            self.with_room.insert((size, page));
            return None;
        }
        self.with_room.remove(&(size, page));
        self.pages.remove(&page).map(|_| page)
    }
}

/// The page of a cell, and its number there.
fn place_of(geometry: Geometry, at: Offset, size: u8) -> (u32, usize) {
    let page = geometry.page_of(at).expect("a cell lies in the heap");
    let index = at.raw() % PAGE_BYTES / (layout::CELL_BYTES_MIN << size);
    (page, index as usize)
}

impl Heap {
    /// New slabs have their bitmaps apart from now on.
    pub fn keep_bitmaps_apart(&self) {
        self.has_bitmaps_apart.store(true, Ordering::Relaxed);
    }

    /// A cell for the bitmap of a new slab, with zeros that are flushed. `None` if the slab is to have its own, as there is
    /// no room, or the pool does not keep bitmaps apart.
    pub(super) fn take_cell(&self, class: u8) -> Option<Offset> {
        if !self.has_bitmaps_apart.load(Ordering::Relaxed) {
            return None;
        }
        let shape = &TABLE[usize::from(class)];
        let (size, mut cells) = (shape.cell_size(), self.cells.lock());
        let at = cells.find(self.geometry, size).or_else(|| {
            let page = self.take_pages(1, Draw::Nothing).ok()?;
            self.set_entry(page, PageEntry::Bitmaps { size });
            // Before any slab names a cell of it.
            self.medium.fence(Site::PageTable);
            Some(self.geometry.page(page))
        })?;
        cells.take(self.geometry, at, size);
        drop(cells);
        self.medium.store_run(at, &[0; 128][..shape.bitmap_words()]);
        self.medium.flush(at, 8 * shape.bitmap_words(), Site::Slab);
        Some(at)
    }

    /// Frees the cell of a slab that is no longer in the page table.
    pub(super) fn give_cell(&self, class: u8, at: Offset) {
        let size = TABLE[usize::from(class)].cell_size();
        let emptied = self.cells.lock().give(self.geometry, at, size);
        if let Some(page) = emptied {
            self.set_entry(page, PageEntry::Free);
            self.medium.fence(Site::PageTable);
            self.give_pages(page, 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_handed_out_once_and_their_page_goes_with_the_last() {
        let (geometry, mut cells) = (Geometry::new(1, 100), Cells::default());
        for (page, size) in [(7, 0), (3, 4)] {
            assert_eq!(cells.find(geometry, size), None);
            cells.add_page(page, size);
            let take = || {
                let at = cells.find(geometry, size)?;
                cells.take(geometry, at, size).then_some(at)
            };
            let taken: Vec<Offset> = std::iter::from_fn(take).collect();
            let due = (0..PAGE_BYTES).step_by(64 << size);
            assert_eq!(
                taken,
                Vec::from_iter(due.map(|at| geometry.page(page).plus(at)))
            );
            assert_eq!(cells.give(geometry, taken[5], size), None);
            assert_eq!(cells.find(geometry, size), Some(taken[5]));
            assert!(cells.take(geometry, taken[5], size));
            let emptied = taken
                .iter()
                .filter_map(|at| cells.give(geometry, *at, size));
            assert_eq!(Vec::from_iter(emptied), [page]);
        }
    }
}
