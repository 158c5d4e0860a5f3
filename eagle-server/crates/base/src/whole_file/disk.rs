//! System calls that change files which must survive a power cut.
//!
//! In tests of this crate, each call is [recorded](super::record), to compute what a power cut could leave
//! (`power_cut`). So every sync that correctness depends on must be made here. A sync that only
//! makes the disk start earlier need not.

use super::record::{self, Change, SyncTarget};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::num::NonZeroU64;
use std::path::Path;

/// Creates a file with `options`.
pub fn create(options: &OpenOptions, path: &Path) -> io::Result<File> {
    record::change(Change::Create(path), || options.open(path))
}

/// Appends to a file; returns how many bytes were written.
pub fn append(mut file: &File, bytes: &[u8]) -> io::Result<usize> {
    record::change(Change::Append(file, bytes), || file.write(bytes))
}

pub fn set_len(file: &File, len: u64) -> io::Result<()> {
    record::change(Change::Length(file, len), || file.set_len(len))
}

pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    record::change(Change::Rename(from, to), || fs::rename(from, to))
}

pub fn remove(path: &Path) -> io::Result<()> {
    record::change(Change::Remove(path), || fs::remove_file(path))
}

pub fn create_folder(path: &Path) -> io::Result<()> {
    record::change(Change::Folder(path), || fs::create_dir(path))
}

/// Syncs a file's content and length (fdatasync).
#[track_caller]
pub fn sync_data(file: &File) -> io::Result<()> {
    record::sync(SyncTarget::File(file), || file.sync_data())
}

/// Drops a file that was just synced from the page cache, except for its end, to which more will be appended.
pub fn forget(file: &File) {
    /// At least the page size of any system.
    const END_BYTES: u64 = 64 << 10;
    let len = file.metadata().map_or(0, |found| found.len());
    if let Some(len) = NonZeroU64::new(len / END_BYTES * END_BYTES) {
        let _ = rustix::fs::fadvise(file, 0, Some(len), rustix::fs::Advice::DontNeed);
    }
}

/// Syncs a file's content and all metadata (fsync).
#[track_caller]
pub fn sync_all(file: &File) -> io::Result<()> {
    record::sync(SyncTarget::File(file), || file.sync_all())
}

/// Syncs a directory, which makes its entries durable.
#[track_caller]
pub fn sync_names(folder: &Path) -> io::Result<()> {
    record::sync(SyncTarget::Folder(folder), || {
        File::open(folder)?.sync_all()
    })
}
