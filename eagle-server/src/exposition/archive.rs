//! Metrics of archives. There are none without `archive-mode` or `standby-mode`.

use crate::node::Node;
use eagle_metrics::export::{Exposition, MetricKind};

pub(super) fn archive(page: &mut Exposition, node: &Node) {
    let report = *node.archiving().report.lock();
    let seconds = |ms: u64| ms as f64 / 1000.0;
    if node.config.load().archive.archive_mode {
        page.value(
            MetricKind::Gauge,
            "eagledb_archive_lag_seconds",
            "The time since the archive last had all writes.",
            seconds(report.archive_lag_ms()),
        );
        page.value(
            MetricKind::Gauge,
            "eagledb_archive_gaps",
            "Periods within the archive that cannot be restored.",
            report.gaps as f64,
        );
    }
    if node.is_standby() {
        page.value(
            MetricKind::Gauge,
            "eagledb_standby_lag_seconds",
            "The age of the latest instant that the standby has applied, including its delay.",
            seconds(report.standby_lag_ms()),
        );
    }
}
