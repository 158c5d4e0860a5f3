//! Recognises a snapshot file that an operator has put in place, and preserves it if the server loads its append-only files instead. The
//! server's next snapshot needs that name.

use crate::command::{leftovers, saving};
use eagle_base::config::Config;
use eagle_core::pmem::Summary;
use eagle_persist::aof::{AofPlace, newer};
use eagle_persist::load::Marks;
use eagle_persist::{disposal, lineage, snapshot_stamp};
use std::fs::File;
use std::path::Path;

/// Whether the snapshot at `path` is the server's own last one, although its pool is new. `previous` is the pool before that, if there was
/// one.
pub(super) fn is_own(path: &Path, marks: &Marks, previous: Option<&Summary>) -> bool {
    match previous {
        Some(pool) if lineage::was_last_of(pool, marks) => true,
        Some(pool) if lineage::is_place(pool.left[0], path) => false,
        _ => File::open(path)
            .is_ok_and(|file| lineage::is_written_here(&file, path).unwrap_or(false)),
    }
}

/// Whether an operator has replaced the pool's last snapshot by a copy, and has not copied the append-only files along with it.
pub(super) fn is_copied_back(settings: &Config) -> bool {
    let pool = super::place::pool_file(settings);
    let stamped =
        pool.and_then(|pool| snapshot_stamp::replaced_after(&pool, &saving::file(settings)));
    stamped.is_some_and(|time| !newer::are_copied_after(&AofPlace::of(settings), time))
}

/// Renames the snapshot at `path` to `<path>.unused-N`.
pub(super) fn keep(settings: &Config, path: &Path) -> Result<(), String> {
    let kept = disposal::keep_snapshot(path).map_err(|error| {
        format!(
            "{} is not loaded, and can't be kept under another name: {error}. Move it away",
            path.display()
        )
    })?;
    tracing::warn!(
        "{} is not the last snapshot of this pool. {}",
        path.display(),
        leftovers::unused_snapshot_advice(settings, &kept)
    );
    Ok(())
}
