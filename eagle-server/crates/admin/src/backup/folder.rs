//! The directory that a backup is written into.
//!
//! Files are written as `NAME.partial`, and renamed only when all are complete, the manifest last. A failure removes
//! the written files. The next backup into the directory removes the partial files of a killed process.

use super::manifest::{self, Manifest};
use eagle_base::whole_file::{Draft, sync_folder};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

pub const PARTIAL: &str = ".partial";

pub struct Folder {
    path: PathBuf,
    /// Keeps other backups out.
    _lock: File,
    /// The folder was made for this backup.
    is_new: bool,
    /// Files that are already renamed, while the backup is not complete yet.
    named: Vec<PathBuf>,
}

impl Folder {
    /// Creates the directory, or uses an empty one. Only the owner may read new directories and files.
    pub fn claim(path: &Path) -> io::Result<Folder> {
        let is_new = !path.exists();
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        let lock = File::open(path)?;
        // Other errors are ignored, because some network file systems have no locks.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(io::Error::other("another backup is being written into it"));
        }
        let mut left = Vec::new();
        for entry in fs::read_dir(path)? {
            let name = entry?.file_name();
            match name.to_string_lossy().strip_suffix(PARTIAL) {
                Some(whole) if is_own_name(whole) => left.push(path.join(&name)),
                _ if name == "lost+found" => {}
                _ => {
                    return Err(io::Error::other(
                        "it is not empty, and a backup overwrites nothing; name a new directory",
                    ));
                }
            }
        }
        left.iter().try_for_each(fs::remove_file)?;
        Ok(Folder {
            path: path.to_owned(),
            _lock: lock,
            is_new,
            named: Vec::new(),
        })
    }

    pub fn draft(&self, name: &str) -> io::Result<Draft> {
        let partial = self.path.join(format!("{name}{PARTIAL}"));
        Draft::create(partial, &self.path.join(name), 0o600)
    }

    /// Completes the backup: renames the drafts and writes the manifest. `drafts` are in the order of the manifest.
    pub fn complete(mut self, drafts: Vec<Draft>, manifest: &Manifest) -> io::Result<()> {
        // Sync everything, which is slow, before the first file is renamed.
        drafts
            .iter()
            .try_for_each(|draft| draft.file().sync_all())?;
        let mut last = self.draft(manifest::NAME)?;
        last.write_all(manifest.to_string().as_bytes())?;
        for (draft, entry) in drafts.into_iter().zip(&manifest.files) {
            draft.replace()?;
            self.named.push(self.path.join(&entry.name));
        }
        let manifest_path = self.path.join(manifest::NAME);
        sync_folder(&manifest_path)?;
        last.replace()?;
        self.named.insert(0, manifest_path.clone());
        sync_folder(&manifest_path)?;
        if self.is_new {
            sync_folder(&self.path)?;
        }
        self.named.clear();
        self.is_new = false;
        Ok(())
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // Cleanup errors are ignored, so that the original failure is reported.
        for file in &self.named {
            let _ = fs::remove_file(file);
        }
        if self.is_new {
            let _ = fs::remove_dir(&self.path);
        }
    }
}

/// The file name for a shard. A single server gets `dump.rdb`, the name that a server loads by default.
pub fn file_name(shard: Option<usize>) -> String {
    shard.map_or("dump.rdb".to_owned(), |index| {
        format!("shard-{}.rdb", index + 1)
    })
}

fn is_own_name(name: &str) -> bool {
    let is_shard = is_of_shard(name);
    is_shard || name == file_name(None) || name == manifest::NAME
}

/// Whether a backup of a cluster has files of such a name.
pub fn is_of_shard(name: &str) -> bool {
    name.starts_with("shard-") && name.ends_with(".rdb")
}
