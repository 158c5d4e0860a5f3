//! Tells the pool's last snapshot from a copy of it that an operator has put in its place, in order to go back to it.
//!
//! The two files have the same bytes. So the server keeps a *stamp* beside its pool, `<pool>.snapshot`, which identifies the original file.
//! The stamp's own modification time is that of the snapshot.
//!
//! A copy of the whole directory replaces the snapshot too, but its pool must be served. So a stamp counts only while it and the pool are
//! the original files. Without a valid stamp, the snapshot counts as the original.

use crate::load::fingerprint;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// What has happened to the snapshot file since it was stamped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// Nothing, or nothing that the stamp can show.
    Unchanged,
    /// A copy with the same bytes has replaced it.
    Copied,
    /// It was either overwritten with the same bytes or touched. A later read has wiped out the difference.
    Unclear,
}

/// The path of the stamp of `pool`.
pub fn path(pool: &Path) -> PathBuf {
    pool.with_added_extension("snapshot")
}

fn identity(file: &Metadata) -> String {
    let born = file.created().ok();
    let born = born.and_then(|born| born.duration_since(UNIX_EPOCH).ok());
    format!("{}.{}", file.ino(), born.unwrap_or_default().as_nanos())
}

fn modified(file: &Metadata) -> String {
    format!("{}.{:09}", file.mtime(), file.mtime_nsec())
}

/// The first word of a stamp, which must match for the stamp to count.
fn validity(pool: &Path, stamp: &Metadata, snapshot: &mut File) -> io::Result<String> {
    let (pool, content) = (pool.metadata()?, hex::encode(fingerprint(snapshot)?));
    Ok([identity(&pool), identity(stamp), modified(stamp), content].join("/"))
}

/// Stamps the file at `snapshot`, which `pool` has written or loaded.
pub fn note(pool: &Path, snapshot: &Path) -> io::Result<()> {
    forget(pool);
    let mut snapshot = File::open(snapshot)?;
    let found = snapshot.metadata()?;
    let mut stamp = File::create_new(path(pool))?;
    stamp.set_modified(found.modified()?)?;
    let validity = validity(pool, &stamp.metadata()?, &mut snapshot)?;
    let (file, time) = (identity(&found), modified(&found));
    stamp.write_all(format!("{validity} {file} {time}\n").as_bytes())?;
    stamp.set_modified(found.modified()?)
}

/// Removes the stamp, because the pool has nothing that its snapshot lacks.
pub fn forget(pool: &Path) {
    let _ = fs::remove_file(path(pool));
}

/// Compares the file at `snapshot` with the stamp. Call it before anything else reads that file, because a read changes its access time.
pub fn fate(pool: &Path, snapshot: &Path) -> Fate {
    compare(pool, snapshot).unwrap_or(Fate::Unchanged)
}

fn compare(pool: &Path, snapshot: &Path) -> io::Result<Fate> {
    let (found, stamp) = (snapshot.metadata()?, path(pool));
    let text = fs::read_to_string(&stamp)?;
    let [valid, file, time] = Vec::from_iter(text.split_whitespace())[..] else {
        return Ok(Fate::Unchanged);
    };
    if valid != validity(pool, &stamp.metadata()?, &mut File::open(snapshot)?)? {
        return Ok(Fate::Unchanged);
    }
    let (read, written) = (found.accessed()?, found.modified()?);
    // touch(1) sets all three times of a file to the same instant. A write leaves the access time as it was.
    let is_touched = read == written
        && (found.mtime(), found.mtime_nsec()) == (found.ctime(), found.ctime_nsec());
    Ok(if file != identity(&found) {
        Fate::Copied
    } else if time == modified(&found) || is_touched {
        Fate::Unchanged
    } else if read < written {
        Fate::Copied
    } else {
        Fate::Unclear
    })
}
