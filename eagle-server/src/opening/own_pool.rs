//! Finds a server's own pool when several servers share a directory.
//!
//! Redis allows that if their files have different names. So a pool is named after the snapshot file beside it
//! ([`pool_beside`]), and only `dump.rdb` goes with `eagle.pool`. Versions up to commit 8ddd1da call each pool
//! `eagle.pool`. Such a pool has recorded which snapshot file is its own, so the first start renames it to match that
//! file:
//!
//! | `eagle.pool` has noted | the server with another file | the server with `dump.rdb` |
//! |---|---|---|
//! | this server's file | takes it over | opens it |
//! | the existing file of another server | leaves it | renames it for that server |
//! | an unknown file, as the directory was moved | takes it over if an old version wrote it | opens it |

use crate::command::saving;
use eagle_base::config::Config;
use eagle_base::config::topic::{POOL_NAME, SNAPSHOT_NAME, pool_beside};
use eagle_core::pmem::{self, OpenError, Summary};
use eagle_persist::lineage::is_place;
use std::io;
use std::path::{Path, PathBuf};

/// Gives a pool of an older version the name under which its server looks for it. Does nothing if `pool-path` names
/// another file than the default.
pub fn take_over(settings: &Config) -> Result<(), String> {
    let name = &settings.pool.pool_path;
    if *name != pool_beside(&settings.persistence.dbfilename) {
        return Ok(());
    }
    let folder = Path::new(&settings.process.dir);
    let (own, common) = (folder.join(name), folder.join(POOL_NAME));
    if own != common && own.exists() {
        return Ok(());
    }
    // If the pool is unreadable, opening it reports why, unless it belongs to another server.
    let Ok(Some(found)) = Summary::read(&common) else {
        return Ok(());
    };
    let snapshot = saving::file(settings);
    let to = match own == common {
        true => owner_of(&found, folder, &snapshot),
        false if is_mine(&found, folder, &snapshot) => Some(own),
        false => {
            tracing::info!(
                "{} is left alone: it belongs to the server with another 'dbfilename'. To open it here, set \
                 'pool-path' to it",
                common.display()
            );
            None
        }
    };
    to.map_or(Ok(()), |to| rename(&common, &to))
}

/// Whether the pool `found` belongs to the server whose snapshot file, not `dump.rdb`, is `snapshot`.
fn is_mine(found: &Summary, folder: &Path, snapshot: &Path) -> bool {
    let [place, ..] = found.left;
    let is_others = || {
        let is_first = is_place(place, &folder.join(SNAPSHOT_NAME));
        is_first || file_at(place, folder).is_some()
    };
    is_place(place, snapshot) || (!found.knows_file && !is_others())
}

/// The new name for the pool `found`, if an older version wrote it and its snapshot file is not `snapshot`.
fn owner_of(found: &Summary, folder: &Path, snapshot: &Path) -> Option<PathBuf> {
    let [place, ..] = found.left;
    if found.knows_file || is_place(place, snapshot) {
        return None;
    }
    let owner = file_at(place, folder)?;
    Some(folder.join(pool_beside(&owner)))
}

/// The name of the file in `folder` that a pool has recorded as its own snapshot.
fn file_at(place: u64, folder: &Path) -> Option<String> {
    let entries = folder.read_dir().ok()?.flatten();
    let mut names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.find(|name| is_place(place, &folder.join(name)))
}

fn rename(common: &Path, to: &Path) -> Result<(), String> {
    match pmem::rename(common, to) {
        Ok(()) => {
            let (from, to) = (common.display(), to.display());
            tracing::warn!(
                "The pool {from} is now {to}, as it belongs to the server with that snapshot file"
            );
            Ok(())
        }
        // Another server has renamed the pool first.
        Err(OpenError::Io { error, .. })
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists
            ) =>
        {
            Ok(())
        }
        Err(error) => Err(format!(
            "Can't rename the pool '{}': {error}",
            common.display()
        )),
    }
}
