//! Count-min sketches: rows of 32-bit counters. An item has one counter in each row, and its count is the least of them.

pub mod commands;

use crate::Field::{Number, Table};
use crate::draft::{Draft, words};
use crate::hash::murmur_32;
use crate::{BYTES_MAX, Bytes, Field, Input};

pub(crate) const HEADER_BYTES: u64 = 24;
const TOTAL_AT: u64 = 16;

/// The most rows. Each command does that much work for each item.
pub(crate) const DEPTH_MAX: u64 = 1 << 16;

/// The header of a sketch.
#[derive(Clone, Copy)]
pub(crate) struct CountMin {
    width: u64,
    depth: u64,
    total: u64,
}

impl CountMin {
    pub(crate) fn read(value: &dyn Bytes) -> CountMin {
        let [width, depth, total] = words(value, 0);
        CountMin {
            width: width.clamp(1, BYTES_MAX),
            depth: depth.min(DEPTH_MAX),
            total,
        }
    }

    fn end(&self) -> u64 {
        HEADER_BYTES + 4 * self.width * self.depth
    }

    /// An empty sketch with this header, if that is valid.
    fn draft(&self) -> Option<Draft<'static>> {
        let is_valid = (1..=BYTES_MAX).contains(&self.width)
            && (1..=DEPTH_MAX).contains(&self.depth)
            && self.end() <= BYTES_MAX;
        is_valid.then(|| Draft::fresh(self.end(), &[self.width, self.depth, self.total]))
    }

    /// The positions of an item's counters.
    pub(crate) fn cells(self, item: &[u8]) -> impl Iterator<Item = u64> {
        let column = move |row: u64| u64::from(murmur_32(item, row as u32)) % self.width;
        (0..self.depth).map(move |row| HEADER_BYTES + 4 * (row * self.width + column(row)))
    }

    /// Adds to the counters of an item, which stop at their greatest value. Returns the item's count.
    fn add(self, draft: &mut Draft<'_>, item: &[u8], increment: u64) -> u32 {
        draft.update(TOTAL_AT, |total| total.wrapping_add(increment));
        let (increment, mut least) = (u32::try_from(increment).unwrap_or(u32::MAX), u32::MAX);
        for at in self.cells(item) {
            let count = draft.u32(at).saturating_add(increment);
            draft.set_u32(at, count);
            least = least.min(count);
        }
        least
    }
}

pub(crate) fn fields(value: &dyn Bytes) -> Vec<Field> {
    let of = CountMin::read(value);
    vec![
        Number(of.width),
        Number(of.depth),
        Number(of.total),
        Table(Vec::new(), HEADER_BYTES..of.end()),
    ]
}

pub(crate) fn load<I: Input>(input: &mut I) -> Result<(), I::Fault> {
    let [width, depth, total] = input.numbers()?;
    let sketch = CountMin {
        width,
        depth,
        total,
    };
    let draft = sketch.draft().ok_or_else(|| input.corrupt())?;
    input.store(&draft.into_edit())?;
    input.load_table(sketch.end(), HEADER_BYTES..sketch.end())
}
