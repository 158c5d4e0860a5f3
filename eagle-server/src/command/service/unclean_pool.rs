//! Manages the *unclean pool*: the pool file that a power cut has left behind, renamed to `<pool>.unclean-N`. It is as large as the data,
//! so only one such file is kept, and even that one is deleted when its disk runs short of space.
//!
//! If the server found no files to load at its start, the unclean pool may be the only copy of the data. The server then makes the file
//! read-only, as a mark for later starts. A read-only unclean pool is never deleted to free space.

use super::leftovers::{self, stored_bytes};
use crate::node::Node;
use eagle_base::config::{Config, EvictionPolicy};
use eagle_core::text::human_bytes::human_bytes;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Acquire;
use std::time::SystemTime;

/// The disk space that any server needs for a new pool, with its replication backlog and its reserve.
pub(crate) const SPARE_BYTES: u64 = 32 << 20;

/// The server tries to keep a tenth of the disk free, but at most this many bytes. With less free space, the health report warns.
const MARGIN_BYTES_MAX: u64 = 1 << 30;

fn all(home: &Path) -> Vec<PathBuf> {
    leftovers::beside(home, &["unclean"])
}

fn is_only_copy(pool: &Path) -> bool {
    (pool.metadata()).is_ok_and(|file| file.permissions().readonly())
}

fn used_at(pool: &Path) -> Option<SystemTime> {
    pool.metadata().ok()?.modified().ok()
}

/// Whether the server may evict any key. If so, its data can be fetched again from elsewhere.
pub(crate) fn is_cache(config: &Config) -> bool {
    let policy = config.memory.maxmemory_policy;
    config.memory.maxmemory != 0 && policy != EvictionPolicy::NoEviction && !policy.is_volatile()
}

/// Marks the newest pool that a power cut has left next to `home` (an *unclean pool*) as the only copy of its data, by making the file
/// read-only.
pub(crate) fn protect(home: &Path) {
    let last = all(home).into_iter().max_by_key(|pool| used_at(pool));
    let Some(pool) = last.filter(|pool| !is_only_copy(pool)) else {
        return;
    };
    let marked = pool.metadata().and_then(|file| {
        let mut permissions = file.permissions();
        permissions.set_readonly(true);
        fs::set_permissions(&pool, permissions)
    });
    let name = pool.display();
    match marked {
        Ok(()) => tracing::warn!("No file has the data of {name}, so it stays until you delete it"),
        Err(error) => tracing::warn!("Can't make {name} read-only: {error}"),
    }
}

/// Returns the disk space of the largest pool that a power cut has left behind and that may be deleted. Returns `None` if there is no such
/// pool.
pub(crate) fn deletable_bytes(home: &Path) -> Option<u64> {
    let pools = all(home).into_iter().filter(|pool| !is_only_copy(pool));
    pools.map(|pool| stored_bytes(&pool)).max()
}

/// Returns true if the disk of `home` has less free space than `bytes` plus the margin that the server keeps free.
pub(crate) fn lacks_room(home: &Path, bytes: u64) -> bool {
    rustix::fs::statvfs(home.with_file_name(".")).is_ok_and(|disk| {
        let margin = (disk.f_blocks.saturating_mul(disk.f_frsize) / 10).min(MARGIN_BYTES_MAX);
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        disk.f_blocks != 0 && free < bytes + margin.max(SPARE_BYTES)
    })
}

/// Deletes the pools that power cuts have left behind, except those that are marked as the only copy of their data. Returns true if it has
/// deleted any.
pub(crate) fn delete_for_room(home: &Path) -> bool {
    let pools = all(home).into_iter().filter(|pool| !is_only_copy(pool));
    let deleted = pools.filter(|pool| delete(pool, "its disk is short of room"));
    deleted.count() > 0
}

fn delete(pool: &Path, reason: &str) -> bool {
    let (name, size) = (pool.display(), human_bytes(stored_bytes(pool)));
    let deleted = fs::remove_file(pool);
    match &deleted {
        Ok(()) => tracing::warn!("Deleted {name} ({size}), as {reason}"),
        Err(error) => tracing::warn!("Can't delete {name}: {error}"),
    }
    deleted.is_ok()
}

/// Deletes all but one of the pools that power cuts have left behind. Call this once the data is loaded. It keeps the largest pool that is
/// marked as the only copy of its data. If none is marked, it keeps the newest.
pub(super) fn keep_one(node: &Node) {
    let Some(home) = leftovers::pool_home(node) else {
        return;
    };
    let mut pools = all(&home);
    let rank = |pool: &PathBuf| {
        (
            is_only_copy(pool).then(|| stored_bytes(pool)),
            used_at(pool),
        )
    };
    pools.sort_by_cached_key(rank);
    let kept = pools.pop();
    for pool in pools {
        delete(&pool, "only one unclean pool is kept");
    }
    *node.services().files.deletable_pool() = kept.filter(|pool| !is_only_copy(pool));
}

/// Deletes the pool that a power cut has left behind if its disk space is needed for writes, or for the next snapshot or rewrite. Returns
/// quickly if there is no such pool.
pub(in crate::command) fn give_way(node: &Node) {
    let mut deletable = node.services().files.deletable_pool();
    let Some(pool) = deletable.as_ref().filter(|_| node.is_serving.load(Acquire)) else {
        return;
    };
    let persistence = &node.config.load().persistence;
    let has_files = persistence.appendonly || !persistence.save.is_empty();
    if lacks_room(pool, node.plain_bytes() * u64::from(has_files)) {
        if pool.exists() {
            delete(pool, "its disk is short of room");
        }
        *deletable = None;
        node.keyspace.survey();
    }
}
