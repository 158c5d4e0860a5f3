//! Objects as files. A file is written under a name that ends in `.partial`, synced, and then linked to its own name. Linking fails if
//! that name exists, also on NFS. Without hard links, it is renamed in a way that replaces nothing. Only the owner may read new files
//! and folders.

use super::{Objects, Stamp, Upload};
use eagle_base::whole_file::sync_folder;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

pub(super) struct Directory(PathBuf);

impl Directory {
    pub fn at(path: &str) -> Directory {
        Directory(path.into())
    }
}

impl Objects for Directory {
    fn create(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut upload = self.begin(name)?;
        upload.write_all(bytes)?;
        upload.finish()
    }

    fn begin(&self, name: &str) -> io::Result<Box<dyn Upload>> {
        let path = self.0.join(name);
        path.parent().map(create_folders).transpose()?;
        let partial = format!("{name}.{:08x}.partial", rand::random::<u32>());
        let partial = self.0.join(partial);
        let mut options = File::options();
        let file = options.write(true).create_new(true).mode(0o600);
        Ok(Box::new(Partial {
            file: file.open(&partial)?,
            partial,
            path,
        }))
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let file = File::open(self.0.join(name))?;
        let len = file.metadata()?.len();
        Ok((Box::new(file), len))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        match fs::read_dir(self.0.join(folder)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries?
                .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
                .collect(),
        }
    }

    fn stamps(&self, folder: &str) -> io::Result<Vec<(String, Stamp)>> {
        let mut stamps = Vec::new();
        for name in self.list(folder)? {
            let file = match fs::metadata(self.0.join(folder).join(&name)) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                file => file?,
            };
            let (bytes, modified) = (file.len(), file.modified()?);
            stamps.push((name, Stamp { bytes, modified }));
        }
        Ok(stamps)
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        for name in names {
            match fs::remove_file(self.0.join(name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        // As in a bucket, an inner folder goes with its last object.
        let folder = names.last().and_then(|name| Path::new(name).parent());
        if let Some(folder) = folder.filter(|folder| folder.components().count() > 1) {
            let _ = fs::remove_dir(self.0.join(folder));
        }
        Ok(())
    }
}

/// Creates a folder and its parents, so that they survive a power cut.
fn create_folders(folder: &Path) -> io::Result<()> {
    if folder.as_os_str().is_empty() || folder.is_dir() {
        return Ok(());
    }
    folder.parent().map(create_folders).transpose()?;
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => sync_folder(folder),
    }
}

fn rename_to_free_name(from: &Path, to: &Path) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Err(Errno::INVAL | Errno::OPNOTSUPP | Errno::NOSYS) => Err(io::Error::other(
            "the file system can neither link a file nor rename it without replacing another, so it cannot keep two writers apart",
        )),
        renamed => Ok(renamed?),
    }
}

struct Partial {
    file: File,
    partial: PathBuf,
    path: PathBuf,
}

impl Write for Partial {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Partial {
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.file.sync_all()?;
        match rustix::fs::link(&self.partial, &self.path) {
            Err(Errno::PERM | Errno::OPNOTSUPP | Errno::NOSYS) => {
                rename_to_free_name(&self.partial, &self.path)?
            }
            linked => linked?,
        }
        let path = self.path.clone();
        drop(self);
        sync_folder(&path)
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.partial);
    }
}
