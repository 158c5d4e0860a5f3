//! Metrics of memory and files: eviction, the last snapshot, the append-only files.

use crate::node::Node;
use eagle_metrics::export::{Exposition, MetricKind};
use eagle_persist::aof::Mode;
use std::sync::atomic::Ordering;

pub(super) fn memory(page: &mut Exposition, node: &Node) {
    let used = node.keyspace.counted_bytes();
    let clients = node.clients.registry.all();
    let clients: usize = clients.iter().map(|client| client.memory_bytes()).sum();
    page.value(
        MetricKind::Gauge,
        "eagledb_memory_used_bytes",
        "What maxmemory limits: the pool space of keys, values and tables, and what clients hold.",
        (used + clients as u64) as f64,
    );
    page.value(
        MetricKind::Gauge,
        "eagledb_memory_max_bytes",
        "The directive maxmemory; 0 means no limit.",
        node.config.load().memory.maxmemory as f64,
    );
    page.value(
        MetricKind::Counter,
        "eagledb_evicted_keys_total",
        "Keys evicted to free memory.",
        node.stats.workers.evicted_keys.value() as f64,
    );
    page.value(
        MetricKind::Counter,
        "eagledb_evicted_clients_total",
        "Clients disconnected to free memory.",
        node.clients.registry.memory.evicted.load(Ordering::Relaxed) as f64,
    );
}

pub(super) fn snapshots(page: &mut Exposition, node: &Node) {
    let past = node.files.saving.past();
    for (name, help, value) in [
        (
            "eagledb_snapshot_last_success_timestamp_seconds",
            "When the last snapshot was written; the start, if there was none.",
            past.saved_at_s,
        ),
        (
            "eagledb_snapshot_in_progress",
            "Whether a snapshot is being written.",
            node.files.saving.current().is_some().into(),
        ),
        (
            "eagledb_snapshot_last_ok",
            "Whether the last snapshot could be written.",
            (!node.files.saving.has_failed()).into(),
        ),
        (
            "eagledb_changes_since_snapshot",
            "Changes since the last snapshot.",
            node.changes(),
        ),
    ] {
        page.value(MetricKind::Gauge, name, help, value as f64);
    }
    page.value(
        MetricKind::Counter,
        "eagledb_snapshots_total",
        "Snapshots written since the start.",
        past.saves as f64,
    );
}

pub(super) fn append_log(page: &mut Exposition, node: &Node) {
    let figures = node.files.append_log.figures();
    for (name, help, value) in [
        (
            "eagledb_aof_enabled",
            "Whether append-only files are written.",
            u64::from(figures.mode != Mode::Off),
        ),
        (
            "eagledb_aof_size_bytes",
            "Size of the append-only files.",
            figures.live_bytes,
        ),
        (
            "eagledb_aof_base_size_bytes",
            "Size of the append-only files after the last rewrite.",
            figures.base_bytes,
        ),
        (
            "eagledb_aof_rewrite_in_progress",
            "Whether the append-only files are being rewritten.",
            figures.rewriting_s.is_some().into(),
        ),
        (
            "eagledb_aof_last_rewrite_ok",
            "Whether the last rewrite of the append-only files succeeded.",
            (!figures.past.has_failed).into(),
        ),
        (
            "eagledb_aof_last_write_ok",
            "Whether the last write to the append-only files succeeded.",
            (!figures.is_failing).into(),
        ),
    ] {
        page.value(MetricKind::Gauge, name, help, value as f64);
    }
}
