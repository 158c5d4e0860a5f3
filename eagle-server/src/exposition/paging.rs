//! Metrics of a pool that is larger than its memory, and of its disk.

use crate::node::Node;
use eagle_metrics::export::{Exposition, MetricKind};
use std::sync::atomic::Ordering;

pub(super) fn paging(page: &mut Exposition, node: &Node) {
    let figures = node.storage.paging.figures(&node.keyspace);
    for (name, help, bytes) in [
        (
            "eagledb_pool_memory_max_bytes",
            "How much of the pool may be in memory; 0 means no limit.",
            figures.bytes_max,
        ),
        (
            "eagledb_pool_memory_bytes",
            "Pool space that is in memory.",
            figures.resident_bytes,
        ),
        (
            "eagledb_pool_cold_bytes",
            "Pool space that is only on the disk.",
            figures.cold_bytes,
        ),
        (
            "eagledb_pool_reclaimed_bytes",
            "Pool space that the system has taken out of memory although the pool fits.",
            node.storage.paging.reclaimed_bytes.load(Ordering::Relaxed),
        ),
        (
            "eagledb_pool_shared_bytes",
            "Pool space whose blocks on the disk a copy of the file shares.",
            node.storage.paging.shared_bytes.load(Ordering::Relaxed),
        ),
    ] {
        page.value(MetricKind::Gauge, name, help, bytes as f64);
    }
    for (name, help, count) in [
        (
            "eagledb_pool_pages_read_total",
            "Pages of the system that were brought into memory while the pool was larger than that.",
            figures.pages_read as f64,
        ),
        (
            "eagledb_pool_pages_stalled_total",
            "Pages brought into memory for which a whole thread had to wait.",
            figures.pages_stalled as f64,
        ),
        (
            "eagledb_pool_pages_dropped_total",
            "Pages of the system that were dropped from memory.",
            figures.pages_dropped as f64,
        ),
        (
            "eagledb_pool_disk_waits_total",
            "How often a request was suspended until its data were read from the disk.",
            figures.waits as f64,
        ),
        (
            "eagledb_pool_disk_wait_seconds_total",
            "How long those requests waited.",
            figures.wait_ns as f64 / 1e9,
        ),
        (
            "eagledb_disk_written_bytes_total",
            "Bytes that the server has made the kernel write to disks: the pool, snapshots, append-only files and the log.",
            node.storage.paging.written_bytes.load(Ordering::Relaxed) as f64,
        ),
        (
            "eagledb_pool_write_errors_total",
            "How often the system has reported that it could not write the pool.",
            node.keyspace.disk().write_errors() as f64,
        ),
        (
            "eagledb_pool_read_errors_total",
            "How often the disk could not read a page of the pool.",
            node.keyspace.disk().read_errors().0 as f64,
        ),
    ] {
        page.value(MetricKind::Counter, name, help, count);
    }
}
