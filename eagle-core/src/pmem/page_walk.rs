//! Walking through the page table, from extent to extent, as at startup and in a check.

use super::{
    class::TABLE,
    layout::{self, CELL_BYTES_MIN, Geometry, PAGE_FRAMES, PageEntry, Runs},
    medium::Medium,
};
use std::sync::atomic::Ordering;

/// The extents of the page table below the frontier, as (first frame, frames, entry). If several runs start in one
/// page, each is an extent of its own. Free frames come page by page. Slab tails without a slab, which a crash can
/// leave behind, count as free.
pub struct PageWalk<'m> {
    medium: &'m Medium,
    geometry: Geometry,
    /// The next frame, and the frontier.
    next: u32,
    end: u32,
}

impl<'m> PageWalk<'m> {
    /// Starts at the first page.
    pub fn new(medium: &'m Medium, geometry: Geometry, frontier: u32) -> PageWalk<'m> {
        PageWalk {
            medium,
            geometry,
            next: 0,
            end: frontier * PAGE_FRAMES,
        }
    }

    /// The extent that starts at frame `first`.
    fn extent(&self, first: u32) -> Result<(u32, PageEntry), String> {
        let (page, inside) = (first / PAGE_FRAMES, first % PAGE_FRAMES);
        let word = self.word(page);
        let entry = PageEntry::decode(word)
            .ok_or_else(|| format!("page table word {word:#x} of page {page}"))?;
        let (frames, entry) = match entry {
            PageEntry::Free | PageEntry::SlabTail { .. } => (PAGE_FRAMES - inside, PageEntry::Free),
            PageEntry::Runs(runs) => match runs.iter().find(|(start, _)| *start >= inside) {
                Some((start, frames)) if start == inside => {
                    (frames, PageEntry::Runs(Runs::one(start, frames)))
                }
                Some((start, _)) => (start - inside, PageEntry::Free),
                None => (PAGE_FRAMES - inside, PageEntry::Free),
            },
            _ if inside > 0 => {
                return Err(format!("page {page} is {entry:?}, and a run ends in it"));
            }
            PageEntry::Slab { class } if !self.has_its_cell(word, class) => {
                return Err(format!(
                    "the slab at page {page} has no cell for its bitmap"
                ));
            }
            PageEntry::Slab { class } => (TABLE[usize::from(class)].pages * PAGE_FRAMES, entry),
            PageEntry::Bitmaps { .. } | PageEntry::Lanes | PageEntry::Seals { .. } => {
                (PAGE_FRAMES, entry)
            }
            PageEntry::Run { pages } | PageEntry::Log { pages } => {
                (pages.saturating_mul(PAGE_FRAMES), entry)
            }
        };
        if frames > self.end - first {
            return Err(format!(
                "page {page} is {entry:?}, which ends beyond the frontier"
            ));
        }
        let end = first + frames;
        if end / PAGE_FRAMES > page
            && !end.is_multiple_of(PAGE_FRAMES)
            && let Some(PageEntry::Runs(runs)) = PageEntry::decode(self.word(end / PAGE_FRAMES))
            && runs.iter().any(|(start, _)| start < end % PAGE_FRAMES)
        {
            return Err(format!(
                "page {page} is {entry:?}, and other runs begin within"
            ));
        }
        Ok((frames, entry))
    }

    /// Whether the cell that the word of a slab names, if any, is one of the right size.
    fn has_its_cell(&self, word: u64, class: u8) -> bool {
        layout::slab_cell(word).is_none_or(|cell| {
            let size = TABLE[usize::from(class)].cell_size();
            let page = self.geometry.page_of(cell);
            let page = page.filter(|page| *page < self.end / PAGE_FRAMES);
            cell.raw().is_multiple_of(CELL_BYTES_MIN << size)
                && page.is_some_and(|page| self.word(page) == PageEntry::Bitmaps { size }.encode())
        })
    }

    fn word(&self, page: u32) -> u64 {
        let at = self.geometry.page_entry(page);
        self.medium.load(at, Ordering::Relaxed)
    }
}

impl Iterator for PageWalk<'_> {
    type Item = Result<(u32, u32, PageEntry), String>;

    fn next(&mut self) -> Option<Self::Item> {
        let first = self.next;
        if first >= self.end {
            return None;
        }
        let extent = self.extent(first);
        self.next = match extent {
            Ok((frames, _)) => first + frames,
            Err(_) => self.end,
        };
        Some(extent.map(|(frames, entry)| (first, frames, entry)))
    }
}
