//! Making sure that each page in use has blocks of its own on the disk, so that a store cannot fail for lack of space.
//!
//! The pool allocates its blocks before it uses them. A copy of its file undoes that in two ways:
//!
//! - The copy has holes where the pool had blocks that were never written. They are filled when the copy is opened.
//! - On XFS and btrfs both files may share their blocks (a reflink, which `cp` makes by default, or a snapshot), and a change
//!   needs new ones. XFS can give the pool blocks of its own, which is done if the disk has room for all of them.
//!
//! As long as changes need new blocks, for this reason or on a [copy-on-write file system](super::in_place), the pool leaves a
//! margin of the disk free, and tells its owner to stop writing when others take that.

use super::{
    MediumKind,
    file_extents::{FileExtent, extents_in, gaps, overlaps},
    in_place::{self, Sharing},
    layout::{FRAME_BYTES, Geometry, PageEntry},
    map::Mapping,
    medium::Medium,
    page_walk::PageWalk,
    space::allocate_page_table,
};
use rustix::fs::{self, FallocateFlags};
use std::{fs::File, io, ops::Range};

/// The margin is one part in this many of the disk, within these limits.
const MARGIN_SHARE: u64 = 32;
const MARGIN_BYTES: (u64, u64) = (8 << 20, 512 << 20);

/// With less free space, a pool whose changes need new blocks is not opened.
const OPENING_BYTES_MIN: u64 = 4 << 20;

/// So many bytes are unshared by one call. The file system blocks page faults meanwhile.
const CALL_BYTES: u64 = 4 << 20;
/// And so many in one step.
const STEP_BYTES: u64 = 256 << 20;

fn margin(disk_bytes: u64) -> u64 {
    (disk_bytes / MARGIN_SHARE).clamp(MARGIN_BYTES.0, MARGIN_BYTES.1)
}

/// The bytes of a disk that a pool whose changes need new blocks does not grow into.
pub fn kept_free(disk_bytes: u64) -> u64 {
    2 * margin(disk_bytes)
}

/// The free bytes of a disk, and how many of them must stay free.
#[derive(Clone, Copy)]
struct Room {
    free: u64,
    margin: u64,
}

impl Room {
    fn of(file: &File) -> Option<Room> {
        let stat = fs::fstatvfs(file).ok().filter(|stat| stat.f_blocks > 0)?;
        let total = stat.f_blocks.saturating_mul(stat.f_frsize);
        Some(Room {
            free: stat.f_bavail.saturating_mul(stat.f_frsize),
            margin: margin(total),
        })
    }

    /// Whether so many bytes may be taken. Twice the margin must remain, so that keys can still be deleted afterwards.
    fn fits(self, bytes: u64) -> bool {
        self.free >= bytes.saturating_add(2 * self.margin)
    }

    /// Whether the disk will soon be too full. Only then is btrfs asked for shared blocks, which takes it long.
    fn is_scarce(self) -> bool {
        !self.fits(2 * self.margin)
    }
}

/// Whether a pool whose changes need new blocks may allocate so many bytes.
pub fn may_allocate(file: &File, bytes: u64) -> bool {
    Room::of(file).is_none_or(|room| room.fits(bytes))
}

/// Notes and returns whether changes need new blocks, and less than the margin is free.
pub fn check_room(map: &Mapping) -> bool {
    let file = map.file_mapped().filter(|_| map.needs_new_blocks());
    let room = file.and_then(Room::of);
    let lacks_room = room.is_some_and(|room| room.free < room.margin);
    map.set_lacks_room(lacks_room);
    lacks_room
}

/// See [`PoolDisk::unshare_step`](super::PoolDisk::unshare_step).
pub fn unshare_step(map: &Mapping, end: u64) -> io::Result<(u64, bool)> {
    let Some(file) = map.file_mapped().filter(|_| is_worth_asking(map)) else {
        return Ok((0, false));
    };
    let extents = extents_in(file, 0..end).unwrap_or_default();
    unshare(map, file, &extents, STEP_BYTES)
}

fn is_worth_asking(map: &Mapping) -> bool {
    let file = map.file_mapped().filter(|_| map.kind() == MediumKind::File);
    file.is_some_and(|file| match in_place::sharing(file) {
        Sharing::Never => false,
        Sharing::Undoable => true,
        Sharing::Lasting => Room::of(file).is_some_and(Room::is_scarce),
    })
}

/// Notes whether any of the extents is shared, and unshares about `bytes_max` if there is room for all. Returns the bytes that
/// were shared, and whether any are no longer.
fn unshare(
    map: &Mapping,
    file: &File,
    extents: &[FileExtent],
    bytes_max: u64,
) -> io::Result<(u64, bool)> {
    let shared = extents.iter().filter(|extent| extent.is_shared);
    let shared = shared.map(|extent| extent.bytes.clone());
    let bytes: u64 = shared.clone().map(|range| range.end - range.start).sum();
    map.set_shared(bytes > 0);
    if bytes == 0 || in_place::sharing(file) != Sharing::Undoable || !may_allocate(file, bytes) {
        return Ok((bytes, false));
    }
    let mut done = 0;
    for range in shared {
        for at in range.clone().step_by(CALL_BYTES as usize) {
            if done >= bytes_max {
                return Ok((bytes, true));
            }
            let len = CALL_BYTES.min(range.end - at);
            let how = FallocateFlags::UNSHARE_RANGE | FallocateFlags::KEEP_SIZE;
            fs::fallocate(file, how, at, len)?;
            done += len;
        }
    }
    map.set_shared(false);
    Ok((bytes, true))
}

/// What is known of a pool's file when it is opened.
#[derive(Clone, Copy)]
pub struct Provenance {
    /// The pool was closed, so this may be a copy.
    pub was_closed: bool,
    /// It is another file than the one in which the pool was open last.
    pub is_copy: bool,
}

/// Prepares the file of a pool that is being opened, and fails if the disk is too full for that. Changes no byte.
pub fn claim(
    medium: &Medium,
    geometry: Geometry,
    frontier: u32,
    provenance: Provenance,
) -> io::Result<()> {
    let (map, whole) = (medium.map(), 0..medium.end());
    let Some(file) = map.file_mapped() else {
        return Ok(());
    };
    let is_slow = in_place::sharing(file) == Sharing::Lasting;
    let may_have_holes = provenance.is_copy || provenance.was_closed && !is_slow;
    let extents = (may_have_holes || is_worth_asking(map))
        .then(|| extents_in(file, whole.clone()).ok())
        .flatten();
    let holes = match &extents {
        Some(extents) => gaps(extents.iter().map(|extent| extent.bytes.clone()), whole),
        None if provenance.is_copy => vec![whole],
        None => Vec::new(),
    };
    if provenance.was_closed {
        fill(medium, geometry, frontier, &holes).map_err(|error| {
            let text = format!(
                "the file has holes, as a copy may have, and they cannot be filled: {error}"
            );
            io::Error::new(error.kind(), text)
        })?;
    }
    // If it fails, the blocks stay shared, and the check below decides.
    let _ = unshare(map, file, &extents.unwrap_or_default(), u64::MAX);
    let is_full = |room: Room| room.free < OPENING_BYTES_MIN;
    if check_room(map) && Room::of(file).is_some_and(is_full) {
        return Err(io::Error::new(
            io::ErrorKind::StorageFull,
            "its disk is full, and each change needs new blocks, as the file shares its blocks with a copy or the file \
             system copies on write. Free some of the disk",
        ));
    }
    Ok(())
}

/// Allocates the holes in the parts of the file that are in use.
fn fill(
    medium: &Medium,
    geometry: Geometry,
    frontier: u32,
    holes: &[Range<u64>],
) -> io::Result<()> {
    let fill = |bytes| {
        let map = medium.map();
        overlaps(holes, bytes).try_for_each(|hole| map.allocate(hole.start, hole.end - hole.start))
    };
    fill(0..geometry.page_table())?;
    let heap = geometry.heap()..geometry.page(frontier).raw();
    if frontier == 0 || overlaps(holes, heap).next().is_none() {
        return Ok(());
    }
    allocate_page_table(medium, geometry, 0, frontier)?;
    // A damaged page table is reported when the heap is read.
    let walk = PageWalk::new(medium, geometry, frontier).map_while(Result::ok);
    let mut used = 0..0;
    for (first, frames, _) in walk.filter(|(.., entry)| *entry != PageEntry::Free) {
        let at = geometry.frame(first).raw();
        if at != used.end {
            fill(std::mem::replace(&mut used, at..at))?;
        }
        used.end += u64::from(frames) * FRAME_BYTES;
    }
    fill(used)
}
