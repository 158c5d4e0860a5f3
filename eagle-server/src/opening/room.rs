//! Frees disk space at startup, by deleting the [pool that a power cut has left behind](crate::command::unclean_pool) if that is safe.

use super::{Opened, Source, append_only, place, shm};
use crate::command::unclean_pool::{self, SPARE_BYTES};
use crate::command::{leftovers, saving};
use eagle_base::config::Config;
use eagle_persist::aof::{AofPlace, Manifest, verify};
use eagle_persist::trailer::{self, Trailer};
use std::fs::File;
use std::path::Path;

/// Deletes the pool that a power cut has left behind, if the disk is too full for a new pool and the data exists elsewhere. Call this when
/// no pool could be opened. Returns true if space was freed.
pub(super) fn make_for_pool(settings: &Config, home: &Path) -> bool {
    let has_append_only = || matches!(append_only::look(settings), Ok(Some(_)));
    unclean_pool::deletable_bytes(home).is_some()
        && unclean_pool::lacks_room(home, 0)
        && has_other_copy(settings, has_append_only())
        && unclean_pool::delete_for_room(home)
}

/// Deletes the pool that a power cut has left behind, if the data to be loaded needs its disk space. If that pool is the only copy of the
/// data, it is protected instead. Call this before any file is loaded.
pub(super) fn make_for_data(settings: &Config, home: &Path, opened: &Opened) {
    let Some(unclean_bytes) = unclean_pool::deletable_bytes(home) else {
        return;
    };
    let is_new = opened.report.created || opened.report.quarantined.is_some();
    let loads_append_only = matches!(opened.source, Some(Source::Files(_)));
    let is_kept_in_files = opened.source.is_some() && writes_files(settings);
    if is_new && !is_kept_in_files && !unclean_pool::is_cache(settings) {
        return unclean_pool::protect(home);
    }
    // With `appendonly yes`, also count the space for a base file, because the start may write one.
    let needed = match is_new {
        true => unclean_bytes * (1 + u64::from(settings.persistence.appendonly)),
        false => opened.keyspace.used_bytes() * u64::from(settings.persistence.appendonly),
    };
    if unclean_pool::lacks_room(home, needed)
        && (!is_new || has_other_copy(settings, loads_append_only))
    {
        unclean_pool::delete_for_room(home);
    }
}

fn writes_files(settings: &Config) -> bool {
    settings.persistence.appendonly || !settings.persistence.save.is_empty()
}

/// Returns true if the pool that a power cut has left behind may be deleted. It may if the server is a cache, or if the server's files
/// match their checksums. `is_append_only` selects the files to verify: the append-only files, or else the snapshot.
fn has_other_copy(settings: &Config, is_append_only: bool) -> bool {
    if unclean_pool::is_cache(settings) {
        return true;
    }
    if is_append_only {
        let place = AofPlace::of(settings);
        let manifest = Manifest::read(&place).ok().flatten();
        return manifest.is_some_and(|it| verify::are_intact(&place, &it).unwrap_or(false));
    }
    let check = || File::open(saving::file(settings)).and_then(|it| trailer::check(&it, || Ok(())));
    writes_files(settings) && matches!(check(), Ok(Trailer::Matches))
}

/// If the disk is full, adds the names of the leftover files to the fatal `error`.
pub(crate) fn name_leftovers(settings: &Config, error: String) -> String {
    let home = place::pool_file(settings).map(shm::behind_links);
    let is_full = place::free_bytes(settings).is_some_and(|free| free < SPARE_BYTES);
    match leftovers::hint(&leftovers::find(settings, home.as_deref())) {
        hint if is_full && !hint.is_empty() => format!("{}.{hint}", error.trim_end_matches('.')),
        _ => error,
    }
}
