//! The checksums of the areas before the heap. The superblock of a closed pool has them, and opening reads these areas anyway.

use crate::pmem::Offset;
use crate::pmem::layout::{FRAME_BYTES, FRONTIER, Geometry, LANES, PAGE_BYTES};
use crate::pmem::medium::{Medium, Site};
use std::io;
use std::ops::Range;

/// The checksum also covers so many words of the page table after the frontier, which the next growth relies on.
const WORDS_AHEAD: u64 = 2048;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeadSums {
    /// Of the pool state, the root area and the page table.
    pub roots: u32,
    /// Of the generations of the fixed lanes.
    pub lanes: u32,
}

impl HeadSums {
    /// Reads an idle medium.
    pub fn of(medium: &Medium, geometry: Geometry) -> io::Result<HeadSums> {
        let (mut sums, mut buffer) = (HeadSums::default(), vec![0; 16 * FRAME_BYTES as usize]);
        for area in areas(medium, geometry) {
            for at in area.clone().step_by(buffer.len()) {
                let len = buffer.len().min((area.end - at) as usize);
                medium.read_unchecked(at, &mut buffer[..len])?;
                sums.roots = crc32c::crc32c_append(sums.roots, &buffer[..len]);
            }
        }
        for lane in 0..geometry.lanes() {
            let generation = medium.peek(geometry.lane(lane));
            sums.lanes = crc32c::crc32c_append(sums.lanes, &generation.to_le_bytes());
        }
        Ok(sums)
    }
}

/// The two byte ranges that the checksum [`HeadSums::roots`] covers: the roots, and the used part of the page table.
fn areas(medium: &Medium, geometry: Geometry) -> [Range<u64>; 2] {
    let frontier = medium.peek(FRONTIER);
    let words = frontier.saturating_add(WORDS_AHEAD).min(geometry.pages());
    let table = geometry.page_table()..geometry.page_table() + 8 * words;
    [FRONTIER.raw()..LANES, table]
}

/// Tries to correct one flipped bit in the roots or the page table of a private copy, so that they match the checksum `due`. Returns
/// whether that succeeded.
pub fn correct_roots(medium: &Medium, geometry: Geometry, due: u32) -> io::Result<bool> {
    /// The polynomial of CRC-32C, with the lowest bit first.
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let flip = |at: u64, bit: u64| {
        let word = Offset::from_raw(at & !7);
        medium.store(word, medium.peek(word) ^ 1 << (at % 8 * 8 + bit));
    };
    // First try each bit of the frontier word. The frontier determines how many bytes the checksum covers, so the checksum must be computed
    // anew for each of these bits.
    for bit in 0..64 {
        let flip = || flip(FRONTIER.raw() + bit / 8, bit % 8);
        flip();
        let is_possible = geometry.heap()
            + medium.peek(FRONTIER).min(geometry.pages()) * PAGE_BYTES
            <= medium.end();
        if is_possible && HeadSums::of(medium, geometry)?.roots == due {
            return Ok(true);
        }
        flip();
    }
    // Then try all other bits, from the last to the first. This needs no further checksum computation: the change that a flipped bit makes
    // to a CRC depends only on the bit's distance from the end.
    let (difference, mut change) = (HeadSums::of(medium, geometry)?.roots ^ due, 1);
    for at in areas(medium, geometry).into_iter().flatten().rev() {
        for bit in (0..8).rev() {
            change = (change >> 1) ^ ((change & 1) * POLYNOMIAL);
            if change == difference {
                flip(at, bit);
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Resets the undo logs (`lanes`) of a closed pool, by storing `generation` in each. In a closed pool, all undo logs are empty. Without the
/// reset, a damaged generation number could make old log entries look valid again.
pub fn renew_lanes(medium: &Medium, geometry: Geometry, generation: u64) {
    for lane in 0..geometry.lanes() {
        medium.store(geometry.lane(lane), generation);
        medium.flush(geometry.lane(lane), 8, Site::Generation);
    }
    medium.fence(Site::Generation);
}
