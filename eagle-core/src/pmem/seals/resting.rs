//! Computes checksums for unchanged frames: frames that no writer has touched between two rounds through the heap.
//!
//! Each round changes the state of every frame from `Open` to `Sealing`, which means "waiting for a checksum". This change stores nothing
//! in the pool. A write to such a frame takes the medium's slow path, which sets the state back to `Open`. The next round computes
//! checksums for the frames that are still `Sealing`. With this scheme, a write needs no extra test. Also, no time is spent on the checksum
//! of a frame that changes in every round.

use super::states::FrameState;
use super::{Sealer, bytes_of, frames_around, runs_of};
use std::ops::Range;

/// The number of heap bytes that one step covers. With this size, all checksums of one step lie in a single frame of a checksum table.
const STEP_BYTES: u64 = 4 << 20;

impl Sealer<'_> {
    /// Gives checksums to the unchanged frames in the `STEP_BYTES` from `at` on. Returns the start of the next step, if there is one.
    /// The caller must not hold an epoch pin.
    pub fn rest_step(&self, at: u64) -> Option<u64> {
        let (step, next) = self.may_seal().then(|| self.step_at(at, STEP_BYTES))?;
        for (region, frames) in self.by_region(frames_around(&step)) {
            self.checksum_unchanged(region, frames);
        }
        next
    }

    fn checksum_unchanged(&self, region: u32, frames: Range<u64>) {
        let (map, is_paged) = (self.medium.map(), self.medium.pager().is_some());
        // Selects the frames that may have no checksum yet. In a paged pool, skip the frames that are only on the disk: the background pass
        // computes their checksums.
        let may_lack_checksum = |frame| match self.state(frame) {
            FrameState::Open | FrameState::Sealing => true,
            FrameState::Unknown => !is_paged,
            _ => false,
        };
        if !self.has_changed(region)
            || !frames.clone().any(may_lack_checksum)
            || self.load_table(region, &frames).is_err()
        {
            return;
        }
        let mut grace = self.seals.sealing.lock();
        let is_adding_checksums = |frame: &u64| self.state(*frame) == FrameState::Sealing;
        let mut rested = runs_of(frames.clone().filter(is_adding_checksums));
        // Skip holes in the file: reading them would only fill memory with zeros.
        rested.retain(|run| map.file_mapped().is_none() || map.has_data(&bytes_of(run)));
        rested.retain(|run| !is_paged || map.absent(bytes_of(run)).is_empty());
        self.end_after_grace(&mut grace, rested);
        self.begin_sealing(frames);
    }
}
