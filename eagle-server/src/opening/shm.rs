//! `pool-path shm:FILE`: brings the pool to shared memory at the start, and back to its file at the end.
//!
//! A start first decides about the pool where it finds it, as for any pool. Then it moves it to where `pool-path` wants it. So the
//! directive may be changed after any kind of end.

use super::{Opened, open_pool};
use eagle_base::config::Config;
use eagle_core::store::OpenReport;
use eagle_core::text::human_bytes::human_bytes;
use eagle_persist::disposal::{self, Kind};
use eagle_persist::shm_pool::{self, Found, SHM, ShmPool};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

/// What a start has found at the pool's home.
#[derive(Default)]
pub(super) struct Looked {
    pub(super) pool: Option<Arc<ShmPool>>,
    /// The new name of a marker whose pool is lost, and whether the marker was a copy.
    pub(super) lost: Option<(PathBuf, bool)>,
}

/// The file that `path` leads to, which need not exist. Pool and marker replace each other by renames, which must spare a symbolic link.
pub(super) fn behind_links(mut path: PathBuf) -> PathBuf {
    const LINKS_MAX: usize = 40;
    for _ in 0..LINKS_MAX {
        let Ok(target) = path.read_link() else { break };
        path.pop();
        path.push(target);
    }
    path
}

/// Looks whether the pool of `home` is in shared memory.
pub(super) fn look(home: &Path) -> Result<Looked, String> {
    let failed = |error: io::Error| {
        let hint = match error.kind() {
            ErrorKind::WouldBlock => "; each server needs a 'dir' of its own",
            _ => "",
        };
        format!("Can't open the pool '{}': {error}{hint}", home.display())
    };
    shm_pool::tidy(home).map_err(failed)?;
    let mut looked = Looked::default();
    match shm_pool::find(home).map_err(failed)? {
        Found::NoMarker => {}
        Found::Pool(pool) => looked.pool = Some(Arc::new(pool)),
        Found::Lost(lost) => {
            let (file, is_copy) = (lost.file(), lost.is_copy);
            let aside = lost.set_aside().map_err(failed)?;
            let why = match is_copy {
                true => {
                    "belongs to another server: this directory was copied while the pool was there"
                }
                false => {
                    "is gone, as after a reboot or in a new container: the server did not shut down cleanly"
                }
            };
            tracing::warn!(
                "The pool in shared memory, {}, {why}. Its marker was set aside as {} and an empty pool created",
                file.display(),
                aside.display()
            );
            looked.lost = Some((aside, is_copy));
        }
    }
    Ok(looked)
}

/// Moves an open pool into shared memory if it `is_wanted` there, or else out of it.
pub(super) fn settle(
    settings: &Config,
    home: &Path,
    is_wanted: bool,
    opened: Opened,
) -> Result<Opened, String> {
    if is_wanted == opened.shm.is_some() {
        return Ok(opened);
    }
    let closed = opened.keyspace.close();
    closed.map_err(|error| format!("Can't close the pool: {error}"))?;
    let ((keyspace, moved), shm) = match opened.shm {
        Some(pool) => {
            move_home(&pool)?;
            (open_pool(settings, Some(home))?, None)
        }
        None => {
            let failed = |error: &dyn std::fmt::Display| {
                format!(
                    "Can't bring the pool '{}' to shared memory: {error}. {SHM} has {} free; for Docker, --shm-size sets its size",
                    home.display(),
                    human_bytes(free_bytes())
                )
            };
            let arriving = shm_pool::bring_in(home).map_err(|error| failed(&error))?;
            let pool =
                open_pool(settings, Some(&arriving.file())).map_err(|error| failed(&error))?;
            let shm = arriving.commit().map_err(|error| failed(&error))?;
            (pool, Some(Arc::new(shm)))
        }
    };
    let report = OpenReport {
        medium: moved.medium,
        path: moved.path,
        ..opened.report
    };
    Ok(Opened {
        keyspace,
        report,
        shm,
        took: opened.took,
        source: opened.source,
        replacement: opened.replacement,
        is_saved: opened.is_saved,
        beside_ahead: opened.beside_ahead,
        superseded: opened.superseded,
        kept_version: opened.kept_version,
    })
}

/// Writes a closed pool to its file, and frees its shared memory.
pub fn move_home(pool: &ShmPool) -> Result<(), String> {
    let started = Instant::now();
    let draft = pool.home().with_added_extension("new");
    let moved =
        disposal::protect_from_draft(&draft, Kind::PoolDraft).and_then(|()| pool.move_home());
    let moved = moved.map_err(|error| {
        format!(
            "Can't write the pool to '{}': {error}. It stays in shared memory as {}, where a start finds it until the machine is restarted",
            pool.home().display(),
            pool.file().display()
        )
    })?;
    match moved {
        Some(home) => tracing::info!(
            "The pool was written from shared memory to {} in {} ms",
            home.display(),
            started.elapsed().as_millis()
        ),
        None => tracing::warn!(
            "The pool is not written to {}: that file, or the pool in shared memory, has been removed or replaced",
            pool.home().display()
        ),
    }
    Ok(())
}

/// Logs where the pool lies, and warns if `maxmemory` does not fit there.
pub(super) fn log_place(settings: &Config, pool: &ShmPool, stored_bytes: u64) {
    let room = free_bytes().saturating_add(stored_bytes);
    tracing::info!(
        "The pool is in shared memory as {}, with room for {}. It survives a crash of the server, and is written to \
         {} at a clean shutdown",
        pool.file().display(),
        human_bytes(room),
        pool.home().display()
    );
    if settings.memory.maxmemory > room && free_bytes() != 0 {
        tracing::warn!(
            "'maxmemory' is more than {SHM} has room for; for Docker, --shm-size sets its size"
        );
    }
}

fn free_bytes() -> u64 {
    rustix::fs::statvfs(SHM).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize))
}
