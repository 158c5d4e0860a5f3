//! The tables of seals. Each is a page of the heap, with four bytes for each frame of one *region* of the heap.
//!
//! A table's word in the page table has the table's own checksum from a clean close until its first change.

use super::states::FrameState;
use super::{Sealer, seal_of};
use crate::pmem::Offset;
use crate::pmem::layout::{FRAME_BYTES, Geometry, PAGE_BYTES, PAGE_FRAMES, PageEntry};
use crate::pmem::medium::Site;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

const SEAL_BYTES: u64 = 4;
const REGION_FRAMES: u64 = PAGE_BYTES / SEAL_BYTES;
const REGION_PAGES: u32 = REGION_FRAMES as u32 / PAGE_FRAMES;

/// Regions share so many locks.
const LOCKS: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Tables {
    by_region: [Mutex<BTreeMap<u32, Table>>; LOCKS],
    /// All regions below this one have a table. Locked while a table is added.
    complete_below: Mutex<u32>,
}

#[derive(Clone, Copy, Debug)]
struct Table {
    page: u32,
    condition: Condition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    /// It has this checksum, and has not been read yet.
    Unchecked(u32),
    /// It matches its checksum, and has a seal for each frame in use.
    Whole,
    /// It has no checksum.
    Changed,
    /// It does not match its checksum. So a frame without a seal may have lost it, and counts as damaged.
    Broken,
}

/// The lock of a region, which may have no table yet. Then its frames have no seals.
pub(super) struct LockedTable<'m> {
    sealer: Sealer<'m>,
    region: u32,
    tables: MutexGuard<'m, BTreeMap<u32, Table>>,
    table: Option<Table>,
}

impl<'m> Sealer<'m> {
    pub(super) fn geometry(&self) -> Geometry {
        *self.seals.geometry.get().expect("the pool has seals")
    }

    /// `None` for a frame before the heap, and if the pool has no seals.
    pub(super) fn region_of(&self, frame: u64) -> Option<u32> {
        let first = self.seals.first_sealable()? / FRAME_BYTES;
        Some((frame.checked_sub(first)? / REGION_FRAMES) as u32)
    }

    /// Those of some frames that can have seals, region by region.
    pub(super) fn by_region(
        &self,
        frames: Range<u64>,
    ) -> impl Iterator<Item = (u32, Range<u64>)> + use<> {
        let first = self.seals.first_sealable().unwrap_or(u64::MAX) / FRAME_BYTES;
        let mut next = frames.start.max(first);
        std::iter::from_fn(move || {
            let (start, region) = (next, (next - first) / REGION_FRAMES);
            next = frames.end.min(first + (region + 1) * REGION_FRAMES);
            (start < next).then_some((region as u32, start..next))
        })
    }

    /// Locks a table without reading it.
    fn lock_unread(&self, region: u32) -> LockedTable<'m> {
        let tables = self.seals.tables.by_region[region as usize % LOCKS].lock();
        LockedTable {
            sealer: *self,
            region,
            table: tables.get(&region).copied(),
            tables,
        }
    }

    /// Locks a table, and compares it with its checksum if that is due.
    pub(super) fn lock_table(&self, region: u32) -> LockedTable<'m> {
        let mut locked = self.lock_unread(region);
        if let Some(Table { page, condition }) = locked.table
            && let Condition::Unchecked(sum) = condition
        {
            let is_whole = locked.sum(page) == sum;
            locked.set_condition(match is_whole {
                true => Condition::Whole,
                false => Condition::Broken,
            });
            if !is_whole {
                self.note_damage(self.geometry().page(page).raw(), PAGE_BYTES);
            }
        }
        locked
    }

    /// Whether a region has a table that has changed since the pool was last closed.
    pub(super) fn has_changed(&self, region: u32) -> bool {
        self.lock_unread(region).has_changed()
    }

    /// Brings into memory what is needed of a table to check `frames`. Returns an error where an access would be a SIGBUS.
    pub(super) fn load_table(&self, region: u32, frames: &Range<u64>) -> io::Result<()> {
        let Some(table) = self.lock_unread(region).table else {
            return Ok(());
        };
        let start = self.geometry().page(table.page).raw();
        let bytes = match table.condition {
            Condition::Unchecked(_) => start..start + PAGE_BYTES,
            _ => {
                let place = |frame| self.seal_at(table.page, frame);
                place(frames.start)..place(frames.end - 1) + SEAL_BYTES
            }
        };
        self.medium.map().load_around(bytes)
    }

    fn seal_at(&self, page: u32, frame: u64) -> u64 {
        let geometry = self.geometry();
        let index = (frame - geometry.heap() / FRAME_BYTES) % REGION_FRAMES;
        geometry.page(page).raw() + index * SEAL_BYTES
    }

    /// Notes that the pool has seals, and finds its tables among the first `frontier` pages. Reads only the page table. The table
    /// or frame at `damaged_at` is checked at once.
    pub fn adopt(&self, geometry: Geometry, frontier: u32, damaged_at: u64) -> Result<(), String> {
        self.seals.geometry.get_or_init(|| geometry);
        self.seals.are_kept.store(true, Relaxed);
        // The signal handler does not know this pool yet.
        if (1..geometry.page(frontier).raw()).contains(&damaged_at) {
            self.medium.cover_if_unreadable(damaged_at);
        }
        for page in 0..frontier {
            let word = self.medium.peek(geometry.page_entry(page));
            let Some((region, sum)) = PageEntry::seals_in(word) else {
                continue;
            };
            let mut locked = self.lock_unread(region);
            if locked.table.is_some() {
                return Err(format!("region {region} has two tables of seals"));
            }
            let condition = match sum {
                0 => Condition::Changed,
                sum => Condition::Unchecked(sum),
            };
            locked.tables.insert(region, Table { page, condition });
            drop(locked);
            let start = geometry.page(page).raw();
            for frame in start / FRAME_BYTES..(start + PAGE_BYTES) / FRAME_BYTES {
                self.seals.states.set(frame, FrameState::Exempt);
            }
            self.medium
                .change_pass(|pass| pass.restart(geometry.heap()));
            if start == damaged_at {
                drop(self.lock_table(region));
            }
        }
        if (1..geometry.page(frontier).raw()).contains(&damaged_at) {
            let _ = self.check(damaged_at..damaged_at + 1);
        }
        Ok(())
    }

    /// Gives each region below `frontier` a table, as long as `take_page` yields pages, which must be exempt.
    pub fn add_tables(&self, frontier: impl Fn() -> u32, take_page: impl Fn() -> Option<u32>) {
        let (medium, geometry) = (self.medium, self.geometry());
        let region = &mut *self.seals.tables.complete_below.lock();
        // The first table lies at the start of a new pool, where it survives if the file is cut.
        while *region < frontier().div_ceil(REGION_PAGES).max(1) {
            if self.lock_unread(*region).table.is_none() {
                let Some(page) = take_page() else { return };
                let start = geometry.page(page);
                // SAFETY: the page was just taken, nobody else knows it.
                unsafe { medium.zero_owned(start, PAGE_BYTES as usize) };
                medium.flush(start, PAGE_BYTES as usize, Site::PageTable);
                medium.fence(Site::PageTable);
                let mut locked = self.lock_unread(*region);
                let condition = Condition::Changed;
                locked.table = Some(Table { page, condition });
                locked.store_sum(0);
            }
            *region += 1;
        }
    }

    /// Removes all tables, and returns their pages. No other thread may use the pool.
    pub fn remove_tables(&self) -> Vec<u32> {
        self.seals.are_kept.store(false, Relaxed);
        let locks = self.seals.tables.by_region.iter();
        let tables = locks.flat_map(|tables| std::mem::take(&mut *tables.lock()).into_values());
        *self.seals.tables.complete_below.lock() = 0;
        tables.map(|table| table.page).collect()
    }
}

impl LockedTable<'_> {
    pub fn is_broken(&self) -> bool {
        self.table
            .is_some_and(|it| it.condition == Condition::Broken)
    }

    pub fn has_changed(&self) -> bool {
        self.table
            .is_some_and(|it| it.condition == Condition::Changed)
    }

    /// The word that has the seal of a frame, and the seal's first bit in it.
    fn place(&self, frame: u64) -> Option<(Offset, u64)> {
        let at = self.sealer.seal_at(self.table?.page, frame);
        if let Some(pager) = self.sealer.medium.pager() {
            pager.note_table(at, SEAL_BYTES);
        }
        Some((Offset::from_raw(at & !7), 8 * (at & 7)))
    }

    /// The seal of a frame; 0 if it has none.
    pub fn seal(&self, frame: u64) -> u32 {
        let place = self.place(frame);
        place.map_or(0, |(at, shift)| {
            (self.sealer.medium.peek(at) >> shift) as u32
        })
    }

    /// Stores a seal, and starts flushing it.
    pub fn set_seal(&mut self, frame: u64, seal: u32) {
        self.note_change();
        if let Some((at, shift)) = self.place(frame) {
            let medium = self.sealer.medium;
            let others = medium.peek(at) & !(u64::from(u32::MAX) << shift);
            medium.store_unsealable(at, others | u64::from(seal) << shift);
            medium.flush(at, 8, Site::PageTable);
        }
    }

    /// Removes seals. That is persistent before any later store.
    pub fn unseal(&mut self, frames: Range<u64>) {
        let mut has_removed = false;
        for frame in frames {
            // An open frame has none, and its part of the table may be on the disk.
            if !self.sealer.state(frame).is_open() && self.seal(frame) != 0 {
                self.set_seal(frame, 0);
                has_removed = true;
            }
        }
        if has_removed {
            self.sealer.medium.fence(Site::PageTable);
        }
    }

    /// Removes the table's checksum. A broken table keeps it, so that the next start finds it broken too.
    pub fn note_change(&mut self) {
        if self
            .table
            .is_some_and(|it| it.condition == Condition::Whole)
        {
            self.store_sum(0);
        }
    }

    /// Gives a changed table its checksum. All frames in use must have their seals.
    pub fn complete(&mut self) {
        if let Some(table) = self.table.filter(|_| self.has_changed()) {
            self.sealer.medium.fence(Site::PageTable);
            self.store_sum(self.sum(table.page));
        }
    }

    fn sum(&self, page: u32) -> u32 {
        let (medium, start) = (self.sealer.medium, self.sealer.geometry().page(page));
        // SAFETY: only the holder of this lock writes to the table.
        seal_of(unsafe { medium.slice_unchecked(start, PAGE_BYTES as usize) })
    }

    fn store_sum(&mut self, sum: u32) {
        let Some(table) = self.table else { return };
        let (medium, region) = (self.sealer.medium, self.region);
        let at = self.sealer.geometry().page_entry(table.page);
        medium.store_unsealable(at, PageEntry::Seals { region, sum }.encode());
        medium.flush(at, 8, Site::PageTable);
        medium.fence(Site::PageTable);
        self.set_condition(match sum {
            0 => Condition::Changed,
            _ => Condition::Whole,
        });
    }

    fn set_condition(&mut self, condition: Condition) {
        if let Some(table) = &mut self.table {
            table.condition = condition;
            self.tables.insert(self.region, *table);
        }
    }
}
