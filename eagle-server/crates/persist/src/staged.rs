//! Writing a snapshot file in large pieces, and syncing it on the way.

use eagle_base::whole_file::{Draft, disk};
use std::io::{self, Write};

/// The least to write at once.
const CHUNK_BYTES: usize = 256 << 10;
/// With `rdb-save-incremental-fsync`: bytes written between two syncs.
const FSYNC_BYTES: usize = 4 << 20;

/// A file being written.
pub(super) struct Staged {
    draft: Draft,
    waiting: Vec<u8>,
    syncs: bool,
    unsynced: usize,
}

impl Staged {
    /// Starts to write a temporary file. `syncs`: sync it every few megabytes, and drop it from the page
    /// cache then, where it would push out pages of the pool.
    pub(super) fn new(draft: Draft, syncs: bool) -> Staged {
        Staged {
            draft,
            waiting: Vec::new(),
            syncs,
            unsynced: 0,
        }
    }

    /// Writes the rest. The file is complete then, but may not be on disk.
    pub(super) fn finish(mut self) -> io::Result<Draft> {
        self.draft.write_all(&self.waiting)?;
        Ok(self.draft)
    }
}

impl Write for Staged {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = &bytes[..bytes.len().min(CHUNK_BYTES)];
        self.waiting.extend_from_slice(taken);
        if self.waiting.len() >= CHUNK_BYTES {
            self.flush()?;
        }
        Ok(taken.len())
    }

    /// Writes all waiting bytes, and syncs the file if that is due.
    fn flush(&mut self) -> io::Result<()> {
        self.draft.write_all(&self.waiting)?;
        self.unsynced += self.waiting.len();
        self.waiting.clear();
        if self.syncs && self.unsynced >= FSYNC_BYTES {
            self.unsynced = 0;
            disk::sync_data(self.draft.file())?;
            disk::forget(self.draft.file());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eagle_base::whole_file::testing::folder;

    /// The file must have all pieces in order, whatever their sizes.
    #[test]
    fn all_is_written_in_its_order() {
        let folder = folder();
        let path = folder.path().join("file");
        let draft = Draft::create(folder.path().join("draft"), &path, 0o600).unwrap();
        let mut staged = Staged::new(draft, true);
        let mut expected = Vec::new();
        for round in 0..20_u8 {
            let len = match round % 10 {
                7 => FSYNC_BYTES + 1,
                other => usize::from(other) << 14,
            };
            let piece = vec![round; len];
            staged.write_all(&piece).unwrap();
            expected.extend_from_slice(&piece);
        }
        staged.finish().unwrap().replace().unwrap();
        assert!(std::fs::read(&path).unwrap() == expected);
    }
}
