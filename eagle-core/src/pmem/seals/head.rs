//! The checksums of the areas before the heap. The superblock of a closed pool has them, and opening reads these areas anyway.

use crate::pmem::layout::{FRAME_BYTES, FRONTIER, Geometry, LANES};
use crate::pmem::medium::{Medium, Site};
use std::io;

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
        let frontier = medium.peek(FRONTIER);
        let words = frontier.saturating_add(WORDS_AHEAD).min(geometry.pages());
        let table = geometry.page_table()..geometry.page_table() + 8 * words;
        let (mut sums, mut buffer) = (HeadSums::default(), vec![0; 16 * FRAME_BYTES as usize]);
        for area in [FRONTIER.raw()..LANES, table] {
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

/// Mends the lanes of a closed pool, whose logs are all empty. A damaged generation could make an old log valid again.
pub fn renew_lanes(medium: &Medium, geometry: Geometry, generation: u64) {
    for lane in 0..geometry.lanes() {
        medium.store(geometry.lane(lane), generation);
        medium.flush(geometry.lane(lane), 8, Site::Generation);
    }
    medium.fence(Site::Generation);
}
