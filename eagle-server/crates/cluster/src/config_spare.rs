//! A spare file for `nodes.conf`, so that a save needs neither free disk space nor a new descriptor.
//!
//! The spare stays open, and disk blocks are reserved for both files. If an ordinary save fails, the content is written to the spare, and
//! the two files exchange their names. So the old file becomes the next spare. Until its first use, the spare is an open file without a
//! name in the directory.

use rustix::fs::{self, AtFlags, CWD, FallocateFlags, Mode, OFlags, RenameFlags};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub(super) struct Spare {
    file: File,
    path: PathBuf,
    folder: File,
}

impl Spare {
    pub(super) fn beside(target: &Path) -> io::Result<Spare> {
        let folder = target.parent().filter(|dir| !dir.as_os_str().is_empty());
        let folder = File::open(folder.unwrap_or(Path::new(".")))?;
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        let file = File::from(fs::openat(&folder, ".", flags, Mode::from(0o666))?);
        file.try_lock().map_err(io::Error::from)?;
        let mut path = target.to_owned().into_os_string();
        path.push(".spare");
        // Remove a spare file that an earlier process may have left behind.
        let _ = std::fs::remove_file(&path);
        Ok(Spare {
            file,
            path: path.into(),
            folder,
        })
    }

    /// Reserves disk blocks in the spare file and in `present`, which is the current `nodes.conf`. Each gets room for twice the current
    /// length.
    pub(super) fn reserve(&self, present: &File) -> io::Result<()> {
        let bytes = 2 * present.metadata()?.len() + 4096;
        for file in [&self.file, present] {
            fs::fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes)?;
        }
        Ok(())
    }

    /// Writes `text` to the spare file, syncs it, and swaps it with the file `target`, which is open as `present`. Returns the new content,
    /// which is `text`, perhaps padded with empty lines.
    pub(super) fn replace(
        &mut self,
        target: &Path,
        present: &mut File,
        text: &str,
    ) -> io::Result<String> {
        let before = self.file.metadata()?;
        // If the new text is shorter than the file, pad it with empty lines. Truncating the file would free the reserved blocks.
        let padding = (before.len() as usize).saturating_sub(text.len());
        let content = text.to_owned() + &"\n".repeat(padding);
        // Clear O_APPEND, so that the write goes to offset 0. The spare may be the `nodes.conf` that was opened for appending at startup.
        fs::fcntl_setfl(&self.file, OFlags::empty())?;
        self.file.write_all_at(content.as_bytes(), 0)?;
        if before.nlink() == 0 {
            let unnamed = format!("/proc/self/fd/{}", self.file.as_raw_fd());
            fs::linkat(CWD, unnamed, CWD, &self.path, AtFlags::SYMLINK_FOLLOW)?;
        }
        self.file.sync_all()?;
        fs::renameat_with(CWD, &self.path, CWD, target, RenameFlags::EXCHANGE)?;
        std::mem::swap(&mut self.file, present);
        self.folder.sync_all()?;
        Ok(content)
    }
}
