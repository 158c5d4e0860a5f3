//! The file `nodes.conf`: locked while the process runs, and always replaced as a whole.
//!
//! The lock shows other servers that the file is in use; Redis uses the same lock. A save writes a new file, locks
//! it, and renames it over the old one. So at any time the file is complete and locked. The data is always synced
//! before the rename, because a power cut might otherwise keep the rename and lose the data. The caller decides
//! whether to sync the rename itself. Between two saves, changes can go to a journal beside the file.
//!
//! An extended attribute of the file records the last time that a majority of voters had heard from this node. After a
//! quick restart, that time shows the node that no failover has replaced it. Without the attribute (after `cp`, or on
//! some file systems) the node waits after its start, like Redis.

use super::config_file::{ClusterFile, ParseError};
use super::config_journal::Journal;
use super::config_spare::Spare;
use eagle_base::whole_file::{Draft, sync_folder};
use eagle_core::text::plain::plain;
use rustix::fs::{XattrFlags, fgetxattr, fsetxattr};
use rustix::io::Errno;
use std::fmt;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The largest file accepted, in bytes: some hundred thousand nodes.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The name of the attribute. It holds Unix milliseconds, as eight bytes.
const HEARD: &str = "user.eagledb.heard";

/// Write the attribute only when it is this much out of date.
const HEARD_STEP_MS: u64 = 100;

/// The open, locked file.
#[derive(Debug)]
pub struct ConfigStore {
    path: PathBuf,
    /// Kept open for its lock.
    locked: File,
    journal: Journal,
    spare: Option<Spare>,
    heard_ms: u64,
}

/// Why the file cannot be used.
#[derive(Debug)]
pub enum OpenError {
    /// Another process has locked it.
    InUse(PathBuf),
    /// The file cannot be opened, created or read.
    Io(io::Error),
    /// The content is invalid.
    Corrupted(ParseError),
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InUse(path) => write!(
                f,
                "Sorry, the cluster configuration file {} is already used by a different Redis Cluster node. \
                 Please make sure that different nodes use different cluster configuration files.",
                path.display()
            ),
            Self::Io(error) => write!(f, "cluster config file: {error}"),
            Self::Corrupted(error) => write!(f, "{error}"),
        }
    }
}

impl std::error::Error for OpenError {}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl ConfigStore {
    /// Opens and locks the file, creating it if necessary. The content is `None` if the file is empty.
    pub fn open(path: &Path) -> Result<(Self, Option<ClusterFile>), OpenError> {
        let mut options = OpenOptions::new();
        let mut file = options.read(true).append(true).create(true).open(path)?;
        lock(&file, path)?;
        // Between open and lock, the owning process may have replaced the file. This lock is then on the old, unlinked
        // file.
        let (held, named) = (file.metadata()?, std::fs::metadata(path)?);
        if (held.dev(), held.ino()) != (named.dev(), named.ino()) {
            return Err(OpenError::InUse(path.to_owned()));
        }
        if held.len() > FILE_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, "larger than 64 MiB").into());
        }
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let text = plain(&bytes).and_then(|text| String::from_utf8(text.into_owned()).ok());
        let text = text.ok_or_else(|| io::Error::other("it is neither UTF-8 nor UTF-16 text"))?;
        let (journal, newer) = Journal::open(path, &text)?;
        let text = newer.unwrap_or(text);
        let content = ClusterFile::parse(&text).map_err(OpenError::Corrupted)?;
        let mut heard = [0; 8];
        let is_known = fgetxattr(&file, HEARD, &mut heard) == Ok(heard.len());
        Ok((
            Self {
                path: path.to_owned(),
                heard_ms: if is_known {
                    u64::from_le_bytes(heard)
                } else {
                    0
                },
                locked: file,
                journal,
                spare: None,
            },
            content,
        ))
    }

    /// Adds a spare file, so that later saves of `nodes.conf` need no free disk space and no new file descriptor. Does nothing if the file
    /// system does not support such a spare file.
    pub(crate) fn with_spare(mut self) -> Self {
        self.spare = Spare::beside(&self.path).ok();
        self.reserve();
        self
    }

    fn reserve(&self) {
        if let Some(spare) = &self.spare {
            // Ignore a failure to reserve disk blocks, because the blocks that the files already have may be enough.
            let _ = spare.reserve(&self.locked);
        }
    }

    /// Replaces the content. With `fsync` it will survive a power cut once this returns.
    pub fn save(&mut self, text: &str, fsync: bool) -> io::Result<()> {
        match (self.save_in_new_file(text, fsync), &mut self.spare) {
            (Err(error), Some(spare)) if is_shortage(&error) => {
                let content = spare
                    .replace(&self.path, &mut self.locked, text)
                    .map_err(|_| error)?;
                write_heard(&self.locked, self.heard_ms);
                self.journal.clear(&content);
            }
            (saved, _) => saved?,
        }
        self.reserve();
        Ok(())
    }

    fn save_in_new_file(&mut self, text: &str, fsync: bool) -> io::Result<()> {
        let mut beside = self.path.clone().into_os_string();
        beside.push(format!(".tmp-{}", std::process::id()));
        let mut draft = Draft::create(beside.into(), &self.path, 0o666)?;
        draft.file().try_lock().map_err(io::Error::from)?;
        draft.write_all(text.as_bytes())?;
        write_heard(draft.file(), self.heard_ms);
        self.locked = draft.replace()?;
        if fsync {
            sync_folder(&self.path)?;
        }
        self.journal.clear(text);
        Ok(())
    }

    /// Keeps a new content without waiting for the disk. It survives the end of the process, but not a power cut.
    pub fn keep(&mut self, text: &str) -> io::Result<()> {
        self.journal
            .append(text)
            .or_else(|_| self.save(text, false))
    }

    /// The last time that a majority of voters had heard from this node, according to the file; 0 if unknown.
    pub fn heard_ms(&self) -> u64 {
        self.heard_ms
    }

    /// Updates `heard_ms`. If the attribute is due for an update, returns a function that writes it; the function may
    /// block on the disk.
    pub fn note_heard(&mut self, heard_ms: u64) -> Option<impl FnOnce() + Send + 'static> {
        if heard_ms == 0 || heard_ms.abs_diff(self.heard_ms) < HEARD_STEP_MS {
            return None;
        }
        self.heard_ms = heard_ms;
        let file = self.locked.try_clone().ok()?;
        Some(move || write_heard(&file, heard_ms))
    }

    /// The file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

fn is_shortage(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::NOSPC | Errno::DQUOT | Errno::MFILE | Errno::NFILE)
    )
}

fn write_heard(file: &File, heard_ms: u64) {
    if heard_ms != 0 {
        let _ = fsetxattr(file, HEARD, &heard_ms.to_le_bytes(), XattrFlags::empty());
    }
}

fn lock(file: &File, path: &Path) -> Result<(), OpenError> {
    match file.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse(path.to_owned())),
        Err(TryLockError::Error(error)) => Err(OpenError::Io(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;
    use eagle_base::whole_file::testing::{every_call_fails, folder};
    use std::time::{Duration, Instant};

    /// Reopens a file that was dropped. Another test may just be starting a process, which holds the lock until it
    /// executes its program.
    fn open_again(path: &Path) -> (ConfigStore, Option<ClusterFile>) {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            match ConfigStore::open(path) {
                Err(OpenError::InUse(_)) if Instant::now() < deadline => std::thread::yield_now(),
                opened => return opened.expect("neither torn nor in use"),
            }
        }
    }

    #[test]
    fn the_file_is_created_locked_and_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("nodes.conf");
        let (mut store, content) = ConfigStore::open(&path).unwrap();
        assert_eq!(content, None);
        assert!(matches!(ConfigStore::open(&path), Err(OpenError::InUse(_))));
        let mut file = ClusterFile::fresh(NodeId::parse(&[b'a'; 40]).unwrap());
        for (epoch, fsync) in [(1, true), (2, false)] {
            file.current_epoch = epoch;
            store.save(&file.to_string(), fsync).unwrap();
            assert!(
                matches!(ConfigStore::open(&path), Err(OpenError::InUse(_))),
                "the new file is locked as well"
            );
            assert_eq!(std::fs::read_to_string(&path).unwrap(), file.to_string());
        }
        assert_eq!(
            std::fs::read_dir(folder.path()).unwrap().count(),
            1,
            "nothing is left beside the file"
        );
        drop(store);
        assert_eq!(open_again(&path).1, Some(file));
    }

    #[test]
    fn it_keeps_when_this_node_was_heard_of() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("nodes.conf");
        let probe = File::create(folder.path().join("probe")).unwrap();
        if fsetxattr(&probe, HEARD, &[0], XattrFlags::empty()).is_err() {
            return eagledb_tests::skip("the file system has no extended attributes");
        }
        let file = ClusterFile::fresh(NodeId::parse(&[b'a'; 40]).unwrap());
        let mut store = ConfigStore::open(&path).unwrap().0;
        assert_eq!(store.heard_ms(), 0);
        store.save(&file.to_string(), false).unwrap();
        store.note_heard(5000).unwrap()();
        assert!(store.note_heard(5001).is_none(), "it is not worth a write");
        drop(store);
        let mut store = open_again(&path).0;
        assert_eq!(store.heard_ms(), 5000);
        store.save(&file.to_string(), false).unwrap();
        drop(store);
        assert_eq!(open_again(&path).0.heard_ms(), 5000, "the new file has it");
    }

    #[test]
    fn whatever_fails_the_file_is_whole() {
        let folder = folder();
        let path = folder.path().join("nodes.conf");
        every_call_fails(&path, |number| {
            let (mut store, _) = open_again(&path);
            let mut file = ClusterFile::fresh(NodeId::parse(&[b'a'; 40]).unwrap());
            file.current_epoch = u64::from(number);
            store.save(&file.to_string(), true)
        });
    }

    #[test]
    fn a_corrupted_file_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("nodes.conf");
        std::fs::write(&path, "garbage\n").unwrap();
        assert!(matches!(
            ConfigStore::open(&path),
            Err(OpenError::Corrupted(_))
        ));
    }
}
