//! Steering the system's cache of a mapped file. Nothing here changes a byte, and a call that fails only leaves the
//! cache as it was.
//!
//! All ranges are whole pages of the system, and mapped.

use super::write_back::{BEGIN, COMPLETE, WAIT};
use super::{Mapping, MediumKind};
use rustix::fs::{self, Advice};
use rustix::io::Errno;
use rustix::mm;
use rustix::process::{PidfdFlags, getpid, pidfd_open};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The most that usual disks read for one piece of advice. The system ignores the rest (`read_ahead_kb`, `max_sectors_kb`).
pub(super) const ADVISED_BYTES_MAX: u64 = 128 << 10;

/// So many ranges are dropped together.
const RANGES_AT_ONCE: usize = 32;

/// How long dropping waits for a sync of another thread. Large writes wait behind it meanwhile.
const SYNC_WAIT_MAX: Duration = Duration::from_millis(20);

impl Mapping {
    /// Bytes of the system's pages.
    pub fn page_bytes(&self) -> u64 {
        self.page_bytes
    }

    pub(super) fn address(&self, at: u64) -> *mut libc::c_void {
        assert!(at <= self.reserved as u64, "it is outside of the mapping");
        self.base.wrapping_add(at as usize).cast()
    }

    fn advise(&self, bytes: Range<u64>, advice: Advice) {
        if let (Some(file), Some(len)) = (&self.file, NonZeroU64::new(bytes.end - bytes.start)) {
            let _ = fs::fadvise(file, bytes.start, Some(len), advice);
        }
    }

    /// Has the system begin to read a range. Waits only if the disk's queue is full.
    pub fn begin_reading(&self, bytes: Range<u64>) {
        self.begin_reading_in(bytes, ADVISED_BYTES_MAX);
    }

    pub(super) fn begin_reading_in(&self, bytes: Range<u64>, piece_bytes: u64) {
        for at in bytes.clone().step_by(piece_bytes as usize) {
            self.advise(at..bytes.end.min(at + piece_bytes), Advice::WillNeed);
        }
    }

    /// Makes the page faults for a range. Returns an error where an access would end the process by SIGBUS.
    pub(super) fn populate(&self, bytes: &Range<u64>, advice: mm::Advice) -> Result<(), Errno> {
        let len = (bytes.end - bytes.start) as usize;
        // SAFETY: the callers pass advice to populate, which changes no contents.
        unsafe { mm::madvise(self.address(bytes.start), len, advice) }
    }

    /// Makes the page faults for stores to a range by two calls, which takes a quarter less time than one by one.
    ///
    /// Writing zeros would be faster still. But the kernel would then keep the range as one large folio, and write all of it to the
    /// disk for each later change.
    pub fn expect_stores(&self, bytes: Range<u64>) {
        if self.kind == MediumKind::File {
            self.begin_reading(bytes.clone());
        }
        let _ = self.populate(&bytes, mm::Advice::LinuxPopulateWrite);
    }

    /// Waits until a range is in memory and mapped. Fails if the disk cannot read it.
    pub fn load(&self, bytes: Range<u64>) -> io::Result<()> {
        let (Some(file), Err(_)) = (
            &self.file,
            self.populate(&bytes, mm::Advice::LinuxPopulateRead),
        ) else {
            return Ok(());
        };
        // A read tells the page and the error. It also works before Linux 5.14, which does not know that advice.
        for at in bytes.step_by(self.page_bytes as usize) {
            (file.read_exact_at(&mut [0], at)).inspect_err(|_| self.note_unreadable(at))?;
            // SAFETY: the page is mapped. Others may write the byte meanwhile, but what is read is not used.
            unsafe { self.address(at).cast::<u8>().read_volatile() };
        }
        Ok(())
    }

    pub(super) fn note_unreadable(&self, at: u64) {
        self.unreadable_at.store(at, Relaxed);
        self.read_errors.fetch_add(1, Relaxed);
    }

    /// How many reads have failed, and the offset of the last one.
    pub fn read_errors(&self) -> (u64, u64) {
        let count = self.read_errors.load(Relaxed);
        (count, self.unreadable_at.load(Relaxed))
    }

    /// Writes the changed pages of some ranges, which are in their order, and drops the pages. Calls `give_way` now and then.
    ///
    /// The kernel would also drop a page that it has failed to write. So the pages are first unmapped, then written, and dropped
    /// only if no write of the file has failed. A page that is changed meanwhile is mapped again, and such a page is not dropped.
    pub fn drop_cached(&self, ranges: &[Range<u64>], mut give_way: impl FnMut()) {
        if self.file.is_none() || ranges.is_empty() || self.sync_error().is_some() {
            return;
        }
        let hull = |ranges: &[Range<u64>]| ranges[0].start..ranges[ranges.len() - 1].end;
        let calls = &self.errors.calls;
        // The disk gets all writes before any is waited for. Those that do not begin here are made below.
        for ranges in ranges.chunks(RANGES_AT_ONCE) {
            self.unmap(ranges);
            for bytes in ranges {
                let _ = self.sync_range(bytes, BEGIN);
            }
            give_way();
        }
        let shared = calls.read();
        let _ = self.record(self.sync_range(&hull(ranges), WAIT));
        drop(shared);
        // An msync flushes the cache of the disk, so one must do for all ranges.
        let at_once = match self.syncs_ranges {
            true => RANGES_AT_ONCE,
            false => ranges.len(),
        };
        for ranges in ranges.chunks(at_once) {
            let Some(alone) = calls.try_write_for(SYNC_WAIT_MAX) else {
                return;
            };
            let written = match self.syncs_ranges {
                true => (ranges.iter()).try_for_each(|bytes| self.sync_range(bytes, COMPLETE)),
                false => self.msync(hull(ranges)),
            };
            if self.record(written).is_err() {
                return;
            }
            for bytes in ranges {
                self.advise(bytes.clone(), Advice::DontNeed);
            }
            drop(alone);
            give_way();
        }
    }

    /// Whether [`Mapping::drop_cached`] frees memory, and does so without flushing the cache of the disk.
    pub fn drops_cheaply(&self) -> bool {
        self.syncs_ranges
    }

    /// Unmaps pages although they are locked, so that [`Mapping::drop_cached`] can drop them. Does nothing before Linux 5.18.
    pub fn unmap_locked(&self, bytes: Range<u64>) {
        let (address, len) = (self.address(bytes.start), bytes.end - bytes.start);
        if self.file.is_some() {
            // SAFETY: as in `unmap`.
            unsafe { libc::madvise(address, len as usize, libc::MADV_DONTNEED_LOCKED) };
        }
    }

    fn unmap(&self, ranges: &[Range<u64>]) {
        let span = |bytes: &Range<u64>| libc::iovec {
            iov_base: self.address(bytes.start),
            iov_len: (bytes.end - bytes.start) as usize,
        };
        let spans: Vec<_> = ranges.iter().map(span).collect();
        // SAFETY: this is a shared mapping of a file, so the pages keep their contents. They are mapped again when
        // they are accessed.
        unsafe { unmap_pages(&spans) };
    }

    /// Has the system split the larger unit (folio) of its cache that a page is part of. It drops such a unit only as
    /// a whole.
    pub fn split_cached(&self, at: u64) {
        if self.load(at..at + self.page_bytes).is_err() {
            return;
        }
        let len = self.page_bytes as usize;
        // SAFETY: this advice changes no contents.
        let _ = unsafe { mm::madvise(self.address(at), len, mm::Advice::LinuxCold) };
    }

    /// For each page of a range, whether it is in memory.
    pub fn cached(&self, bytes: Range<u64>) -> io::Result<impl Iterator<Item = bool> + use<>> {
        let len = bytes.end - bytes.start;
        let mut pages = vec![0u8; len.div_ceil(self.page_bytes) as usize];
        // SAFETY: the system writes one byte for each page of the range, and there are so many.
        match unsafe { libc::mincore(self.address(bytes.start), len as usize, pages.as_mut_ptr()) }
        {
            0 => Ok(pages.into_iter().map(|page| page & 1 == 1)),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// The parts of a range that are in memory if `are_cached`, or else those that are not.
    pub(super) fn runs(&self, bytes: Range<u64>, are_cached: bool) -> io::Result<Vec<Range<u64>>> {
        let mut runs: Vec<Range<u64>> = Vec::new();
        let pages = bytes.clone().step_by(self.page_bytes as usize);
        for (at, is_cached) in pages.zip(self.cached(bytes)?) {
            match runs.last_mut() {
                _ if is_cached != are_cached => {}
                Some(run) if run.end == at => run.end += self.page_bytes,
                _ => runs.push(at..at + self.page_bytes),
            }
        }
        Ok(runs)
    }
}

/// Takes pages out of the process's page tables. Each call interrupts the other cores, so one is made for all ranges where
/// the system allows that: since Linux 6.13, and not in most containers.
///
/// # Safety
/// As for `MADV_DONTNEED` of each range.
unsafe fn unmap_pages(spans: &[libc::iovec]) {
    static OWN: LazyLock<Option<OwnedFd>> =
        LazyLock::new(|| pidfd_open(getpid(), PidfdFlags::empty()).ok());
    static IS_REFUSED: AtomicBool = AtomicBool::new(false);
    if let Some(own) = OWN
        .as_ref()
        .filter(|_| spans.len() > 1 && !IS_REFUSED.load(Relaxed))
    {
        let (own, advice) = (own.as_raw_fd(), libc::MADV_DONTNEED);
        // SAFETY: the caller's promise; the system only reads the list.
        let done = unsafe {
            libc::syscall(
                libc::SYS_process_madvise,
                own,
                spans.as_ptr(),
                spans.len(),
                advice,
                0,
            )
        };
        if done
            == spans
                .iter()
                .map(|span| span.iov_len as libc::c_long)
                .sum::<libc::c_long>()
        {
            return;
        }
        IS_REFUSED.store(done < 0, Relaxed);
    }
    for span in spans {
        // SAFETY: the caller's promise.
        let _ = unsafe { mm::madvise(span.iov_base, span.iov_len, mm::Advice::LinuxDontNeed) };
    }
}
