//! The metrics that matter for a cache: the hit ratio, and the memory that compression saves.

use crate::node::Node;
use eagle_metrics::export::{Exposition, MetricKind};

pub(super) fn cache(page: &mut Exposition, node: &Node) {
    let counts = node.keyspace.compression_counts();
    for (name, help, value) in [
        (
            "eagledb_keyspace_hit_ratio",
            "Share of the look-ups since the start that have found their key.",
            node.hit_ratio().unwrap_or(0.0),
        ),
        (
            "eagledb_compression_strings",
            "String values that are compressed.",
            counts.strings as f64,
        ),
        (
            "eagledb_compression_collections",
            "Collections and JSON documents that are compressed.",
            counts.collections as f64,
        ),
        (
            "eagledb_compression_saved_bytes",
            "Bytes by which compression has shortened values.",
            counts.saved_bytes as f64,
        ),
    ] {
        page.value(MetricKind::Gauge, name, help, value);
    }
}
