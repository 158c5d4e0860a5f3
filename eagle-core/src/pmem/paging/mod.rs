//! Paging: keeping only a part of a pool in memory, and knowing which.
//!
//! The system would do the first by itself. But it does not tell cheaply what it has, it makes room on the threads that
//! serve clients, and it cannot tell a table from a value, or a client from a snapshot. So while a pool is larger than
//! its memory, each of the system's pages of it has a [mark](marks):
//!
//! ```text
//!                 a request lacks it            it has been read
//!        absent ---------------------> coming -------------------> present <--+ used: heat + 1
//!        ^  |                                                       |  ^  +---+ not used: heat - 1
//!        |  | a walk reads it                        no heat left   |  |
//!        |  +------------------------> leaving <--------------------+  | a client uses it
//!        +---------------------------- |     +-------------------------+
//!             a sweep drops it
//! ```
//!
//! Every access to the medium sets the mark, by the path that otherwise only reports an offset out of bounds. So a pool
//! that fits its memory pays nothing. A page that is dropped stays mapped: whoever touches it waits for the disk, and
//! gets the right bytes.
//!
//! In this module, "page" means a page of the system, usually 4 KiB.

mod fallible;
mod marks;
mod sweep;

use super::{map::Mapping, medium::Medium};
pub use fallible::try_reading;
use marks::{Mark, Marks};
use parking_lot::Mutex;
use smallvec::SmallVec;
use std::cell::Cell;
use std::io;
use std::marker::PhantomData;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
pub use sweep::Swept;

/// The most bytes of one block that are read ahead. The rest is read page by page.
const AHEAD_BYTES_MAX: u64 = 4 << 20;

/// How many pages are read together when accesses go from one page to the next, as in the log ring.
const ROW_PAGES: u64 = 16;

/// How many reads [`Pager::fetch`] has under way. With more, those of clients would find a long queue at the disk.
const FETCHED_TOGETHER: usize = 48;

/// How hard a page is kept in memory, however little it is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Worth {
    /// Keys and values.
    Data = 0,
    /// Bitmaps of slabs, which writes to any of their blocks need.
    Bitmap = 6,
    /// The tables that lead to keys.
    Table = Mark::HEAT_MAX as isize,
}

/// Pages that somebody needs and that are not in memory.
#[derive(Debug, Default)]
pub struct Lacking(SmallVec<(Range<u64>, Worth), 2>);

impl Lacking {
    /// Whether nothing is lacking.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of pages.
    pub fn pages(&self) -> u64 {
        let lengths = self.0.iter().map(|(pages, _)| pages.end - pages.start);
        lengths.sum()
    }
}

/// What paging has done since the pool was opened, in pages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PagingCounts {
    /// Brought into memory.
    pub read: u64,
    /// Those of them that a thread came upon without asking first, so that it had to wait.
    pub stalled: u64,
    pub dropped: u64,
}

thread_local! {
    static IS_PASSING: Cell<bool> = const { Cell::new(false) };
}

/// While this lives, its thread only passes through the data: what it reads is not hot for that, and what it brings
/// into memory leaves first.
#[must_use]
#[derive(Debug)]
pub struct Passing {
    was_passing: bool,
    of_thread: PhantomData<*const ()>,
}

impl Passing {
    /// Begins a walk on this thread.
    pub fn begin() -> Passing {
        Passing {
            was_passing: IS_PASSING.replace(true),
            of_thread: PhantomData,
        }
    }
}

impl Drop for Passing {
    fn drop(&mut self) {
        IS_PASSING.set(self.was_passing);
    }
}

/// The state of paging.
#[derive(Debug)]
pub(super) struct Paging {
    marks: Marks,
    /// Base-2 logarithm of the bytes of a page.
    shift: u32,
    counts: Counts,
    hands: Mutex<sweep::Hands>,
}

#[derive(Debug, Default)]
#[repr(align(128))]
struct Counts {
    read: AtomicU64,
    stalled: AtomicU64,
    dropped: AtomicU64,
}

impl Paging {
    pub fn new(map: &Mapping) -> Paging {
        let shift = map.page_bytes().ilog2();
        Paging {
            marks: Marks::new(map.reserved().div_ceil(1 << shift)),
            shift,
            counts: Counts::default(),
            hands: Mutex::default(),
        }
    }

    /// For the bytes of a medium that are accessible now.
    #[inline]
    pub fn of<'m>(&'m self, medium: &'m Medium) -> Pager<'m> {
        Pager {
            paging: self,
            medium,
            end: medium.end(),
        }
    }

    pub fn counts(&self) -> PagingCounts {
        PagingCounts {
            read: self.counts.read.load(Relaxed),
            stalled: self.counts.stalled.load(Relaxed),
            dropped: self.counts.dropped.load(Relaxed),
        }
    }
}

/// Brings pages of a pool into memory, and drops them. Any offset is allowed everywhere.
#[derive(Clone, Copy, Debug)]
pub struct Pager<'m> {
    paging: &'m Paging,
    medium: &'m Medium,
    end: u64,
}

impl Pager<'_> {
    /// Bytes of the pool that are in memory.
    pub fn resident_bytes(&self) -> u64 {
        self.paging.marks.present() << self.paging.shift
    }

    /// The accessible pages that overlap some bytes, or the first [`AHEAD_BYTES_MAX`] of them.
    #[inline]
    fn pages(&self, at: u64, len: u64) -> Range<u64> {
        let end = at.saturating_add(len.min(AHEAD_BYTES_MAX)).min(self.end);
        let shift = self.paging.shift;
        match at < end {
            true => at >> shift..((end - 1) >> shift) + 1,
            false => 0..0,
        }
    }

    fn map(&self) -> &Mapping {
        self.medium.map()
    }

    fn bytes(&self, pages: &Range<u64>) -> Range<u64> {
        pages.start << self.paging.shift..pages.end << self.paging.shift
    }

    /// Whether these bytes are in memory. If not, their pages are added to `lacking`.
    #[inline]
    pub(super) fn has(&self, at: u64, len: u64, worth: Worth, lacking: &mut Lacking) -> bool {
        let (pages, marks) = (self.pages(at, len), &self.paging.marks);
        let is_passing = IS_PASSING.get();
        let is_there = |page| {
            let found = |mark: Mark| match is_passing {
                true => mark,
                false => mark.found(worth as u8),
            };
            let mark = marks.change(page, found);
            mark.is_present() && !mark.is_coming()
        };
        let has_all = pages.clone().all(is_there);
        if !has_all && lacking.0.last().is_none_or(|(last, _)| *last != pages) {
            lacking.0.push((pages, worth));
        }
        has_all
    }

    /// Has the system begin to read what is lacking. [`Pager::fetch`] must follow.
    pub fn start(&self, lacking: &Lacking) {
        for (pages, worth) in &lacking.0 {
            self.read(pages.clone(), Mark::coming(*worth as u8));
        }
    }

    /// Reads what is lacking, many pages at a time, and waits for it. Pages that cannot be read stay lacking.
    pub fn fetch(&self, lacking: &Lacking) {
        let _ = self.try_fetch(lacking);
    }

    /// Like [`Pager::fetch`], and returns the first error of the disk.
    pub fn try_fetch(&self, lacking: &Lacking) -> io::Result<()> {
        let mut waited_for = lacking.0.iter().map(|(pages, _)| pages.clone());
        let mut outcome = Ok(());
        for (index, (pages, worth)) in lacking.0.iter().enumerate() {
            if index >= FETCHED_TOGETHER {
                outcome = outcome.and(self.wait_for(waited_for.next().unwrap_or_default()));
            }
            self.read(pages.clone(), Mark::coming(*worth as u8));
        }
        for pages in waited_for {
            outcome = outcome.and(self.wait_for(pages));
        }
        outcome
    }

    fn wait_for(&self, pages: Range<u64>) -> io::Result<()> {
        let (bytes, sealer) = (self.bytes(&pages), self.medium.sealer());
        let loaded = (self.map().load(bytes.clone())).and_then(|()| sealer.check_arrived(bytes));
        for page in pages {
            self.paging.marks.change(page, |mark| match loaded {
                Ok(()) => mark.arrived(),
                Err(_) => Mark::ABSENT,
            });
        }
        loaded
    }

    /// Has the system begin to read bytes that the caller will soon use. Returns whether there were none to read.
    pub(super) fn read_ahead(&self, at: u64, len: u64) -> bool {
        self.read(self.pages(at, len), Mark::present(0)) == 0
    }

    /// Begins to read those pages that are absent, and gives them `mark`. Returns how many there were.
    fn read(&self, pages: Range<u64>, mark: Mark) -> u64 {
        let mark = match IS_PASSING.get() {
            true => Mark::leaving(0),
            false => mark,
        };
        let claim = |old: Mark| if old.is_present() { old } else { mark };
        let (mut count, mut span) = (0, 0..0);
        for page in pages {
            if !self.paging.marks.change(page, claim).is_present() {
                span = if count == 0 { page } else { span.start }..page + 1;
                count += 1;
            }
        }
        if count > 0 {
            self.paging.counts.read.fetch_add(count, Relaxed);
            self.map().begin_reading(self.bytes(&span));
        }
        count
    }

    /// Notes that the caller is about to access these bytes.
    #[inline]
    pub(super) fn note_access(&self, at: u64, len: u64) {
        let pages = self.pages(at, len);
        if !(pages.clone()).all(|page| self.paging.marks.get(page).is_used()) {
            self.note_first_access(pages);
        }
    }

    #[inline(never)]
    fn note_first_access(&self, pages: Range<u64>) {
        let marks = &self.paging.marks;
        let were_absent = (pages.clone()).any(|page| !marks.get(page).is_present());
        if were_absent {
            let is_present = |back| pages.start.checked_sub(back).map(|page| marks.get(page));
            let is_row = (1..=3).all(|back| is_present(back).is_some_and(Mark::is_present));
            let count = self.read(pages.clone(), Mark::present(1));
            self.paging.counts.stalled.fetch_add(count, Relaxed);
            if is_row {
                let behind = self.bytes(&(pages.end..pages.end + ROW_PAGES));
                self.read_ahead(behind.start, behind.end - behind.start);
            }
        }
        self.ensure_readable(&pages, were_absent);
        if !IS_PASSING.get() {
            for page in pages {
                marks.change(page, Mark::used);
            }
        }
    }

    /// Notes an access to a table of seals, which every read from the disk needs.
    pub(super) fn note_table(&self, at: u64, len: u64) {
        for page in self.pages(at, len) {
            (self.paging.marks).change(page, |mark| mark.used().found(Worth::Table as u8));
        }
    }

    /// Notes that bytes were written by a system call, which has left them in memory.
    pub(super) fn note_written(&self, at: u64, len: u64) {
        let shift = self.paging.shift;
        for page in at >> shift..(at + len).div_ceil(1 << shift) {
            self.paging.marks.change(page, Mark::arrived);
        }
    }
}
