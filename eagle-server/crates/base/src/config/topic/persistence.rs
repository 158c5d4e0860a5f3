//! Snapshots and the append-only file.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, LONG_MAX, OneOf, Text, YesNo, YesNoOr, choices, int, memory};
use crate::config::special::{SavePoint, SavePoints};
use crate::config::topic::SNAPSHOT_NAME;

choices! {
    /// When the append-only file is synced.
    pub enum Fsync {
        EverySecond = "everysec",
        Always = "always",
        /// Whenever the kernel decides.
        Never = "no",
    }
}

choices! {
    /// Whether RDB files and DUMP payloads of unknown versions are rejected.
    pub enum VersionCheck {
        Strict = "strict",
        /// Unknown versions are loaded, as long as they contain only known types.
        Relaxed = "relaxed",
    }
}

topic! {
    /// RDB snapshots and AOF.
    Persistence at persistence;

    /// When to take snapshots.
    save: Vec<SavePoint> = vec![
        SavePoint { seconds: 3600, changes: 1 },
        SavePoint { seconds: 300, changes: 100 },
        SavePoint { seconds: 60, changes: 10_000 },
    ], "save", SavePoints, ACCUMULATES;
    /// Name of the snapshot file in `dir`.
    dbfilename: String = SNAPSHOT_NAME.to_owned(), "dbfilename", Text { check: check_dbfilename }, PROTECTED;
    /// Compress strings in snapshots.
    rdbcompression: bool = true, "rdbcompression", YesNoOr(&[("lzf", true), ("lz4", true), ("zstd", true)]);
    /// Write and check the checksum of snapshots.
    rdbchecksum: bool = true, "rdbchecksum", YesNo, IMMUTABLE;
    /// Whether RESTORE rejects a client's payload of an unknown version. In Valkey's dialect, this also goes for files.
    rdb_version_check: VersionCheck = VersionCheck::Strict, "rdb-version-check", OneOf, LATER;
    /// Remove snapshot files that only served replication.
    rdb_del_sync_files: bool = false, "rdb-del-sync-files", YesNo, INERT;
    /// Fsync snapshots incrementally while they are written.
    rdb_save_incremental_fsync: bool = true, "rdb-save-incremental-fsync", YesNo;
    /// Refuse writes after a snapshot failed.
    stop_writes_on_bgsave_error: bool = true, "stop-writes-on-bgsave-error", YesNo;
    /// Keep append-only files. Without a preset the default is `yes`, unless `save ""` turns snapshots off.
    appendonly: bool = false, "appendonly", YesNo, DENY_LOADING;
    /// Base name of the append-only files.
    appendfilename: String = "appendonly.aof".to_owned(),
        "appendfilename", Text { check: check_appendfilename }, IMMUTABLE;
    /// Directory of the append-only files, in `dir`.
    appenddirname: String = "appendonlydir".to_owned(),
        "appenddirname", Text { check: check_appenddirname }, IMMUTABLE;
    /// When the append-only file is synced.
    appendfsync: Fsync = Fsync::EverySecond, "appendfsync", OneOf;
    /// Do not flush while a snapshot or a rewrite is being written.
    no_appendfsync_on_rewrite: bool = false, "no-appendfsync-on-rewrite", YesNo;
    /// Growth in percent that starts a rewrite; 0 never does.
    auto_aof_rewrite_percentage: u32 = 100, "auto-aof-rewrite-percentage", int(0, INT_MAX);
    /// Bytes below which no rewrite starts by itself.
    auto_aof_rewrite_min_size: u64 = 64 << 20, "auto-aof-rewrite-min-size", memory(0, LONG_MAX);
    /// Fsync a rewritten append-only file incrementally while it is written.
    aof_rewrite_incremental_fsync: bool = true, "aof-rewrite-incremental-fsync", YesNo;
    /// Load an append-only file whose last command is cut short.
    aof_load_truncated: bool = true, "aof-load-truncated", YesNo;
    /// Begin rewritten files with a snapshot.
    aof_use_rdb_preamble: bool = true, "aof-use-rdb-preamble", YesNo;
    /// Write time stamps into the append-only file.
    aof_timestamp_enabled: bool = false, "aof-timestamp-enabled", YesNo;
    /// Keep append-only files that the manifest no longer lists.
    aof_disable_auto_gc: bool = false, "aof-disable-auto-gc", YesNo;
}

fn is_file_name(name: &str) -> bool {
    !name.contains('/')
}

fn check_dbfilename(name: &str) -> Result<(), &'static str> {
    if is_file_name(name) {
        Ok(())
    } else {
        Err("dbfilename can't be a path, just a filename")
    }
}

fn check_appendfilename(name: &str) -> Result<(), &'static str> {
    match name {
        "" => Err("appendfilename can't be empty"),
        _ if is_file_name(name) => Ok(()),
        _ => Err("appendfilename can't be a path, just a filename"),
    }
}

fn check_appenddirname(name: &str) -> Result<(), &'static str> {
    match name {
        "" => Err("appenddirname can't be empty"),
        _ if is_file_name(name) => Ok(()),
        _ => Err("appenddirname can't be a path, just a dirname"),
    }
}
