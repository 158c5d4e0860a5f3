//! Lists the *leftover* files: old pools, snapshots and append-only files that the server has renamed and no longer uses.

use super::saving;
use crate::node::Node;
use eagle_base::config::Config;
use eagle_core::text::human_bytes::human_bytes;
use eagle_metrics::health::listed;
use eagle_persist::aof::{AofPlace, Mode};
use eagle_persist::load::marks_of;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The path of the pool on its disk, with symbolic links resolved.
pub(crate) fn pool_home(node: &Node) -> Option<PathBuf> {
    match node.services().shm_pool.get() {
        Some(shm) => Some(shm.home().to_owned()),
        None => node.opened.0.path.as_ref()?.canonicalize().ok(),
    }
}

/// The files named `<path>.<kind>-*` for one of the `kinds`.
pub(crate) fn beside(path: &Path, kinds: &[&str]) -> Vec<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let starts = Vec::from_iter(kinds.iter().map(|kind| format!("{name}.{kind}-")));
    let is_match = |name: &str| starts.iter().any(|start| name.starts_with(start));
    files_in(&path.with_file_name(""), is_match)
}

fn files_in(folder: &Path, is_match: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = folder.join(".").read_dir().into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name());
    let names = names.filter(|name| name.to_str().is_some_and(&is_match));
    names.map(|name| folder.join(name)).collect()
}

/// The disk space of a file, or of the files in a folder.
pub(super) fn stored_bytes(path: &Path) -> u64 {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => {
            let files = files_in(path, |_| true);
            files.iter().map(|file| stored_bytes(file)).sum()
        }
        found => found.map_or(0, |file| file.blocks() * 512),
    }
}

/// The leftover files, each with its disk space, the largest first. `home` is the path of the pool.
pub(crate) fn find(config: &Config, home: Option<&Path>) -> Vec<(PathBuf, u64)> {
    let place = AofPlace::of(config);
    let mut pools = home.map_or_else(Vec::new, |home| {
        beside(home, &["unclean", "damaged", "replaced"])
    });
    // Do not list an old pool as a leftover while the new pool is incomplete, because the old pool may be the only copy of the data.
    pools.retain(|pool| {
        let extension = pool.extension().unwrap_or_default();
        !extension.to_string_lossy().contains("-pending-")
    });
    let paths = [
        pools,
        beside(place.folder(), &["unused"]),
        beside(&saving::file(config), &["unused", "kept"]),
        files_in(place.folder(), |name| name.contains(".behind-")),
    ];
    let sized = paths.into_iter().flatten().map(|path| {
        let bytes = stored_bytes(&path);
        (path, bytes)
    });
    let mut sized = Vec::from_iter(sized);
    sized.sort_by(|one, other| (other.1, &one.0).cmp(&(one.1, &other.0)));
    sized
}

/// Deletes the temporary files of snapshots that a crash has interrupted. It deletes only files that have been unchanged for a while,
/// because other servers may share the directory, even from other containers. It never deletes files of Redis.
fn remove_interrupted_snapshots(config: &Config) {
    const UNCHANGED: Duration = Duration::from_secs(600);
    let has_no_writer = |name: &str| {
        let pid = name
            .strip_prefix("temp-")
            .and_then(|it| it.strip_suffix(".rdb"));
        let pid = pid.and_then(|pid| pid.parse::<u32>().ok());
        pid.is_some_and(|pid| !Path::new("/proc").join(pid.to_string()).exists())
    };
    let is_interrupted = |path: &Path| {
        let file = File::open(path).ok()?;
        let is_old = file.metadata().ok()?.modified().ok()?.elapsed().ok()? > UNCHANGED;
        Some(is_old && marks_of(&file).ok()?.pool.is_some())
    };
    for path in files_in(Path::new(&config.process.dir), has_no_writer) {
        if is_interrupted(&path) == Some(true) && std::fs::remove_file(&path).is_ok() {
            tracing::info!(
                "Deleted {}, a snapshot that was interrupted",
                path.display()
            );
        }
    }
}

/// Refreshes the node's list of leftover files. This may wait for a disk.
pub(super) fn measure(node: &Node) {
    let config = node.config.snapshot();
    // Do not delete interrupted snapshots if the pool is new and the append-only file is off. The old pool may have been lost, and then
    // even a partial snapshot may have keys that no other file has.
    if !node.opened.0.created || node.append_log.figures().mode == Mode::On {
        remove_interrupted_snapshots(&config);
    }
    let found = find(&config, pool_home(node).as_deref());
    node.services().files.set_leftovers(found);
}

/// Returns the advice for the operator about a snapshot file that was not loaded, and was renamed to `kept`.
pub(crate) fn unused_snapshot_advice(config: &Config, kept: &Path) -> String {
    format!(
        "{} was not loaded, as the server has data in append-only files. To have it in place of those data, stop the server, move {} \
         away, and rename the snapshot to {}. Otherwise delete it.",
        kept.display(),
        config.persistence.appenddirname,
        config.persistence.dbfilename
    )
}

/// Returns the advice for the operator about the first snapshot file that the server has set aside without loading it, if there is one.
pub(super) fn unused_snapshot(node: &Node, config: &Config) -> Option<String> {
    let start = format!("{}.unused-", config.persistence.dbfilename);
    let is_snapshot = |path: &Path| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with(&start))
    };
    let leftovers = node.services().files.leftovers();
    let (kept, _) = leftovers.iter().find(|(path, _)| is_snapshot(path))?;
    Some(unused_snapshot_advice(config, kept))
}

/// Returns a sentence that lists the leftover files, to be appended to a message about low disk space. Returns an empty string if there are
/// no such files.
pub(crate) fn hint(leftovers: &[(PathBuf, u64)]) -> String {
    let name =
        |(path, bytes): &(PathBuf, u64)| format!("{} ({})", path.display(), human_bytes(*bytes));
    match leftovers.is_empty() {
        true => String::new(),
        false => format!(
            " Files that were set aside take room: {}.",
            listed(&Vec::from_iter(leftovers.iter().map(name)))
        ),
    }
}
