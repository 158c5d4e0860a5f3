//! Chooses the default `maxmemory` for `preset cache`. The cache must fit into memory, and also into the file systems that hold the pool.

use super::Config;
use super::topic::{POOL_NAME, pool_beside};
use crate::cgroup;
use crate::whole_file::superseded::Superseded;
use parking_lot::Mutex;
use rustix::fs::{Access, access, statvfs};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The lowest `maxmemory` that is chosen, for example when the disk is full. It cannot be 0, because 0 means no limit.
const MAXMEMORY_MIN: u64 = 4 << 20;

/// The size of a cache, and the resource that limits it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheSize {
    pub maxmemory: u64,
    /// The name of the limiting resource, for messages.
    pub resource: &'static str,
    pub resource_bytes: u64,
}

impl CacheSize {
    /// Returns the cache size for the pool of `config`. Later calls return the result of the first call, or less if the memory limit has
    /// been lowered since.
    ///
    /// The disk is measured only once, although its free space keeps changing. CONFIG REWRITE omits default values, so the default must
    /// stay the same for it to be recognised.
    pub fn of(config: &Config) -> CacheSize {
        static FIRST: Mutex<BTreeMap<PathBuf, CacheSize>> = Mutex::new(BTreeMap::new());
        let memory = CacheSize::within("memory", memory_bytes());
        let shared_name = config.pool.pool_path.strip_prefix("shm:");
        let name = match shared_name.unwrap_or(&config.pool.pool_path) {
            // Derive the default pool name from `dbfilename` here, because at startup the configuration has not done that yet.
            name if name == POOL_NAME => pool_beside(&config.persistence.dbfilename),
            name => name.to_owned(),
        };
        let pool = Path::new(&config.process.dir).join(&name);
        let measure = || {
            let disk = room_for(&pool).filter(|_| !name.is_empty());
            // Use the total size of /dev/shm, not its free space. The pool may already be there and take up part of the space.
            let shared = shared_name.and_then(|_| statvfs("/dev/shm").ok());
            let shared = shared.map(|system| system.f_blocks.saturating_mul(system.f_frsize));
            let sizes = [
                disk.map(|bytes| CacheSize::within("room on the disk", bytes)),
                (shared.filter(|bytes| *bytes != 0))
                    .map(|bytes| CacheSize::within("/dev/shm", bytes)),
            ];
            sizes.into_iter().flatten().fold(memory, CacheSize::least)
        };
        let first = *FIRST.lock().entry(pool.clone()).or_insert_with(measure);
        first.least(memory)
    }

    /// Returns the cache size that fits into `bytes`. It follows the sizing rule in `docs/memory.md`, which leaves room for indexes. On a
    /// disk, the remaining room is for fragmentation, the replication backlog and the other files.
    fn within(resource: &'static str, bytes: u64) -> CacheSize {
        const BESIDES_BYTES: u64 = 128 << 20;
        let thrice = bytes
            .saturating_sub(BESIDES_BYTES)
            .saturating_mul(2)
            .max(bytes);
        CacheSize {
            maxmemory: MAXMEMORY_MIN.max(thrice / 3),
            resource,
            resource_bytes: bytes,
        }
    }

    fn least(self, other: CacheSize) -> CacheSize {
        std::cmp::min_by_key(self, other, |size| size.maxmemory)
    }
}

/// Returns the memory limit of the container, or the memory of the machine if that is smaller or there is no limit.
fn memory_bytes() -> u64 {
    let system = rustix::system::sysinfo();
    let machine = system.totalram * u64::from(system.mem_unit);
    cgroup::limit_bytes().map_or(machine, |limit| limit.min(machine))
}

/// Returns the free bytes of the pool's disk, plus the bytes of the pool and of the old pools that give way to it. Returns `None` if the
/// place is not writable, or if the file system does not report its size.
fn room_for(pool: &Path) -> Option<u64> {
    const BLOCK_BYTES: u64 = 512;
    let (place, own_bytes) = match pool.metadata() {
        Ok(file) => (pool, file.blocks() * BLOCK_BYTES),
        Err(_) => (pool.parent()?, 0),
    };
    access(place, Access::WRITE_OK).ok()?;
    let disk = statvfs(place).ok().filter(|disk| disk.f_blocks != 0)?;
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
    let home = pool.canonicalize().unwrap_or_else(|_| pool.to_owned());
    let old_bytes: u64 = Superseded::read(&home).sizes().sum();
    Some(free_bytes.saturating_add(own_bytes + old_bytes))
}
