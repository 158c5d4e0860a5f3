//! The snapshot file of a cluster node after a full synchronisation has given that node another history.
//!
//! The file may have writes that the shard has abandoned, so its offset must not win a comparison after a power cut. `nodes.conf` names
//! it as *outdated*, and a start loads it as the oldest of all copies. With `save`, a new snapshot replaces it at once.

use super::saving;
use crate::node::{Node, unix_ms};
use crate::repl::random_hex_id;
use eagle_cluster::lossless::Rules;
use eagle_persist::load::{StreamPosition, marks_of, stream_of};
use std::fs::File;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

/// The lowest offset; 0 would mean unknown.
const OLDEST: u64 = 1;

/// Identifies a snapshot file. Those of other servers have only their time.
fn id_of(path: &Path) -> Option<u64> {
    let marks = marks_of(&File::open(path).ok()?).ok()?;
    Some(marks.number ^ marks.begun_s)
}

/// Call it after a full synchronisation. A snapshot of the old data must not take the file's place after the [`check`].
pub(in crate::command) fn cancel_unfinished(node: &Node) {
    if node.cluster.is_some() && node.saving.is_writing() {
        drop(node.saving.begin_instead(unix_ms() / 1000));
    }
}

/// Saves whether the file is outdated. Call it before the first acknowledgement on each link: the last process may have been killed
/// just after its synchronisation.
pub(in crate::command) fn check(node: &Node) {
    let Some(cluster) = &node.cluster else {
        return;
    };
    let path = saving::file(&node.config.load());
    let (Some(id), Ok(position)) = (id_of(&path), stream_of(&path)) else {
        return;
    };
    let identity = node.history.identity();
    let is_shared = position.is_some_and(|at| {
        (identity.names()).any(|(name, end)| name == at.history && at.offset < end)
    });
    // A history remembers only three IDs, so it may have forgotten that of a file that has passed an earlier check.
    let is_outdated = !is_shared
        && (identity.earlier.is_none() || cluster.look(Rules::outdated_snapshot) == Some(id));
    cluster.act(|state, _| state.set_outdated_snapshot(is_outdated.then_some(id)));
    (node.services().is_snapshot_outdated).store(is_outdated, Relaxed);
}

/// Where the stream continues after a start from the snapshot at `path`, if that is outdated.
pub(super) fn position(node: &Node, path: &Path) -> Option<StreamPosition> {
    let outdated = node.cluster.as_ref()?.look(Rules::outdated_snapshot)?;
    if id_of(path)? != outdated {
        return None;
    }
    tracing::warn!(
        "{} is from before this node's last full synchronisation, so it counts as the oldest copy in the shard",
        path.display()
    );
    Some(StreamPosition {
        history: random_hex_id(),
        offset: OLDEST,
        selected: 0,
    })
}
