//! The pass, which checks all frames in the background, from the start of the heap to its end.
//!
//! Without paging, a frame stays checked, and accesses behind the pass take the medium's fast path. With paging, the pass only
//! looks for damage, seals the cold frames that lack a seal, and leaves no frame in memory that it has read.

use super::states::FrameState;
use super::{Sealer, bytes_of, frames_around, runs_of};
use crate::pmem::layout::{FRAME_BYTES, FRONTIER};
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
        let end = self.used_end();
        let step = before.at..end.min(before.at + STEP_BYTES);
        for (region, frames) in self.by_region(frames_around(&step)) {
            self.check_frames(region, frames)?;
        }
        // Frames beyond the end have no seals until paging begins, which restarts the pass.
        let at = if step.end < end { step.end } else { u64::MAX };
        self.medium.change_pass(|pass| {
            if *pass == before {
                pass.at = at;
            }
        });
        Ok(self.medium.pass().at != u64::MAX)
    }

    fn check_frames(&self, region: u32, frames: Range<u64>) -> io::Result<()> {
        let (map, pager) = (self.medium.map(), self.medium.pager());
        self.load_table(region, &frames)?;
        let cold = pager.map_or_else(Vec::new, |_| map.absent(bytes_of(&frames)));
        let table = self.lock_table(region);
        let seals: Vec<u32> = frames.clone().map(|frame| table.seal(frame)).collect();
        drop(table);
        let seal = |frame: u64| seals[(frame - frames.start) as usize];
        let is_due = |frame: &u64| seal(*frame) != 0 && self.state(*frame) == FrameState::Unknown;
        let mut buffer = Vec::new();
        for run in runs_of(frames.clone().filter(is_due)) {
            for (frame, found) in run.clone().zip(self.seals_of(&run, &mut buffer)?) {
                if found != seal(frame) {
                    // A writer may have changed it meanwhile. This check holds the lock.
                    let _ = self.check(frame * FRAME_BYTES..(frame + 1) * FRAME_BYTES);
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
