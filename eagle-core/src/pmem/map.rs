//! The memory behind the medium: a reserved address range, into which parts of a file or anonymous memory are mapped
//! as the pool grows.
//!
//! The range is reserved once, without access rights, so that the base address never changes. Parts of a file are
//! really allocated before they are mapped: with a sparse file, a full disk would cause a SIGBUS in the middle of a
//! store.
//!
//! Storage is allocated and returned in frames of 4 KiB. The operating system handles it in its own pages, which have
//! up to 64 KiB on ARM. So all pages that overlap a range are allocated, but only pages that are entirely within it
//! are discarded.

mod cache;

use super::{MediumKind, dax, faults};
use crate::process::SyncErrors;
use rustix::{
    fs::{self, FallocateFlags, SeekFrom},
    io::{Errno, ReadWriteFlags, preadv2},
    mm::{self, MapFlags, MprotectFlags, ProtFlags},
};
use std::{
    fs::File,
    io::{self, IoSliceMut},
    num::NonZeroU64,
    ops::Range,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, MetadataExt},
    },
    path::{Path, PathBuf},
    ptr,
};

const TMPFS_MAGIC: i64 = 0x0102_1994;

/// A pool grows by at least this much, if there is room.
const GROWTH_MIN: u64 = 8 << 20;
/// It grows by at most this much, unless one allocation needs more.
const GROWTH_MAX: u64 = 64 << 20;
/// How much it grows by on tmpfs, which clears memory as soon as it is allocated. With this step, the write that needs
/// it waits half a millisecond, not nine.
const GROWTH_TMPFS: u64 = 4 << 20;

/// Bytes of a file system.
#[derive(Debug, Clone, Copy)]
pub struct Disk {
    pub total: u64,
    /// What the file has, and what is free.
    pub for_file: u64,
}

/// A reserved range of addresses and what is mapped into it.
#[derive(Debug)]
pub struct Mapping {
    base: *mut u8,
    reserved: usize,
    file: Option<File>,
    sync_errors: SyncErrors,
    kind: MediumKind,
    /// Bytes of the system's pages.
    page_bytes: u64,
}

// SAFETY: the base address is a plain value; access to the memory behind it is governed by
// `Medium`, which uses atomics for everything shared.
unsafe impl Send for Mapping {}
// SAFETY: as above; growing is serialised by the page map's lock.
unsafe impl Sync for Mapping {}

impl Mapping {
    /// Reserves `reserved` bytes for anonymous memory.
    pub fn anonymous(reserved: u64) -> io::Result<Mapping> {
        Mapping::reserve(reserved, None, MediumKind::Anonymous)
    }

    /// Reserves `reserved` bytes for a file, and finds out what kind of medium it is on.
    pub fn file(file: File, reserved: u64) -> io::Result<Mapping> {
        let kind = if Mapping::is_dax(&file) {
            MediumKind::Dax
        } else if is_tmpfs(&file)? {
            MediumKind::Tmpfs
        } else {
            MediumKind::File
        };
        Mapping::reserve(reserved, Some(file), kind)
    }

    fn reserve(reserved: u64, file: Option<File>, kind: MediumKind) -> io::Result<Mapping> {
        let reserved = usize::try_from(reserved).map_err(|_| io::ErrorKind::InvalidInput)?;
        // SAFETY: the kernel chooses the address, so nothing that exists is replaced.
        let base = unsafe {
            mm::mmap_anonymous(
                ptr::null_mut(),
                reserved,
                ProtFlags::empty(),
                MapFlags::PRIVATE | MapFlags::NORESERVE,
            )?
        };
        Ok(Mapping {
            base: base.cast(),
            reserved,
            file,
            sync_errors: SyncErrors::default(),
            kind,
            page_bytes: rustix::param::page_size() as u64,
        })
    }

    /// Whether the file accepts a synchronous mapping, which only DAX does. Maps a page, but does not access it.
    pub fn is_dax(file: &File) -> bool {
        if !dax::SUPPORTED {
            return false;
        }
        let probe_bytes = 4096;
        // SAFETY: the kernel chooses the address; the mapping is not accessed and removed below.
        let probe = unsafe {
            mm::mmap(
                ptr::null_mut(),
                probe_bytes,
                ProtFlags::READ,
                MapFlags::SHARED_VALIDATE | MapFlags::SYNC,
                file,
                0,
            )
        };
        match probe {
            Ok(address) => {
                // SAFETY: exactly the mapping made above.
                let _ = unsafe { mm::munmap(address, probe_bytes) };
                true
            }
            Err(_) => false,
        }
    }

    /// The kind of memory behind the range.
    pub fn kind(&self) -> MediumKind {
        self.kind
    }

    /// Bytes of the range.
    pub fn reserved(&self) -> u64 {
        self.reserved as u64
    }

    /// The room on the file system; `None` if there is no file, or the file system does not tell.
    pub fn disk(&self) -> Option<Disk> {
        let file = self.file.as_ref()?;
        let stored = file.metadata().ok()?.blocks() * 512;
        let stat = fs::fstatvfs(file).ok().filter(|stat| stat.f_blocks > 0)?;
        Some(Disk {
            total: stat.f_blocks.saturating_mul(stat.f_frsize),
            for_file: stored.saturating_add(stat.f_bavail.saturating_mul(stat.f_frsize)),
        })
    }

    /// By how many bytes a pool with `bytes` accessible bytes should grow.
    pub fn growth(&self, bytes: u64) -> u64 {
        match self.kind {
            MediumKind::Tmpfs => GROWTH_TMPFS,
            _ => bytes.clamp(GROWTH_MIN, GROWTH_MAX),
        }
    }

    /// First address of the range.
    #[inline]
    pub fn base(&self) -> *mut u8 {
        self.base
    }

    /// Allocates storage for `at..at + len` of the file, so that stores there cannot fail. Existing content is kept,
    /// new content is zero. Does nothing for anonymous memory.
    pub fn allocate(&self, at: u64, len: u64) -> io::Result<()> {
        let Some(file) = &self.file else {
            return Ok(());
        };
        faults::call()?;
        let pages = pages_around(at..at + len, self.page_bytes);
        let len = pages.end - pages.start;
        loop {
            match fs::fallocate(file, FallocateFlags::empty(), pages.start, len) {
                Err(Errno::INTR) => {}
                Err(Errno::OPNOTSUPP) => return Err(unallocatable()),
                other => return Ok(other?),
            }
        }
    }

    /// Writes bytes to the file by a system call; the mapping shows them at once. Returns whether that worked. For
    /// whole pages this takes a fraction of the time for page faults and clearing. Not for DAX, which needs flushes.
    #[cold]
    pub fn write(&self, at: u64, bytes: &[u8]) -> bool {
        match (&self.file, self.kind) {
            (Some(file), MediumKind::File | MediumKind::Tmpfs) => {
                file.write_all_at(bytes, at).is_ok()
            }
            _ => false,
        }
    }

    /// Returns the storage of the whole pages in `at..at + len` to the operating system. The content of the range is
    /// lost, and it must be [allocated](Mapping::allocate) again before anything is stored there. Nobody may be
    /// accessing it.
    pub fn discard(&self, at: u64, len: u64) -> io::Result<()> {
        faults::call()?;
        let pages = pages_within(at..at + len, self.page_bytes);
        if pages.is_empty() {
            return Ok(());
        }
        let (at, len) = (pages.start, pages.end - pages.start);
        if let Some(file) = &self.file {
            let how = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            return Ok(fs::fallocate(file, how, at, len)?);
        }
        let address = self.base.wrapping_add(at as usize).cast();
        // SAFETY: the range is inside our mapping and its contents are of no use to anybody.
        unsafe { mm::madvise(address, len as usize, mm::Advice::LinuxDontNeed)? };
        Ok(())
    }

    /// Makes `at..at + len` accessible. Both are multiples of the system's page size.
    pub fn map(&self, at: u64, len: u64) -> io::Result<()> {
        faults::call()?;
        let end = at.checked_add(len).ok_or(io::ErrorKind::InvalidInput)?;
        if end > self.reserved as u64 {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        let address = self.base.wrapping_add(at as usize).cast();
        let Some(file) = &self.file else {
            // SAFETY: the range is inside our reservation and nobody accesses it yet.
            unsafe {
                mm::mprotect(
                    address,
                    len as usize,
                    MprotectFlags::READ | MprotectFlags::WRITE,
                )?;
            }
            return Ok(());
        };
        let flags = if self.kind == MediumKind::Dax {
            MapFlags::SHARED_VALIDATE | MapFlags::SYNC | MapFlags::FIXED
        } else {
            MapFlags::SHARED | MapFlags::FIXED
        };
        // SAFETY: MAP_FIXED replaces only a part of our own reservation that nobody accesses.
        unsafe {
            mm::mmap(
                address,
                len as usize,
                ProtFlags::READ | ProtFlags::WRITE,
                flags,
                file,
                at,
            )?;
            // Without this the kernel brings in what lies around a page as well, up to megabytes of it (`read_ahead_kb`): the
            // first store in a new part of the file would wait until all that is cleared.
            if self.kind == MediumKind::File {
                mm::madvise(address, len as usize, mm::Advice::Random)?;
            }
        }
        Ok(())
    }

    /// Writes `at..at + len`, and what the file system needs to find it, to stable storage. Not the rest of the file:
    /// after a crash that could be gigabytes, and a start must not wait for it.
    ///
    /// Fails for good once the system has failed to store any part of the file; see [`Mapping::sync_error`].
    pub fn sync(&self, at: u64, len: u64) -> io::Result<()> {
        if self.file.is_none() {
            return Ok(());
        }
        let address = self.base.wrapping_add(at as usize).cast();
        let outcome = faults::call().and_then(|()| {
            loop {
                // Not by rustix, which takes the -1 that every failure returns for the error itself.
                // SAFETY: the range is mapped; msync changes no contents.
                if unsafe { libc::msync(address, len as usize, libc::MS_SYNC) } == 0 {
                    return Ok(());
                }
                let error = io::Error::last_os_error();
                if error.kind() != io::ErrorKind::Interrupted {
                    return Err(error);
                }
            }
        });
        self.sync_errors.record(outcome)
    }

    /// The first failure to store the file, if there was one: any part of it may be missing on the disk.
    pub fn sync_error(&self) -> Option<io::Error> {
        self.sync_errors.first()
    }

    /// Notes that an earlier process has had such a failure.
    pub fn inherit_sync_error(&self) {
        let _ = self.sync_errors.record(Err(Errno::IO.into()));
    }

    /// Whether `path` leads to the file.
    pub fn is_at(&self, path: &Path) -> bool {
        let own = self.file.as_ref().and_then(|file| file.metadata().ok());
        let named = std::fs::metadata(path).ok();
        let identity = |found: std::fs::Metadata| (found.dev(), found.ino());
        own.is_some() && own.map(identity) == named.map(identity)
    }

    /// The present path of the file, which may have been renamed, or its folder; `None` if it has been deleted.
    pub fn present_path(&self) -> Option<PathBuf> {
        let descriptor = self.file.as_ref()?.as_raw_fd();
        let path = std::fs::read_link(format!("/proc/self/fd/{descriptor}")).ok()?;
        self.is_at(&path).then_some(path)
    }

    /// Reads up to `len` bytes of a file on a disk into memory, if they are not there: the next ones that are stored, from `at` on.
    /// Returns where they end; `None` if there are none before `end`.
    ///
    /// The mapping itself reads pages one by one, as they are needed: see [`Mapping::map`].
    pub fn read_ahead(&self, at: u64, len: u64, end: u64) -> io::Result<Option<u64>> {
        let Some(file) = self.file.as_ref().filter(|_| self.kind == MediumKind::File) else {
            return Ok(None);
        };
        // What was given back to the system would only fill the memory with zeros.
        let at = match fs::seek(file, SeekFrom::Data(at)) {
            Ok(at) if at < end => at,
            Ok(_) | Err(Errno::NXIO) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let len = len.min(end - at);
        if !is_cached(file, at) || !is_cached(file, at + len / 2) {
            fs::fadvise(file, at, NonZeroU64::new(len), fs::Advice::WillNeed)?;
            // Waits for it: requests that need other pages must not find a long queue at the disk.
            file.read_at(&mut [0], at + len - 1)?;
        }
        Ok(Some(at + len))
    }

    /// The file, unless the memory is anonymous.
    pub fn file_mapped(&self) -> Option<&File> {
        self.file.as_ref()
    }

    /// Lets other processes open the file.
    pub fn unlock(&self) {
        if let Some(file) = &self.file {
            let _ = fs::flock(file, fs::FlockOperation::Unlock);
        }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: our reservation with all that is mapped in it; no reference into it outlives
        // the `Medium` that owns this mapping.
        let _ = unsafe { mm::munmap(self.base.cast(), self.reserved) };
    }
}

/// Whether a byte of a file is in memory.
fn is_cached(file: &File, at: u64) -> bool {
    let mut byte = [0];
    let read = preadv2(
        file,
        &mut [IoSliceMut::new(&mut byte)],
        at,
        ReadWriteFlags::NOWAIT,
    );
    read != Err(Errno::AGAIN)
}

/// The pages that overlap a range.
fn pages_around(range: Range<u64>, page_bytes: u64) -> Range<u64> {
    range.start / page_bytes * page_bytes..range.end.next_multiple_of(page_bytes)
}

/// The pages that are entirely within a range. If there are none, the result may end before it starts.
fn pages_within(range: Range<u64>, page_bytes: u64) -> Range<u64> {
    range.start.next_multiple_of(page_bytes)..range.end / page_bytes * page_bytes
}

fn is_tmpfs(file: &File) -> io::Result<bool> {
    #[allow(
        clippy::unnecessary_cast,
        reason = "the field's width differs between targets"
    )]
    let magic = fs::fstatfs(file)?.f_type as i64;
    Ok(magic == TMPFS_MAGIC)
}

fn unallocatable() -> io::Error {
    io::Error::new(
        io::ErrorKind::Unsupported,
        "the file system cannot preallocate space, which a pool needs",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};

    const FRAME_BYTES: u64 = 4096;
    const FRAMES: u64 = 64;

    /// Discards a range of 64 frames. Returns the frames that have lost their content.
    fn discarded(mut map: Mapping, page_bytes: u64, frames: Range<u64>) -> Vec<u64> {
        map.page_bytes = page_bytes;
        map.allocate(0, FRAMES * FRAME_BYTES).unwrap();
        map.map(0, FRAMES * FRAME_BYTES).unwrap();
        let first_byte = |frame: u64| map.base().wrapping_add((frame * FRAME_BYTES) as usize);
        // SAFETY: the mapping is this test's own, and has so many frames.
        (0..FRAMES).for_each(|frame| unsafe { first_byte(frame).write_volatile(7) });
        let (at, len) = (frames.start, frames.end - frames.start);
        map.discard(at * FRAME_BYTES, len * FRAME_BYTES).unwrap();
        // SAFETY: as above.
        let is_gone = |frame: &u64| unsafe { first_byte(*frame).read_volatile() } == 0;
        (0..FRAMES).filter(is_gone).collect()
    }

    #[test]
    fn pages_of_the_system_that_others_use_too_are_not_discarded() {
        for (page_bytes, frames, gone) in [
            (4 << 10, 3..43, 3..43),
            (16 << 10, 3..43, 4..40),
            (64 << 10, 3..43, 16..32),
            (64 << 10, 17..31, 0..0),
            (64 << 10, 15..17, 0..0),
            (64 << 10, 16..64, 16..64),
        ] {
            if page_bytes < rustix::param::page_size() as u64 {
                continue;
            }
            let bytes = FRAMES * FRAME_BYTES;
            let file = tempfile::tempfile().unwrap();
            for map in [Mapping::anonymous(bytes), Mapping::file(file, bytes)] {
                let found = discarded(map.unwrap(), page_bytes, frames.clone());
                assert_eq!(
                    found,
                    Vec::from_iter(gone.clone()),
                    "{page_bytes} {frames:?}"
                );
            }
        }
    }

    /// After a reboot nothing of a pool is in memory.
    #[test]
    fn a_file_is_read_before_it_is_needed() {
        const BYTES: u64 = 1 << 20;
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&vec![7; BYTES as usize], 0).unwrap();
        file.sync_all().unwrap();
        fs::fadvise(&file, 0, None, fs::Advice::DontNeed).unwrap();
        let map = Mapping::file(file.try_clone().unwrap(), BYTES).unwrap();
        let is_on_disk = map.kind() == MediumKind::File;
        let read = map.read_ahead(0, BYTES, BYTES).unwrap();
        assert_eq!(read, is_on_disk.then_some(BYTES));
        assert_eq!(map.read_ahead(BYTES, BYTES, BYTES).unwrap(), None);
        let until = Instant::now() + Duration::from_secs(60);
        while !(0..BYTES / FRAME_BYTES).all(|page| is_cached(&file, page * FRAME_BYTES)) {
            assert!(Instant::now() < until, "it is not read");
            std::thread::yield_now();
        }
        let anonymous = Mapping::anonymous(BYTES).unwrap();
        assert_eq!(anonymous.read_ahead(0, BYTES, BYTES).unwrap(), None);
    }

    #[test]
    fn storage_is_allocated_for_all_of_a_page() {
        assert_eq!(pages_around(4096..8192, 4096), 4096..8192);
        assert_eq!(pages_around(4096..8192, 65536), 0..65536);
        assert_eq!(pages_around(65536..135_168, 65536), 65536..196_608);
    }
}
