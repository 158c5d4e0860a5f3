//! Closes the files to other users that an earlier release has left readable for everybody.

use super::{place, shm};
use crate::command::saving;
use eagle_base::config::Config;
use eagle_base::whole_file::access::close_if_by_default;
use eagle_persist::aof::AofPlace;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// Closes the server's files, and those that it has set aside. Call it once the data are loaded, because it changes the files' ctime.
pub(crate) fn close_earlier_files(config: &Config) {
    let log = AofPlace::of(config);
    let nodes = Path::new(&config.process.dir).join(&config.cluster.cluster_config_file);
    let own = [
        place::pool_file(config).map(shm::behind_links),
        Some(saving::file(config)),
        Some(log.folder().to_owned()),
        config.cluster.cluster_enabled.then_some(nodes),
    ];
    // Unused append-only files keep their ctime, by which a later start may judge them. Their folder is closed.
    let logs = (config.persistence.appendonly).then(|| entries(log.folder()));
    let paths = own.iter().flatten().flat_map(|path| named_after(path));
    paths
        .chain(logs.into_iter().flatten())
        .for_each(|path| close_if_by_default(&path));
}

/// The file at `path`, and those beside it whose names add a dot and an ending.
fn named_after(path: &Path) -> Vec<PathBuf> {
    let name = |path: &Path| path.file_name().unwrap_or_default().as_bytes().to_owned();
    let folder = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    let (own, mut found) = (name(path), entries(folder.unwrap_or(Path::new("."))));
    // A pool named `redis` may stand beside `redis.log`.
    const NO_DATA: [&[u8]; 5] = [b".conf", b".log", b".pid", b".acl", b".crt"];
    let is_own = |ending: &[u8]| {
        ending.first().is_none_or(|first| *first == b'.') && !NO_DATA.contains(&ending)
    };
    found.retain(|other| name(other).strip_prefix(&own[..]).is_some_and(is_own));
    found
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}
