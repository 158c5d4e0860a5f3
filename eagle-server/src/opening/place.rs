//! Whether the keyspace can have a pool file where it should be.
//!
//! | the server may not write there, and | |
//! |---|---|
//! | there is a pool | it does not start: the pool may have data, and an empty server would hide that |
//! | `save`, `appendonly` or a `pool-path` of its own ask for data on the disk | it does not start |
//! | nothing does: it is a pure cache | the keyspace is in memory alone, as that of redis-server, and the log says so |

use eagle_base::config::topic::pool_beside;
use eagle_base::config::{Config, Live};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Checks the place of the pool file. Turns the pool off for a pure cache that may not write there.
pub fn settle_place(config: &Live) -> Result<(), String> {
    let settings = config.snapshot();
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
        // Whatever else is wrong is found when the pool is made.
        _ => return Ok(()),
    };
    let cause = cause(folder, error);
    if let Some(directive) = wants_disk(&settings) {
        return Err(format!(
            "Can't make the pool {}: {cause}. '{directive}' asks for data on the disk: have 'dir' name a folder that the \
             server may write to. For a cache in memory alone, set save \"\" and appendonly no",
            pool.display()
        ));
    }
    config.update(|config| config.pool.pool_path.clear());
    tracing::warn!(
        "The data are in memory alone, and end with the server: it can't make the pool {}: {cause}",
        pool.display()
    );
    Ok(())
}

/// The path of the pool file, if the keyspace has one.
pub fn pool_file(settings: &Config) -> Option<PathBuf> {
    let name = &settings.pool.pool_path;
    (!name.is_empty()).then(|| Path::new(&settings.process.dir).join(name))
}

/// The directive that asks for data on the disk, if there is one.
fn wants_disk(settings: &Config) -> Option<&'static str> {
    let persistence = &settings.persistence;
    if persistence.appendonly {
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
    // The user that counts for opening files may be another one than the one who started the server.
    accessat(CWD, path, access, AtFlags::EACCESS)
}

/// The error and, if it is about rights, whose file it is.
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
