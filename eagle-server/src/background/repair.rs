//! Replaces a damaged pool where a good copy exists.
//!
//! A damaged pool serves the keys that it can read, and takes no more writes. Mending never changes it: the server begins anew in the
//! same process, with the same settings and users, and sets the pool aside.
//!
//! ```text
//!   a replica whose primary answers        begins anew, and synchronises in full
//!   a primary of a cluster                 hands its slots to a replica that has all writes, and so becomes a replica
//!   a server whose files have all writes   begins anew, and loads them
//! ```

use crate::command::{own_files, step_down};
use crate::node::Node;
use crate::repl::LinkPhase;
use eagle_core::pmem::Damaged;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The time between two attempts of a primary.
const PERIOD: Duration = Duration::from_secs(1);

/// After its start, a primary of a cluster gives its replicas this long to connect. A failover is quicker than loading files.
const REPLICAS_WAIT: Duration = Duration::from_secs(5);

pub(super) struct Repair {
    tried_at: Option<Instant>,
    /// A second request would only make the cluster take this node for failed again.
    has_asked_for_failover: bool,
    /// The print of files that were found unreadable.
    bad_files: Option<u64>,
}

impl Repair {
    pub fn begin(node: &Node, damaged: Damaged) -> Repair {
        node.saving.note_damage();
        tracing::error!(
            "Bytes on the disk have changed: {damaged}. Requests that need them get an error, and writes are refused. The \
             server mends itself if a replica, its primary or its files have all writes; otherwise see `eagledb pool salvage`"
        );
        if let Err(error) = node.keyspace.seals().record_damage() {
            tracing::warn!("Can't note the damage in the pool: {error}");
        }
        Repair {
            tried_at: None,
            has_asked_for_failover: false,
            bad_files: None,
        }
    }

    pub fn step(&mut self, node: &Node) {
        if !node.is_serving.load(Ordering::Acquire) || node.shutdown.is_scheduled() {
            return;
        }
        if let Some(link) = node.following.link() {
            if matches!(link.phase(), LinkPhase::Connected | LinkPhase::Sync) {
                restart(node, "synchronise with its primary");
            }
        } else if self.tried_at.is_none_or(|at| at.elapsed() >= PERIOD) {
            self.try_as_primary(node);
            self.tried_at = Some(Instant::now());
        }
    }

    fn try_as_primary(&mut self, node: &Node) {
        if !self.has_asked_for_failover && step_down::yield_slots(node) {
            self.has_asked_for_failover = true;
            return;
        }
        let awaits_replicas = node.cluster.is_some() && node.started.elapsed() < REPLICAS_WAIT;
        if awaits_replicas || node.following.is_recast() || !own_files::have_all_writes(node) {
            return;
        }
        let config = node.config.snapshot();
        let print = own_files::print(&config);
        if print == self.bad_files {
            return;
        }
        if own_files::can_be_read(&config) {
            restart(node, "load its files");
        } else {
            self.bad_files = print;
            tracing::error!("The files cannot replace the damaged pool: they are damaged too");
        }
    }
}

fn restart(node: &Node, purpose: &str) {
    if node.shutdown.begin_restart() {
        tracing::warn!("The server begins anew without its damaged pool, to {purpose}");
    }
}
