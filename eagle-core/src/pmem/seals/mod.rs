//! Seals: checksums of the frames that do not change, so that damage on the disk is noticed.
//!
//! A frame gets a checksum (`seal` in the code) when it has [stayed unchanged](resting) for a while, when paging takes it out of memory,
//! and when the pool is closed. The checksum is verified before the frame's first use, and removed before its first change. So every stored
//! checksum is valid, also after kill -9. The checksums are in [tables] in the heap, and each frame has a [state](states) in memory:
//!
//! ```text
//!                 its seal differs
//!   damaged <------------------------ unknown <-------------------+
//!                          no seal    |     | its seal matches    | it has left the memory
//!                      +--------------+     +----------> checked -+
//!                      v            a change                |  ^
//!                    open <---------------------------------+  | no writer has come
//!                    ^  |                                      |
//!           a change |  +------------------------> sealing ----+
//!                    +-----------------------------+
//! ```
//!
//! 1. Only an open frame is written. The medium tests that before each store.
//! 2. A frame and its seal change their state under the lock of their table. The two exceptions go between unknown and
//!    checked, which have the same seal.
//! 3. A writer holds an epoch pin from its test of the state until its store, unless the frame is never sealed. So after a
//!    grace period, a frame that is still sealing has no writer.
//! 4. Frames that the allocator hands out, or whose storage it returns, lose their seals unchecked.
//!
//! Once the background [pass] has verified all frames, checksums add no cost to reads. Until then, reads take the medium's slow path. They
//! also take it while the pool is paged or damaged. The background pass is repeated later, to find damage in frames that the operating
//! system has read from the disk again. These later passes do not need the slow path. Some damage is [harmless].

mod damage;
mod harmless;
mod head;
mod pass;
mod resting;
mod sealing;
mod states;
mod tables;
#[cfg(test)]
mod tests;
mod verified_read;

pub use damage::{Damaged, catch_damage, try_undamaged};
pub(super) use head::{HeadSums, correct_roots, renew_lanes};
pub(super) use pass::Pass;
pub(super) use verified_read::VerifiedRead;

use super::layout::{FRAME_BYTES, Geometry};
use super::{Offset, medium::Medium};
use harmless::{Content, Harmless};
use parking_lot::Mutex;
use states::{FrameState, FrameStates};
use std::io;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use tables::{LockedTable, Tables};

/// So many frames are read by one call, into a buffer that stays in the processor's cache.
const READ_FRAMES_MAX: u64 = 64;

/// The volatile state of a medium's seals.
#[derive(Debug)]
pub(super) struct Seals {
    pub states: FrameStates,
    /// Set once the pool has seals.
    geometry: OnceLock<Geometry>,
    /// False again once they are taken away.
    are_kept: AtomicBool,
    tables: Tables,
    /// Held by the one thread that seals.
    sealing: Mutex<sealing::Grace>,
    pub harmless: Harmless,
    damaged_bytes: AtomicU64,
    /// The first damage that was found; 0 if there is none.
    damaged_at: AtomicU64,
}

impl Seals {
    /// For a medium that may grow to `reserved` bytes.
    pub fn new(reserved: u64) -> io::Result<Seals> {
        Ok(Seals {
            states: FrameStates::new(reserved)?,
            geometry: OnceLock::new(),
            are_kept: AtomicBool::new(false),
            tables: Tables::default(),
            sealing: Mutex::default(),
            harmless: Harmless::default(),
            damaged_bytes: AtomicU64::new(0),
            damaged_at: AtomicU64::new(0),
        })
    }

    /// The first damage that was found.
    #[inline]
    pub fn damage(&self) -> Option<Damaged> {
        let at = self.damaged_at.load(Relaxed);
        (at != 0).then_some(Damaged { at })
    }

    pub fn are_kept(&self) -> bool {
        self.are_kept.load(Relaxed)
    }

    pub fn damaged_bytes(&self) -> u64 {
        self.damaged_bytes.load(Relaxed)
    }

    /// Where the heap begins, if the pool has seals.
    pub fn first_sealable(&self) -> Option<u64> {
        self.geometry.get().map(Geometry::heap)
    }
}

/// Checks, sets and removes the seals of a medium. All ranges are accessible bytes; frames are numbered from the start of the
/// medium.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sealer<'m> {
    pub medium: &'m Medium,
    pub seals: &'m Seals,
}

/// The reason why a frame's checksum is being verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// The caller is about to read the frame.
    Read,
    /// The caller is about to change the frame, which removes its checksum.
    Write,
    /// A background check is looking for damage.
    Search,
}

/// The frames that overlap some bytes.
#[inline]
fn frames_around(bytes: &Range<u64>) -> Range<u64> {
    match bytes.is_empty() {
        true => 0..0,
        false => bytes.start / FRAME_BYTES..bytes.end.div_ceil(FRAME_BYTES),
    }
}

fn bytes_of(frames: &Range<u64>) -> Range<u64> {
    frames.start * FRAME_BYTES..frames.end * FRAME_BYTES
}

/// Joins adjacent frames into ranges of at most [`READ_FRAMES_MAX`].
fn runs_of(frames: impl Iterator<Item = u64>) -> Vec<Range<u64>> {
    let mut runs: Vec<Range<u64>> = Vec::new();
    for frame in frames {
        match runs.last_mut() {
            Some(run) if run.end == frame && frame - run.start < READ_FRAMES_MAX => run.end += 1,
            _ => runs.push(frame..frame + 1),
        }
    }
    runs
}

/// The seal of some bytes. It is never 0, which stands for none.
fn seal_of(bytes: &[u8]) -> u32 {
    crc32c::crc32c(bytes).max(1)
}

impl Sealer<'_> {
    #[inline]
    fn state(&self, frame: u64) -> FrameState {
        self.seals.states.get(frame)
    }

    /// Makes sure that bytes may be read.
    #[inline]
    pub fn check(&self, bytes: Range<u64>) -> Result<(), Damaged> {
        frames_around(&bytes)
            .filter(|frame| !self.state(*frame).is_sound())
            .try_for_each(|frame| self.settle(frame, Purpose::Read))
    }

    /// Makes sure that bytes may be written. A damaged frame keeps its seal, and so stays damaged.
    pub fn open(&self, bytes: Range<u64>) -> Result<(), Damaged> {
        frames_around(&bytes)
            .filter(|frame| !self.state(*frame).is_open())
            .map(|frame| self.settle(frame, Purpose::Write))
            .fold(Ok(()), Result::and)
    }

    /// Verifies a frame's checksum if necessary, and puts the frame into the state that `purpose` needs.
    #[cold]
    #[inline(never)]
    fn settle(&self, frame: u64, purpose: Purpose) -> Result<(), Damaged> {
        let (at, states) = (frame * FRAME_BYTES, &self.seals.states);
        match self.region_of(frame) {
            Some(region) => {
                // Touch the frame first, so that no lock is held while the disk reads it.
                std::hint::black_box(self.medium.peek(Offset::from_raw(at)));
                // If the frame is being read, treat its content as data, even if the allocator says that it is free. The block that is
                // being read may have been freed just now.
                let known = (purpose == Purpose::Read).then_some(Content::Data);
                if !self.try_settle(region, frame, purpose, known) {
                    self.try_settle(region, frame, purpose, Some(self.content_of(frame)));
                }
            }
            None => states.replace(frame, FrameState::Unknown, FrameState::Open),
        }
        match self.state(frame) {
            FrameState::Damaged | FrameState::Unreadable => Err(Damaged { at }),
            _ => Ok(()),
        }
    }

    /// Does the work of `settle` under the lock of the frame's checksum table. Returns false, and changes nothing, if the checksum does not
    /// match and `content` is `None`. The caller must then find out what the frame contains, and call again. That cannot be done here,
    /// because it needs the locks of other tables. The content cannot change between the two calls, because nobody writes to a frame that
    /// has a checksum.
    fn try_settle(
        &self,
        region: u32,
        frame: u64,
        purpose: Purpose,
        content: Option<Content>,
    ) -> bool {
        let mut table = self.lock_table(region);
        let mut state = self.state(frame);
        let is_due = match (state, purpose) {
            (FrameState::Unknown | FrameState::Spoiled, _) => true,
            // Verify the checksum again before a write. The operating system may have read the frame from the disk since the last check,
            // and the write would hide any damage from that read. A paged pool does not need this, because it notices such reads by itself.
            (FrameState::Checked, Purpose::Write) => self.medium.pager().is_none(),
            (FrameState::Checked, Purpose::Search) => true,
            _ => false,
        };
        if is_due {
            state = match (self.compare(&mut table, frame), content) {
                (Some(state), _) => state,
                (None, None) => return false,
                (None, Some(Content::Nothing)) if !table.is_broken() => {
                    table.unseal(frame..frame + 1);
                    self.seals.harmless.count(state);
                    FrameState::Open
                }
                (None, Some(Content::Expendable)) if purpose == Purpose::Search => {
                    self.seals.harmless.count(state);
                    FrameState::Spoiled
                }
                (None, Some(_)) => {
                    self.note_damage(frame * FRAME_BYTES, FRAME_BYTES);
                    FrameState::Damaged
                }
            };
        }
        if purpose == Purpose::Write && matches!(state, FrameState::Checked | FrameState::Sealing) {
            table.unseal(frame..frame + 1);
            state = FrameState::Open;
        }
        self.seals.states.set(frame, state);
        true
    }

    /// Verifies the checksum of a frame that is not open for writing, and returns its new state; `None` if the checksum does not match.
    fn compare(&self, table: &mut LockedTable<'_>, frame: u64) -> Option<FrameState> {
        let at = Offset::from_raw(frame * FRAME_BYTES);
        // SAFETY: a frame is written only in the state `Open`. This frame is not in that state, and cannot enter it while its checksum
        // table is locked.
        let bytes = unsafe { self.medium.slice_unchecked(at, FRAME_BYTES as usize) };
        match table.seal(frame) {
            0 if !table.is_broken() => {
                if self.state(frame) == FrameState::Checked {
                    // This frame had a checksum, but its entry in the table is gone. So the table has changed, and the checksum of the
                    // table itself is out of date.
                    table.note_change();
                }
                Some(FrameState::Open)
            }
            seal => (seal == seal_of(bytes)).then_some(FrameState::Checked),
        }
    }

    /// Marks bytes that are missing from the file as damaged. No other thread may be using the medium.
    pub fn note_missing(&self, bytes: Range<u64>) {
        let frames = frames_around(&bytes);
        self.note_damage(bytes.start, bytes.end - bytes.start);
        frames.for_each(|frame| self.seals.states.set(frame, FrameState::Damaged));
    }

    /// Marks a frame that the disk cannot read as damaged. The calling thread may hold the lock of any table.
    pub fn note_unreadable(&self, frame: u64) {
        let is_known = matches!(
            self.state(frame),
            FrameState::Damaged | FrameState::Unreadable
        );
        self.seals.states.set(frame, FrameState::Unreadable);
        // The offset 0 would stand for no damage.
        self.note_damage(
            (frame * FRAME_BYTES).max(1),
            u64::from(!is_known) * FRAME_BYTES,
        );
    }

    fn note_damage(&self, at: u64, bytes: u64) {
        self.seals.damaged_bytes.fetch_add(bytes, Relaxed);
        let _ = (self.seals.damaged_at).compare_exchange(0, at, Relaxed, Relaxed);
        self.medium.change_pass(|_| ());
    }

    /// Opens the whole frames within `bytes`, whose content is of no use any more, for new content.
    pub fn reuse(&self, bytes: Range<u64>) {
        self.forget(bytes, FrameState::Open);
    }

    /// Like [`Sealer::reuse`], and the frames are not sealed until they are reused again: they become a hole, a log or a table.
    pub fn exempt(&self, bytes: Range<u64>) {
        self.forget(bytes, FrameState::Exempt);
    }

    fn forget(&self, bytes: Range<u64>, state: FrameState) {
        let frames = bytes.start.div_ceil(FRAME_BYTES)..bytes.end / FRAME_BYTES;
        let set = |frames: Range<u64>| frames.for_each(|frame| self.seals.states.set(frame, state));
        if self.seals.geometry.get().is_none() {
            return set(frames);
        }
        for (region, frames) in self.by_region(frames) {
            let mut table = self.lock_table(region);
            if state == FrameState::Open {
                table.note_change();
            }
            table.unseal(frames.clone());
            set(frames);
        }
    }

    /// Notes that bytes have left the memory, so that they are checked when they come back.
    pub fn note_absent(&self, bytes: Range<u64>) {
        for frame in frames_around(&bytes) {
            (self.seals.states).replace(frame, FrameState::Checked, FrameState::Unknown);
        }
    }

    /// Checks bytes that a paged pool has just read, which spares the request that needs them a wait for their seals. Fails only
    /// if the disk cannot read these.
    pub fn check_arrived(&self, bytes: Range<u64>) -> io::Result<()> {
        for (region, frames) in self.by_region(frames_around(&bytes)) {
            if (frames.clone()).any(|frame| self.state(frame) == FrameState::Unknown) {
                self.load_table(region, &frames)?;
                let _ = self.check(bytes_of(&frames));
            }
        }
        Ok(())
    }
}
