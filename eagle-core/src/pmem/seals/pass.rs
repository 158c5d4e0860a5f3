//! The pass, which checks all frames in the background, from the start of the heap to its end.
//!
//! Without paging, a frame stays checked, and accesses behind the pass take the medium's fast path. With paging, the pass only
//! looks for damage, seals the cold frames that lack a seal, and leaves no frame in memory that it has read.
//!
//! When the pass is repeated, it also verifies the frames that an earlier pass has verified. A repeated pass does not slow down any access.

use super::states::FrameState;
use super::{Purpose, Sealer, bytes_of, frames_around, runs_of};
use crate::pmem::layout::FRONTIER;
use std::io;
use std::ops::Range;

/// A step takes a quarter of a millisecond if its frames are in memory.
const STEP_BYTES: u64 = 1 << 20;

/// How far the pass has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pass {
    /// Where the next step begins; `u64::MAX` after the last.
    pub at: u64,
    /// Counts the restarts.
    round: u64,
}

impl Pass {
    pub const DONE: Pass = Pass {
        at: u64::MAX,
        round: 0,
    };

    pub fn restart(&mut self, at: u64) {
        (self.at, self.round) = (at, self.round + 1);
    }
}

impl Sealer<'_> {
    /// The end of the frames that have ever been in use.
    fn used_end(&self) -> u64 {
        let frontier = self.medium.peek(FRONTIER) as u32;
        self.geometry().page(frontier).raw()
    }

    /// Returns the byte range that one step covers: up to `len` bytes of the heap, starting at `at`. Also returns the start of the next
    /// step, if there is one.
    pub(super) fn step_at(&self, at: u64, len: u64) -> (Range<u64>, Option<u64>) {
        let (start, end) = (at.max(self.geometry().heap()), self.used_end());
        let step = start..end.min(start.saturating_add(len));
        let next = (step.end < end).then_some(step.end);
        (step, next)
    }

    /// Bytes that the pass has yet to go through.
    pub fn unchecked_bytes(&self) -> u64 {
        match self.medium.pass().at {
            u64::MAX => 0,
            at => self.used_end().saturating_sub(at).max(1),
        }
    }

    /// Makes one step. Returns whether there is another. After an error of the disk, the next call tries the same step again.
    /// The caller must not be pinned.
    pub fn check_step(&self) -> io::Result<bool> {
        let before = self.medium.pass();
        if before.at == u64::MAX {
            return Ok(false);
        }
        let (step, next) = self.step_at(before.at, STEP_BYTES);
        for (region, frames) in self.by_region(frames_around(&step)) {
            self.check_frames(region, frames, false)?;
        }
        // After the last step, mark all offsets as verified. Any frame beyond the current end of the heap gets its checksum from this
        // process, so it needs no verification.
        let at = next.unwrap_or(u64::MAX);
        self.medium.change_pass(|pass| {
            if *pass == before {
                pass.at = at;
            }
        });
        Ok(self.medium.pass().at != u64::MAX)
    }

    /// Runs one step of a repeated pass: verifies the checksums of the `STEP_BYTES` that start at `at`. Returns the start of the next step,
    /// if there is one. The caller must not hold an epoch pin.
    pub fn recheck_step(&self, at: u64) -> Option<u64> {
        let (step, next) = (self.seals.are_kept()).then(|| self.step_at(at, STEP_BYTES))?;
        for (region, frames) in self.by_region(frames_around(&step)) {
            // The error can be ignored here, because the mapping counts disk errors.
            let _ = self.check_frames(region, frames, true);
        }
        next
    }

    /// Makes a paged pool forget which frames it has verified. Each frame that has a checksum is then verified again before its next use.
    pub fn forget_checks(&self) {
        if let Some(first) = self.seals.first_sealable() {
            self.note_absent(first..self.used_end());
        }
    }

    fn check_frames(&self, region: u32, frames: Range<u64>, is_repeated: bool) -> io::Result<()> {
        let (map, pager) = (self.medium.map(), self.medium.pager());
        self.load_table(region, &frames)?;
        let cold = pager.map_or_else(Vec::new, |_| map.absent(bytes_of(&frames)));
        let table = self.lock_table(region);
        let seals: Vec<u32> = frames.clone().map(|frame| table.seal(frame)).collect();
        drop(table);
        let seal = |frame: u64| seals[(frame - frames.start) as usize];
        // After the first pass of a pool that is not paged, only the cold frames of the log ring are unknown. Their reader verifies them.
        let skips_unknown = pager.is_none() && self.medium.pass().at == u64::MAX;
        let is_due = |frame: &u64| match self.state(*frame) {
            FrameState::Unknown => seal(*frame) != 0 && !skips_unknown,
            FrameState::Checked => is_repeated,
            _ => false,
        };
        let mut buffer = Vec::new();
        for run in runs_of(frames.clone().filter(is_due)) {
            for (frame, found) in run.clone().zip(self.seals_of(&run, &mut buffer)?) {
                if found != seal(frame) {
                    // A writer may have changed it meanwhile. This check holds the lock.
                    let _ = self.settle(frame, Purpose::Search);
                } else if pager.is_none() {
                    (self.seals.states).replace(frame, FrameState::Unknown, FrameState::Checked);
                }
            }
        }
        if let Some(pager) = pager {
            self.seal_beside_writers(cold.iter().filter(|it| map.has_data(it)).cloned());
            pager.drop_unused(&cold);
        }
        Ok(())
    }
}
