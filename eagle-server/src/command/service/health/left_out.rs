//! Health checks for writes that still exist but that clients cannot read, because they are only in a set-aside file or on another node.

use super::Case;
use crate::command::service::{foreign_keys, leftovers, unused_pools};
use eagle_metrics::health::{Finding, Reason, listed};

pub(super) fn kept_copies(case: &Case<'_>) -> Option<Finding> {
    if let Some(failure) = foreign_keys::failure(case.node) {
        return Some(Finding::critical(Reason::CopyKept, failure));
    }
    let kept = case.node.files.kept_copies();
    let names = Vec::from_iter(kept.iter().map(|path| path.display().to_string()));
    let detail = || {
        format!(
            "Keys that their present primary may lack are kept in {}, unless you have created it empty. `eagledb restore --merge \
             --match` brings some back, over any newer values. Then remove each file.",
            listed(&names)
        )
    };
    (!names.is_empty()).then(|| Finding::warning(Reason::CopyKept, detail()))
}

pub(super) fn shortened_files(case: &Case<'_>) -> Option<Finding> {
    let pool = case.node.repair().ahead.lock().clone()?;
    let detail = format!(
        "The append-only files had been shortened, and were loaded. Only {} has the writes that they lacked.",
        pool.display()
    );
    Some(Finding::warning(Reason::FilesShortened, detail))
}

pub(super) fn unused_snapshot(case: &Case<'_>) -> Option<Finding> {
    let detail = leftovers::unused_snapshot(case.node, case.config)?;
    Some(Finding::warning(Reason::SnapshotUnused, detail))
}

pub(super) fn unloaded_files(case: &Case<'_>) -> Option<Finding> {
    let detail = leftovers::unloaded_files(case.node, case.config)?;
    Some(Finding::warning(Reason::FilesUnloaded, detail))
}

pub(super) fn unused_pools(case: &Case<'_>) -> Option<Finding> {
    let detail = unused_pools::advice(case.node)?;
    Some(Finding::warning(Reason::PoolUnused, detail))
}

pub(super) fn stray_keys(case: &Case<'_>) -> Option<Finding> {
    foreign_keys::strays(case.node).map(|detail| Finding::warning(Reason::StrayKeys, detail))
}

pub(super) fn stalled_migration(case: &Case<'_>) -> Option<Finding> {
    let detail = foreign_keys::stalled(case.node)?;
    Some(Finding::warning(Reason::MigrationStalled, detail))
}
