//! Checks whether the server may create or open its pool file.
//!
//! | the server may not write the pool file, and | result |
//! |---|---|
//! | there is a pool | it does not start: the pool may have data, and an empty server would hide that |
//! | `save`, `appendonly` or a `pool-path` of its own ask for data on the disk | it does not start |
//! | no directive does: it is a pure cache | the keyspace is only in memory, as in redis-server, and the log says so |

use eagle_base::config::topic::pool_beside;
use eagle_base::config::{Config, Live};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Checks the place of the pool file. Turns the pool off for a pure cache that may not write there. All files that the server
/// creates from here on are private.
pub fn settle_place(config: &Live) -> Result<(), String> {
    eagle_base::whole_file::access::close_to_others();
    let settings = config.snapshot();
    if settings.pool.pool_path == SHM_PREFIX {
        return Err(
            "'pool-path' needs the name of a file after 'shm:', as in shm:eagle.pool".to_owned(),
        );
    }
    let Some(pool) = pool_file(&settings) else {
        return Ok(());
    };
    let folder = pool.parent().unwrap_or(Path::new("/"));
    match access(&pool, Access::READ_OK | Access::WRITE_OK) {
        Ok(()) => return Ok(()),
        Err(Errno::NOENT) => {}
        Err(error) => {
            return Err(format!(
                "Can't open the pool {}: {}. The server does not start without the data in it. To have an empty one \
                 beside it, in memory, set pool-path \"\"",
                pool.display(),
                cause(&pool, error)
            ));
        }
    }
    let error = match access(folder, Access::WRITE_OK | Access::EXEC_OK) {
        Err(error @ (Errno::ACCESS | Errno::PERM | Errno::ROFS)) => error,
        // Other errors are reported when the pool is created.
        _ => return Ok(()),
    };
    let cause = cause(folder, error);
    if let Some(directive) = wants_disk(&settings) {
        return Err(format!(
            "Can't create the pool {}: {cause}. '{directive}' asks for data on the disk: set 'dir' to a directory \
             that the server may write to. For a cache in memory alone, set save \"\" and appendonly no",
            pool.display()
        ));
    }
    config.update(|config| config.pool.pool_path.clear());
    tracing::warn!(
        "The data are in memory alone, and end with the server: it can't create the pool {}: {cause}",
        pool.display()
    );
    Ok(())
}

/// Before the name in `pool-path`: the pool lies in shared memory while the server runs.
const SHM_PREFIX: &str = "shm:";

/// The path of the pool file on the disk, if the keyspace has one.
pub fn pool_file(settings: &Config) -> Option<PathBuf> {
    let path = &settings.pool.pool_path;
    let name = path.strip_prefix(SHM_PREFIX).unwrap_or(path);
    (!path.is_empty()).then(|| Path::new(&settings.process.dir).join(name))
}

/// Returns the free bytes on the disk of the pool file, or `None` if there is no pool file or its file system does not report its size.
pub fn free_bytes(settings: &Config) -> Option<u64> {
    let pool = super::shm::behind_links(pool_file(settings)?);
    let disk = rustix::fs::statvfs(pool.parent()?).ok()?;
    (disk.f_blocks != 0).then(|| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Whether the pool is to lie in shared memory.
pub fn wants_shm(settings: &Config) -> bool {
    settings.pool.pool_path.starts_with(SHM_PREFIX)
}

/// The directive that asks for data on the disk, if there is one.
fn wants_disk(settings: &Config) -> Option<&'static str> {
    let persistence = &settings.persistence;
    if persistence.appendonly && !settings.is_log_by_default() {
        Some("appendonly")
    } else if !persistence.save.is_empty() {
        Some("save")
    } else if settings.pool.pool_path != pool_beside(&persistence.dbfilename) {
        Some("pool-path")
    } else {
        None
    }
}

fn access(path: &Path, access: Access) -> Result<(), Errno> {
    // Check for the effective user, who may differ from the user who started the server.
    accessat(CWD, path, access, AtFlags::EACCESS)
}

/// The error text; for a permission error, with the file's owner and the server's user.
fn cause(path: &Path, error: Errno) -> String {
    let text = eagle_base::config::special::os_error_text(&error.into());
    match path.metadata() {
        Ok(found) if matches!(error, Errno::ACCESS | Errno::PERM) => format!(
            "{text} ({} belongs to user {}, and the server runs as user {})",
            path.display(),
            found.uid(),
            rustix::process::geteuid().as_raw()
        ),
        _ => text,
    }
}
