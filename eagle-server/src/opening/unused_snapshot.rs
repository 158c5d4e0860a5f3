//! Preserves a snapshot file that an operator has put in place while the server has append-only files with data. Such a snapshot is not
//! loaded, and the server's next snapshot needs its name.

use crate::command::leftovers;
use eagle_base::config::Config;
use eagle_core::pmem::Summary;
use eagle_persist::load::Marks;
use eagle_persist::{disposal, lineage};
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
