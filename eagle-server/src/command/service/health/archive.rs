//! Checks of the archive that this node writes to or follows. They rest on the reports of `eagledb archive` and `eagledb standby`.

use super::Case;
use eagle_base::clock::unix_ms;
use eagle_metrics::health::{Finding, Reason};
use std::sync::atomic::Ordering;

/// An archive is behind if its latest instant is older, and so is a standby, apart from intended waits.
const BEHIND_MS: u64 = 30_000;
/// For so long a gap is shown after its end.
const GAP_SHOWN_MS: u64 = 3_600_000;

fn is_archived(case: &Case<'_>) -> bool {
    case.node.config.load().archive.archive_mode && !case.node.is_standby()
}

pub(super) fn damaged(case: &Case<'_>) -> Option<Finding> {
    let detail = "An object that the latest instant needs is missing or damaged.";
    let is_damaged = case.node.archiving().report.lock().is_damaged;
    (is_archived(case) && is_damaged).then(|| Finding::critical(Reason::ArchiveDamaged, detail))
}

pub(super) fn snapshot_failed(case: &Case<'_>) -> Option<Finding> {
    let detail = "Until one succeeds, the archive grows and restores take longer.";
    let has_failed = case.node.archiving().report.lock().has_snapshot_failed;
    (is_archived(case) && has_failed)
        .then(|| Finding::warning(Reason::ArchiveSnapshotFailed, detail))
}

pub(super) fn behind(case: &Case<'_>) -> Option<Finding> {
    let report = *case.node.archiving().report.lock();
    let lag_ms = report.archive_lag_ms();
    (is_archived(case) && lag_ms.saturating_sub(report.interval_ms) > BEHIND_MS).then(|| {
        let detail = match report.archived_ms {
            0 => "archive-mode is on, but `eagledb archive` has reported no instant that can be restored.".to_owned(),
            _ => format!(
                "The archive lacks the last {} s.",
                lag_ms / 1000
            ),
        };
        Finding::warning(Reason::ArchiveBehind, detail)
    })
}

pub(super) fn gap(case: &Case<'_>) -> Option<Finding> {
    let ended_ms = case.node.archiving().report.lock().gap_end_ms;
    let age_ms = unix_ms().saturating_sub(ended_ms);
    (is_archived(case) && age_ms < GAP_SHOWN_MS).then(|| {
        let detail = format!(
            "A gap has ended, or a new timeline has begun, {} s ago.",
            age_ms / 1000
        );
        Finding::warning(Reason::ArchiveGap, detail)
    })
}

pub(super) fn standby(case: &Case<'_>) -> Option<Finding> {
    if !case.node.is_standby() {
        return None;
    }
    let archiving = case.node.archiving();
    if archiving.is_reloading.load(Ordering::Relaxed) {
        let detail =
            "This standby is being loaded from the archive. Reads are refused with LOADING.";
        return Some(Finding::warning(Reason::StandbyLoading, detail).sending_away(true));
    }
    let report = *archiving.report.lock();
    if report.is_stopped {
        let detail = "It keeps its data, because following the archive could lose them.";
        return Some(Finding::critical(Reason::StandbyStopped, detail));
    }
    let lag_ms = report.standby_lag_ms();
    (lag_ms.saturating_sub(report.next_ms) > report.delay_ms.saturating_add(BEHIND_MS)).then(|| {
        let detail = match report.applied_ms {
            0 => "standby-mode is on, but `eagledb standby` has reported no progress.".to_owned(),
            _ => format!("The data of this standby are {} s old.", lag_ms / 1000),
        };
        Finding::warning(Reason::StandbyBehind, detail)
    })
}
