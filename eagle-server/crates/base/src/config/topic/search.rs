//! Search.

use crate::config::directive::topic;
use crate::config::kind::{INT_MAX, LONG_MAX, OneOf, SIZE_MAX, choices, int, memory};

choices! {
    /// The reply to a query that has run out of time.
    pub enum OnTimeout {
        Fail = "fail",
    }
}

topic! {
    /// The defaults and limits of search queries.
    Search at search;

    /// Milliseconds after which a query without TIMEOUT fails. 0 sets no limit.
    search_timeout: u64 = 10_000, "search-timeout", int(0, LONG_MAX), OWN;
    /// A query that runs out of time always fails. It never returns a part of its result.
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
}
