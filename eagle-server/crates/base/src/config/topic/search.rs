//! Search.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, LONG_MAX, OneOf, SIZE_MAX, Text, YesNo, choices, int, memory};

choices! {
    /// The reply to a query that has run out of time.
    pub enum OnTimeout {
        Fail = "fail",
        Return = "return",
        ReturnStrict = "return-strict",
    }
}

choices! {
    /// What Redis does with a query when it is out of memory.
    pub enum OnOom {
        Return = "return",
        Fail = "fail",
        Ignore = "ignore",
    }
}

choices! {
    /// A way to score matches.
    pub enum Scorer {
        Bm25Std = "BM25STD",
        Bm25StdNorm = "BM25STD.NORM",
        Bm25StdTanh = "BM25STD.TANH",
        Bm25 = "BM25",
        TfIdf = "TFIDF",
        TfIdfDocNorm = "TFIDF.DOCNORM",
        DisMax = "DISMAX",
        DocScore = "DOCSCORE",
        Hamming = "HAMMING",
    }
}

const U32_MAX: i128 = u32::MAX as i128;
/// FT.CREATE has the same limit for the options that stand for these directives.
const TERM_RULE_MAX: i128 = 1_000_000;

/// For a file that would change results.
const NO_FILE: Text = Text {
    check: |path| {
        path.is_empty()
            .then_some(())
            .ok_or("EagleDB loads no extensions or dictionaries of search")
    },
};

topic! {
    /// The defaults and limits of search queries.
    Search at search;

    /// Milliseconds after which a query without TIMEOUT ends. 0 sets no limit.
    search_timeout: u64 = 10_000, "search-timeout", int(0, LONG_MAX), OWN;
    /// Whether a query that runs out of time fails, or returns the matches that it has found.
    search_on_timeout: OnTimeout = OnTimeout::Fail, "search-on-timeout", OneOf, OWN;
    /// The dialect of a query without DIALECT.
    search_default_dialect: u8 = 1, "search-default-dialect", int(1, 4), OWN;
    /// The most results that the LIMIT of FT.SEARCH can reach.
    search_max_search_results: u64 = 1_000_000, "search-max-search-results", int(0, INT_MAX + 1), OWN;
    /// The most rows that the LIMIT of FT.AGGREGATE can reach.
    search_max_aggregate_results: u64 = 1 << 31, "search-max-aggregate-results", int(0, INT_MAX + 1), OWN;
    /// The most bytes of rows that one query may hold on one node.
    search_query_max_memory: u64 = 512 << 20, "search-query-max-memory", memory(0, SIZE_MAX), OWN;
    /// Milliseconds after which a cursor that is not read is deleted.
    search_cursor_max_idle: u64 = 300_000, "search-cursor-max-idle", int(1, LONG_MAX), OWN;
    /// The most bytes that all open cursors of a node may hold.
    search_cursor_max_memory: u64 = 512 << 20, "search-cursor-max-memory", memory(0, SIZE_MAX), OWN;
    /// Loads a snapshot of Redis without its search indexes if one of them cannot be read, instead of refusing the snapshot.
    search_skip_unreadable_indexes: bool = false, "search-skip-unreadable-indexes", YesNo, OWN;
    /// A shorter prefix, suffix or infix matches nothing.
    search_min_prefix: u64 = 2, "search-min-prefix", int(1, LONG_MAX), LATER;
    /// The most words or tags that a pattern stands for on one node.
    search_max_prefix_expansions: u64 = LONG_MAX as u64, "search-max-prefix-expansions", int(1, LONG_MAX), LATER;
    /// The scorer of a query without SCORER.
    search_default_scorer: Scorer = Scorer::Bm25Std, "search-default-scorer", OneOf, LATER;
    /// The factor of BM25STD.TANH in a query without one.
    search_bm25std_tanh_factor: u32 = 4, "search-bm25std-tanh-factor", int(1, 10_000), LATER;
    /// The most open cursors of one index on one node.
    search_index_cursor_limit: u64 = LONG_MAX as u64, "search-index-cursor-limit", int(0, LONG_MAX), LATER;
    /// A new index has no stems of shorter words.
    search_min_stem_len: u32 = 4, "search-min-stem-len", int(2, TERM_RULE_MAX), LATER;
    /// A new index has no sounds of shorter words.
    search_min_phonetic_term_len: u32 = 3, "search-min-phonetic-term-len", int(1, TERM_RULE_MAX), LATER;
    /// The distance between the texts of a JSON array in a new index.
    search_multi_text_slop: u32 = 100, "search-multi-text-slop", int(1, TERM_RULE_MAX), IMMUTABLE, LATER;

    search_ext_load: String = String::new(), "search-ext-load", NO_FILE, IMMUTABLE, LATER;
    search_friso_ini: String = String::new(), "search-friso-ini", NO_FILE, IMMUTABLE, LATER;

    // These tune parts of Redis that EagleDB does not have.
    search_on_oom: OnOom = OnOom::Return, "search-on-oom", OneOf, INERT, LATER;
    search_bg_index_mem_pct_thr: u64 = 100, "search-_bg-index-mem-pct-thr", int(0, 100), INERT, LATER;
    search_bg_index_oom_pause_time: u64 = 0, "search-_bg-index-oom-pause-time", int(0, U32_MAX), INERT, LATER;
    search_fallback_to_main_thread: bool = true, "search-_fallback-to-main-thread-when-block-client-unavailable", YesNo, INERT, LATER;
    search_free_resource_on_thread: bool = true, "search-_free-resource-on-thread", YesNo, INERT, LATER;
    search_info_on_zero_indexes: bool = false, "search-_info-on-zero-indexes", YesNo, INERT, LATER;
    search_max_trim_delay_ms: u64 = 5000, "search-_max-trim-delay-ms", int(1, U32_MAX), INERT, LATER;
    search_min_trim_delay_ms: u64 = 2000, "search-_min-trim-delay-ms", int(1, U32_MAX), INERT, LATER;
    search_numeric_compress: bool = false, "search-_numeric-compress", YesNo, INERT, LATER;
    search_numeric_ranges_parents: u64 = 0, "search-_numeric-ranges-parents", int(0, 2), INERT, LATER;
    search_print_profile_clock: bool = true, "search-_print-profile-clock", YesNo, INERT, LATER;
    search_prioritize_intersect_union_children: bool = false, "search-_prioritize-intersect-union-children", YesNo, INERT, LATER;
    search_simulate_in_flex: bool = false, "search-_simulate-in-flex", YesNo, IMMUTABLE, INERT, LATER;
    search_trimming_state_check_delay_ms: u64 = 100, "search-_trimming-state-check-delay-ms", int(1, U32_MAX), INERT, LATER;
    search_bg_index_sleep_duration_us: u64 = 1, "search-bg-index-sleep-duration-us", int(1, 999_999), INERT, LATER;
    search_bg_index_sleep_gap: u64 = 100, "search-bg-index-sleep-gap", int(1, U32_MAX), IMMUTABLE, INERT, LATER;
    search_conn_per_shard: u64 = 0, "search-conn-per-shard", int(0, U32_MAX), INERT, LATER;
    search_connect_timeout: u64 = 10_000, "search-connect-timeout", int(0, INT_MAX), INERT, LATER;
    search_cursor_reply_threshold: u64 = 1, "search-cursor-reply-threshold", int(1, LONG_MAX), INERT, LATER;
    search_disk_buffer_percentage: u64 = 20, "search-disk-buffer-percentage", int(0, 100), INERT, LATER;
    search_enable_unstable_features: bool = false, "search-enable-unstable-features", YesNo, INERT, LATER;
    search_fork_gc_clean_threshold: u64 = 100, "search-fork-gc-clean-threshold", int(0, LONG_MAX), INERT, LATER;
    search_fork_gc_retry_interval: u64 = 5, "search-fork-gc-retry-interval", int(1, LONG_MAX), INERT, LATER;
    search_fork_gc_run_interval: u64 = 30, "search-fork-gc-run-interval", int(1, LONG_MAX), INERT, LATER;
    search_fork_gc_sleep_before_exit: u64 = 0, "search-fork-gc-sleep-before-exit", int(0, LONG_MAX), INERT, LATER;
    search_gc_scan_size: u64 = 100, "search-gc-scan-size", int(1, LONG_MAX), IMMUTABLE, INERT, LATER;
    search_indexer_yield_every_ops: u64 = 1000, "search-indexer-yield-every-ops", int(1, U32_MAX), INERT, LATER;
    search_io_threads: u64 = 1, "search-io-threads", int(1, 256), IMMUTABLE, INERT, LATER;
    search_max_doctablesize: u64 = 1_000_000, "search-max-doctablesize", int(1, 100_000_000), IMMUTABLE, INERT, LATER;
    search_min_operation_workers: u64 = 4, "search-min-operation-workers", int(0, 8192), INERT, LATER;
    search_monitor_expiration: bool = true, "search-monitor-expiration", YesNo, INERT, LATER;
    search_no_gc: bool = false, "search-no-gc", YesNo, IMMUTABLE, INERT, LATER;
    search_no_mem_pools: bool = false, "search-no-mem-pools", YesNo, IMMUTABLE, INERT, LATER;
    search_partial_indexed_docs: bool = false, "search-partial-indexed-docs", YesNo, IMMUTABLE, INERT, LATER;
    search_raw_docid_encoding: bool = false, "search-raw-docid-encoding", YesNo, IMMUTABLE, INERT, LATER;
    search_threads: u64 = 20, "search-threads", int(1, LONG_MAX), IMMUTABLE, INERT, LATER;
    search_tiered_hnsw_buffer_limit: u64 = 1024, "search-tiered-hnsw-buffer-limit", int(0, LONG_MAX), IMMUTABLE, INERT, LATER;
    search_topology_validation_timeout: u64 = 30_000, "search-topology-validation-timeout", int(0, LONG_MAX), INERT, LATER;
    search_union_iterator_heap: u64 = 20, "search-union-iterator-heap", int(1, LONG_MAX), INERT, LATER;
    search_vss_max_resize: u64 = 0, "search-vss-max-resize", int(0, U32_MAX), INERT, LATER;
    search_workers: u64 = 0, "search-workers", int(0, 8192), INERT, LATER;
    search_workers_priority_bias_threshold: u64 = 1, "search-workers-priority-bias-threshold", int(0, LONG_MAX), IMMUTABLE, INERT, LATER;
}
