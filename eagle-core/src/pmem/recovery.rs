//! Recovery: completes or undoes the transactions that a crash has interrupted.
//!
//! A log without a valid entry needs nothing. Otherwise its transaction was in flight. It had committed in these
//! cases:
//!
//! - It has a RING entry, and the log ring's head has reached the position in it.
//! - It has no RING entry, its last entry is a PUBLISH, and the word has the published value.
//!
//! A transaction that had committed is completed: its block changes and its publish are executed in order. Any other
//! is undone, in reverse order: old content is restored, allocated blocks become free, and freed ones allocated.
//!
//! In both cases the log is then truncated. Every step sets a word or bit to a value that depends on the log alone, so
//! a crash during recovery is followed by the same recovery. The order of lanes does not matter: their logs concern
//! different words, because the words of a slot belong to the holder of the slot's lock, and different blocks, because
//! a block is not reused while a log refers to it.
//!
//! All logs are read and checked before the first change: a damaged pool stays as it is.

use super::{
    Offset,
    alloc::{Block, locate, set_allocated},
    layout::{
        self, FRAME_BYTES, FRONTIER, Geometry, LANE_BYTES, LANE_HEADER_BYTES, PAGE_BYTES,
        PAGE_FRAMES, PageEntry, RING_HEAD, ROOT, Runs,
    },
    log::{self, Identity, LogEntry, LogEntryKind, Name},
    medium::{Medium, Site},
    page_walk::PageWalk,
};
use std::sync::atomic::Ordering;

/// A log, as read by recovery.
#[derive(Debug)]
pub struct LaneLog {
    lane: Offset,
    generation: u64,
    entries: Vec<(LogEntry, Offset)>,
    committed: bool,
}

impl LaneLog {
    /// Whether there is anything to recover.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// Reads and checks the logs of all lanes and the page table. Changes nothing.
pub fn read_logs(
    medium: &Medium,
    geometry: Geometry,
    hash_seed: &[u8; 16],
) -> Result<Vec<LaneLog>, String> {
    let frontier = medium.load(FRONTIER, Ordering::Relaxed);
    if frontier > geometry.pages() {
        return Err(format!("frontier {frontier} beyond the page table"));
    }
    let mut lanes =
        Vec::from_iter((0..geometry.lanes()).map(|index| (geometry.lane(index), index)));
    for extent in PageWalk::new(medium, geometry, frontier as u32) {
        if let (first, _, PageEntry::Lanes) = extent? {
            lanes.extend(layout::lanes_in(geometry.frame(first)));
        }
    }
    lanes
        .into_iter()
        .map(|lane| read_log(medium, geometry, hash_seed, lane))
        .collect()
}

fn read_log(
    medium: &Medium,
    geometry: Geometry,
    hash_seed: &[u8; 16],
    (lane, lane_index): (Offset, usize),
) -> Result<LaneLog, String> {
    let generation = medium.load(lane, Ordering::Relaxed);
    let identity = Identity::new(hash_seed, lane_index, generation);
    let mut position = lane.plus(LANE_HEADER_BYTES);
    let mut end = lane.plus(LANE_BYTES);
    let mut seq = 0;
    let mut entries = Vec::new();
    while let Some((entry, number)) = log::read(medium, identity, position, end, seq) {
        seq = number;
        check_entry(medium, geometry, entry, position)
            .ok_or_else(|| format!("log of lane {lane_index}: {entry:?}"))?;
        if entry.kind == LogEntryKind::Link {
            (position, end) = (entry.at, entry.at.plus(entry.value));
        } else {
            entries.push((entry, position));
            position = position.plus(log::entry_bytes(entry.len as usize));
        }
    }
    let ring = entries
        .iter()
        .find(|(entry, _)| entry.kind == LogEntryKind::Ring);
    let committed = match (ring, entries.last()) {
        (Some((entry, _)), _) => medium.load(RING_HEAD, Ordering::Relaxed) >= entry.value,
        (None, Some((entry, _))) => {
            entry.kind == LogEntryKind::Publish
                && medium.load(entry.at, Ordering::Relaxed) == entry.value
        }
        (None, None) => false,
    };
    Ok(LaneLog {
        lane,
        generation,
        entries,
        committed,
    })
}

/// Whether an entry can be applied: everything it refers to exists.
fn check_entry(
    medium: &Medium,
    geometry: Geometry,
    entry: LogEntry,
    position: Offset,
) -> Option<()> {
    let reachable = |len: u64| {
        let ring_end = layout::RING_LABEL.plus(layout::RING_LABEL_BYTES as u64);
        let outside_tables = (ROOT..ROOT.plus(layout::ROOT_BYTES)).contains(&entry.at)
            || (RING_HEAD..ring_end).contains(&entry.at)
            || entry.at.raw() >= geometry.heap();
        outside_tables
            && entry
                .at
                .raw()
                .checked_add(len)
                .is_some_and(|end| end <= medium.end())
    };
    let names_exist = || named(medium, geometry, entry, position).all(|block| block.is_some());
    let valid = match entry.kind {
        LogEntryKind::UndoWord => reachable(8) && entry.at.raw().is_multiple_of(8),
        LogEntryKind::Publish => reachable(8) && entry.at.raw().is_multiple_of(8) && names_exist(),
        LogEntryKind::Blocks => names_exist(),
        LogEntryKind::UndoBytes => reachable(u64::from(entry.len)),
        LogEntryKind::Alloc | LogEntryKind::Free => block(medium, geometry, entry).is_some(),
        LogEntryKind::Ring => entry.at == RING_HEAD,
        LogEntryKind::Link => {
            let page = geometry.page_of(entry.at)?;
            let pages = u32::try_from(entry.value / PAGE_BYTES).ok()?;
            entry.at == geometry.page(page)
                && entry.value.is_multiple_of(PAGE_BYTES)
                && reachable(entry.value)
                && PageEntry::decode(medium.load(geometry.page_entry(page), Ordering::Relaxed))
                    == Some(PageEntry::Log { pages })
        }
    };
    valid.then_some(())
}

/// The block of an ALLOC or FREE entry.
fn block(medium: &Medium, geometry: Geometry, entry: LogEntry) -> Option<Block> {
    match PageEntry::decode(entry.value)? {
        extent @ PageEntry::Slab { .. } => {
            let (_, block) = locate(medium, geometry, entry.at)?;
            (block.extent == extent).then_some(block)
        }
        extent @ PageEntry::Runs(run) => {
            // See the next case.
            let page = geometry.page_of(entry.at)?;
            let (first, frames) = run.iter().next()?;
            let at = geometry.frame(page * PAGE_FRAMES + first);
            let end = at.plus(u64::from(frames) * FRAME_BYTES);
            let block = Block {
                at: entry.at,
                word: geometry.page_entry(page),
                place: Offset::NULL,
                bit: 0,
                extent,
            };
            let is_one = run.frames() == frames;
            (is_one && entry.at == at && end.raw() <= medium.end()).then_some(block)
        }
        extent @ PageEntry::Run { pages } => {
            // The page table may say "free" at this moment, so only the entry itself can be checked.
            let page = geometry.page_of(entry.at)?;
            let end = geometry.page(page).plus(u64::from(pages) * PAGE_BYTES);
            let block = Block {
                at: entry.at,
                word: geometry.page_entry(page),
                place: Offset::NULL,
                bit: 0,
                extent,
            };
            (entry.at == geometry.page(page) && end.raw() <= medium.end()).then_some(block)
        }
        _ => None,
    }
}

/// The blocks that a PUBLISH or BLOCKS entry names, and whether each was freed; `None` for a name that fits no block.
/// Other entries name no blocks.
fn named(
    medium: &Medium,
    geometry: Geometry,
    entry: LogEntry,
    position: Offset,
) -> impl DoubleEndedIterator<Item = Option<(Block, bool)>> {
    let bytes = match entry.kind {
        LogEntryKind::Publish | LogEntryKind::Blocks => entry.len as usize,
        _ => 0,
    };
    (0..bytes.div_ceil(8) as u64).map(move |i| {
        let at = position.plus(log::ENTRY_BYTES + 8 * i);
        let name = Name::decode(medium.load(at, Ordering::Relaxed))?;
        let (_, block) = locate(medium, geometry, name.at)?;
        let is_it = block.extent == PageEntry::Slab { class: name.class };
        is_it.then_some((block, name.freed))
    })
}

/// Completes or undoes all transactions in flight, and cleans up the page table.
pub fn recover(medium: &Medium, geometry: Geometry, logs: &[LaneLog]) {
    for log in logs.iter().filter(|log| !log.is_empty()) {
        if log.committed {
            for (entry, position) in &log.entries {
                for (block, freed) in named(medium, geometry, *entry, *position).flatten() {
                    set_allocated(medium, &block, !freed);
                }
                match entry.kind {
                    LogEntryKind::Alloc | LogEntryKind::Free => {
                        mark(medium, geometry, *entry, entry.kind == LogEntryKind::Alloc);
                    }
                    LogEntryKind::Publish => {
                        // The ring's head may be persistent although the published word is not.
                        medium.store(entry.at, entry.value);
                        medium.flush(entry.at, 8, Site::Rollback);
                    }
                    _ => {}
                }
            }
        } else {
            for (entry, position) in log.entries.iter().rev() {
                undo(medium, geometry, *entry, *position);
            }
        }
        medium.fence(Site::Rollback);
        medium.store(log.lane, log.generation + 1);
        medium.flush(log.lane, 8, Site::Generation);
        medium.fence(Site::Generation);
    }
    tidy(medium, geometry);
}

/// Brings the page table into the form that the allocator expects: log chunks become free, as nothing refers to them
/// any more; so do pages of lanes, and slab tails without a slab; and runs get the present format.
fn tidy(medium: &Medium, geometry: Geometry) {
    let mut is_tidy = true;
    let mut set = |page: u32, entry: PageEntry| {
        let at = geometry.page_entry(page);
        medium.store(at, entry.encode());
        medium.flush(at, 8, Site::PageTable);
        is_tidy = false;
    };
    let frontier = medium.load(FRONTIER, Ordering::Relaxed) as u32;
    for (first, frames, entry) in PageWalk::new(medium, geometry, frontier).flatten() {
        let page = first / PAGE_FRAMES;
        match entry {
            PageEntry::Slab { .. } => continue,
            PageEntry::Run { .. } => set(page, PageEntry::Runs(Runs::one(0, frames))),
            PageEntry::Log { .. } | PageEntry::Lanes => set(page, PageEntry::Free),
            _ => {}
        }
        for page in page..(first + frames).div_ceil(PAGE_FRAMES) {
            let word = medium.load(geometry.page_entry(page), Ordering::Relaxed);
            if let Some(PageEntry::SlabTail { .. }) = PageEntry::decode(word) {
                set(page, PageEntry::Free);
            }
        }
    }
    if !is_tidy {
        medium.fence(Site::PageTable);
    }
}

fn undo(medium: &Medium, geometry: Geometry, entry: LogEntry, position: Offset) {
    for (block, freed) in named(medium, geometry, entry, position).flatten().rev() {
        set_allocated(medium, &block, freed);
    }
    match entry.kind {
        LogEntryKind::UndoWord => {
            medium.store(entry.at, entry.value);
            medium.flush(entry.at, 8, Site::Rollback);
        }
        LogEntryKind::UndoBytes => {
            let mut old = vec![0; entry.len as usize];
            medium.read_shared(position.plus(log::ENTRY_BYTES), &mut old);
            medium.write_shared(entry.at, &old);
            medium.flush(entry.at, old.len(), Site::Rollback);
        }
        LogEntryKind::Alloc | LogEntryKind::Free => {
            mark(medium, geometry, entry, entry.kind == LogEntryKind::Free)
        }
        LogEntryKind::Publish | LogEntryKind::Link | LogEntryKind::Ring | LogEntryKind::Blocks => {}
    }
}

fn mark(medium: &Medium, geometry: Geometry, entry: LogEntry, allocated: bool) {
    if let Some(block) = block(medium, geometry, entry) {
        set_allocated(medium, &block, allocated);
    }
}
