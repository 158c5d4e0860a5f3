//! The marker: a few lines of text that stand in the place of a pool's file while the pool is in shared memory.
//!
//! Any user may make names in `/dev/shm`. So the pool lies in a directory that only its owner can enter, whose name is random, and the
//! marker records that owner: after a reboot, another user could make a directory of the same name.

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// Where shared memory is mounted.
pub const SHM: &str = "/dev/shm";

const HEAD: &str = "EagleDB keeps this pool in shared memory.\n";
const BYTES_MAX: u64 = 256;

/// A marker that this process has locked.
#[derive(Debug)]
pub(super) struct Marker {
    file: File,
    /// The random part of the directory's name.
    name: u128,
    /// The owner of the directory.
    user: u32,
    /// The [identity] of the file that the marker was written to.
    written_to: u64,
}

impl Marker {
    /// Writes a marker to the empty, locked `file`, and then makes its directory.
    pub(super) fn create(mut file: File) -> io::Result<Marker> {
        let (name, user) = (rand::random(), rustix::process::geteuid().as_raw());
        let written_to = identity(&file.metadata()?);
        let directory = directory_of(name);
        let shown = directory.display();
        let text = format!("{HEAD}directory {shown}\nuser {user}\nmarker {written_to}\n");
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        DirBuilder::new().mode(0o700).create(&directory)?;
        Ok(Marker {
            file,
            name,
            user,
            written_to,
        })
    }

    /// Reads and locks the marker at `path`; `None` if there is no file, or it is no marker.
    pub(super) fn read(path: &Path) -> io::Result<Option<Marker>> {
        // Open the file only for reading at first, because it may be a pool on a read-only file system.
        let file = match File::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let mut text = Vec::new();
        (&file).take(BYTES_MAX).read_to_end(&mut text)?;
        let Some(text) = text.strip_prefix(HEAD.as_bytes()) else {
            return Ok(None);
        };
        // Reopen the file for writing if that is possible, because NFS can only lock a file that is open for writing.
        let writable = File::options().read(true).write(true).open(path).ok();
        let file = writable.filter(|_| is_at(&file, path)).unwrap_or(file);
        lock(&file, path)?;
        let damaged = || io::Error::other("its marker for shared memory is damaged");
        let (name, user, written_to) = parse(text).ok_or_else(damaged)?;
        Ok(Some(Marker {
            file,
            name,
            user,
            written_to,
        }))
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }

    pub(super) fn directory(&self) -> PathBuf {
        directory_of(self.name)
    }

    /// Whether this is a copy of a marker. The directory belongs to the original alone.
    pub(super) fn is_copy(&self) -> io::Result<bool> {
        Ok(identity(&self.file.metadata()?) != self.written_to)
    }

    /// Whether the directory is there, and is the one that was made for this marker.
    pub(super) fn has_directory(&self) -> io::Result<bool> {
        match self.directory().symlink_metadata() {
            Ok(found) => Ok(found.is_dir() && found.uid() == self.user && !self.is_copy()?),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Removes the directory with all that is in it, if the marker has one.
    pub(super) fn remove_directory(&self) -> io::Result<()> {
        match self.has_directory()? {
            true => fs::remove_dir_all(self.directory()),
            false => Ok(()),
        }
    }

    /// Whether `path` leads to the marker.
    pub(super) fn is_at(&self, path: &Path) -> bool {
        is_at(&self.file, path)
    }

    /// The marker's present path; `None` if it has been deleted.
    pub(super) fn present_path(&self) -> Option<PathBuf> {
        let path = fs::read_link(format!("/proc/self/fd/{}", self.file.as_raw_fd())).ok()?;
        self.is_at(&path).then_some(path)
    }
}

fn directory_of(name: u128) -> PathBuf {
    PathBuf::from(format!("{SHM}/eagledb-pool-{name:032x}"))
}

fn parse(text: &[u8]) -> Option<(u128, u32, u64)> {
    let mut lines = str::from_utf8(text).ok()?.lines();
    let (_, name) = lines.next()?.rsplit_once('-')?;
    let user = lines.next()?.strip_prefix("user ")?.parse().ok()?;
    let written_to = lines.next()?.strip_prefix("marker ")?.parse().ok()?;
    Some((u128::from_str_radix(name, 16).ok()?, user, written_to))
}

/// Tells a file from its copies: when it was created, or else its number, which not all file systems keep over a remount.
fn identity(file: &Metadata) -> u64 {
    let born = file.created().ok();
    let born = born.and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    born.map_or(file.ino(), |born| born.as_nanos() as u64)
}

fn is_at(file: &File, path: &Path) -> bool {
    let both = file.metadata().ok().zip(path.metadata().ok());
    both.is_some_and(|(own, named)| (own.dev(), own.ino()) == (named.dev(), named.ino()))
}

/// Locks a file that was opened by `path`, as a pool is locked. The error is [`ErrorKind::WouldBlock`] if another process has it, or has
/// renamed it meanwhile.
pub(super) fn lock(file: &File, path: &Path) -> io::Result<()> {
    match flock(file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) if is_at(file, path) => Ok(()),
        Ok(()) | Err(Errno::WOULDBLOCK) => Err(io::Error::new(
            ErrorKind::WouldBlock,
            "the pool is in use by another process",
        )),
        Err(error) => Err(error.into()),
    }
}
