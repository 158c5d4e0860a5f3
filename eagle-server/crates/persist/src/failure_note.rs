//! A marker file, outside the pool's disk, which records that this disk has failed a write.
//!
//! The pool records the failure in its superblock. But a file system that has shut down stores nothing, and discards
//! all dirty pages when it is unmounted. After a remount, the pool looks as it would after kill -9. So an empty file in
//! `/dev/shm` records the failure too. That file lasts until a reboot, after which only cleanly closed pools are
//! trusted.

use eagle_core::pmem::{self, OpenError, Summary};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::xxh3_128;

/// The path of the note for one pool; none if the pool has no file.
pub struct FailureNote(Option<PathBuf>);

impl FailureNote {
    /// The note of the pool that has this file, if any, and this ID.
    pub fn of(pool: Option<&Path>, id: [u8; 16]) -> FailureNote {
        FailureNote(pool.map(|pool| path_of(pool, id)))
    }

    /// Notes that the disk has failed.
    pub fn leave(&self) {
        if let Some(path) = &self.0
            && let Err(error) = File::create_new(path)
            && error.kind() != ErrorKind::AlreadyExists
        {
            tracing::warn!("Can't note the failure in {}: {error}", path.display());
        }
    }

    /// Removes the note.
    pub fn remove(&self) {
        if let Some(path) = &self.0 {
            let _ = fs::remove_file(path);
        }
    }

    /// Before the pool at `pool` is opened: moves its note, if there is one, into its superblock.
    pub fn apply(pool: &Path) -> Result<(), OpenError> {
        if let Some(note) = FailureNote::find(pool) {
            pmem::distrust(pool)?;
            note.remove();
        }
        Ok(())
    }

    /// Returns the note that records a failed disk write for the pool file `pool`, if there is such a note.
    pub fn find(pool: &Path) -> Option<FailureNote> {
        let path = path_of(pool, Summary::read(pool).ok()??.id);
        // Any user may create files in `/dev/shm`, so accept only a note of the server's own user.
        let user = rustix::process::geteuid().as_raw();
        let is_left = (path.symlink_metadata()).is_ok_and(|note| note.uid() == user);
        is_left.then_some(FailureNote(Some(path)))
    }
}

/// Copies of a pool have the same identity, so the name depends on the pool's path too.
fn path_of(pool: &Path, id: [u8; 16]) -> PathBuf {
    let pool = std::path::absolute(pool).unwrap_or_else(|_| pool.to_owned());
    let hash = xxh3_128(&[&id[..], pool.as_os_str().as_encoded_bytes()].concat());
    PathBuf::from(format!("/dev/shm/eagledb-unstored-{hash:032x}"))
}
