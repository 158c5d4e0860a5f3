//! Handles damage that loses no data. A pool that has only such damage does not count as damaged. There are two cases:
//!
//! - The damaged frame contains no allocated block. Its checksum is removed, and nothing else happens.
//! - The damaged frame lies within *expendable* bytes, which their owner can compute again. The frame gets the state `Spoiled`. The owner
//!   checks for that state, and then frees the bytes.

use super::states::FrameState;
use super::{Purpose, Sealer, frames_around};
use crate::pmem::alloc::locate;
use crate::pmem::class::TABLE;
use crate::pmem::layout::{FRAME_BYTES, PAGE_BYTES, PageEntry};
use crate::pmem::{Damaged, Offset, Pool};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The maximum length of an extent, in pages. So the extent that contains a given frame begins at most this many pages before the frame.
const EXTENT_PAGES_MAX: u32 = (Pool::BLOCK_BYTES_MAX as u64 / PAGE_BYTES) as u32 + 1;

/// The kind of content that a frame holds. This decides whether damage in the frame loses data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Nothing,
    Expendable,
    Data,
}

#[derive(Debug, Default)]
pub struct Harmless {
    /// The ranges of bytes that their owner can compute again. Maps the start of each range to its end.
    expendable: Mutex<BTreeMap<u64, u64>>,
    bytes: AtomicU64,
}

impl Harmless {
    /// The total size in bytes of the harmless damage that has been found.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Adds one damaged frame to the total of harmless damage. `before` is the frame's previous state. If that state is `Spoiled`, the
    /// frame has been counted already, and is not counted again.
    pub(super) fn count(&self, before: FrameState) {
        if before != FrameState::Spoiled {
            self.bytes.fetch_add(FRAME_BYTES, Relaxed);
        }
    }

    pub fn add_expendable(&self, bytes: Range<u64>) {
        self.expendable.lock().insert(bytes.start, bytes.end);
    }

    pub fn remove_expendable(&self, start: u64) {
        self.expendable.lock().remove(&start);
    }

    fn is_expendable(&self, bytes: &Range<u64>) -> bool {
        let ranges = self.expendable.lock();
        let last = ranges.range(..=bytes.start).next_back();
        last.is_some_and(|(_, end)| bytes.end <= *end)
    }
}

impl Sealer<'_> {
    /// Like [`Sealer::check`], for bytes that their owner can compute again. Returns whether any of their frames is damaged.
    pub fn check_expendable(&self, bytes: Range<u64>) -> Result<bool, Damaged> {
        let mut is_spoiled = false;
        for frame in frames_around(&bytes) {
            if matches!(
                self.state(frame),
                FrameState::Unknown | FrameState::Damaged | FrameState::Unreadable
            ) {
                self.settle(frame, Purpose::Search)?;
            }
            is_spoiled |= self.state(frame) == FrameState::Spoiled;
        }
        Ok(is_spoiled)
    }

    /// Finds the kind of content in a frame that has a checksum. The caller must not hold the lock of any checksum table.
    pub(super) fn content_of(&self, frame: u64) -> Content {
        let bytes = frame * FRAME_BYTES..(frame + 1) * FRAME_BYTES;
        if self.seals.harmless.is_expendable(&bytes) {
            Content::Expendable
        } else if self.is_unused(&bytes) {
            Content::Nothing
        } else {
            Content::Data
        }
    }

    /// Returns true if the page table and the allocation bitmaps show that the frame at the range `bytes` is free.
    fn is_unused(&self, bytes: &Range<u64>) -> bool {
        let geometry = self.geometry();
        let Some(own) = geometry.page_of(Offset::from_raw(bytes.start)) else {
            return false;
        };
        // Search backwards for the nearest extent that begins before the frame. This is needed because only the first page of a run has an
        // entry in the page table.
        for page in (own.saturating_sub(EXTENT_PAGES_MAX)..=own).rev() {
            let start = geometry.page(page).raw();
            let pages = match PageEntry::decode(self.medium.peek(geometry.page_entry(page))) {
                None => return false,
                Some(PageEntry::Free | PageEntry::SlabTail { .. }) => continue,
                Some(PageEntry::Runs(runs)) => {
                    let at = |frame: u32| start + u64::from(frame) * FRAME_BYTES;
                    let before = runs.iter().filter(|(first, _)| at(*first) <= bytes.start);
                    match before.last() {
                        Some((first, frames)) => return at(first + frames) <= bytes.start,
                        None => continue,
                    }
                }
                Some(PageEntry::Slab { class }) => return self.is_unused_in(start, class, bytes),
                Some(PageEntry::Run { pages } | PageEntry::Log { pages }) => pages,
                Some(PageEntry::Bitmaps { .. } | PageEntry::Lanes | PageEntry::Seals { .. }) => 1,
            };
            return own - page >= pages;
        }
        true
    }

    /// Whether `bytes` overlap neither the header nor an allocated block of the slab that begins at `slab`.
    fn is_unused_in(&self, slab: u64, class: u8, bytes: &Range<u64>) -> bool {
        let shape = &TABLE[usize::from(class)];
        let (data, size) = (slab + u64::from(shape.data), u64::from(shape.block_bytes));
        let is_free = |index: u64| {
            let at = Offset::from_raw(data + index * size);
            locate(self.medium, self.geometry(), at).is_some_and(|(_, block)| {
                // Verify the checksum of the allocation bitmap first. A damaged bitmap cannot prove that the block is free.
                let word = block.word.raw();
                self.settle(word / FRAME_BYTES, Purpose::Search).is_ok()
                    && self.medium.peek(block.word) & block.bit == 0
            })
        };
        bytes.start >= data && {
            let end = (bytes.end - data).div_ceil(size);
            ((bytes.start - data) / size..end.min(u64::from(shape.blocks))).all(is_free)
        }
    }
}
