//! Append-only files that are out of date, because `appendonly` was turned off and the dataset changed since.
//!
//! Until `appendonly` is on again with a new base, a start still finds them, and must know that a snapshot written
//! since is newer. File times cannot tell, as they change when files are copied. So the manifest has a `#` line,
//! which redis-server ignores:
//!
//! ```text
//! # left at 1700000000 with 1234 bytes beside 00000000000000000000000000000000
//! ```
//!
//! The line is removed when the files are continued or a new base is written. redis-server keeps the line when it
//! continues the files, but then the last file is longer than the line says.

use super::manifest::{AofPlace, Manifest};
use crate::load::{Marks, fingerprint};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The `# left at` line, which tells whether a snapshot is newer than the files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeftAtLine {
    /// Snapshots begun before this Unix second may lack changes that the files have.
    since_s: u64,
    /// The length of the last file when `appendonly` was turned off.
    bytes: u64,
    /// The fingerprint of the snapshot file at that time; zeros if there was none.
    beside: [u8; 16],
}

impl LeftAtLine {
    /// Parses a `#` line of this kind.
    pub(super) fn parse(line: &[u8]) -> Option<LeftAtLine> {
        let line = std::str::from_utf8(line).ok()?.trim_end();
        let (since, rest) = line.strip_prefix("# left at ")?.split_once(" with ")?;
        let (bytes, beside) = rest.split_once(" bytes beside ")?;
        Some(LeftAtLine {
            since_s: since.parse().ok()?,
            bytes: bytes.parse().ok()?,
            beside: u128::from_str_radix(beside, 16).ok()?.to_be_bytes(),
        })
    }

    pub(super) fn to_text(&self) -> String {
        let (since_s, bytes) = (self.since_s, self.bytes);
        let beside = u128::from_be_bytes(self.beside);
        format!("# left at {since_s} with {bytes} bytes beside {beside:032x}\n")
    }
}

impl Manifest {
    /// Whether the dataset is known to have changed without these files.
    pub fn is_left(&self, place: &AofPlace) -> bool {
        let last = self.live().next_back();
        let bytes = last.and_then(|last| fs::metadata(place.path_of(&last.name)).ok());
        let is_as_left = |line: &LeftAtLine| bytes.is_some_and(|file| file.len() == line.bytes);
        self.left.as_ref().is_some_and(is_as_left)
    }

    /// Whether the snapshot with this fingerprint and these marks was written after the files were abandoned.
    pub fn is_older_than(&self, place: &AofPlace, (print, marks): &([u8; 16], Marks)) -> bool {
        let is_later = |line: &LeftAtLine| marks.begun_s >= line.since_s && *print != line.beside;
        self.is_left(place) && self.left.as_ref().is_some_and(is_later)
    }
}

/// Records that the files are complete now, but will not be written any more. The snapshot at `snapshot`, and all
/// begun before the second `since_s`, are older than the files.
pub fn leave(place: &AofPlace, snapshot: &Path, since_s: u64) -> io::Result<()> {
    let beside = match File::open(snapshot) {
        Ok(mut file) => fingerprint(&mut file)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => [0; 16],
        Err(error) => return Err(error),
    };
    note(place, |_| Ok((since_s, beside)))
}

/// Like `leave`, for files that may have been abandoned long ago: snapshots begun after the last write to them are
/// newer.
pub fn leave_late(place: &AofPlace) -> io::Result<()> {
    note(place, |last| {
        let written_s = fs::metadata(last)?.mtime();
        Ok((written_s.unsigned_abs() + 1, [0; 16]))
    })
}

fn note(
    place: &AofPlace,
    tell: impl FnOnce(&Path) -> io::Result<(u64, [u8; 16])>,
) -> io::Result<()> {
    let mut manifest = super::files::read(place)?;
    let Some(last) = manifest.live().next_back() else {
        return Ok(());
    };
    if manifest.is_left(place) {
        return Ok(());
    }
    let path = place.path_of(&last.name);
    let (since_s, beside) = tell(&path)?;
    manifest.left = Some(LeftAtLine {
        since_s,
        bytes: fs::metadata(&path)?.len(),
        beside,
    });
    manifest.write(place)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_since_are_told_from_those_before() {
        let folder = tempfile::tempdir().unwrap();
        let place = AofPlace::new(folder.path(), "files", "aof");
        place.create_folder().unwrap();
        let snapshot = folder.path().join("dump.rdb");
        leave(&place, &snapshot, 7).unwrap();
        assert_eq!(Manifest::read(&place).unwrap(), None, "there are no files");
        let mut manifest = Manifest::default();
        let last = place.path_of(&manifest.next_increment(&place).name);
        fs::write(&last, "changes").unwrap();
        manifest.write(&place).unwrap();
        fs::write(&snapshot, "a snapshot").unwrap();
        let before = fingerprint(&mut File::open(&snapshot).unwrap()).unwrap();
        let is_older_than = |print, begun_s| {
            let marks = Marks {
                begun_s,
                ..Marks::default()
            };
            let manifest = Manifest::read(&place).unwrap().unwrap();
            manifest.is_older_than(&place, &(print, marks))
        };
        assert!(!is_older_than([1; 16], 8), "they have not been left");
        leave(&place, &snapshot, 7).unwrap();
        // `leave_late` knows less than `leave`, so it must not replace the line.
        leave_late(&place).unwrap();
        assert!(is_older_than([1; 16], 7) && is_older_than([1; 16], 8));
        assert!(!is_older_than([1; 16], 6) && !is_older_than(before, 7));
        let left = Manifest::read(&place).unwrap().unwrap();
        let text = left.left.as_ref().unwrap().to_text();
        assert_eq!(LeftAtLine::parse(text.as_bytes()), left.left);
        // Another server has continued the files.
        fs::write(&last, "more changes").unwrap();
        assert!(!is_older_than([1; 16], 8));
        let mut next = left;
        next.next_increment(&place);
        assert_eq!(next.left, None);
    }
}
