//! Keeps a pool file while a new pool replaces it. The old pool gets a temporary name, and is put back if the new pool is not completed.
//!
//! ```text
//!   POOL --begin--> POOL.<reason>-pending-1 --release--> POOL.<reason>-N
//!   POOL <--restore--/
//! ```
//!
//! A new pool counts as complete once it has [recorded which snapshot file belongs to it](crate::lineage::follow), and it serves no client
//! before that. So after a crash, a new pool without that record can safely be deleted.

use crate::disposal::{self, Kind};
use crate::shm_pool::{self, Found, ShmPool};
use eagle_base::whole_file::sync_folder;
use eagle_core::pmem::{self, OpenError, Summary};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Why a pool is replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    Damaged,
    /// An operator has put other snapshot or append-only files in place, and these are loaded instead of the pool.
    Replaced,
    /// The pool has more writes than its own append-only files, which an operator may have shortened on purpose.
    Ahead,
}

impl Reason {
    /// Returns the word that stands for this reason in the file name of the old pool.
    pub fn name(self) -> &'static str {
        match self {
            Reason::Damaged => "damaged",
            Reason::Replaced => "replaced",
            Reason::Ahead => "replaced-ahead",
        }
    }
}

#[derive(Clone, Debug)]
pub struct OldPool {
    home: PathBuf,
    pub reason: Reason,
}

impl OldPool {
    /// Begins the replacement: renames the closed pool file `home` to its temporary `-pending` name. `shm` is given if the pool is in
    /// shared memory.
    pub fn begin(home: &Path, shm: Option<&ShmPool>, reason: Reason) -> io::Result<OldPool> {
        let pending = format!("{}-pending", reason.name());
        match shm {
            Some(shm) => shm.set_aside(&shm.file(), &pending)?,
            None => pmem::set_aside(home, &pending)?,
        };
        sync_folder(home)?;
        let home = home.to_owned();
        Ok(OldPool { home, reason })
    }

    /// Finds an old pool whose replacement was not finished, by looking for a file with a `-pending` name next to `home`.
    pub fn find(home: &Path) -> Option<OldPool> {
        let of = |reason| OldPool {
            home: home.to_owned(),
            reason,
        };
        let all = [Reason::Damaged, Reason::Replaced, Reason::Ahead].map(of);
        all.into_iter().find(|old| old.path().exists())
    }

    fn path(&self) -> PathBuf {
        let extension = format!("{}-pending-1", self.reason.name());
        self.home.with_added_extension(extension)
    }

    /// Renames the old pool from its `-pending` name to its final, numbered name. Returns the new path.
    pub fn release(&self) -> io::Result<PathBuf> {
        for number in 1_u32.. {
            let extension = format!("{}-{number}", self.reason.name());
            let aside = self.home.with_added_extension(extension);
            match pmem::rename(&self.path(), &aside) {
                Ok(()) => return sync_folder(&aside).map(|()| aside),
                Err(OpenError::Io { error, .. }) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Err(ErrorKind::AlreadyExists.into())
    }

    /// Cleans up after an interrupted replacement. If the new pool is incomplete, deletes it and puts the old pool back. If the new pool is
    /// complete, gives the old pool its final name and returns that name. No process may have either pool open.
    pub fn restore(&self) -> io::Result<Option<PathBuf>> {
        shm_pool::tidy(&self.home)?;
        let delete =
            |new: PathBuf| disposal::delete(&new, Kind::UnfinishedPool(&[self.path()])).map(drop);
        match shm_pool::find(&self.home)? {
            Found::Pool(shm) if is_complete(&shm.file())? => return self.release().map(Some),
            Found::Pool(shm) => {
                delete(shm.file())?;
                // The pool's file is gone now, so `move_home` only frees the shared memory.
                shm.move_home()?;
                fs::remove_file(&self.home)?;
            }
            Found::Lost(lost) => delete(lost.set_aside()?)?,
            Found::NoMarker if !self.home.try_exists()? => {}
            Found::NoMarker if is_complete(&self.home)? => return self.release().map(Some),
            // Rename the incomplete new pool before deleting it. Renaming takes the pool's lock, and so fails if another server is using
            // the pool.
            Found::NoMarker => delete(pmem::set_aside(&self.home, "partial")?)?,
        }
        pmem::rename(&self.path(), &self.home).map_err(io::Error::other)?;
        sync_folder(&self.home).map(|()| None)
    }
}

/// Returns the path of the first old pool that was replaced for `reason` and still exists next to `home`.
pub fn find_released(home: &Path, reason: Reason) -> Option<PathBuf> {
    /// Only the numbers up to this one are searched. An old pool always gets the lowest free number.
    const NUMBER_MAX: u32 = 16;
    let name = |number| home.with_added_extension(format!("{}-{number}", reason.name()));
    (1..=NUMBER_MAX).map(name).find(|path| path.exists())
}

/// Returns true if the pool has recorded its snapshot file, which a new pool does once it is complete. Also returns true for a file that
/// cannot be read as a pool, because nothing proves that such a file may be deleted.
fn is_complete(pool: &Path) -> io::Result<bool> {
    let summary = Summary::read(pool)?;
    Ok(summary.is_none_or(|summary| summary.left != [0; 3]))
}
