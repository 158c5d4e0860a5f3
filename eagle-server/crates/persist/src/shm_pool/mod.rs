//! A pool that lies in shared memory while its server runs, and in its file, its *home*, after an orderly end.
//!
//! There is always one valid pool. While that is in shared memory, a marker stands at its home and says where, so no older pool is left
//! that a start could serve. The marker is locked as the pool would be. Each move takes effect by one rename:
//!
//! ```text
//!   in    write marker as HOME.shm | make directory | copy | open the copy | rename HOME.shm to HOME
//!   out   copy to HOME.new | link marker as HOME.shm | rename HOME.new to HOME | remove directory | remove HOME.shm
//! ```
//!
//! So a `HOME.shm` that is not the file at `HOME` names a directory that nobody needs, and [`tidy`] removes both after a kill.

mod marker;
#[cfg(test)]
mod tests;

use eagle_base::whole_file::sync_folder;
use eagle_core::pmem;
pub use marker::SHM;
use marker::{Marker, lock};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The name of the pool in its directory.
const POOL_NAME: &str = "pool";

/// A pool in shared memory. Other processes cannot take it while this exists.
#[derive(Debug)]
pub struct ShmPool {
    marker: Marker,
    home: PathBuf,
}

/// What stands at a pool's home.
#[derive(Debug)]
pub enum Found {
    /// A pool, or nothing.
    NoMarker,
    Pool(ShmPool),
    /// A marker without a pool.
    Lost(Lost),
}

/// A marker whose pool is gone, or belongs to the marker of which this is a copy.
#[derive(Debug)]
pub struct Lost {
    of: ShmPool,
    pub is_copy: bool,
}

/// A copy of a pool in shared memory that is not the valid one yet. It is removed when this is dropped.
#[derive(Debug)]
pub struct Arriving {
    pool: Option<ShmPool>,
    /// The pool at home stays locked until it is replaced.
    _original: File,
}

/// Looks at a pool's home. The error is [`ErrorKind::WouldBlock`] if another process has the marker.
pub fn find(home: &Path) -> io::Result<Found> {
    let Some(marker) = Marker::read(home)? else {
        return Ok(Found::NoMarker);
    };
    let home = home.to_owned();
    let pool = ShmPool { marker, home };
    if pool.marker.has_directory()? && pool.file().try_exists()? {
        return Ok(Found::Pool(pool));
    }
    let is_copy = pool.marker.is_copy()?;
    Ok(Found::Lost(Lost { of: pool, is_copy }))
}

/// Removes what a kill during a move has left beside the pool at `home`.
pub fn tidy(home: &Path) -> io::Result<()> {
    let spare = spare_name(home);
    match Marker::read(&spare)? {
        Some(marker) if marker.is_at(home) => fs::remove_file(spare),
        Some(marker) => discard(&marker, &spare),
        None => Ok(()),
    }
}

/// Copies the closed pool at `home` to shared memory.
pub fn bring_in(home: &Path) -> io::Result<Arriving> {
    let original = File::options().read(true).write(true).open(home)?;
    lock(&original, home)?;
    let spare = spare_name(home);
    let marker = create_like(&original, &spare)
        .and_then(|file| Marker::create(file).inspect_err(|_| drop(fs::remove_file(&spare))))?;
    let home = home.to_owned();
    let pool = ShmPool { marker, home };
    let copied = File::create_new(pool.file()).and_then(|copy| pmem::copy(&original, &copy));
    let arriving = Arriving {
        pool: Some(pool),
        _original: original,
    };
    copied.map(|()| arriving)
}

impl Arriving {
    /// The path of the copy.
    pub fn file(&self) -> PathBuf {
        self.pool.as_ref().expect("it has not arrived").file()
    }

    /// Makes the copy the valid pool, and deletes the original.
    pub fn commit(mut self) -> io::Result<ShmPool> {
        let home = &self.pool.as_ref().expect("it has not arrived").home;
        fs::rename(spare_name(home), home)?;
        let pool = self.pool.take().expect("it has not arrived");
        // Otherwise a power cut could bring the original back, and it would be served.
        sync_folder(&pool.home)?;
        Ok(pool)
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        if let Some(pool) = &self.pool {
            // The next start tries again.
            let _ = discard(&pool.marker, &spare_name(&pool.home));
        }
    }
}

impl Lost {
    /// Where the pool was.
    pub fn file(&self) -> PathBuf {
        self.of.file()
    }

    /// Renames the marker as a pool that cannot be trusted. Returns its new name.
    pub fn set_aside(self) -> io::Result<PathBuf> {
        self.of.marker.remove_directory()?;
        pmem::quarantine(&self.of.home)
    }
}

impl ShmPool {
    /// The path of the pool in shared memory.
    pub fn file(&self) -> PathBuf {
        self.marker.directory().join(POOL_NAME)
    }

    /// Where the next start looks for the pool.
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// Where the marker is now: at the pool's home, unless it was renamed. `None` if it has been deleted or replaced.
    pub fn present_home(&self) -> Option<PathBuf> {
        match self.marker.is_at(&self.home) {
            true => Some(self.home.clone()),
            false => self.marker.present_path(),
        }
    }

    /// Fails if the disk of the pool's home has too little room for it.
    pub fn check_room(&self) -> io::Result<()> {
        let needed = self.file().metadata()?.blocks() * 512;
        let disk = rustix::fs::fstatvfs(self.marker.file())?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        if disk.f_blocks == 0 || free > needed {
            return Ok(());
        }
        let text = format!("it needs {needed} bytes, and {free} are free");
        Err(io::Error::new(ErrorKind::StorageFull, text))
    }

    /// Moves the closed pool to where its marker is. Returns that path, or `None` if the marker or the pool has been deleted: then the
    /// shared memory is only freed. After an error the pool is still in shared memory, or at its home already.
    pub fn move_home(&self) -> io::Result<Option<PathBuf>> {
        let is_there = self.marker.has_directory()? && self.file().try_exists()?;
        let Some(home) = self.present_home().filter(|_| is_there) else {
            return self.marker.remove_directory().map(|()| None);
        };
        let (draft, spare) = (home.with_added_extension("new"), spare_name(&home));
        let _locked = self.copy_out(&self.file(), &draft)?;
        // Without hard links, a kill after the rename leaves the directory until the next reboot.
        let is_linked = fs::hard_link(&home, &spare).is_ok();
        fs::rename(&draft, &home)?;
        sync_folder(&home)?;
        self.marker.remove_directory()?;
        if is_linked {
            fs::remove_file(spare)?;
        }
        Ok(Some(home))
    }

    /// Moves `file`, a pool in the directory that is not served, to the disk as `<home>.<reason>-N`. Returns that name.
    pub fn set_aside(&self, file: &Path, reason: &str) -> io::Result<PathBuf> {
        let draft = self.home.with_added_extension("new");
        let _locked = self.copy_out(file, &draft)?;
        let mut names =
            (1..).map(|number| self.home.with_added_extension(format!("{reason}-{number}")));
        let aside = names.find(|name| !name.exists());
        let aside = aside.expect("the numbers do not end");
        fs::rename(&draft, &aside)?;
        sync_folder(&aside)?;
        fs::remove_file(file)?;
        Ok(aside)
    }

    /// Copies `file` to `draft` on the disk. Returns the copy, locked.
    fn copy_out(&self, file: &Path, draft: &Path) -> io::Result<File> {
        let (original, copy) = (File::open(file)?, create_like(self.marker.file(), draft)?);
        pmem::copy(&original, &copy).inspect_err(|_| drop(fs::remove_file(draft)))?;
        Ok(copy)
    }
}

/// The second name of a marker, which it has during a move.
fn spare_name(home: &Path) -> PathBuf {
    home.with_added_extension("shm")
}

/// Removes a marker that is at no pool's home, and its directory first.
fn discard(marker: &Marker, path: &Path) -> io::Result<()> {
    marker.remove_directory()?;
    fs::remove_file(path)
}

/// Makes an empty, locked file with the permissions of `model`. It takes the place of one that a kill has left.
fn create_like(model: &File, path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let file = options.mode(0o600).open(path)?;
    lock(&file, path)?;
    file.set_len(0)?;
    // Not every file system has permissions.
    let _ = file.set_permissions(model.metadata()?.permissions());
    Ok(file)
}
