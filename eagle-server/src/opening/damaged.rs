//! Handles a pool that is too damaged to be opened. The pool is replaced if a complete copy of its data exists. Otherwise the server does
//! not start.

use crate::command::own_files;
use crate::node::repair::Origin;
use eagle_base::config::Config;
use std::path::Path;

/// Finds the source from which a new pool can be filled: the server's files or its primary. `closed_with` is the digest of the files that
/// the damaged pool recorded at its last clean shutdown, or 0. `why` describes the damage.
pub(super) fn other_source(
    settings: &Config,
    closed_with: u64,
    why: &str,
) -> Result<Origin, String> {
    let (origin, text) = if closed_with != 0 && own_files::are_intact(settings, closed_with) {
        (Origin::Files(closed_with), "The files have all its writes")
    } else if is_replica(settings) {
        (
            Origin::Primary,
            "This replica gets the data from its primary",
        )
    } else {
        return Err(refusal(settings, why));
    };
    tracing::error!("The pool cannot be opened: {why}. {text}");
    Ok(origin)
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
