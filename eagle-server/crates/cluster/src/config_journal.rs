//! The journal of `nodes.conf`: newer contents of the file, which are not synced.
//!
//! Replacing `nodes.conf` waits for the disk, so most changes are saved together at the next tick. A change that was
//! acknowledged to a client must still survive the end of the process. So the new content is appended to a file beside
//! `nodes.conf`, which is removed at the next save.
//!
//! ```text
//!   record:  length of the text (4 bytes) | checksum (8 bytes) | text          numbers are little-endian
//! ```
//!
//! The checksum is the XXH3 of the text, seeded with the XXH3 of `nodes.conf`. So a record counts only if it is
//! complete, and only beside the file that it was written for: not after a later save or a change by hand. After a
//! power cut any number of the last records may be missing.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The largest journal, in bytes.
const BYTES_MAX: usize = 16 << 20;

/// The journal beside one file.
#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    /// The hash of `nodes.conf`.
    seed: u64,
    state: JournalState,
}

#[derive(Debug)]
enum JournalState {
    Missing,
    Open {
        file: File,
        bytes: usize,
    },
    /// The file may end with an incomplete record, so nothing can be appended.
    Closed,
}

impl Journal {
    /// Opens the journal of the file at `path`, whose content is `saved`. Returns the newest content in the journal.
    pub(super) fn open(path: &Path, saved: &str) -> io::Result<(Journal, Option<String>)> {
        let mut path = path.to_owned().into_os_string();
        path.push(".journal");
        let mut records = Vec::new();
        let state = match File::open(&path) {
            Ok(file) => {
                file.take(BYTES_MAX as u64).read_to_end(&mut records)?;
                JournalState::Closed
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => JournalState::Missing,
            Err(error) => return Err(error),
        };
        let journal = Journal {
            path: path.into(),
            seed: xxh3_64(saved.as_bytes()),
            state,
        };
        let mut rest = &records[..];
        let newest = std::iter::from_fn(|| journal.read_record(&mut rest)).last();
        Ok((journal, newest.map(str::to_owned)))
    }

    fn read_record<'r>(&self, rest: &mut &'r [u8]) -> Option<&'r str> {
        let len = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?);
        let checksum = u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?);
        let text = rest.split_off(..len as usize)?;
        (xxh3_64_with_seed(text, self.seed) == checksum).then(|| str::from_utf8(text).ok())?
    }

    /// Appends a new content. After an error, the caller must save `nodes.conf` itself.
    pub(super) fn append(&mut self, text: &str) -> io::Result<()> {
        let (mut file, bytes) = match std::mem::replace(&mut self.state, JournalState::Closed) {
            JournalState::Missing => (File::create_new(&self.path)?, 0),
            JournalState::Open { file, bytes } => (file, bytes),
            JournalState::Closed => return Err(io::Error::other("the journal is closed")),
        };
        let len = (text.len() as u32).to_le_bytes();
        let checksum = xxh3_64_with_seed(text.as_bytes(), self.seed).to_le_bytes();
        let record = [&len[..], &checksum, text.as_bytes()].concat();
        let bytes = bytes + record.len();
        if bytes > BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        file.write_all(&record)?;
        self.state = JournalState::Open { file, bytes };
        Ok(())
    }

    /// Removes the journal. Call it when `nodes.conf` has been replaced by `saved`.
    pub(super) fn clear(&mut self, saved: &str) {
        self.seed = xxh3_64(saved.as_bytes());
        if !matches!(self.state, JournalState::Missing) {
            self.state = match std::fs::remove_file(&self.path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => JournalState::Closed,
                _ => JournalState::Missing,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_whole_record_counts_beside_its_own_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("nodes.conf");
        let newest = |saved| Journal::open(&path, saved).unwrap().1;
        let (mut journal, none) = Journal::open(&path, "saved").unwrap();
        assert_eq!(none, None);
        journal.append("first").unwrap();
        journal.append("second").unwrap();
        assert_eq!(newest("saved").as_deref(), Some("second"));
        assert_eq!(newest("edited"), None);

        let whole = std::fs::read(&journal.path).unwrap();
        for len in 0..whole.len() {
            let expected = (len >= 12 + "first".len()).then_some("first");
            std::fs::write(&journal.path, &whole[..len]).unwrap();
            assert_eq!(newest("saved").as_deref(), expected, "{len} bytes");
            // A power cut may keep the length and lose the data.
            let zeroed = [&whole[..len], &vec![0; whole.len() - len]].concat();
            std::fs::write(&journal.path, zeroed).unwrap();
            assert_eq!(
                newest("saved").as_deref(),
                expected,
                "{len} bytes, then zeros"
            );
        }

        let mut journal = Journal::open(&path, "saved").unwrap().0;
        assert!(journal.append("behind a torn record").is_err());
        journal.clear("later");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
        journal.append("third").unwrap();
        assert_eq!(newest("later").as_deref(), Some("third"));
    }
}
