//! A node's part in an archive: its marks, whether it is a standby, and the last report of the commands that write or follow the archive.

use super::Node;
use eagle_base::clock::unix_ms;
use eagle_cluster::marks::Marks;
use eagle_core::store::Access;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

#[derive(Default)]
pub(crate) struct Archiving {
    pub marks: Arc<Marks>,
    /// `standby-mode`.
    pub is_standby: AtomicBool,
    /// The standby's data are being replaced, so clients must not see them.
    pub is_reloading: AtomicBool,
    /// `standby-mode` has been off since the position in the data was last checked.
    pub was_writable: AtomicBool,
    /// The ID of the client that has last announced itself as an archiver (`REPLCONF capa archive`).
    pub snapshot_client: AtomicU64,
    pub report: Mutex<ArchiveReport>,
}

/// The figures of ARCHIVE REPORT. Times are Unix milliseconds; 0 means that none was reported.
#[derive(Clone, Copy, Default)]
pub(crate) struct ArchiveReport {
    /// When `archive-mode` or `standby-mode` was last changed, or the server started.
    pub switched_at_ms: u64,
    /// The latest instant that can be restored.
    pub archived_ms: u64,
    /// Nothing was written from then until this instant.
    pub idle_until_ms: u64,
    /// When one of those two last changed.
    pub archived_at: Option<Instant>,
    /// The time between two segments with writes.
    pub interval_ms: u64,
    /// The archive's short name, and its last segment. By them the next archiver sees whether the archive was put back.
    pub id: u64,
    pub segment: u64,
    /// The archive has a snapshot of this node, and its stream since.
    pub has_snapshot: bool,
    /// The number of gaps in the archive, and the end of the last one.
    pub gaps: u64,
    pub gap_end_ms: u64,
    /// An object that the latest instant needs is lost.
    pub is_damaged: bool,
    /// The last snapshot of this node has not reached the archive.
    pub has_snapshot_failed: bool,
    /// The standby waits for its operator.
    pub is_stopped: bool,
    /// The latest instant that the standby has applied, and how far it is meant to stay behind.
    pub applied_ms: u64,
    pub delay_ms: u64,
    /// When that instant last changed.
    pub applied_at: Option<Instant>,
    /// The next segment of the followed archive is due within so long.
    pub next_ms: u64,
}

impl ArchiveReport {
    /// Milliseconds since the archive last had all writes. Without a report, they count from the switch.
    pub fn archive_lag_ms(&self) -> u64 {
        self.lag_ms(self.archived_ms.max(self.idle_until_ms), self.archived_at)
    }

    /// The same for the latest applied instant. It includes the delay.
    pub fn standby_lag_ms(&self) -> u64 {
        self.lag_ms(self.applied_ms, self.applied_at)
    }

    fn lag_ms(&self, instant_ms: u64, changed_at: Option<Instant>) -> u64 {
        let age_ms = unix_ms().saturating_sub(match instant_ms {
            0 => self.switched_at_ms,
            reported => reported,
        });
        // A clock that was set back must not hide a standstill.
        age_ms.max(changed_at.map_or(0, |at| at.elapsed().as_millis() as u64))
    }
}

impl Node {
    #[inline]
    pub(crate) fn archiving(&self) -> &Archiving {
        &self.replication.archiving
    }

    /// Whether only ARCHIVE APPLY may change the data.
    #[inline]
    pub(crate) fn is_standby(&self) -> bool {
        self.archiving().is_standby.load(Ordering::Relaxed)
    }

    /// Adds the marks that are due to the replication stream. Call it before a commit that adds to the stream.
    #[inline]
    pub(crate) fn mark_stream(&self) {
        let marks = &self.archiving().marks;
        marks.before_write(&self.keyspace, self.cluster.as_deref());
    }

    /// Adds the marks that are due though no write has come. Does nothing if slot 0 is held for longer than `wait_max`.
    pub(crate) fn mark_idle_stream(&self, wait_max: Duration) {
        // The role does not change while a slot is locked, and no handover begins.
        let Some(_locks) = self.keyspace.try_lock(Access::Slots(&[0]), wait_max) else {
            return;
        };
        let cluster = self.cluster.as_deref();
        // A primary that may have been replaced must not get ahead of its successor's offset.
        let is_served = cluster.is_none_or(|cluster| cluster.topology().is_ok());
        if is_served && self.keeps_stream() && !self.holds_own_writes() {
            self.archiving().marks.while_idle(&self.keyspace, cluster);
        }
    }
}
