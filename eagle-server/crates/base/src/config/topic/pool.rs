//! The pool: the persistent memory that holds the keyspace.

use crate::config::directive::topic;
use crate::config::kind::{LONG_MAX, OneOf, TEXT, YesNo, choices, int, memory};
use xxhash_rust::xxh3::xxh3_64;

choices! {
    /// When to keep the log ring.
    pub enum PoolLog {
        /// While an append-only file or replicas need it.
        Auto = "auto",
        Yes = "yes",
        No = "no",
    }
}

/// The name of the pool that goes with [`SNAPSHOT_NAME`].
pub const POOL_NAME: &str = "eagle.pool";

/// The snapshot file of a server whose configuration names none.
pub const SNAPSHOT_NAME: &str = "dump.rdb";

/// The default of `pool-path` for a server whose snapshot file is `dbfilename`. Servers with different `dbfilename` may
/// share a directory, so each gets its own pool.
pub fn pool_beside(dbfilename: &str) -> String {
    /// File names have at most 255 bytes, and a pool that is set aside gets a longer one.
    const BYTES_MAX: usize = 200;
    match dbfilename {
        "" | SNAPSHOT_NAME => POOL_NAME.to_owned(),
        name if name.len() <= BYTES_MAX => format!("eagle-{name}.pool"),
        name => format!("eagle-{:016x}.pool", xxh3_64(name.as_bytes())),
    }
}

topic! {
    /// The pool file.
    Pool at pool;

    /// The pool file, relative to `dir`; empty keeps the keyspace in anonymous memory. If the configuration does not name
    /// it, it is named after the snapshot file that the server starts with. With `shm:` before the name, the pool lies in shared
    /// memory while the server runs.
    pool_path: String = POOL_NAME.to_owned(), "pool-path", TEXT, IMMUTABLE, OWN;
    /// The largest size of the pool. The file is sparse and the mapping is only reserved, so a limit above the size
    /// of the disk costs nothing; 0 means as much as the disk holds.
    pool_size: u64 = 0, "pool-size", memory(0, LONG_MAX), IMMUTABLE, OWN;
    /// How much of the pool may be in memory; the rest is read from the disk when it is needed. 0 means what the machine or
    /// the container has available, less a margin.
    pool_memory: u64 = 0, "pool-memory", memory(0, LONG_MAX), OWN;
    /// Keep the replication stream in the pool.
    pool_log: PoolLog = PoolLog::Auto, "pool-log", OneOf, OWN;
    /// How much of the stream to keep at least; never less than `repl-backlog-size`.
    pool_log_size: u64 = 8 << 20, "pool-log-size", memory(1 << 16, 512 << 20), OWN;
    /// Keep checksums in the pool, so that damage on the disk is noticed. Without them, release 0.2.0 can open it.
    pool_checksums: bool = true, "pool-checksums", YesNo, IMMUTABLE, OWN;
    /// Seconds for which a block must be unchanged to get its checksum, between two background checks, and between two erasures of deleted data.
    pool_checksum_period: u32 = 30, "pool-checksum-period", int(1, 86_400), OWN;
    /// How much memory a pool on a disk may spend so that writes change fewer pages of its file, in percent of the data.
    pool_spare_percent: u32 = 10, "pool-spare-percent", int(0, 50), OWN;
}
