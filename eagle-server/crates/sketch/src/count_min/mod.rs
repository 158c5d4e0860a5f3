//! Count-min sketches: rows of 32-bit counters. An item has one counter in each row, and its count is the least of them.
//!
//! A sketch with another cell size than 4 has the same counters, so that a version that knows no cell sizes still finds the right counts.
//! Its cell size follows the counters. With cells of 8 bytes, a word for each counter comes last: the *excess* that the counter cannot hold.

pub mod commands;
pub mod files;

use crate::draft::{Draft, words};
use crate::hash::murmur_32;
use crate::{BYTES_MAX, Bytes};
use std::ops::Range;

pub(crate) const HEADER_BYTES: u64 = 24;
const TOTAL_AT: u64 = 16;

/// The most rows. Each command does that much work for each item.
pub(crate) const DEPTH_MAX: u64 = 1 << 16;

const CELL_BYTES: [u64; 4] = [1, 2, 4, 8];
const USUAL_CELL_BYTES: u64 = 4;
/// Replies have signed numbers.
const COUNT_MAX: u64 = i64::MAX as u64;

const OVERFLOW: &str = "CMS: INCRBY overflow";
const UNDERFLOW: &str = "CMS: INCRBY underflow";

/// The header of a sketch.
#[derive(Clone, Copy)]
pub(crate) struct CountMin {
    width: u64,
    depth: u64,
    total: u64,
    /// The size of a counter in files, which also limits its count.
    cell_bytes: u64,
}

impl CountMin {
    pub(crate) fn read(value: &dyn Bytes) -> CountMin {
        let [width, depth, total] = words(value, 0);
        let mut sketch = CountMin {
            width: width.clamp(1, BYTES_MAX),
            depth: depth.min(DEPTH_MAX),
            total,
            cell_bytes: USUAL_CELL_BYTES,
        };
        if sketch.size_at() < value.bytes() && CELL_BYTES.contains(&value.word(sketch.size_at())) {
            sketch.cell_bytes = value.word(sketch.size_at());
        }
        sketch
    }

    fn is_usual(&self) -> bool {
        self.cell_bytes == USUAL_CELL_BYTES
    }

    fn cell_count(&self) -> u64 {
        self.width * self.depth
    }

    /// The end of the counters.
    fn end(&self) -> u64 {
        counter_at(self.cell_count())
    }

    fn size_at(&self) -> u64 {
        self.end().next_multiple_of(8)
    }

    fn excess_at(&self, cell: u64) -> Option<u64> {
        (self.cell_bytes == 8).then(|| self.size_at() + 8 + 8 * cell)
    }

    /// The length of the value.
    fn len(&self) -> u64 {
        let plain = self.size_at() + 8 * u64::from(!self.is_usual());
        self.excess_at(self.cell_count()).unwrap_or(plain)
    }

    fn count_max(&self) -> u64 {
        (u64::MAX >> (64 - 8 * self.cell_bytes)).min(COUNT_MAX)
    }

    /// The parts of the value that describe the rest.
    pub(crate) fn frame(&self) -> Vec<Range<u64>> {
        let size = (!self.is_usual()).then(|| self.size_at()..self.size_at() + 8);
        std::iter::once(0..HEADER_BYTES).chain(size).collect()
    }

    /// An empty sketch with this header, if that is valid.
    fn draft(&self) -> Option<Draft<'static>> {
        let is_valid = (1..=BYTES_MAX).contains(&self.width)
            && (1..=DEPTH_MAX).contains(&self.depth)
            && CELL_BYTES.contains(&self.cell_bytes)
            && self.len() <= BYTES_MAX;
        is_valid.then(|| {
            let mut draft = Draft::fresh(self.len(), &[self.width, self.depth, self.total]);
            if !self.is_usual() {
                draft.set(self.size_at(), self.cell_bytes);
            }
            draft
        })
    }

    /// The numbers of an item's cells.
    fn cells(self, item: &[u8]) -> impl Iterator<Item = u64> {
        let column = move |row: u64| u64::from(murmur_32(item, row as u32)) % self.width;
        (0..self.depth).map(move |row| row * self.width + column(row))
    }

    /// The positions of the words with an item's counts.
    pub(crate) fn words_of(self, item: &[u8]) -> impl Iterator<Item = u64> {
        let words = move |cell| [Some(counter_at(cell) & !7), self.excess_at(cell)];
        self.cells(item).flat_map(words).flatten()
    }

    fn count(&self, value: &dyn Bytes, cell: u64) -> u64 {
        let excess = self.excess_at(cell).map_or(0, |at| value.word(at));
        excess.saturating_add(value.u32(counter_at(cell)).into())
    }

    /// The counts of a range of cells. Reads without a lock must not call this.
    fn counts(&self, value: &dyn Bytes, cells: Range<u64>) -> Vec<u64> {
        let counters = value.read(counter_at(cells.start)..counter_at(cells.end));
        let counter = |bytes: &[u8; 4]| u64::from(u32::from_le_bytes(*bytes));
        let mut counts = Vec::from_iter(counters.as_chunks().0.iter().map(counter));
        if let Some(at) = self.excess_at(cells.start) {
            let excesses = value.read(at..at + 8 * (cells.end - cells.start));
            for (count, excess) in counts.iter_mut().zip(excesses.as_chunks().0) {
                *count = count.saturating_add(u64::from_le_bytes(*excess));
            }
        }
        counts
    }

    /// The bytes that store `counts` from a cell on, with their positions. Runs of zeros are left out.
    fn runs(&self, first: u64, counts: &[u64]) -> impl Iterator<Item = (u64, Vec<u8>)> + use<> {
        let counters = counts
            .iter()
            .flat_map(|count| split(*count).0.to_le_bytes());
        let excesses = counts
            .iter()
            .flat_map(|count| split(*count).1.to_le_bytes());
        let excesses = self.excess_at(first).map(|at| (at, excesses.collect()));
        let runs = std::iter::once((counter_at(first), Vec::from_iter(counters))).chain(excesses);
        runs.filter(|(_, run)| run.iter().any(|byte| *byte != 0))
    }

    /// Adds to the counters of an item, which stop at their greatest value. Returns the item's count.
    fn add_saturating(
        self,
        draft: &mut Draft<'_>,
        item: &[u8],
        increment: u64,
    ) -> Result<u64, &'static str> {
        draft.update(TOTAL_AT, |total| total.wrapping_add(increment));
        let (increment, mut least) = (u32::try_from(increment).unwrap_or(u32::MAX), u32::MAX);
        for at in self.cells(item).map(counter_at) {
            let count = draft.u32(at).saturating_add(increment);
            draft.set_u32(at, count);
            least = least.min(count);
        }
        (least < u32::MAX).then_some(least.into()).ok_or(OVERFLOW)
    }

    /// Adds to all counters of an item, or to none if one cannot hold its sum. Returns the item's count.
    fn add_checked(
        self,
        draft: &mut Draft<'_>,
        item: &[u8],
        increment: i64,
    ) -> Result<u64, &'static str> {
        let sum = |count: u64, count_max| {
            let sum = count.checked_add_signed(increment);
            sum.filter(|sum| *sum <= count_max || increment < 0)
                .ok_or(if increment < 0 { UNDERFLOW } else { OVERFLOW })
        };
        let total = sum(draft.word(TOTAL_AT), COUNT_MAX)?;
        let changed = |cell| Ok((cell, sum(self.count(draft, cell), self.count_max())?));
        let changed: Result<Vec<_>, &str> = self.cells(item).map(changed).collect();
        let mut least = COUNT_MAX;
        for (cell, count) in changed? {
            let (counter, excess) = split(count);
            draft.set_u32(counter_at(cell), counter);
            if let Some(at) = self.excess_at(cell) {
                draft.set(at, excess);
            }
            least = least.min(count);
        }
        draft.set(TOTAL_AT, total);
        Ok(least)
    }
}

fn counter_at(cell: u64) -> u64 {
    HEADER_BYTES + 4 * cell
}

/// A count as its counter and its excess.
fn split(count: u64) -> (u32, u64) {
    let counter = u32::try_from(count).unwrap_or(u32::MAX);
    (counter, count - u64::from(counter))
}
