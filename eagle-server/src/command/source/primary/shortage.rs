//! A replica whose pool has no room for what its primary sends.
//!
//! The replica stops at the request that does not fit, keeps its data, and tries again every second. That helps if room
//! appears here, but not if the primary shrinks: the deletions come after that request. So the replica asks the primary
//! for its size, and once that fits, it starts over: it drops its own data first, and loads a snapshot straight from
//! the link.

use crate::node::Node;
use crate::repl::follow::{Wire, keyspace_bytes};
use std::io;
use std::time::{Duration, Instant};

/// The longest time between two snapshots that do not fit. Also how long a replica waits before it starts over without
/// knowing the primary's size.
const REST_MAX: Duration = Duration::from_secs(60);

/// What to ask the primary for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Course {
    /// The stream from this node's offset on, as always.
    GoOn,
    /// Try to synchronise, but never delete the current data to make room for the snapshot, because the primary's keys would not fit even
    /// alone.
    KeepData,
    /// A snapshot, for which the present data must go.
    StartOver,
    /// Nothing yet: the last snapshot did not fit.
    Wait,
}

/// The consecutive connections that have failed for lack of room.
#[derive(Default)]
pub(super) struct Shortage(Option<Failures>);

struct Failures {
    /// The offset at which the last connection ended, and since when connections have ended at that offset.
    offset: u64,
    since: Instant,
    /// More than one connection has ended at that offset.
    is_stuck: bool,
    /// How many snapshots have not fitted, and when the last one failed.
    snapshots: Option<(u32, Instant)>,
}

impl Shortage {
    /// Notes how a connection has ended: while it was loading a snapshot, or else at the node's present offset.
    pub(super) fn note(&mut self, node: &Node, ended: &io::Result<()>, was_loading: bool) {
        let offset = node.keyspace.ring_head();
        let kind = ended.as_ref().err().map(io::Error::kind);
        if !matches!(
            kind,
            Some(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        ) {
            self.0.take_if(|failures| failures.offset != offset);
            return;
        }
        let (now, before) = (Instant::now(), self.0.take());
        let snapshots = before.as_ref().and_then(|before| before.snapshots);
        let stuck_since = before
            .filter(|before| before.offset == offset)
            .map(|before| before.since);
        self.0 = Some(Failures {
            offset,
            since: stuck_since.unwrap_or(now),
            is_stuck: stuck_since.is_some(),
            snapshots: was_loading.then(|| (snapshots.map_or(0, |(count, _)| count) + 1, now)),
        });
    }

    /// Notes that a snapshot has been loaded.
    pub(super) fn end(&mut self) {
        self.0 = None;
    }

    /// Decides what to ask for, after the handshake.
    pub(super) fn course(&self, node: &Node, wire: &mut Wire) -> io::Result<Course> {
        let Some(failures) = &self.0 else {
            return Ok(Course::GoOn);
        };
        // Slabs have some waste, and the primary goes on writing.
        let keyspace = &node.keyspace;
        let room = keyspace
            .headroom()
            .ceiling
            .saturating_sub(keyspace.ring_bytes())
            / 16
            * 15;
        let fits = keyspace_bytes(wire)?.map(|bytes| bytes <= room);
        Ok(match (failures.snapshots, fits) {
            (None, Some(false)) => Course::KeepData,
            (None, _) if !failures.is_stuck => Course::GoOn,
            (None, Some(true)) => Course::StartOver,
            (None, None) if failures.since.elapsed() >= REST_MAX => Course::StartOver,
            (None, _) => Course::GoOn,
            (Some((count, at)), Some(true)) if at.elapsed() >= rest(count) => Course::StartOver,
            (Some((_, at)), _) if at.elapsed() < REST_MAX => Course::Wait,
            // The primary's data seems too large for this replica, but try to synchronise anyway. The primary may be Redis or Valkey, where
            // the same keys can take more memory than here.
            (Some(_), Some(false)) => Course::KeepData,
            (Some(_), _) => Course::StartOver,
        })
    }
}

/// The time to wait after so many snapshots that have not fitted.
fn rest(snapshots: u32) -> Duration {
    Duration::from_millis(500 << snapshots.min(8)).min(REST_MAX)
}
