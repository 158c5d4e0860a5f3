//! Computes the checksums of frames. While the pool is in use, a frame gets a checksum when it has stayed unchanged for a while, or when it
//! is about to leave memory. When the pool is closed, all changed frames get a checksum.

use super::states::FrameState;
use super::{Sealer, bytes_of, frames_around, runs_of, seal_of};
use crate::pmem::Offset;
use crate::pmem::layout::{FRAME_BYTES, PageEntry};
use crate::pmem::medium::Site;
use crate::pmem::page_walk::PageWalk;
use crate::sync::{hold, pin};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A grace period is awaited for about 30 ms: so many attempts, all but the first few after a pause.
const GRACE_ATTEMPTS: u32 = 200;
const QUICK_ATTEMPTS: u32 = 4;
const GRACE_PAUSE: Duration = Duration::from_micros(100);

/// Closing waits for at most so many reads from the disk. The pass after the next start seals what is left.
const COLD_READS_MAX: u32 = 4096;

/// The last grace period that was awaited.
#[derive(Debug, Default)]
pub(super) struct Grace {
    has_ended: Option<Arc<AtomicBool>>,
}

impl Grace {
    /// Waits briefly until all threads that are pinned now have unpinned. Returns whether they have. While an earlier period
    /// lasts, as during a slow script, it does not wait.
    fn wait(&mut self) -> bool {
        let look = |has_ended: &AtomicBool| {
            pin().flush();
            has_ended.load(Ordering::Acquire)
        };
        if let Some(earlier) = &self.has_ended
            && !(0..QUICK_ATTEMPTS).any(|_| look(earlier))
        {
            return false;
        }
        let has_ended = self.has_ended.insert(Arc::default()).clone();
        let flag = has_ended.clone();
        hold::defer(&pin(), move || flag.store(true, Ordering::Release));
        (0..GRACE_ATTEMPTS).any(|attempt| {
            if attempt >= QUICK_ATTEMPTS {
                std::thread::sleep(GRACE_PAUSE);
            }
            look(&has_ended)
        })
    }
}

impl Sealer<'_> {
    /// Whether a store to a table is safe from SIGBUS, and its seal of use.
    pub fn may_seal(&self) -> bool {
        let map = self.medium.map();
        self.seals.are_kept() && map.sync_error().is_none() && !map.lacks_room()
    }

    /// Seals ranges beside running writers. Frames that change meanwhile stay without a seal, and so do all if a thread stays
    /// pinned for long. The caller must not be pinned.
    pub fn seal_beside_writers(&self, ranges: impl Iterator<Item = Range<u64>>) {
        if !self.may_seal() {
            return;
        }
        let mut grace = self.seals.sealing.lock();
        let begun = ranges.flat_map(|bytes| self.begin_sealing(frames_around(&bytes)));
        self.end_after_grace(&mut grace, runs_of(begun));
    }

    /// Waits for a grace period, so that writes in progress have ended. Then computes checksums for the frames of `runs` that are still in
    /// the state `Sealing`, which means that no writer has touched them.
    pub(super) fn end_after_grace(&self, grace: &mut Grace, runs: Vec<Range<u64>>) {
        if !runs.is_empty() && grace.wait() {
            let mut buffer = Vec::new();
            for run in runs {
                // A frame that cannot be read stays without a seal.
                let _ = self.end_sealing(run, &mut buffer);
            }
        }
    }

    /// Makes those of some frames that lack a seal sealing, and returns them.
    pub(super) fn begin_sealing(&self, frames: Range<u64>) -> Vec<u64> {
        let mut begun = Vec::new();
        for (region, frames) in self.by_region(frames) {
            // In any other table, all frames in use have their seals.
            if !self.has_changed(region) {
                continue;
            }
            let table = self.lock_table(region);
            for frame in frames {
                let lacks_seal = match self.state(frame) {
                    FrameState::Open | FrameState::Sealing => true,
                    FrameState::Unknown => table.seal(frame) == 0,
                    _ => false,
                };
                if lacks_seal {
                    self.seals.states.set(frame, FrameState::Sealing);
                    begun.push(frame);
                }
            }
        }
        begun
    }

    /// Seals the frames of a run that are still sealing. No writer from before they became so is left.
    fn end_sealing(&self, run: Range<u64>, buffer: &mut Vec<u8>) -> io::Result<()> {
        let (bytes, seals) = (bytes_of(&run), self.seals_of(&run, buffer)?);
        // On DAX, bytes that are out of use may not have been flushed.
        let len = (bytes.end - bytes.start) as usize;
        (self.medium).flush(Offset::from_raw(bytes.start), len, Site::PageTable);
        self.medium.fence(Site::PageTable);
        for (region, frames) in self.by_region(run.clone()) {
            let mut table = self.lock_table(region);
            for frame in frames.filter(|frame| self.state(*frame) == FrameState::Sealing) {
                table.set_seal(frame, seals[(frame - run.start) as usize]);
                self.seals.states.set(frame, FrameState::Checked);
            }
        }
        Ok(())
    }

    /// The seals that fit the present content of a run of frames. Writers may be at work.
    pub(super) fn seals_of(&self, run: &Range<u64>, buffer: &mut Vec<u8>) -> io::Result<Vec<u32>> {
        let len = ((run.end - run.start) * FRAME_BYTES) as usize;
        if buffer.len() < len {
            *buffer = vec![0; len];
        }
        let buffer = &mut buffer[..len];
        self.medium
            .read_unchecked(run.start * FRAME_BYTES, buffer)?;
        Ok(buffer.chunks(FRAME_BYTES as usize).map(seal_of).collect())
    }

    /// Seals the frames in use that lack a seal, and completes the tables. Nobody writes any more. Regions that have not changed
    /// are not read.
    pub fn seal_all(&self, frontier: u32) {
        let _alone = self.seals.sealing.lock();
        let (geometry, mut buffer, mut cold_reads) = (self.geometry(), Vec::new(), 0);
        // The frames in use of each changed region, as ranges; `None` for the other regions.
        let mut used: BTreeMap<u32, Option<Vec<Range<u64>>>> = BTreeMap::new();
        for (first, frames, entry) in PageWalk::new(self.medium, geometry, frontier).flatten() {
            let first = geometry.frame(first).raw() / FRAME_BYTES;
            for (region, frames) in self.by_region(first..first + u64::from(frames)) {
                let changed = || self.has_changed(region).then(Vec::new);
                let ranges = used.entry(region).or_insert_with(changed).as_mut();
                if let Some(ranges) = ranges.filter(|_| entry != PageEntry::Free) {
                    ranges.push(frames);
                }
            }
        }
        for (region, ranges) in used {
            let Some(ranges) = ranges else { continue };
            let begun = ranges.into_iter().flat_map(|it| self.begin_sealing(it));
            let mut is_complete = true;
            for run in runs_of(begun) {
                let is_cold = !self.medium.map().absent(bytes_of(&run)).is_empty();
                cold_reads += u32::from(is_cold);
                is_complete &= (!is_cold || cold_reads <= COLD_READS_MAX)
                    && self.end_sealing(run, &mut buffer).is_ok();
            }
            if is_complete {
                self.lock_table(region).complete();
            }
        }
    }
}
