//! Steering the system's cache of a mapped file. Nothing here changes a byte, and a call that fails only leaves the
//! cache as it was.
//!
//! All ranges are whole pages of the system, and mapped.

use super::Mapping;
use rustix::fs::{self, Advice};
use rustix::mm;
use rustix::process::{PidfdFlags, getpid, pidfd_open};
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The most that every disk reads for one piece of advice. The system ignores the rest (`read_ahead_kb`).
const ADVISED_BYTES_MAX: u64 = 128 << 10;

impl Mapping {
    /// Bytes of the system's pages.
    pub fn page_bytes(&self) -> u64 {
        self.page_bytes
    }

    fn address(&self, at: u64) -> *mut libc::c_void {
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
        for at in bytes.clone().step_by(ADVISED_BYTES_MAX as usize) {
            self.advise(at..bytes.end.min(at + ADVISED_BYTES_MAX), Advice::WillNeed);
        }
    }

    /// Waits until a page is in memory and mapped.
    pub fn touch(&self, at: u64) {
        // SAFETY: the page is mapped. Others may write the byte meanwhile, but what is read is not used.
        unsafe { self.address(at).cast::<u8>().read_volatile() };
    }

    /// Drops the pages of some ranges that have not changed, and has the system begin to write the others.
    pub fn drop_cached(&self, ranges: &[Range<u64>]) {
        if self.file.is_none() {
            return;
        }
        let span = |bytes: &Range<u64>| libc::iovec {
            iov_base: self.address(bytes.start),
            iov_len: (bytes.end - bytes.start) as usize,
        };
        let spans: Vec<_> = ranges.iter().map(span).collect();
        // SAFETY: this is a shared mapping of a file, so the pages keep their contents. They are mapped again when
        // they are accessed.
        unsafe { unmap_pages(&spans) };
        for bytes in ranges {
            self.advise(bytes.clone(), Advice::DontNeed);
        }
    }

    /// Has the system split the larger unit (folio) of its cache that a page is part of. It drops such a unit only as
    /// a whole.
    pub fn split_cached(&self, at: u64) {
        self.touch(at);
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
        if done == spans.iter().map(|span| span.iov_len as libc::c_long).sum() {
            return;
        }
        IS_REFUSED.store(done < 0, Relaxed);
    }
    for span in spans {
        // SAFETY: the caller's promise.
        let _ = unsafe { mm::madvise(span.iov_base, span.iov_len, mm::Advice::LinuxDontNeed) };
    }
}
