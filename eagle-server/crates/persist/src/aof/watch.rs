//! Notices append-only files that another program has removed, replaced or changed while the server writes them.
//!
//! The names, lengths and last bytes of the files are compared directly. If only the modification time of a file has changed, another
//! thread reads the files and verifies their content.

use super::manifest::{AofPlace, Manifest, ManifestError};
use super::verify::Expected;
use eagle_base::process::threads;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::SystemTime;

/// This many bytes at the end of a file are compared to detect a change. In an RDB file, they include the checksum.
const END_BYTES: u64 = 64;

struct Stamp {
    bytes: u64,
    modified: SystemTime,
    end: Vec<u8>,
}

impl Stamp {
    fn of(path: &Path) -> io::Result<Stamp> {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        let (bytes, modified) = (metadata.len(), metadata.modified()?);
        let mut end = vec![0; bytes.min(END_BYTES) as usize];
        file.read_exact_at(&mut end, bytes.saturating_sub(END_BYTES))?;
        Ok(Stamp {
            bytes,
            modified,
            end,
        })
    }
}

/// Describes an append-only file that the server could not load at its next start, or that lacks writes.
pub(super) struct Unusable {
    pub path: PathBuf,
    /// The sequence number of the last incremental file at the time when the problem was found. The problem is over once a rewrite has
    /// replaced that file.
    last_seq: u64,
    /// True if the folder has content that this server did not write. That content must not be overwritten, because it may be a backup.
    pub is_foreign: bool,
    /// True if a copy of the content that this server did not write has been saved in another folder.
    pub is_kept: bool,
}

#[derive(Default)]
pub(super) struct Watch {
    stamps: BTreeMap<PathBuf, Stamp>,
    /// A file whose modification time has changed, and whose content has not been verified yet.
    touched: Option<PathBuf>,
    reading: Option<JoinHandle<Option<Unusable>>>,
    pub unusable: Option<Unusable>,
}

impl Watch {
    /// Checks whether the append-only files are still as `files` describes them, and updates `unusable`. `last` is the open incremental
    /// file. The first call for a file only records its length, last bytes and modification time.
    pub fn look(&mut self, files: Expected, last: &File) {
        if let Some(thread) = self.reading.take_if(|thread| thread.is_finished())
            && let Ok(Some(unusable)) = thread.join()
        {
            self.unusable = Some(unusable);
        }
        let first = files.manifest.increments.first();
        (self.unusable).take_if(|old| first.is_some_and(|first| first.seq > old.last_seq));
        let last_seq = files.manifest.increments.last().map_or(0, |part| part.seq);
        let unusable = move |path, is_foreign| Unusable {
            path,
            last_seq,
            is_foreign,
            is_kept: false,
        };
        let changed = self.changed(&files, last);
        match (&mut self.unusable, changed) {
            (Some(known), changed) => known.is_foreign |= changed.is_some(),
            (None, Some(path)) => self.unusable = Some(unusable(path, true)),
            (None, None) => {
                let missing = missing(&files.place, &files.manifest);
                self.unusable = missing.map(|path| unusable(path, false));
            }
        }
        if let Some(path) = self.touched.clone().filter(|_| self.reading.is_none()) {
            let read = move || files.differs().then(|| unusable(path, true));
            self.reading = threads::start("append-check", read).ok();
            self.touched.take_if(|_| self.reading.is_some());
        }
    }

    /// Returns a file that exists but is not as this server wrote it, if there is one.
    fn changed(&mut self, files: &Expected, last: &File) -> Option<PathBuf> {
        let (place, manifest) = (&files.place, &files.manifest);
        let mut paths = Vec::from_iter(manifest.live().map(|part| place.path_of(&part.name)));
        self.stamps.retain(|known, _| paths.contains(known));
        let last_path = paths.pop()?;
        let inodes = last_path.metadata().ok().zip(last.metadata().ok());
        if inodes.is_some_and(|(named, open)| named.ino() != open.ino())
            || self.has_changed(&last_path, Some(files.last_bytes))
        {
            return Some(last_path);
        }
        let is_listed = match Manifest::read(place) {
            Ok(Some(found)) => found.live().eq(manifest.live()),
            Err(ManifestError::Invalid { .. }) => false,
            _ => true,
        };
        let earlier = paths.into_iter().find(|path| self.has_changed(path, None));
        earlier.or_else(|| (!is_listed).then(|| place.manifest()))
    }

    /// Whether another program has changed the file. `written` is its expected length, if this process still appends to it.
    fn has_changed(&mut self, path: &Path, written: Option<u64>) -> bool {
        let Ok(now) = Stamp::of(path) else {
            return false;
        };
        if written.is_some_and(|bytes| bytes != now.bytes) {
            return true;
        }
        let has_not_grown = |old: &&Stamp| written.is_none_or(|bytes| bytes == old.bytes);
        if let Some(old) = self.stamps.get(path).filter(has_not_grown) {
            if (old.bytes, &old.end) != (now.bytes, &now.end) {
                return true;
            }
            if old.modified != now.modified {
                self.touched = Some(path.to_owned());
            }
        }
        self.stamps.insert(path.to_owned(), now);
        false
    }

    /// Forgets the recorded state of the file `path`. Call this when this process may itself have changed the file's length or modification
    /// time.
    pub fn forget(&mut self, path: &Path) {
        self.stamps.remove(path);
    }
}

/// Returns the path of the manifest, or of a file that it lists, if that file no longer exists.
fn missing(place: &AofPlace, manifest: &Manifest) -> Option<PathBuf> {
    let parts = manifest.live().map(|part| place.path_of(&part.name));
    (parts.chain([place.manifest()])).find(|path| matches!(path.try_exists(), Ok(false)))
}
