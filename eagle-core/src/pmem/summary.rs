//! What a pool file says of itself, read without opening the pool, and giving the file another name or marking it as
//! not trusted.

use super::{
    OpenError,
    file_id::FileId,
    layout::SUPERBLOCK_BYTES,
    open::{lock, rename_new},
    superblock::Superblock,
};
use std::{
    fs::{File, OpenOptions},
    io::{self, Read},
    os::unix::fs::FileExt,
    path::Path,
};

/// What the superblock of a pool says. Another process may have the pool open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// Identity of the pool.
    pub id: [u8; 16],
    /// The server's note about the snapshot files it has written.
    pub left: [u64; 3],
    /// The pool knows which file it lies in. Versions up to commit 8ddd1da do not note that.
    pub knows_file: bool,
}

impl Summary {
    /// Reads the summary of the pool at `path`; `None` if there is no file, or it is no pool that this version reads.
    pub fn read(path: &Path) -> io::Result<Option<Summary>> {
        let file = match File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut pages = Vec::new();
        file.take(2 * SUPERBLOCK_BYTES).read_to_end(&mut pages)?;
        Ok(Superblock::choose(&pages).ok().map(|block| Summary {
            id: block.pool_id,
            left: block.left,
            knows_file: block.file != FileId::default(),
        }))
    }
}

/// Gives the pool at `path`, which no process may have open, a name that no other file has.
pub fn rename(path: &Path, to: &Path) -> Result<(), OpenError> {
    let failed = |error| OpenError::Io {
        doing: "renaming the pool",
        error,
    };
    let file = OpenOptions::new().read(true).write(true).open(path);
    lock(&file.map_err(failed)?, path)?;
    rename_new(path, to).map_err(failed)
}

fn superblock_of(file: &File) -> Option<Superblock> {
    let mut pages = vec![0; 2 * SUPERBLOCK_BYTES as usize];
    file.read_exact_at(&mut pages, 0).ok()?;
    Superblock::choose(&pages).ok()
}

/// Whether the file at `path` is a pool that says that its disk has failed to write some of it.
pub fn is_unstored(path: &Path) -> bool {
    let superblock = File::open(path).ok().as_ref().and_then(superblock_of);
    superblock.is_some_and(|superblock| superblock.unstored)
}

/// The owner's [last word](super::PoolSeals::set_closing_note) in the pool at `path`; 0 unless the pool was closed cleanly. It can
/// be read even if the pool is too damaged to be opened.
pub fn closing_note(path: &Path) -> u64 {
    let superblock = File::open(path).ok().as_ref().and_then(superblock_of);
    let closed = superblock.filter(|superblock| superblock.clean);
    closed.map_or(0, |superblock| superblock.closing_note)
}

/// Notes in the pool at `path`, unless it was closed, that its disk has failed to write some of it. This is for a failure that
/// the disk could not store itself. No process may have the pool open.
pub fn distrust(path: &Path) -> Result<(), OpenError> {
    let failed = |error| OpenError::Io {
        doing: "marking the pool as not stored",
        error,
    };
    let file = OpenOptions::new().read(true).write(true).open(path);
    let file = file.map_err(failed)?;
    lock(&file, path)?;
    mark_unstored(&file).map_err(failed)
}

/// The same for a file that the caller has locked.
pub(super) fn mark_unstored(file: &File) -> io::Result<()> {
    let Some(mut superblock) = superblock_of(file).filter(|superblock| !superblock.clean) else {
        return Ok(());
    };
    superblock.unstored = true;
    superblock.sequence += 1;
    let bytes = superblock.encode();
    file.write_all_at(&bytes, superblock.home())?;
    file.write_all_at(&bytes, superblock.mirror())
}

#[cfg(test)]
mod tests {
    use super::super::{Pool, PoolOptions};
    use super::*;

    #[test]
    fn a_pool_is_known_before_it_is_opened_and_renamed_only_then() {
        let folder = tempfile::tempdir().unwrap();
        let [path, to] = ["pool", "other"].map(|name| folder.path().join(name));
        assert_eq!(Summary::read(&path).unwrap(), None);
        std::fs::write(&to, "no pool").unwrap();
        assert_eq!(Summary::read(&to).unwrap(), None);
        let options = PoolOptions {
            path: Some(path.clone()),
            size_max: 16 << 20,
            lanes: 4,
            boot_id: [1; 16],
            hash_seed: [2; 16],
            pool_id: [3; 16],
        };
        let (pool, _) = Pool::open(&options).unwrap();
        pool.set_left([4, 5, 6]).unwrap();
        let found = Summary::read(&path).unwrap().unwrap();
        assert_eq!((found.id, found.left), ([3; 16], [4, 5, 6]));
        assert!(matches!(rename(&path, &to), Err(OpenError::Locked)));
        drop(pool);
        assert!(rename(&path, &to).is_err(), "the name is taken");
        std::fs::remove_file(&to).unwrap();
        rename(&path, &to).unwrap();
        assert_eq!(Summary::read(&to).unwrap(), Some(found));
    }
}
