//! The directives of Redis 8.2 to 8.8.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, LONG_MAX, YesNo, int, memory};

topic! {
    /// The directives of Redis 8.2 to 8.8.
    Redis8 at added.redis_8;

    /// Seconds for which a stream remembers a message of an idempotent producer, unless XCFGSET says otherwise.
    stream_idmp_duration: u32 = 100, "stream-idmp-duration", int(1, 86_400), LATER;
    /// Messages that a stream remembers of each producer, unless XCFGSET says otherwise.
    stream_idmp_maxsize: u32 = 100, "stream-idmp-maxsize", int(1, 10_000), LATER;
    /// Arguments of an entry of the slow log, including the note about the rest.
    slowlog_entry_max_argc: u32 = 32, "slowlog-entry-max-argc", int(2, INT_MAX), LATER;
    /// Bytes of an argument in the slow log.
    slowlog_entry_max_string_len: u64 = 128, "slowlog-entry-max-string-len", int(1, LONG_MAX), LATER;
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
