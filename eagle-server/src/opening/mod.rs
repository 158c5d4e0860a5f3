//! Startup: deciding where the data comes from, which is the pool, the append-only files or a snapshot file.
//!
//! ```text
//! appendonly yes, and there are files    the pool if it has all their data, else the files
//! otherwise                              the pool if it wrote or loaded the snapshot file itself, else the snapshot
//! no pool, or none that can be trusted   the files; the snapshot if it was written after `appendonly` was turned off
//! ```
//!
//! The pool holds every acknowledged write, so it wins over files that it wrote itself or was loaded from. Any other
//! file, even an earlier snapshot of the same pool, was put there by an operator who wants its data. Then the pool is
//! renamed, never deleted, and a new one is filled from the file.

mod append_only;
mod damaged;
mod own_pool;
mod place;
mod shm;

use crate::command::own_files;
use crate::command::saving::{self, Present};
use crate::node::Node;
use append_only::Files;
pub use damaged::refusal;
use eagle_base::config::{Config, Settings};
use eagle_base::process::boot_id;
use eagle_core::pmem::{MediumKind, Mover, addressable, is_unstored, moved_by, set_aside};
use eagle_core::store::{Keyspace, OpenError, OpenReport, PoolOptions, Refusal};
use eagle_persist::aof::found_files::ns;
use eagle_persist::failure_note::FailureNote;
use eagle_persist::lineage::{self, LOADING};
use eagle_persist::load::{Marks, fingerprint, is_short_fingerprint, marks_of};
use eagle_persist::shm_pool::ShmPool;
pub use place::settle_place;
pub use shm::move_home;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An open pool, and the file to load into it, if any.
pub struct Opened {
    pub keyspace: Keyspace,
    pub report: OpenReport,
    pub took: Duration,
    pub source: Option<Source>,
    /// Set if the pool lies in shared memory.
    pub shm: Option<Arc<ShmPool>>,
    /// A damaged pool was set aside.
    pub is_replaced: bool,
    /// The files had all writes of this pool when it was closed.
    pub is_held_by_files: bool,
}

/// The file to load.
pub enum Source {
    Snapshot(Snapshot),
    Files(Files),
}

/// A snapshot file.
pub struct Snapshot {
    path: PathBuf,
    fingerprint: [u8; 16],
    replaces_pool: bool,
}

/// Opens the pool and decides what to load. `is_damaged`: the pool is to be set aside, as a good copy exists.
pub fn open(settings: &Settings, is_damaged: bool) -> Result<Opened, String> {
    let (settings, has_checksums) = (&settings.config, settings.added.pool.pool_checksums);
    let started = Instant::now();
    own_pool::take_over(settings)?;
    let home = place::pool_file(settings);
    let target = home.clone().map(shm::behind_links);
    let looked = target.as_deref().map(shm::look).transpose()?;
    let shm::Looked { pool: shm, lost } = looked.unwrap_or_default();
    let uses_shm = place::wants_shm(settings) || shm.is_some() || lost.is_some();
    let home = if uses_shm { target } else { home };
    let pool = shm.as_ref().map(|shm| shm.file()).or(home.clone());
    let mut opened = choose(settings, pool, shm, is_damaged)?;
    if let Some(home) = &home {
        opened = shm::settle(settings, home, place::wants_shm(settings), opened)?;
    }
    (opened.keyspace.seals().keep(has_checksums))
        .map_err(|error| format!("Can't write the pool: {error}"))?;
    opened.took = started.elapsed();
    let report = &mut opened.report;
    log_opened(report, opened.took.as_millis());
    match &opened.shm {
        Some(pool) => shm::log_place(settings, pool, opened.keyspace.usage().pages),
        None => log_medium(report.medium),
    }
    warn_of_power_cuts(settings, report);
    warn_of_capacity(settings, opened.keyspace.usage().capacity);
    if let Some(pool) = &report.path {
        warn_of_full_disks(pool);
    }
    if let Some((marker, is_copy)) = lost {
        (report.quarantined, report.was_copied) = (Some(marker), is_copy);
    }
    Ok(opened)
}

/// Opens the pool at `pool`, which is that of `shm` if it lies in shared memory, and chooses between it and the other files.
fn choose(
    settings: &Config,
    pool: Option<PathBuf>,
    shm: Option<Arc<ShmPool>>,
    is_damaged: bool,
) -> Result<Opened, String> {
    let used_at = pool.as_ref().and_then(|pool| pool.metadata().ok());
    let used_at_ns = used_at.map_or(0, |pool| ns(pool.mtime(), pool.mtime_nsec()));
    if let Some(pool) = &pool {
        FailureNote::apply(pool)
            .map_err(|error| format!("Can't open the pool '{}': {error}", pool.display()))?;
    }
    let not_aside = |error| format!("Can't set the pool aside: {error}");
    let replace = |reason: &str| {
        let pool = pool.as_deref().expect("only a file is opened again");
        let aside = match &shm {
            Some(shm) => shm.set_aside(pool, reason),
            None => set_aside(pool, reason),
        };
        let aside = aside.map_err(not_aside)?;
        Ok::<_, String>((open_pool(settings, Some(pool))?, aside))
    };
    let is_held_by_files =
        (pool.as_deref()).is_some_and(|it| damaged::is_held_by_files(settings, it));
    let tried = (!is_damaged).then(|| try_pool(settings, pool.as_deref()));
    let is_replaced = !matches!(tried, Some(Ok(Ok(_))));
    let (mut keyspace, mut report) = match tried.transpose()? {
        Some(Ok(opened)) => opened,
        refused => {
            if let Some(Err(why)) = refused {
                let source = pool
                    .as_deref()
                    .and_then(|it| damaged::other_source(settings, it));
                let source = source.ok_or_else(|| damaged::refusal(settings, &why))?;
                tracing::error!("The pool cannot be opened: {why}. {source}");
            }
            let (opened, aside) = replace("damaged")?;
            tracing::warn!("The damaged pool was set aside as {}", aside.display());
            opened
        }
    };
    if let (Some(shm), Some(aside)) = (&shm, &mut report.quarantined) {
        *aside = shm.set_aside(aside, "unclean").map_err(not_aside)?;
    }
    let reopen = |keyspace: Keyspace, reason: &str| {
        if let Err(error) = keyspace.close() {
            tracing::warn!("The pool that is set aside may not be complete on the disk: {error}");
        }
        replace(reason)
    };
    if keyspace.origin() == LOADING {
        let ((empty, made), aside) = reopen(keyspace, "partial")?;
        (keyspace, report) = (empty, made);
        // The old pool holds only part of a file that still exists, so it can be deleted.
        std::fs::remove_file(&aside)
            .map_err(|error| format!("Can't remove {}: {error}", aside.display()))?;
        tracing::warn!("A file was being loaded when the server ended; it is loaded again");
    }
    let path = saving::file(settings);
    let found = look_at(&path, &keyspace.origin()).map_err(|error| {
        format!(
            "Fatal error: can't open the RDB file {} for reading: {error}",
            path.display()
        )
    })?;
    let is_new = report.created || report.quarantined.is_some();
    let mut source = None;
    let mut files = append_only::look(settings)?;
    if is_new
        && files
            .as_ref()
            .is_some_and(|files| files.are_older_than(found.as_ref()))
    {
        tracing::warn!(
            "{} is loaded, and not the append-only files: it was written after 'appendonly' was turned off",
            path.display()
        );
        files = None;
    }
    let is_own = |fingerprint: &[u8; 16], marks: &Marks| {
        !is_new && (*fingerprint == keyspace.origin() || lineage::is_left(&keyspace, &path, marks))
    };
    let is_own = found.as_ref().map(|(print, marks)| is_own(print, marks));
    let marks = found.as_ref().map(|(_, marks)| marks);
    let mut is_followed = true;
    if let Some(mut files) = files {
        if !is_new && files.are_held(&keyspace, &report, used_at_ns)? {
            if is_own == Some(false) {
                // Do not mark the snapshot as known: the operator can still have it loaded, by turning `appendonly`
                // off.
                is_followed = false;
                tracing::warn!(
                    "{} is not the last snapshot of this pool, and is not loaded: appendonly is on, and there are \
                     append-only files",
                    path.display()
                );
            }
        } else {
            if !is_new {
                let ((empty, made), aside) = reopen(keyspace, "replaced")?;
                (keyspace, report) = (empty, made);
                tracing::warn!(
                    "The append-only files hold what this pool does not have, and are loaded; the pool was set aside as {}",
                    aside.display()
                );
            }
            let snapshot = found.as_ref().map(|(fingerprint, _)| *fingerprint);
            files.replace_pool = !is_new;
            source = Some(Source::Files(files.beside(snapshot)));
        }
    } else if let Some((fingerprint, _)) = &found {
        let fingerprint = *fingerprint;
        if is_own == Some(true) {
            tracing::info!(
                "{} is not loaded: the pool has all its data, and any later writes",
                path.display()
            );
        } else {
            if !is_new {
                let ((empty, made), aside) = reopen(keyspace, "replaced")?;
                (keyspace, report) = (empty, made);
                tracing::warn!(
                    "{} is not the last snapshot of this pool and is loaded; the pool was set aside as {}",
                    path.display(),
                    aside.display()
                );
            }
            source = Some(Source::Snapshot(Snapshot {
                path: path.clone(),
                fingerprint,
                replaces_pool: !is_new,
            }));
        }
    }
    if is_followed {
        lineage::follow(&keyspace, &path, marks)
            .map_err(|error| format!("Can't write the pool: {error}"))?;
    }
    Ok(Opened {
        keyspace,
        report,
        took: Duration::ZERO,
        is_held_by_files: is_held_by_files && source.is_none(),
        source,
        shm,
        is_replaced,
    })
}

/// The fingerprint and marks of a snapshot file; `None` if there is no file. `origin` is the fingerprint that the
/// pool has noted: if it is this file's in the old, short form, that form is returned.
fn look_at(path: &Path, origin: &[u8; 16]) -> io::Result<Option<([u8; 16], Marks)>> {
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let print = match is_short_fingerprint(&mut file, origin)? {
        true => *origin,
        false => fingerprint(&mut file)?,
    };
    Ok(Some((print, marks_of(&file)?)))
}

impl Source {
    /// Whether a sound pool was set aside for these data.
    pub(crate) fn replaces_pool(&self) -> bool {
        match self {
            Source::Snapshot(snapshot) => snapshot.replaces_pool,
            Source::Files(files) => files.replace_pool,
        }
    }

    /// Loads the data, before any client is served.
    pub fn load_into(&self, node: &Arc<Node>) -> Result<(), String> {
        node.keyspace
            .set_origin(LOADING)
            .map_err(|error| format!("Can't write the pool: {error}"))?;
        match self {
            Source::Snapshot(snapshot) => snapshot.load_into(node)?,
            Source::Files(files) => files.load_into(node)?,
        }
        node.forgive_changes(node.changes());
        if let Source::Snapshot(_) = self {
            own_files::note_snapshot(node, &node.config.load(), node.loading.count());
        }
        Ok(())
    }
}

impl Snapshot {
    fn load_into(&self, node: &Node) -> Result<(), String> {
        let origin = Some(self.fingerprint);
        saving::load(node, &self.path, Present::Kept, origin).map_err(|error| {
            tracing::error!("{error}");
            tracing::error!("Terminating server after rdb file reading failure.");
            "Fatal error loading the DB, check server logs. Exiting.".to_owned()
        })?;
        Ok(())
    }
}

type OpenPool = (Keyspace, OpenReport);

fn open_pool(settings: &Config, path: Option<&Path>) -> Result<OpenPool, String> {
    try_pool(settings, path)?.map_err(|why| damaged::refusal(settings, &why))
}

/// The inner error describes the damage of a pool that cannot be opened.
fn try_pool(settings: &Config, path: Option<&Path>) -> Result<Result<OpenPool, String>, String> {
    let name = &settings.pool.pool_path;
    let options = PoolOptions {
        path: path.map(Path::to_owned),
        size: pool_size(settings, path),
        boot_id: boot_id(),
        seed: rand::random(),
    };
    let (keyspace, report) = match Keyspace::open_undamaged(&options) {
        Ok(opened) => opened,
        Err(Refusal::Damaged(why)) => return Ok(Err(why)),
        Err(refusal) => {
            let error = OpenError::from(refusal);
            let hint = match error {
                OpenError::InUse => "; each server needs a 'dir' of its own",
                _ => "",
            };
            return Err(format!("Can't open the pool '{name}': {error}{hint}"));
        }
    };
    if report.created || report.quarantined.is_some() {
        // Allocate now, so that a user who looks at an empty server sees its basic memory use.
        keyspace
            .prepare(0)
            .map_err(|error| format!("Can't write the pool '{name}': {error}"))?;
    }
    keyspace.survey();
    Ok(Ok((keyspace, report)))
}

/// `pool-size`, or else as much as the disk could hold and the process can map. Space is allocated only as the
/// keyspace grows.
fn pool_size(settings: &Config, pool: Option<&Path>) -> u64 {
    const BYTES_MIN: u64 = 256 << 20;
    const BYTES_MAX: u64 = 4 << 40;
    if settings.pool.pool_size != 0 {
        return settings.pool.pool_size;
    }
    let medium = if let Some(pool) = pool {
        let folder = pool.parent().unwrap_or(Path::new("/"));
        rustix::fs::statvfs(folder).map_or(0, |stat| stat.f_blocks * stat.f_frsize)
    } else {
        let info = rustix::system::sysinfo();
        info.totalram as u64 * u64::from(info.mem_unit)
    };
    addressable(medium.clamp(BYTES_MIN, BYTES_MAX))
}

/// The note that records a failed write of this node's pool.
pub fn failure_note(node: &Node) -> FailureNote {
    let pool = node.opened.0.path.as_deref();
    FailureNote::of(pool, node.keyspace.disk().pool_id())
}

fn log_opened(report: &OpenReport, took_ms: u128) {
    if let Some(aside) = report.quarantined.as_ref().filter(|_| report.was_copied) {
        tracing::warn!(
            "The pool is a copy that was made while a server had it open, so its parts may be of different times; it \
             was set aside as {} and an empty one created",
            aside.display()
        );
    } else if let Some(aside) = (report.quarantined.as_ref()).filter(|aside| is_unstored(aside)) {
        tracing::warn!(
            "The disk has failed to write pages of the pool, which may be lost; it was set aside as {} and an empty \
             one created",
            aside.display()
        );
    } else if let Some(aside) = &report.quarantined {
        tracing::warn!(
            "The pool was not closed cleanly before the machine went down; it was set aside as {} and an empty one \
             created",
            aside.display()
        );
    } else if report.created {
        tracing::info!("Pool created in {took_ms} ms");
    } else if report.recovered {
        tracing::info!("Pool recovered in {took_ms} ms");
    } else {
        tracing::info!("Pool opened in {took_ms} ms");
    }
}

/// A pool's file has a table for 1 TiB, or for its first `pool-size` if that was more.
fn warn_of_capacity(settings: &Config, capacity: u64) {
    const ROUNDING_MAX: u64 = 1 << 30;
    if settings.pool.pool_size > capacity + ROUNDING_MAX {
        tracing::warn!(
            "This pool can grow to {capacity} bytes only, which is less than 'pool-size'. For more, copy the data to a new pool, \
             by a replica or a snapshot"
        );
    }
}

/// Logs the pool's medium, and which failures the pool survives on it.
fn log_medium(medium: MediumKind) {
    let (place, survives) = match medium {
        MediumKind::File => ("a disk", "a crash of the server and an orderly reboot"),
        MediumKind::Tmpfs => ("tmpfs", "a crash of the server, but no reboot"),
        MediumKind::Dax => ("persistent memory", "crashes, reboots and power cuts"),
        MediumKind::Anonymous | MediumKind::Simulated => {
            return tracing::info!(
                "The pool is in this process's memory, and is lost when the process exits"
            );
        }
    };
    tracing::info!("The pool is on {place}, and survives {survives}");
}

/// Warns if a power cut would lose all data: the pool's pages reach the disk in any order, and there are no other
/// files.
fn warn_of_power_cuts(settings: &Config, report: &OpenReport) {
    let is_left = settings.persistence.appendonly || !settings.persistence.save.is_empty();
    if !is_left && matches!(report.medium, MediumKind::File | MediumKind::Tmpfs) {
        tracing::warn!(
            "A power cut would leave nothing of the data: 'appendonly' is off, and 'save' asks for no snapshots"
        );
    }
}

/// Warns if a full disk would crash the server, and says how to avoid that.
fn warn_of_full_disks(pool: &Path) {
    let way_out = match File::open(pool).map(|file| moved_by(&file)) {
        Ok(Some(Mover::Btrfs)) => {
            "this pool was made before the server had btrfs write it in place: end the server by SHUTDOWN SAVE, move the pool \
             away, and start again"
        }
        Ok(Some(Mover::OldBtrfs)) => {
            "use Linux 6.17 or later, or set 'pool-path' to a file on ext4 or XFS, or keep the disk from filling up"
        }
        Ok(Some(Mover::Other)) => {
            "set 'pool-path' to a file on ext4, XFS or btrfs, or keep the disk from filling up"
        }
        _ => return,
    };
    tracing::warn!(
        "The file system of the pool needs new blocks for each change. Writes are refused while its disk is nearly full, and \
         if another program fills it at once the system ends this server (SIGBUS), which loses nothing. To avoid that, {way_out}"
    );
}

#[cfg(test)]
mod tests;
