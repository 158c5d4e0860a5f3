//! Lists the *leftover* files: old pools, snapshots and append-only files that the server has renamed and no longer uses.

use super::saving;
use crate::node::Node;
use eagle_base::config::Config;
use eagle_core::text::human_bytes::human_bytes;
use eagle_metrics::health::listed;
use eagle_persist::aof::AofPlace;
use eagle_persist::disposal::{self, Kind, numbered};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The path of the pool on its disk, with symbolic links resolved.
pub(crate) fn pool_home(node: &Node) -> Option<PathBuf> {
    match node.storage.shm_pool.get() {
        Some(shm) => Some(shm.home().to_owned()),
        None => node.storage.opened.0.path.as_ref()?.canonicalize().ok(),
    }
}

pub(super) fn files_in(folder: &Path, is_match: impl Fn(&str) -> bool) -> Vec<PathBuf> {
    let entries = folder.join(".").read_dir().into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name());
    let names = names.filter(|name| name.to_str().is_some_and(&is_match));
    names.map(|name| folder.join(name)).collect()
}

/// The disk space of a file, or of the files in a folder.
pub(crate) fn stored_bytes(path: &Path) -> u64 {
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
    // An old pool with `pending` in its name is not listed: the new pool is incomplete, so the old one may be the only copy of the data.
    let reasons = [
        "unclean",
        "damaged",
        "replaced",
        "replaced-ahead",
        "partial",
        "new.unused",
    ];
    let pools = home.map(|home| reasons.map(|reason| numbered(home, reason)).concat());
    let (dir, kept) = (
        Path::new(&config.process.dir),
        format!("{}.kept-", config.persistence.dbfilename),
    );
    let paths = [
        pools.unwrap_or_default(),
        numbered(place.folder(), "unused"),
        numbered(place.folder(), "unloaded"),
        numbered(&saving::file(config), "unused"),
        numbered(&saving::file(config), "keeping.unused"),
        files_in(dir, |name| name.starts_with(&kept)),
        files_in(place.folder(), |name| name.contains(".behind-")),
        abandoned_snapshots(config),
    ];
    let sized = paths.into_iter().flatten().map(|path| {
        let bytes = stored_bytes(&path);
        (path, bytes)
    });
    let mut sized = Vec::from_iter(sized);
    sized.sort_by(|one, other| (other.1, &one.0).cmp(&(one.1, &other.0)));
    sized
}

/// The temporary snapshot files that no process writes any more. They must have been unchanged for a while, because other servers may share
/// the directory, even from other containers.
fn abandoned_snapshots(config: &Config) -> Vec<PathBuf> {
    const UNCHANGED: Duration = Duration::from_secs(600);
    let has_no_writer = |name: &str| {
        let pid = name
            .strip_prefix("temp-")
            .and_then(|it| it.strip_suffix(".rdb"));
        let pid = pid.and_then(|pid| pid.parse::<u32>().ok());
        pid.is_some_and(|pid| !Path::new("/proc").join(pid.to_string()).exists())
    };
    let age = |path: &Path| path.metadata().ok()?.modified().ok()?.elapsed().ok();
    let mut found = files_in(Path::new(&config.process.dir), has_no_writer);
    found.retain(|path| age(path).is_some_and(|age| age > UNCHANGED));
    found
}

/// Refreshes the node's list of leftover files, and deletes the snapshots of its pool that a crash has interrupted. This may wait for a disk.
pub(super) fn measure(node: &Node) {
    let (config, listed) = (node.config.snapshot(), node.files.leftovers());
    for path in abandoned_snapshots(&config) {
        // A file that is listed has been examined before, which may have read all of it.
        if !listed.iter().any(|(known, _)| *known == path)
            && !node.is_damaged()
            && disposal::delete(&path, Kind::InterruptedSnapshot(&node.keyspace)).unwrap_or(false)
        {
            tracing::info!(
                "Deleted {}, a snapshot that was interrupted",
                path.display()
            );
        }
    }
    let found = find(&config, pool_home(node).as_deref());
    node.files.set_leftovers(found);
}

/// Returns the advice for the operator about a snapshot file that was not loaded, and was renamed to `kept`.
pub(crate) fn unused_snapshot_advice(config: &Config, kept: &Path) -> String {
    format!(
        "{} was not loaded, as the server has other data. To have it in place of those data, stop the server, move {} away if it \
         exists, and rename the snapshot to {}. Otherwise delete it.",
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
    let leftovers = node.files.leftovers();
    let (kept, _) = leftovers.iter().find(|(path, _)| is_snapshot(path))?;
    Some(unused_snapshot_advice(config, kept))
}

/// Returns the advice for the operator about append-only files that were not loaded although they may be newer than the snapshot.
pub(super) fn unloaded_files(node: &Node, config: &Config) -> Option<String> {
    let folder = &config.persistence.appenddirname;
    let is_unloaded = |path: &Path| {
        path.extension()
            .is_some_and(|ending| ending.as_encoded_bytes().starts_with(b"unloaded-"))
    };
    let leftovers = node.files.leftovers();
    let (kept, _) = leftovers.iter().find(|(path, _)| is_unloaded(path))?;
    Some(format!(
        "The server has loaded its snapshot, but the append-only files in {} may have newer data. To have those in place of the present \
         data, stop the server, put that folder in place of {folder}, and start once with '--appendonly yes'. Otherwise delete it.",
        kept.display()
    ))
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
