//! Metrics of the server's health, and of the room on its disks.

use crate::command::health;
use crate::node::Node;
use eagle_metrics::export::{Exposition, MetricKind};
use eagle_metrics::health::{DiskSpace, Judgement, Level, Reason, WRITES_LEFT_OUT};

/// The health verdict; "starting" while there is no node yet.
pub(super) fn judge(node: Option<&Node>) -> Judgement {
    let starting = || Judgement {
        findings: vec![health::not_serving(None)],
    };
    node.map_or_else(starting, health::examine)
}

pub(super) fn judgement(page: &mut Exposition, judgement: &Judgement) {
    let number = |level: Level| f64::from(level as u8);
    page.value(
        MetricKind::Gauge,
        "eagledb_health_level",
        "The worst finding: 0 none, 1 warning, 2 critical.",
        number(judgement.level()),
    );
    page.labelled(
        MetricKind::Gauge,
        "eagledb_health_finding",
        "Each thing that can be wrong: 0 not found, 1 warning, 2 critical.",
        "reason",
        (Reason::ALL.iter())
            .map(|reason| (reason.name(), judgement.find(*reason).map(|it| it.level)))
            .chain([(
                WRITES_LEFT_OUT,
                judgement.writes_left_out().map(|it| it.level),
            )])
            .map(|(name, level)| (name.to_owned(), number(level.unwrap_or(Level::Ok)))),
    );
    page.value(
        MetricKind::Gauge,
        "eagledb_ready",
        "Whether /readyz says that clients should be sent here.",
        f64::from(u8::from(judgement.unready().is_none())),
    );
}

pub(super) fn disks(page: &mut Exposition, node: &Node) {
    let measured = health::measured(node);
    let disks = [("pool", measured.pool_disk), ("files", measured.files_disk)];
    let samples = |bytes: fn(DiskSpace) -> u64| {
        let known = disks.into_iter();
        known.filter_map(move |(of, disk)| Some((of.to_owned(), bytes(disk?) as f64)))
    };
    page.labelled(
        MetricKind::Gauge,
        "eagledb_disk_free_bytes",
        "Free space on the disk of the pool, and on that of snapshots and append-only files.",
        "of",
        samples(|disk| disk.free),
    );
    page.labelled(
        MetricKind::Gauge,
        "eagledb_disk_size_bytes",
        "Size of these disks.",
        "of",
        samples(|disk| disk.size),
    );
}
