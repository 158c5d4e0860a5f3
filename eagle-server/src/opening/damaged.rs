//! A pool that is too damaged to be opened. It is set aside if a good copy exists; otherwise the server does not start.

use crate::command::own_files;
use eagle_base::config::Config;
use eagle_core::pmem::closing_note;
use std::path::Path;

/// Whether the files had all writes of the pool when it was closed, and are still the same.
pub(super) fn is_held_by_files(settings: &Config, pool: &Path) -> bool {
    let note = closing_note(pool);
    note != 0 && own_files::print(settings) == Some(note)
}

/// Where the data of a damaged pool will come from; `None` if no copy is known to have all its writes.
pub(super) fn other_source(settings: &Config, pool: &Path) -> Option<&'static str> {
    if is_held_by_files(settings, pool) && own_files::can_be_read(settings) {
        Some("The files have all its writes")
    } else {
        is_replica(settings).then_some("This replica gets the data from its primary")
    }
}

fn is_replica(settings: &Config) -> bool {
    if !settings.cluster.cluster_enabled {
        return settings.replication.replicaof.is_some();
    }
    let path = Path::new(&settings.process.dir).join(&settings.cluster.cluster_config_file);
    let nodes = std::fs::read_to_string(path).unwrap_or_default();
    let mut flags = nodes.lines().filter_map(|line| line.split(' ').nth(2));
    flags.any(|flags| flags.starts_with("myself,slave"))
}

/// The last line of a server that does not start.
pub fn refusal(settings: &Config, why: &str) -> String {
    format!(
        "Can't open the pool '{}': {why}. No file is known to have all its writes. If a replica has taken over, or older data \
         will do, move the pool away; `eagledb pool salvage` writes what can still be read into a snapshot",
        settings.pool.pool_path
    )
}
