//! The copy of a timeline in a file, for the next start.

use super::{BYTES, Change, MAGIC, Timeline};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

/// The file has its whole size from the start, so that it can be written when its disk is full.
pub struct TimelineFile(File);

impl TimelineFile {
    /// Opens or creates the file, and reads what it has.
    pub fn open(path: &Path) -> io::Result<(TimelineFile, Timeline)> {
        let mut options = OpenOptions::new();
        options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600);
        let file = options.custom_flags(libc::O_NOFOLLOW).open(path)?;
        let mut bytes = vec![0; BYTES];
        if file.read_exact_at(&mut bytes, 0).is_ok() && bytes.starts_with(MAGIC) {
            return Ok((TimelineFile(file), Timeline { bytes }));
        }
        let timeline = Timeline::default();
        file.write_all_at(&timeline.bytes, 0)?;
        file.set_len(BYTES as u64)?;
        Ok((TimelineFile(file), timeline))
    }

    pub fn write(&self, (at, bytes): &Change) -> io::Result<()> {
        self.0.write_all_at(bytes, *at as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{MARKS_AT, Tone};
    use super::*;

    #[test]
    fn damage_costs_a_record_and_a_foreign_file_is_begun_anew() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("timeline");
        let texts = || {
            let marks = TimelineFile::open(&path).unwrap().1.excerpt(100, 0).marks;
            marks.into_iter().map(|mark| mark.text).collect::<Vec<_>>()
        };
        let (file, mut timeline) = TimelineFile::open(&path).unwrap();
        for text in ["first", "second"] {
            file.write(&timeline.mark(100, Tone::Note, text)).unwrap();
        }
        assert_eq!(texts(), ["first", "second"]);
        file.write(&(MARKS_AT + 20, vec![0xff])).unwrap();
        assert_eq!(texts(), ["second"]);
        for foreign in [vec![], vec![7; 10], vec![7; 2 * BYTES]] {
            std::fs::write(&path, foreign).unwrap();
            assert!(texts().is_empty());
            assert_eq!(path.metadata().unwrap().len(), BYTES as u64);
        }
    }
}
