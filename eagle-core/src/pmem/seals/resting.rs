//! Sealing the frames that have rested: those that no writer has touched between two rounds through the heap.
//!
//! A round makes each open frame sealing, which stores nothing in the pool. A writer makes it open again, by the medium's slow path.
//! The next round seals the frames that are still sealing. So stores need no test of their own, and a frame that changes in each
//! round is never read or sealed.

use super::states::FrameState;
use super::{Sealer, bytes_of, frames_around, runs_of};
use std::ops::Range;

/// The seals of a step lie in one frame of a table.
const STEP_BYTES: u64 = 4 << 20;

impl Sealer<'_> {
    /// Makes the step of a round that begins at `at`. Returns where the next one begins, if there is one. The caller must not be
    /// pinned.
    pub fn rest_step(&self, at: u64) -> Option<u64> {
        let (step, next) = self.may_seal().then(|| self.step_at(at, STEP_BYTES))?;
        for (region, frames) in self.by_region(frames_around(&step)) {
            self.seal_rested(region, frames);
        }
        next
    }

    fn seal_rested(&self, region: u32, frames: Range<u64>) {
        let (map, is_paged) = (self.medium.map(), self.medium.pager().is_some());
        // The pass seals those frames of a paged pool that are only on the disk.
        let may_lack_seal = |frame| match self.state(frame) {
            FrameState::Open | FrameState::Sealing => true,
            FrameState::Unknown => !is_paged,
            _ => false,
        };
        if !self.has_changed(region)
            || !frames.clone().any(may_lack_seal)
            || self.load_table(region, &frames).is_err()
        {
            return;
        }
        let mut grace = self.seals.sealing.lock();
        let is_sealing = |frame: &u64| self.state(*frame) == FrameState::Sealing;
        let mut rested = runs_of(frames.clone().filter(is_sealing));
        // Reading a hole would only fill the memory with zeros.
        rested.retain(|run| map.file_mapped().is_none() || map.has_data(&bytes_of(run)));
        rested.retain(|run| !is_paged || map.absent(bytes_of(run)).is_empty());
        self.end_after_grace(&mut grace, rested);
        self.begin_sealing(frames);
    }
}
