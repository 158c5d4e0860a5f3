//! INFO archive: the progress of the archive that this node writes to or follows.

use crate::command::request::context::Context;
use eagle_metrics::info::Report;
use std::sync::atomic::Ordering;

pub(super) fn archive(report: &mut Report, cx: &Context<'_>) {
    let archiving = cx.node.archiving();
    let figures = *archiving.report.lock();
    let is_archived = cx.thread.with_config(|config| config.archive.archive_mode);
    report.integers(&[("archive_mode", u64::from(is_archived))]);
    if is_archived {
        report.integers(&[
            ("archive_latest_instant_ms", figures.archived_ms),
            ("archive_lag_ms", figures.archive_lag_ms()),
            ("archive_gaps", figures.gaps),
            ("archive_last_gap_end_ms", figures.gap_end_ms),
            ("archive_id", figures.id),
            ("archive_last_segment", figures.segment),
            ("archive_has_snapshot", figures.has_snapshot.into()),
        ]);
        if let Some(stream) = cx.node.repair().replaced_stream.get() {
            let ends = Vec::from_iter(stream.iter().map(|(id, end)| format!("{id}={end}")));
            report.field("archive_repaired_stream", ends.join(","));
        }
    }
    report.integers(&[("standby_mode", u64::from(cx.node.is_standby()))]);
    if cx.node.is_standby() {
        let is_reloading = archiving.is_reloading.load(Ordering::Relaxed);
        report.integers(&[
            ("standby_latest_instant_ms", figures.applied_ms),
            ("standby_lag_ms", figures.standby_lag_ms()),
            ("standby_delay_ms", figures.delay_ms),
            ("standby_loading", is_reloading.into()),
            ("standby_since_ms", figures.switched_at_ms),
        ]);
    }
}
