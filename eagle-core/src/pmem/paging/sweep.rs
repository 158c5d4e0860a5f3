//! Sweeps, which go round the pool and drop the pages that have no heat left.
//!
//! A sweep drops all of these in its step, and not only as many as are too many. One pair of system calls then covers
//! a range from one hot page to the next, which takes a third of the time of single pages.
//!
//! A page that has changed is [sealed](crate::pmem::seals) and written first, and the step waits for that. A page that the system does not drop stays
//! *leaving*, like those that walks have brought. While there are many of them, a second hand goes round for these only. It
//! takes no heat from the others, so a walk costs no hot page its place.

use super::Pager;
use super::marks::Mark;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

/// The most and the fewest pages of one step.
const STEP_PAGES_MAX: u64 = 4096;
const STEP_PAGES_MIN: u64 = 64;

/// One part in this many of the memory may be taken by pages that are leaving.
const LEAVING_SHARE: u64 = 16;

/// After so many refusals a page is taken for a part of a larger unit of the system's cache, which must be split.
const REFUSALS_TO_SPLIT: u8 = 8;

/// The heat of a page that was found in memory, or that the system does not drop.
const UNKNOWN_HEAT: u8 = 2;

/// The pages at which the next steps begin.
#[derive(Debug, Default)]
pub(super) struct Hands {
    of_all: u64,
    of_leaving: u64,
    of_check: u64,
}

/// What a step has done, in pages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    pub dropped: u64,
    /// Not dropped yet, because they were used meanwhile, or could not be written.
    pub refused: u64,
    /// The step was only for pages that were leaving already.
    pub is_again: bool,
}

impl Pager<'_> {
    /// Makes one step towards keeping no more than `bytes_max` in memory. Calls `give_way` now and then.
    pub fn sweep_step(&self, bytes_max: u64, give_way: impl FnMut()) -> Swept {
        let marks = &self.paging.marks;
        let share = (bytes_max >> self.paging.shift) / LEAVING_SHARE;
        let ages = marks.leaving() <= share;
        let step = {
            let hands = &mut *self.paging.hands.lock();
            match ages {
                true => self.advance(&mut hands.of_all, share),
                false => self.advance(&mut hands.of_leaving, STEP_PAGES_MAX),
            }
        };
        let mut swept = Swept {
            is_again: !ages,
            ..Swept::default()
        };
        // Most of a large pool may be cold. To ask the system about it would take ten times as long.
        if step.clone().all(|page| marks.get(page) == Mark::ABSENT) {
            return swept;
        }
        let runs = self.leaving_runs(step.clone(), ages);
        let leaving = step.clone().filter(|page| marks.get(*page).is_leaving());
        let leaving = leaving.map(|page| self.bytes(&(page..page + 1)));
        self.medium.sealer().seal_beside_writers(leaving);
        let ranges: Vec<_> = runs.iter().map(|run| self.bytes(run)).collect();
        self.map().drop_cached(&ranges, give_way);
        if ages {
            self.compare(step, &runs, &mut swept);
        } else {
            for run in &runs {
                self.compare(run.clone(), std::slice::from_ref(run), &mut swept);
            }
        }
        self.paging.counts.dropped.fetch_add(swept.dropped, Relaxed);
        swept
    }

    /// Corrects some marks by what the system has: it may have dropped pages, or read some for another process. Returns
    /// whether a round through the pool has ended.
    pub fn check_step(&self) -> bool {
        let step = self.advance(&mut self.paging.hands.lock().of_check, STEP_PAGES_MAX);
        self.compare(step.clone(), &[], &mut Swept::default());
        step.end == self.end >> self.paging.shift
    }

    /// Drops the pages of some ranges that a walk has read past the pager, unless a client has used them since.
    pub(in crate::pmem) fn drop_unused(&self, ranges: &[Range<u64>]) {
        let (marks, shift) = (&self.paging.marks, self.paging.shift);
        let mut unused: Vec<Range<u64>> = Vec::new();
        for bytes in ranges {
            let Ok(cached) = self.map().cached(bytes.clone()) else {
                continue;
            };
            for (page, is_cached) in (bytes.start >> shift..).zip(cached) {
                let bytes = self.bytes(&(page..page + 1));
                match unused.last_mut() {
                    _ if !is_cached || marks.get(page).is_present() => {}
                    Some(run) if run.end == bytes.start => run.end = bytes.end,
                    _ => unused.push(bytes),
                }
            }
        }
        self.map().drop_cached(&unused, || ());
    }

    /// Moves a hand by about `pages`. Returns the pages that it has passed.
    fn advance(&self, hand: &mut u64, pages: u64) -> Range<u64> {
        let end = self.end >> self.paging.shift;
        let first = if *hand < end { *hand } else { 0 };
        // A power of two, as the units of the system's cache are.
        let pages = 1 << pages.clamp(STEP_PAGES_MIN, STEP_PAGES_MAX).ilog2();
        *hand = end.min((first + 1).next_multiple_of(pages));
        first..*hand
    }

    /// The ranges in which all pages are leaving or absent, and the first and the last are leaving.
    fn leaving_runs(&self, step: Range<u64>, ages: bool) -> Vec<Range<u64>> {
        let marks = &self.paging.marks;
        let (mut runs, mut is_open): (Vec<Range<u64>>, _) = (Vec::new(), false);
        for page in step {
            let mark = match marks.get(page) {
                Mark::ABSENT => continue,
                _ if ages => marks.change(page, Mark::aged).aged(),
                mark => mark,
            };
            match runs.last_mut() {
                _ if !mark.is_leaving() => {}
                Some(run) if is_open => run.end = page + 1,
                _ => runs.push(page..page + 1),
            }
            is_open = mark.is_leaving();
        }
        runs
    }

    /// Sets the marks of `pages` by what the system has. It was asked to drop `runs`, which are among them.
    fn compare(&self, pages: Range<u64>, runs: &[Range<u64>], swept: &mut Swept) {
        let marks = &self.paging.marks;
        let Ok(cached) = self.map().cached(self.bytes(&pages)) else {
            swept.refused += runs.len() as u64;
            return;
        };
        let mut runs = runs.iter().peekable();
        for (page, is_cached) in pages.zip(cached) {
            runs.next_if(|run| run.end <= page);
            if !is_cached {
                let bytes = self.bytes(&(page..page + 1));
                self.medium.sealer().note_absent(bytes);
                if marks.get(page) == Mark::ABSENT {
                    continue;
                }
            }
            let run = runs.peek().filter(|run| run.contains(&page));
            let before = marks.change(page, |mark| corrected(mark, is_cached, run.is_some()));
            let Some(run) = run.filter(|_| before.is_leaving()) else {
                continue;
            };
            swept.dropped += u64::from(!is_cached);
            swept.refused += u64::from(is_cached);
            // Only at its ends can a range have covered a part of a unit.
            let is_end = page == run.start || page + 1 == run.end;
            if is_cached && is_end && before.count() >= REFUSALS_TO_SPLIT {
                self.map().split_cached(page << self.paging.shift);
            }
        }
    }
}

/// The mark of a page of which the system has told whether it has it.
fn corrected(mark: Mark, is_cached: bool, was_to_go: bool) -> Mark {
    match mark.count() {
        _ if mark.is_coming() => mark,
        _ if !is_cached => Mark::ABSENT,
        _ if !mark.is_present() => Mark::present(UNKNOWN_HEAT),
        _ if !mark.is_leaving() || !was_to_go => mark,
        // Others must go in its place.
        Mark::HEAT_MAX => Mark::present(UNKNOWN_HEAT),
        refusals => Mark::leaving(refusals + 1),
    }
}
