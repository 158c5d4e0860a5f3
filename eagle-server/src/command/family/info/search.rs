//! INFO search: this node's indexes and cursors.

use crate::command::request::context::Context;
use eagle_metrics::info::Report;
use eagle_search::index::Stats;

pub(super) fn search(report: &mut Report, cx: &Context<'_>) {
    let indexes = cx.node.indexes().figures(&cx.node.keyspace);
    let mut sum = Stats::default();
    indexes.iter().for_each(|(stats, _)| sum.add(stats));
    let building = indexes.iter().filter(|(_, progress)| *progress < 1.0);
    let (cursors, cursor_bytes) = cx.node.search.cursors().usage();
    report.field("search_number_of_indexes", indexes.len());
    report.field("search_number_of_active_indexes_indexing", building.count());
    report.field(
        "search_number_of_indexes_building_graphs",
        cx.node.indexes().awaiting_graphs(&cx.node.keyspace),
    );
    report.field("search_total_num_docs_in_indexes", sum.documents);
    report.field("search_used_memory_indexes", sum.total_bytes);
    report.field("search_used_memory_vector_index", sum.vector_bytes);
    report.field("search_errors_indexing_failures", sum.failures);
    report.field("search_global_total_user", cursors);
    report.field("search_used_memory_cursors", cursor_bytes);
}
