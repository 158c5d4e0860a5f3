//! Writing a mapped file to its disk, and noticing that this has failed.
//!
//! When Linux cannot write a page, it marks the page as clean, keeps its bytes in memory, and notes an error for the
//! file as a whole. The next sync of each opening of the file returns that error, once. Nothing tells which page it was,
//! and nothing writes it again. If the page leaves the memory, the next access finds older bytes or zeros.
//!
//! So all syncs go through [`Mapping::record`], and the error is kept until all pages in memory have been written again.

use super::super::{faults, file_extents};
use super::Mapping;
use parking_lot::RwLock;
use rustix::{io::Errno, mm};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering::SeqCst};

/// Flags of `sync_file_range`: begin to write changed pages, wait for writes that are under way, or write all and wait.
pub(super) const BEGIN: u32 = libc::SYNC_FILE_RANGE_WRITE;
pub(super) const WAIT: u32 = libc::SYNC_FILE_RANGE_WAIT_BEFORE;
pub(super) const COMPLETE: u32 = WAIT | BEGIN | libc::SYNC_FILE_RANGE_WAIT_AFTER;

/// The same number on x86-64 and ARM. It exists from Linux 6.5 on.
const SYS_CACHESTAT: libc::c_long = 451;

/// The errors of one opening of a file.
#[derive(Debug, Default)]
pub(super) struct WriteErrors {
    /// The number of the first error since the file was last known to be stored; 0 if there was none.
    standing: AtomicI32,
    count: AtomicU64,
    /// Shared by calls that may receive an error until they have recorded it, and by `pwrite`, which changes pages without
    /// mapping them. A thread that holds it alone knows all errors that the kernel has reported.
    pub calls: RwLock<()>,
}

impl Mapping {
    /// Writes `at..at + len`, and what the file system needs to find it, to stable storage. Not the rest of the file:
    /// after a crash that could be gigabytes, and a start must not wait for it.
    ///
    /// Also fails while an earlier error stands; see [`Mapping::sync_error`].
    pub fn sync(&self, at: u64, len: u64) -> io::Result<()> {
        if self.file.is_none() {
            return Ok(());
        }
        let _shared = self.errors.calls.read();
        self.record(faults::call().and_then(|()| self.msync(at..at + len)))
    }

    pub(super) fn msync(&self, bytes: Range<u64>) -> io::Result<()> {
        let (address, len) = (self.address(bytes.start), bytes.end - bytes.start);
        // Not by rustix, which takes the -1 that every failure returns for the error itself.
        // SAFETY: the range is mapped; msync changes no contents.
        retried(|| unsafe { libc::msync(address, len as usize, libc::MS_SYNC) })
    }

    /// Calls `sync_file_range`, which writes no metadata and flushes no cache of the disk. Does nothing where that call does
    /// not reach the file's pages.
    pub(super) fn sync_range(&self, bytes: &Range<u64>, flags: u32) -> io::Result<()> {
        match &self.file {
            Some(file) if self.syncs_ranges => sync_file_range(file, bytes, flags),
            _ => Ok(()),
        }
    }

    /// Keeps the error of a sync. Fails while any error stands. The caller holds [`WriteErrors::calls`].
    pub(super) fn record(&self, outcome: io::Result<()>) -> io::Result<()> {
        if let Err(error) = outcome {
            let number = error.raw_os_error().unwrap_or(libc::EIO);
            self.errors.count.fetch_add(1, SeqCst);
            let _ = (self.errors.standing).compare_exchange(0, number, SeqCst, SeqCst);
        }
        self.sync_error().map_or(Ok(()), Err)
    }

    /// The error that stands, if there is one: any page in memory may be missing on the disk.
    pub fn sync_error(&self) -> Option<io::Error> {
        let number = self.errors.standing.load(SeqCst);
        (number != 0).then(|| io::Error::from_raw_os_error(number))
    }

    /// How many syncs have failed.
    pub fn write_errors(&self) -> u64 {
        self.errors.count.load(SeqCst)
    }

    /// Asks the kernel for an error. That needs no access to the disk, except on overlayfs and FUSE: there it is done only if
    /// the caller `may_wait`.
    pub fn poll_errors(&self, may_wait: bool) {
        let _shared = self.errors.calls.read();
        let _ = self.record(match self.syncs_ranges {
            true => self.sync_range(&BEYOND_THE_END, WAIT),
            false if may_wait => self.msync(0..self.page_bytes),
            false => Ok(()),
        });
    }

    /// Whether all errors that the kernel has reported so far are recorded.
    pub fn is_no_sync_under_way(&self) -> bool {
        self.errors.calls.try_write().is_some()
    }

    /// Forgets the error that stands, if no sync has failed since there were `count` failures. Returns whether it did.
    pub fn clear_error(&self, count: u64) -> bool {
        let _alone = self.errors.calls.write();
        let is_unchanged = self.write_errors() == count;
        if is_unchanged {
            self.errors.standing.store(0, SeqCst);
        }
        is_unchanged
    }

    /// Makes it harder for the kernel to drop the pages below `end` that are in memory: maps them all, and locks them if the
    /// process may lock so much. Returns whether they are locked; then so are those that come into memory later.
    pub fn hold(&self, end: u64) -> bool {
        const STEP_BYTES: u64 = 64 << 20;
        let mut is_held = self.lock(0..end);
        for at in (0..end).step_by(STEP_BYTES as usize) {
            let runs = self.runs(at..end.min(at + STEP_BYTES), true);
            is_held &= runs.is_ok();
            for run in runs.unwrap_or_default() {
                is_held &= self.load(run).is_ok();
            }
        }
        is_held
    }

    /// Locks the mapped pages of a range, and those that are mapped later. Returns whether the process may do that.
    pub fn lock(&self, bytes: Range<u64>) -> bool {
        let len = (bytes.end - bytes.start) as usize;
        // SAFETY: the range is mapped, and locking changes no contents.
        unsafe { mm::mlock_with(self.address(bytes.start), len, mm::MlockFlags::ONFAULT) }.is_ok()
    }

    /// Ends the lock of [`Mapping::hold`].
    pub fn release(&self, end: u64) {
        // SAFETY: the range is mapped, and unlocking changes no contents.
        let _ = unsafe { mm::munlock(self.address(0), end as usize) };
    }

    /// Writes the pages of a range that are in memory to the disk, whether they have changed or not. Others may change them
    /// meanwhile. Returns whether all were written.
    pub fn write_again(&self, bytes: Range<u64>) -> bool {
        let (Some(file), Ok(runs)) = (&self.file, self.runs(bytes.clone(), true)) else {
            return false;
        };
        if runs.is_empty() {
            return true;
        }
        let (count, advice) = (self.write_errors(), mm::Advice::LinuxPopulateWrite);
        if (runs.iter()).any(|run| self.populate(run, advice).is_err()) {
            return false;
        }
        let _ = self.sync(bytes.start, bytes.end - bytes.start);
        // A file system may take allocated blocks for written after the first attempt, and never mark them so on the disk.
        // They would read as zeros.
        let extents = file_extents::extents_in(file, bytes).unwrap_or_default();
        let mut unwritten = extents.into_iter().filter(|extent| extent.is_unwritten);
        self.write_errors() == count
            && unwritten.all(|extent| file_extents::overlaps(&runs, extent.bytes).count() == 0)
    }

    /// How many pages of the file the kernel has reclaimed that were not read since; `None` if it does not tell. Pages that
    /// [`Mapping::drop_cached`] has dropped do not count.
    pub fn reclaimed_pages(&self) -> Option<u64> {
        let file = self.file.as_ref().filter(|_| self.syncs_ranges)?;
        let (whole_file, mut counts) = ([0u64; 2], [0u64; 5]);
        let (range, into) = (whole_file.as_ptr(), counts.as_mut_ptr());
        // SAFETY: the call reads a range of two words, and writes five counters.
        let outcome = unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), range, into, 0) };
        let [_cached, _dirty, _being_written, reclaimed, _recently] = counts;
        (outcome == 0).then_some(reclaimed)
    }
}

/// A range in which no write is ever under way.
const BEYOND_THE_END: Range<u64> = 1 << 62..(1 << 62) + 1;

/// Whether `sync_file_range` reaches the pages of a file. On overlayfs it succeeds and does nothing, as they belong to the
/// file below; FUSE may pass a file through in the same way. A sandbox may forbid the call.
pub(super) fn syncs_ranges(file: &File) -> bool {
    const STACKED: [u32; 2] = [super::super::in_place::OVERLAY, 0x6573_5546];
    // The field's width differs between targets, and the numbers have 32 bits.
    rustix::fs::fstatfs(file).is_ok_and(|system| !STACKED.contains(&(system.f_type as u32)))
        && sync_file_range(file, &BEYOND_THE_END, 0).is_ok()
}

/// Whether the kernel may have failed to write a page, and has not told this opening of the file yet.
pub fn may_have_failed_writes(file: &File) -> bool {
    !syncs_ranges(file) || sync_file_range(file, &BEYOND_THE_END, WAIT).is_err()
}

fn sync_file_range(file: &File, bytes: &Range<u64>, flags: u32) -> io::Result<()> {
    let (at, len) = (bytes.start as i64, (bytes.end - bytes.start) as i64);
    // SAFETY: the call takes no memory.
    retried(|| unsafe { libc::sync_file_range(file.as_raw_fd(), at, len, flags) })
}

/// Makes a system call that returns 0 or -1, again if a signal interrupts it.
fn retried(call: impl Fn() -> libc::c_int) -> io::Result<()> {
    while call() != 0 {
        let error = io::Error::last_os_error();
        if error.raw_os_error() != Some(Errno::INTR.raw_os_error()) {
            return Err(error);
        }
    }
    Ok(())
}
