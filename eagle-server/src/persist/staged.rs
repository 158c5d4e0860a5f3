//! Buffering a snapshot file between the keyspace and the disk.
//!
//! Clients pass keys to a snapshot with slots locked, and other clients wait for these slots. So the keys go to
//! memory. The thread that walks the keyspace writes them to disk between two steps, with nothing locked. A busy disk
//! therefore delays no client, unless it cannot keep up at all and the buffer is full.

use super::snapshot::Pause;
use crate::whole_file::{Draft, disk};
use parking_lot::Mutex;
use std::io::{self, Write};
use std::sync::Arc;

/// The least to write at once.
const CHUNK_BYTES: usize = 256 << 10;
/// The most to keep in memory.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// With `rdb-save-incremental-fsync`: bytes written between two syncs.
const FSYNC_BYTES: u64 = 4 << 20;

/// A file being written.
pub(super) struct Staged {
    waiting: Vec<u8>,
    file: Arc<Mutex<Written>>,
}

/// What the kernel has of the file.
struct Written {
    draft: Draft,
    syncs: bool,
    unsynced: u64,
    /// What is synced is dropped from memory.
    forgets: bool,
    /// An empty buffer, kept for reuse.
    spare: Vec<u8>,
}

impl Written {
    fn add(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.draft.write_all(bytes)?;
        self.unsynced += bytes.len() as u64;
        Ok(())
    }

    fn sync_if_due(&mut self) -> io::Result<()> {
        if (self.syncs || self.forgets) && self.unsynced >= FSYNC_BYTES {
            self.unsynced = 0;
            disk::sync_data(self.draft.file())?;
            if self.forgets {
                disk::forget(self.draft.file());
            }
        }
        Ok(())
    }
}

impl Staged {
    /// Starts to write a temporary file. `syncs`: sync it every few megabytes. `forgets`: also drop it from memory then,
    /// where it would push out pages of the pool.
    pub(super) fn new(draft: Draft, syncs: bool, forgets: bool) -> Staged {
        Staged {
            waiting: Vec::new(),
            file: Arc::new(Mutex::new(Written {
                draft,
                syncs,
                unsynced: 0,
                forgets,
                spare: Vec::new(),
            })),
        }
    }

    /// Takes out the waiting bytes, if they are enough, to be written when nothing is locked.
    pub(super) fn take_out(&mut self) -> Option<Pause> {
        if self.waiting.len() < CHUNK_BYTES {
            return None;
        }
        // Locked until these bytes are written, so that later ones cannot overtake them.
        let mut file = self.file.lock_arc();
        let mut bytes = std::mem::replace(&mut self.waiting, std::mem::take(&mut file.spare));
        Some(Box::new(move || {
            file.add(&bytes)?;
            file.sync_if_due()?;
            bytes.clear();
            file.spare = bytes;
            Ok(())
        }))
    }

    /// Writes the rest. The file is complete then, but may not be on disk.
    pub(super) fn finish(mut self) -> io::Result<Draft> {
        self.flush()?;
        let file = Arc::into_inner(self.file).expect("nobody writes any more");
        Ok(file.into_inner().draft)
    }
}

impl Write for Staged {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.waiting.len() + bytes.len() > WAITING_BYTES_MAX {
            self.flush()?;
        }
        if bytes.len() > WAITING_BYTES_MAX {
            self.file.lock().add(bytes)?;
        } else {
            self.waiting.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    /// Writes all waiting bytes. Blocks on the disk.
    fn flush(&mut self) -> io::Result<()> {
        self.file.lock().add(&self.waiting)?;
        self.waiting.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::whole_file::testing::folder;

    /// The file must have all pieces in order, whatever their sizes and the order of pauses.
    #[test]
    fn all_is_written_in_its_order() {
        let folder = folder();
        let path = folder.path().join("file");
        let draft = Draft::create(folder.path().join("draft"), &path, 0o600).unwrap();
        let mut staged = Staged::new(draft, true, true);
        let (mut expected, mut pauses) = (Vec::new(), 0);
        for round in 0..40_u8 {
            let len = match round % 10 {
                7 => WAITING_BYTES_MAX + 1,
                8 => 9 << 20,
                other => usize::from(other) << 14,
            };
            let piece = vec![round; len];
            staged.write_all(&piece).unwrap();
            expected.extend_from_slice(&piece);
            if round % 3 == 0
                && let Some(write) = staged.take_out()
            {
                pauses += 1;
                write().unwrap();
            }
        }
        staged.finish().unwrap().replace().unwrap();
        assert!(std::fs::read(&path).unwrap() == expected);
        assert!(pauses > 3, "{pauses}");
    }
}
