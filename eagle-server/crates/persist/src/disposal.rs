//! Decides whether the server may delete or overwrite a file that can hold data. [`allows`] does that for all kinds of file.
//!
//! The file must be the server's own, which means that the server has written or loaded it. And a better copy of its data must be known to
//! exist. A name, a size or an age proves neither. If there is a doubt, the file stays, or is [set aside](set_aside) where its name is
//! needed.

use crate::aof::written::{Standing, standing};
use crate::aof::{AofPlace, Manifest, Part, tail, verify};
use crate::lineage;
use crate::load::{Marks, fingerprint, is_short_fingerprint, marks_of};
use crate::shm_pool::{self, Found};
use crate::snapshot::pool_name;
use crate::trailer::{self, Trailer};
use eagle_base::whole_file::superseded::SupersededPool;
use eagle_base::whole_file::{disk, sync_folder};
use eagle_core::pmem::Summary;
use eagle_core::store::Keyspace;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// What the caller takes a file for, and the facts that may prove it. A `Keyspace` is that of the pool in use.
#[derive(Clone, Copy)]
pub enum Kind<'a> {
    /// A temporary file of the append-only files. Its name is reserved, and no start loads it.
    Draft,
    /// The file in which a pool is created, before it gets its name.
    PoolDraft,
    /// The file in which a kept copy is written, before it gets its name.
    KeptCopyDraft,
    /// A pool that a power cut has left behind.
    UncleanPool(&'a SupersededPool),
    /// What remains of a pool in shared memory after a power cut.
    LostMarker,
    /// A new pool that has served no client. It was being filled from one of these files, or was to replace it.
    UnfinishedPool(&'a [PathBuf]),
    /// The snapshot file, which a new snapshot is about to replace.
    Snapshot(&'a Keyspace),
    /// The temporary file of a snapshot whose process has ended.
    InterruptedSnapshot(&'a Keyspace),
    /// The manifest of append-only files that a rewrite is about to replace.
    AppendOnlyFiles(&'a Keyspace, &'a AofPlace, &'a Manifest),
    /// The manifest of append-only files that the server had stopped writing before the snapshot with these marks.
    Outdated(&'a AofPlace, &'a Manifest, &'a Marks),
    /// The manifest of append-only files that are to give way to a snapshot.
    Blank(&'a AofPlace, &'a Manifest),
    /// An append-only file that a base has replaced.
    History(&'a AofPlace, &'a Manifest),
    /// A file that has the name of a future base.
    UnlistedBase(&'a Keyspace),
    /// A file that has the name of a future incremental file.
    UnlistedIncrement,
    /// A file whose content is kept under this other name.
    Duplicate(&'a Path),
}

/// Whether the file at `path` may be deleted or overwritten. An error means that it could not be examined.
pub fn allows(path: &Path, kind: Kind<'_>) -> io::Result<bool> {
    let is_written_by =
        |file: &File, keyspace| marks_of(file).map(|marks| marks.pool == Some(pool_name(keyspace)));
    let is_one_of = |place: &AofPlace, part: &Part| place.path_of(&part.name) == path;
    Ok(match kind {
        Kind::Draft => true,
        Kind::PoolDraft => is_blank_pool(path)?,
        Kind::KeptCopyDraft => {
            let file = File::open(path)?;
            file.metadata()?.len() == 0
                || lineage::is_written_here(&file, path)?
                    && trailer::check(&file, || Ok(()))? == Trailer::Differs
        }
        Kind::UncleanPool(pool) => pool.path == path && pool.is_there(),
        Kind::LostMarker => matches!(shm_pool::find(path)?, Found::Lost(lost) if !lost.is_copy),
        Kind::UnfinishedPool(sources) => sources.iter().any(|source| source.exists()),
        Kind::Snapshot(keyspace) => {
            let (mut file, origin) = (File::open(path)?, keyspace.origin());
            let marks = marks_of(&file)?;
            let is_written = match marks.pool == Some(pool_name(keyspace)) {
                true => lineage::is_left(keyspace, path, &marks),
                // Servers with different pools may share one snapshot file, as in Redis.
                false => lineage::is_written_here(&file, path)?,
            };
            is_written
                || file.metadata()?.len() == 0
                || is_short_fingerprint(&mut file, &origin)?
                || fingerprint(&mut file)? == origin
        }
        Kind::InterruptedSnapshot(keyspace) => {
            let file = File::open(path)?;
            is_written_by(&file, keyspace)? && trailer::check(&file, || Ok(()))? == Trailer::Differs
        }
        Kind::AppendOnlyFiles(keyspace, place, manifest) => {
            standing(keyspace, place, manifest, false)? == Standing::Held
                || verify::are_blank(place, manifest)?
        }
        // A later snapshot continues the files only if the same pool has written both.
        Kind::Outdated(place, manifest, later) => match &manifest.base {
            Some(base) if later.pool.is_some() => {
                marks_of(&File::open(place.path_of(&base.name))?)?.pool == later.pool
            }
            _ => false,
        },
        Kind::Blank(place, manifest) => verify::are_blank(place, manifest)?,
        Kind::History(place, manifest) => {
            manifest.history.iter().any(|part| is_one_of(place, part))
                && !manifest.live().any(|part| is_one_of(place, part))
        }
        Kind::UnlistedBase(keyspace) => {
            let file = File::open(path)?;
            is_written_by(&file, keyspace)? && lineage::is_written_here(&file, path)?
        }
        Kind::UnlistedIncrement => !verify::has_writes(path)?,
        Kind::Duplicate(other) => {
            let (one, two) = (File::open(path)?, File::open(other)?);
            let (own, kept) = (one.metadata()?, two.metadata()?);
            let is_link = (own.dev(), own.ino()) == (kept.dev(), kept.ino());
            other != path
                && other.symlink_metadata()?.is_file()
                && own.len() == kept.len()
                && (is_link || tail::is_same(BufReader::new(one), BufReader::new(two))?)
        }
    })
}

/// Whether the file has only zeros, apart from the superblocks of a pool.
fn is_blank_pool(path: &Path) -> io::Result<bool> {
    const SUPERBLOCKS_BYTES: u64 = 8192;
    let mut file = File::open(path)?;
    if Summary::read(path)?.is_some() {
        file.seek(SeekFrom::Start(SUPERBLOCKS_BYTES))?;
    }
    let (mut piece, zeros) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(true),
            bytes if piece[..bytes] != zeros[..bytes] => return Ok(false),
            _ => {}
        }
    }
}

/// Call this before a draft is written at `path`. Sets a file of that name aside as `<path>.unused-N`, unless it [may](allows) be
/// overwritten.
pub fn protect_from_draft(path: &Path, kind: Kind<'_>) -> io::Result<()> {
    if !path.is_file() || allows(path, kind).unwrap_or(false) {
        return Ok(());
    }
    // Another server has a locked pool open. Its lock protects it.
    let is_locked =
        |file| flock(file, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK);
    if File::open(path).is_ok_and(is_locked) {
        return Ok(());
    }
    let aside = set_aside(path, "unused", 1)?;
    tracing::warn!(
        "The server uses the name {} for a temporary file, so it keeps the file that was there as {}",
        path.display(),
        aside.display()
    );
    Ok(())
}

/// Deletes the file at `path` if that is [allowed](allows). Returns whether it did. A file that cannot be examined stays.
pub fn delete(path: &Path, kind: Kind<'_>) -> io::Result<bool> {
    match allows(path, kind) {
        Ok(true) => disk::remove(path).map(|()| true),
        _ => Ok(false),
    }
}

/// Renames a file to `<path>.<reason>-N`, with the first free N from `first` on. Returns the new name.
pub fn set_aside(path: &Path, reason: &str, first: u32) -> io::Result<PathBuf> {
    let mut names = (first..).map(|number| path.with_added_extension(format!("{reason}-{number}")));
    let aside = names.find(|name| name.symlink_metadata().is_err());
    let aside = aside.ok_or(io::ErrorKind::AlreadyExists)?;
    disk::rename(path, &aside)?;
    sync_folder(&aside).map(|()| aside)
}

/// The files named `<path>.<reason>-N`.
pub fn numbered(path: &Path, reason: &str) -> Vec<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let start = format!("{name}.{reason}-");
    let is_match = |name: &String| {
        let number = name.strip_prefix(&start);
        number.is_some_and(|number| number.parse::<u32>().is_ok())
    };
    let entries = path.with_file_name(".").read_dir().into_iter().flatten();
    let names = entries
        .flatten()
        .flat_map(|it| it.file_name().into_string());
    let found = names.filter(is_match).map(|name| path.with_file_name(name));
    found.collect()
}

/// Moves a snapshot that the server has not loaded out of the way of its own snapshots, to `<path>.unused-N`. Returns that name.
pub fn keep_snapshot(path: &Path) -> io::Result<PathBuf> {
    for earlier in numbered(path, "unused") {
        if delete(path, Kind::Duplicate(&earlier))? {
            return sync_folder(path).map(|()| earlier);
        }
    }
    set_aside(path, "unused", 1)
}
