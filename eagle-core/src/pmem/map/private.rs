//! A private copy of a file: anonymous memory that initially holds the file's bytes. Writes to this memory never reach the file.

use super::{Mapping, pages_around};
use rustix::io::Errno;
use rustix::mm::{self, MapFlags, ProtFlags};
use std::fs::File;
use std::io;
use std::ops::Range;

impl Mapping {
    /// Maps a private copy of `file` with `len` accessible bytes. `len` must be a multiple of the system's page size. Bytes beyond the end
    /// of the file are zeros. The file may be open for reading only. Its pages are read on demand, and copied when they are changed.
    pub fn private_copy(file: File, len: u64) -> io::Result<Mapping> {
        let mut map = Mapping::anonymous(len)?;
        map.map(0, len)?;
        let stored = file.metadata()?.len().next_multiple_of(map.page_bytes);
        // SAFETY: MAP_FIXED replaces only a part of our own reservation, which nobody accesses yet.
        unsafe {
            mm::mmap(
                map.base.cast(),
                stored.min(len) as usize,
                ProtFlags::READ | ProtFlags::WRITE,
                MapFlags::PRIVATE | MapFlags::NORESERVE | MapFlags::FIXED,
                &file,
                0,
            )?;
        }
        map.original = Some(file);
        Ok(map)
    }

    /// Reads a range of a private copy into memory, so that a failing disk causes an error here instead of a SIGBUS later. Does nothing for
    /// other mappings.
    pub fn load_original(&self, bytes: Range<u64>) -> io::Result<()> {
        let (at, pages) = (bytes.start, pages_around(bytes, self.page_bytes));
        let load = |_| self.populate(&pages, mm::Advice::LinuxPopulateRead);
        match self.original.as_ref().map(load) {
            Some(Err(Errno::FAULT)) => Err(io::Error::other(format!(
                "the disk cannot read the pool near offset {at}"
            ))),
            _ => Ok(()),
        }
    }
}
