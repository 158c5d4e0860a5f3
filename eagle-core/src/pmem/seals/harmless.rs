//! Damage that loses no data. A pool with only such damage does not count as damaged.
//!
//! - A frame without an allocated block loses its seal, and is forgotten.
//! - A frame within *expendable* bytes, which their owner can compute again, is spoiled. The owner asks for that, and frees them.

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

/// An extent that contains a frame begins at most this many pages before that frame.
const EXTENT_PAGES_MAX: u32 = (Pool::BLOCK_BYTES_MAX as u64 / PAGE_BYTES) as u32 + 1;

/// The kind of content in a frame, which decides whether its damage matters.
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
    /// Bytes of all harmless damage that was found.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Counts a damaged frame whose previous state was `before`. A frame that was already spoiled is not counted twice.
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
            if matches!(self.state(frame), FrameState::Unknown | FrameState::Damaged) {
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

    /// Whether the page table and the bitmaps show that the frame with these bytes is free.
    fn is_unused(&self, bytes: &Range<u64>) -> bool {
        let geometry = self.geometry();
        let Some(own) = geometry.page_of(Offset::from_raw(bytes.start)) else {
            return false;
        };
        // Only the first page of a run has an entry in the page table. So search backwards for the nearest extent.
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
                // The bitmap may be damaged too, and then cannot prove that the bytes are free.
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
