//! Reads that verify each frame again, although it has been checked before.
//!
//! The operating system may drop a checked frame from memory, and read it back with damage. Ordinary reads do not notice that. A value
//! that leaves for another server must be verified, because the copy may soon be the only one.

use super::{Sealer, bytes_of, frames_around};
use crate::pmem::medium::Medium;
use std::cell::Cell;
use std::ops::Range;

/// The number of frames that a read remembers as verified.
const RECENT_FRAMES: usize = 64;

const NO_FRAME: u64 = u64::MAX;

thread_local! {
    /// The medium on which this thread makes a verified read.
    static MEDIUM: Cell<*const Medium> = const { Cell::new(std::ptr::null()) };
    /// Frames that this read has verified, each at its number modulo the length.
    static RECENT: [Cell<u64>; RECENT_FRAMES] = const { [const { Cell::new(NO_FRAME) }; RECENT_FRAMES] };
}

/// While this exists, the thread that made it verifies the frames that it reads. Other threads take the medium's slow path meanwhile.
pub(in crate::pmem) struct VerifiedRead<'m> {
    medium: &'m Medium,
    outer: *const Medium,
}

impl<'m> VerifiedRead<'m> {
    pub fn begin(medium: &'m Medium) -> VerifiedRead<'m> {
        RECENT.with(|recent| recent.iter().for_each(|frame| frame.set(NO_FRAME)));
        medium.count_verified_read(true);
        let outer = MEDIUM.replace(medium);
        VerifiedRead { medium, outer }
    }
}

impl Drop for VerifiedRead<'_> {
    fn drop(&mut self) {
        MEDIUM.set(self.outer);
        self.medium.count_verified_read(false);
    }
}

impl Sealer<'_> {
    /// Returns whether this thread makes a verified read. If so, the next check verifies `bytes` again, unless the read has just done that.
    pub fn doubt_if_verifying(&self, bytes: &Range<u64>) -> bool {
        let is_verifying = std::ptr::eq(MEDIUM.get(), self.medium);
        if is_verifying {
            RECENT.with(|recent| {
                for frame in frames_around(bytes) {
                    if recent[frame as usize % RECENT_FRAMES].replace(frame) != frame {
                        self.note_absent(bytes_of(&(frame..frame + 1)));
                    }
                }
            });
        }
        is_verifying
    }
}
