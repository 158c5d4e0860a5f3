//! One byte for each of the system's pages of the pool: whether it is in memory, and how much it is used.
//!
//! All of it is a hint. A wrong mark costs a needless read or a wait for the disk, and never a wrong result.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, AtomicU8, Ordering::Relaxed};

/// The marks are allocated in parts of this many, as the pool grows.
const PART_MARKS: usize = 1 << 16;

/// What is known of one of the system's pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark(u8);

impl Mark {
    /// The most sweeps that a page outlasts without a use.
    pub const HEAT_MAX: u8 = 15;
    const PRESENT: u8 = 0x10;
    const USED: u8 = 0x20;
    const LEAVING: u8 = 0x40;
    const COMING: u8 = 0x80;

    /// It is only on the disk.
    pub const ABSENT: Mark = Mark(0);

    /// It is in memory, and outlasts so many sweeps without a use.
    pub const fn present(heat: u8) -> Mark {
        Mark(Mark::PRESENT | heat)
    }

    /// It is in memory, but goes first unless a client uses it. The system has refused to drop it `refusals` times.
    pub const fn leaving(refusals: u8) -> Mark {
        Mark(Mark::PRESENT | Mark::LEAVING | refusals)
    }

    /// It is being read, and somebody waits for that.
    pub const fn coming(heat: u8) -> Mark {
        Mark(Mark::PRESENT | Mark::COMING | heat)
    }

    /// Whether it takes memory.
    pub fn is_present(self) -> bool {
        self.0 & Mark::PRESENT != 0
    }

    pub fn is_leaving(self) -> bool {
        self.0 & Mark::LEAVING != 0
    }

    pub fn is_coming(self) -> bool {
        self.0 & Mark::COMING != 0
    }

    /// Whether it was used since the last sweep.
    pub fn is_used(self) -> bool {
        self.0 & Mark::USED != 0
    }

    /// Its heat, or its refusals if it is leaving.
    pub fn count(self) -> u8 {
        self.0 & Mark::HEAT_MAX
    }

    /// Once its read has ended.
    pub fn arrived(self) -> Mark {
        Mark(self.0 & !Mark::COMING | Mark::PRESENT)
    }

    /// After an access for a client. A page that was read ahead is not hot for its first use.
    pub fn used(self) -> Mark {
        match self.is_present() && !self.is_leaving() {
            true => Mark(self.0 | Mark::USED),
            false => Mark(Mark::present(1).0 | Mark::USED),
        }
    }

    /// When a request has found it in memory, and it is worth at least `heat`.
    pub fn found(self, heat: u8) -> Mark {
        match self.is_leaving() {
            true => Mark::present(heat.max(1)),
            false if !self.is_present() => self,
            false => {
                let heat = (self.count() + u8::from(self.is_used())).clamp(heat, Mark::HEAT_MAX);
                Mark(self.0 & !Mark::HEAT_MAX | heat)
            }
        }
    }

    /// After a sweep has passed it.
    pub fn aged(self) -> Mark {
        match self.count() {
            _ if !self.is_present() || self.is_leaving() || self.is_coming() => self,
            heat @ 1.. if self.is_used() => Mark::present(Mark::HEAT_MAX.min(heat + 1)),
            0 | 1 => Mark::leaving(0),
            heat => Mark::present(heat - 1),
        }
    }
}

/// The marks of all pages, and how many are of which kind.
#[derive(Debug)]
pub(super) struct Marks {
    parts: Box<[OnceLock<Box<[AtomicU8]>>]>,
    totals: Totals,
}

/// Changed with each page that comes or goes, so it shares no cache line with what every access reads.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Totals {
    present: AtomicI64,
    leaving: AtomicI64,
}

impl Marks {
    /// Marks for `pages` pages, all absent.
    pub fn new(pages: u64) -> Marks {
        let parts = (pages as usize).div_ceil(PART_MARKS);
        Marks {
            parts: (0..parts).map(|_| OnceLock::new()).collect(),
            totals: Totals::default(),
        }
    }

    #[inline]
    fn cell(&self, page: u64) -> &AtomicU8 {
        let zeros = || (0..PART_MARKS).map(|_| AtomicU8::new(0)).collect();
        &self.parts[page as usize / PART_MARKS].get_or_init(zeros)[page as usize % PART_MARKS]
    }

    #[inline]
    pub fn get(&self, page: u64) -> Mark {
        Mark(self.cell(page).load(Relaxed))
    }

    /// Changes a mark, and returns the one before. Stores nothing if it stays the same.
    #[inline]
    pub fn change(&self, page: u64, change: impl Fn(Mark) -> Mark) -> Mark {
        let changed = |old| Some(change(Mark(old)).0).filter(|new| *new != old);
        match self.cell(page).try_update(Relaxed, Relaxed, changed) {
            Ok(old) => {
                self.count(Mark(old), change(Mark(old)));
                Mark(old)
            }
            Err(same) => Mark(same),
        }
    }

    fn count(&self, old: Mark, new: Mark) {
        let add = |total: &AtomicI64, is: fn(Mark) -> bool| {
            if is(old) != is(new) {
                total.fetch_add(if is(new) { 1 } else { -1 }, Relaxed);
            }
        };
        add(&self.totals.present, Mark::is_present);
        add(&self.totals.leaving, Mark::is_leaving);
    }

    /// Pages that take memory.
    pub fn present(&self) -> u64 {
        self.totals.present.load(Relaxed).max(0) as u64
    }

    /// Those of them that go first.
    pub fn leaving(&self) -> u64 {
        self.totals.leaving.load(Relaxed).max(0) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many sweeps pass a page that is not used any more, including the one that makes it leave.
    fn sweeps(mut mark: Mark) -> u32 {
        let mut sweeps = 0;
        while !mark.is_leaving() {
            (mark, sweeps) = (mark.aged(), sweeps + 1);
        }
        sweeps
    }

    #[test]
    fn a_page_stays_the_longer_the_more_requests_use_it() {
        let request = |mark: Mark| mark.found(0).used();
        let once = request(Mark::coming(0).arrived());
        let more = [once, request(once), request(request(once))];
        assert_eq!(more.map(sweeps), [1, 3, 4]);
        let often = (0..100).fold(request(once), |mark, _| request(mark.aged()));
        assert_eq!(sweeps(often), 16);
        assert_eq!(sweeps(Mark::leaving(3).used()), 3);
        assert_eq!(Mark::coming(0).aged(), Mark::coming(0));
        assert_eq!(Mark::ABSENT.found(9), Mark::ABSENT);
    }

    #[test]
    fn the_totals_follow_the_marks() {
        let marks = Marks::new(3 * PART_MARKS as u64);
        let far = 2 * PART_MARKS as u64 + 5;
        marks.change(1, Mark::used);
        marks.change(far, |_| Mark::leaving(0));
        assert_eq!((marks.present(), marks.leaving()), (2, 1));
        assert_eq!(marks.change(far, Mark::used), Mark::leaving(0));
        marks.change(1, |_| Mark::ABSENT);
        assert_eq!((marks.present(), marks.leaving()), (1, 0));
    }
}
