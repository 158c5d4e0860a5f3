//! Directives of Redis that have no effect in EagleDB.
//!
//! They are accepted, checked and shown, so that configuration files and tools keep working; if one is not at its
//! default, the server logs once that it has no effect. They concern Redis's allocator, its I/O threads and child processes, incremental
//! rehashing, and OpenSSL.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, LONG_MAX, PORT, TEXT, YesNo, int, memory};

topic! {
    /// Values that are only stored.
    Inert at inert;

    /// Dash tables grow segment by segment; there is nothing to rehash.
    activerehashing: bool = true, "activerehashing", YesNo, INERT;
    /// The pool's allocator is not jemalloc.
    jemalloc_bg_thread: bool = true, "jemalloc-bg-thread", YesNo, INERT;
    /// See `worker-threads`.
    io_threads: u32 = 1, "io-threads", int(1, 256), IMMUTABLE, INERT;
    io_threads_do_reads: bool = false, "io-threads-do-reads", YesNo, IMMUTABLE, INERT;
    io_threads_always_active: bool = false, "io-threads-always-active", YesNo, HIDDEN, INERT, LATER;
    min_io_threads_avoid_copy_reply: u32 = 7,
        "min-io-threads-avoid-copy-reply", int(0, INT_MAX), HIDDEN, INERT, LATER;
    min_string_size_avoid_copy_reply: u32 = 16 << 10,
        "min-string-size-avoid-copy-reply", int(0, INT_MAX), HIDDEN, INERT, LATER;
    min_string_size_avoid_copy_reply_threaded: u32 = 64 << 10,
        "min-string-size-avoid-copy-reply-threaded", int(0, INT_MAX), HIDDEN, INERT, LATER;
    prefetch_batch_max_size: u32 = 16, "prefetch-batch-max-size", int(0, 128), INERT, LATER;
    /// No limit is needed: accepting connections does not delay connected clients.
    max_new_connections_per_cycle: u32 = 10, "max-new-connections-per-cycle", int(1, 1000), INERT, LATER;
    max_new_tls_connections_per_cycle: u32 = 1, "max-new-tls-connections-per-cycle", int(1, 1000), INERT, LATER;
    active_defrag_cycle_us: u32 = 500, "active-defrag-cycle-us", int(0, 100_000), INERT, LATER;
    /// The pool has a seed of its own, which stays the same across restarts.
    hash_seed: String = String::new(), "hash-seed", TEXT, IMMUTABLE, INERT, LATER;
    /// Clients are served by TCP, TLS and Unix sockets only.
    mptcp: bool = false, "mptcp", YesNo, IMMUTABLE, INERT, LATER;
    rdma_bind: String = String::new(), "rdma-bind", TEXT, INERT, LATER;
    rdma_port: u16 = 0, "rdma-port", PORT, INERT, LATER;
    rdma_rx_size: u32 = 1 << 20, "rdma-rx-size", int(64 << 10, 16 << 20), IMMUTABLE, INERT, LATER;
    rdma_completion_vector: i32 = -1, "rdma-completion-vector", int(-1, 1024), IMMUTABLE, INERT, LATER;
    enable_debug_assert: bool = false, "enable-debug-assert", YesNo, HIDDEN, IMMUTABLE, INERT, LATER;
    debug_context: String = String::new(), "debug-context", TEXT, HIDDEN, INERT, LATER;
    /// Scripts never have `getfenv`, `setfenv` and `newproxy`, with which a script could affect other scripts or evade
    /// being killed.
    lua_enable_insecure_api: bool = false,
        "lua-enable-insecure-api", YesNo, HIDDEN, PROTECTED, INERT, LATER;
    /// TLS key exchange uses only elliptic curves.
    tls_dh_params_file: String = String::new(), "tls-dh-params-file", TEXT, INERT;
    crash_memcheck_enabled: bool = true, "crash-memcheck-enabled", YesNo, INERT;
    watchdog_period: u32 = 0, "watchdog-period", int(0, INT_MAX), HIDDEN, INERT;
    lua_enable_deprecated_api: bool = false, "lua-enable-deprecated-api", YesNo, HIDDEN, IMMUTABLE, INERT;
    /// A damaged append-only file is never cut without the operator.
    aof_load_corrupt_tail_max_size: u64 = 0, "aof-load-corrupt-tail-max-size", int(0, LONG_MAX), INERT, LATER;
    /// Arrays have one form in the pool.
    array_slice_size: u32 = 4096, "array-slice-size", int(256, 65_536), INERT, LATER;
    array_sparse_kmax: u32 = 10, "array-sparse-kmax", int(0, 256), INERT, LATER;
    array_sparse_kmin: u32 = 5, "array-sparse-kmin", int(0, 256), INERT, LATER;
    cluster_compatibility_sample_ratio: u32 = 0, "cluster-compatibility-sample-ratio", int(0, 100), INERT, LATER;
    /// These three tune Redis's own way of moving slots.
    cluster_slot_migration_handoff_max_lag_bytes: u64 = 1 << 20,
        "cluster-slot-migration-handoff-max-lag-bytes", memory(0, LONG_MAX), INERT, LATER;
    cluster_slot_migration_max_archived_tasks: u32 = 32,
        "cluster-slot-migration-max-archived-tasks", int(1, INT_MAX), HIDDEN, INERT, LATER;
    cluster_slot_migration_sync_buffer_drain_timeout: u64 = 60_000,
        "cluster-slot-migration-sync-buffer-drain-timeout", int(0, LONG_MAX), HIDDEN, INERT, LATER;
    key_memory_histograms: bool = false, "key-memory-histograms", YesNo, INERT, LATER;
    lazyexpire_nested_arbitrary_keys: bool = true, "lazyexpire-nested-arbitrary-keys", YesNo, HIDDEN, INERT, LATER;
    /// The keys of a pipeline are always prefetched.
    lookahead: u32 = 16, "lookahead", int(1, INT_MAX), INERT, LATER;
    /// A long VSIM runs on another thread unless it says NOTHREAD.
    vset_force_single_threaded_execution: bool = false, "vset-force-single-threaded-execution", YesNo, INERT, LATER;
}
