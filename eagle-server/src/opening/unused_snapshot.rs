//! Preserves a snapshot file that an operator has put in place while the server has append-only files with data. Such a snapshot is not
//! loaded, and the server's next snapshot would overwrite it.

use crate::command::leftovers;
use eagle_base::config::Config;
use eagle_base::whole_file::sync_folder;
use eagle_persist::load::fingerprint;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Creates a hard link `<path>.unused-N` to the snapshot at `path`, unless an earlier start has already done so.
pub(super) fn keep(settings: &Config, path: &Path) -> Result<(), String> {
    let kept = link(path).map_err(|error| {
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

fn link(path: &Path) -> io::Result<PathBuf> {
    let print_of = |path: &Path| fingerprint(&mut File::open(path)?);
    let print = print_of(path)?;
    let earlier = leftovers::beside(path, &["unused"]);
    if let Some(same) = earlier
        .into_iter()
        .find(|it| print_of(it).ok() == Some(print))
    {
        return Ok(same);
    }
    let mut names = (1_u32..).map(|number| path.with_added_extension(format!("unused-{number}")));
    let kept = names
        .find(|name| !name.exists())
        .ok_or(io::ErrorKind::AlreadyExists)?;
    fs::hard_link(path, &kept).or_else(|_| fs::rename(path, &kept))?;
    sync_folder(&kept).map(|()| kept)
}
