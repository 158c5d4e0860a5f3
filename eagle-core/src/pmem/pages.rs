//! Which frames of the heap are free: an index in memory, rebuilt from the page table at every start.
//!
//! Free frames may have no storage on the medium, because it was returned to the operating system. Those that have
//! storage (*stored* frames) are kept in a separate set, so that they are found at once: for allocation, since getting
//! storage from the medium takes time, and for returning more storage. At the start it is unknown which frames have
//! storage. They count as stored, but the medium is asked to allocate them before they are used.

use super::extents::Extents;
use super::layout::PAGE_FRAMES;

/// When frames without storage are taken, up to this many after them are allocated too, to save the next calls.
const AHEAD: u32 = 256;

/// How many ranges are checked for frames that certainly have storage.
const LOOKS_MAX: usize = 64;

/// All frames that can be accessed.
#[derive(Debug, Default)]
pub struct PageMap {
    /// Pages that have ever been in use.
    frontier: u32,
    /// Frames that can be accessed.
    end: u32,
    free: Extents,
    /// Free frames that have storage, or may have it.
    stored: Extents,
    /// Those of the stored frames that may have storage, but not certainly.
    unsure: Extents,
    /// Free frames whose storage is being returned. They are in none of the sets.
    leaving: u32,
    /// Frames that are free or in the reserve, and are not [erased](super::erasure) yet.
    pub stale: Extents,
}

impl PageMap {
    /// A map in which all of `pages` pages are in use, and those below `frontier` were in use before.
    pub fn new(frontier: u32, pages: u32) -> PageMap {
        PageMap {
            frontier,
            end: pages * PAGE_FRAMES,
            ..PageMap::default()
        }
    }

    /// Frames in use.
    pub fn used(&self) -> u32 {
        self.end - self.free.total() - self.leaving
    }

    /// Frames that have storage, or may have it.
    pub fn stored(&self) -> u32 {
        self.used() + self.stored.total()
    }

    /// Adds frames that were found free at the start.
    pub fn find_free(&mut self, first: u32, count: u32) {
        self.give(first, count);
        self.unsure.add(first, count);
    }

    /// Counts all free frames that were ever in use as stale.
    pub fn assume_stale(&mut self) {
        for (first, count) in self.free.parts_in(0, self.frontier * PAGE_FRAMES) {
            self.stale.add(first, count);
        }
    }

    /// Adds pages that have become accessible, and have storage.
    pub fn extend(&mut self, pages: u32) {
        let count = pages * PAGE_FRAMES - self.end;
        let first = std::mem::replace(&mut self.end, pages * PAGE_FRAMES);
        self.give(first, count);
    }

    /// Finds `count` free frames: preferably with storage, and in the shortest range that has them.
    pub fn find(&self, count: u32) -> Option<u32> {
        let mut stored = self.stored.fits(count);
        stored.next().or_else(|| self.free.fits(count).next())
    }

    /// The same, but only frames that certainly have storage.
    pub fn find_stored(&self, count: u32) -> Option<u32> {
        let mut fits = self.stored.fits(count).take(LOOKS_MAX);
        fits.find(|&first| self.holes_in(first, count).is_empty())
    }

    /// If no range has room for `count` frames: where they would start in the free frames at the end.
    pub fn tail(&self, count: u32) -> u32 {
        let tail = match self.free.last() {
            Some((first, length)) if first + length == self.end => first,
            _ => self.end,
        };
        match count.is_multiple_of(PAGE_FRAMES) {
            true => tail.next_multiple_of(PAGE_FRAMES),
            false => tail,
        }
    }

    /// Takes free frames.
    pub fn take(&mut self, first: u32, count: u32) {
        let taken = self.free.remove(first, count);
        debug_assert_eq!(taken, count, "frames taken that are not free");
        self.stored.remove(first, count);
        self.unsure.remove(first, count);
    }

    /// Records that pages below `end` are in use. Returns whether some of them never were before.
    pub fn raise_frontier(&mut self, end: u32) -> bool {
        let is_raised = end > self.frontier;
        self.frontier = self.frontier.max(end);
        is_raised
    }

    /// Frees frames.
    pub fn give(&mut self, first: u32, count: u32) {
        debug_assert_eq!(
            self.free.parts_in(first, count).next(),
            None,
            "frames given back twice"
        );
        self.free.add(first, count);
        self.stored.add(first, count);
    }

    /// The parts of some free frames that may have no storage, so that the medium must allocate it.
    pub fn holes_in(&self, first: u32, count: u32) -> Vec<(u32, u32)> {
        let mut holes = self.stored.gaps_in(first, count);
        if self.unsure.total() > 0 {
            holes.extend(self.unsure.parts_in(first, count));
            holes.sort_unstable();
        }
        holes
    }

    /// How many free frames from `first` on may have no storage either, and should be allocated in the same call.
    pub fn holes_behind(&self, first: u32) -> u32 {
        let end = self.free.end_of(first).unwrap_or(first);
        let holes = self.holes_in(first, AHEAD.min(end - first));
        match holes.first() {
            Some(&(start, count)) if start == first => count,
            _ => 0,
        }
    }

    /// Records that free frames have storage.
    pub fn fill(&mut self, first: u32, count: u32) {
        self.stored.add(first, count);
        self.unsure.remove(first, count);
    }

    /// Removes free frames whose storage is to be returned: at most `count_max`, and only while more than `keep` free
    /// frames have storage. Frames after the frontier were only allocated ahead while the data grew. They do not count
    /// for `keep`, and go first. After them, the longest ranges go.
    pub fn begin_trim(&mut self, keep: u32, count_max: u32) -> Option<(u32, u32)> {
        let frontier = self.frontier * PAGE_FRAMES;
        let unused = self.stored.parts_in(frontier, self.end - frontier);
        let (mut last, mut beyond) = (None, 0);
        for part in unused {
            last = Some(part);
            beyond += part.1;
        }
        let excess = (self.stored.total() - beyond).saturating_sub(keep);
        if excess == 0 {
            return None;
        }
        let (first, length, most) = match last {
            Some((first, length)) => (first, length, count_max),
            None => {
                let (first, length) = self.stored.longest()?;
                (first, length, count_max.min(excess))
            }
        };
        let count = length.min(most);
        let first = first + length - count;
        self.take_out(first, count);
        Some((first, count))
    }

    /// Removes at most `count` free frames that have storage.
    pub fn begin_trim_any(&mut self, count: u32) -> Option<(u32, u32)> {
        let (first, length) = self.stored.longest()?;
        let count = count.min(length);
        self.take_out(first, count);
        Some((first, count))
    }

    fn take_out(&mut self, first: u32, count: u32) {
        self.free.remove(first, count);
        self.stored.remove(first, count);
        self.unsure.remove(first, count);
        self.leaving += count;
    }

    /// Puts back frames that were removed. `is_gone`: their storage was returned.
    pub fn end_trim(&mut self, first: u32, count: u32, is_gone: bool) {
        self.leaving -= count;
        self.free.add(first, count);
        if is_gone {
            self.stale.remove(first, count);
        } else {
            self.stored.add(first, count);
            self.unsure.add(first, count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn neighbours_merge_and_the_tail_grows() {
        let mut map = PageMap::default();
        map.extend(10);
        for page in 0..10 {
            assert_eq!(map.find(16), Some(page * 16));
            map.take(page * 16, 16);
        }
        assert_eq!((map.find(9), map.tail(9)), (None, 160));
        for page in [3, 5, 4] {
            map.give(page * 16, 16);
        }
        assert_eq!(map.find(48), Some(48));
        map.give(150, 10);
        assert_eq!((map.find(12), map.tail(49)), (Some(48), 150));
        assert_eq!(map.tail(64), 160, "whole pages begin with a page");
        map.extend(14);
        assert_eq!(map.find(49), Some(150), "a run may begin in the free tail");
        map.take(150, 49);
        assert_eq!(map.used(), 160 - 48 + 39);
        assert!(map.raise_frontier(13) && !map.raise_frontier(12));
    }

    /// All gaps are returned in the end, however many of the same length there are.
    #[test]
    fn no_gap_is_passed_over() {
        let mut map = PageMap::default();
        map.extend(4000);
        map.take(0, 64_000);
        map.raise_frontier(4000);
        for page in (0..4000).filter(|page| page % 4 > 0) {
            map.give(page * 16, 16);
        }
        let mut given = 0;
        while let Some((first, count)) = map.begin_trim(100, 1000) {
            map.end_trim(first, count, true);
            given += count;
        }
        assert_eq!((given, map.stored()), (48_000 - 100, 16_100));
    }

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum Frame {
        Used,
        Stored,
        Unsure,
        Hole,
    }

    fn all(frames: &[Frame], first: u32, count: u32, is: impl Fn(Frame) -> bool) -> bool {
        frames[first as usize..][..count as usize]
            .iter()
            .all(|frame| is(*frame))
    }

    proptest! {
        #[test]
        fn the_map_says_what_each_frame_is(
            steps in prop::collection::vec((0..5u8, 1u32..60), 1..200),
        ) {
            let mut map = PageMap::new(5, 10);
            let mut frames = vec![Frame::Used; 160];
            let mut taken: Vec<(u32, u32)> = vec![(0, 30)];
            map.find_free(30, 130);
            frames[30..].fill(Frame::Unsure);
            for (step, number) in steps {
                if step < 2 {
                    let Some(first) = map.find(number) else {
                        let first = map.tail(number);
                        prop_assert!(!frames.iter().skip(first as usize).any(|frame| *frame == Frame::Used));
                        let pages = (first + number).div_ceil(16);
                        map.extend(pages);
                        frames.resize(pages as usize * 16, Frame::Stored);
                        continue;
                    };
                    prop_assert!(all(&frames, first, number, |frame| frame != Frame::Used));
                    for (hole, count) in map.holes_in(first, number) {
                        let is_last = hole + count == first + number;
                        let count = count + if is_last { map.holes_behind(first + number) } else { 0 };
                        let is_hole = |frame| matches!(frame, Frame::Hole | Frame::Unsure);
                        prop_assert!(all(&frames, hole, count, is_hole));
                        map.fill(hole, count);
                        frames[hole as usize..][..count as usize].fill(Frame::Stored);
                    }
                    prop_assert!(all(&frames, first, number, |frame| frame == Frame::Stored));
                    map.take(first, number);
                    map.raise_frontier((first + number).div_ceil(16));
                    frames[first as usize..][..number as usize].fill(Frame::Used);
                    taken.push((first, number));
                } else if step == 2 {
                    let Some((first, count)) = map.begin_trim(20, number) else {
                        continue;
                    };
                    prop_assert!(count > 0 && count <= number);
                    let may_have = |frame| matches!(frame, Frame::Stored | Frame::Unsure);
                    prop_assert!(all(&frames, first, count, may_have));
                    let is_gone = number % 5 > 0;
                    map.end_trim(first, count, is_gone);
                    let left = if is_gone { Frame::Hole } else { Frame::Unsure };
                    frames[first as usize..][..count as usize].fill(left);
                } else if step == 3 {
                    if let Some(first) = map.find_stored(number) {
                        prop_assert!(all(&frames, first, number, |frame| frame == Frame::Stored));
                    }
                } else if !taken.is_empty() {
                    let (first, count) = taken.swap_remove(number as usize % taken.len());
                    map.give(first, count);
                    frames[first as usize..][..count as usize].fill(Frame::Stored);
                }
                let count = |kind| frames.iter().filter(|frame| **frame == kind).count();
                prop_assert_eq!(map.used() as usize, count(Frame::Used));
                prop_assert_eq!(map.stored() as usize, frames.len() - count(Frame::Hole));
            }
        }
    }
}
