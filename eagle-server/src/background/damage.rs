//! Checks the pool against its checksums after a start, and mends a damaged pool where a good copy exists.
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
use eagle_base::progress;
use eagle_core::pmem::Damaged;
use eagle_persist::pace::Pace;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::park_timeout;
use std::time::{Duration, Instant};

/// The time between two looks while requests can find damage, and while they cannot.
const PERIOD: Duration = Duration::from_millis(100);
const IDLE_PERIOD: Duration = Duration::from_secs(1);

/// The pause after the disk has failed to read a step.
const RETRY: Duration = Duration::from_secs(10);

/// While the pool is paged, the check takes one part in this many of the time: clients need the disk.
const PAGED_DUTY: u32 = 20;

/// The time between two attempts of a primary.
const MEND_PERIOD: Duration = Duration::from_secs(1);

/// After its start, a primary of a cluster gives its replicas this long to connect. A failover is quicker than loading files.
const REPLICAS_WAIT: Duration = Duration::from_secs(5);

/// Works until `stop` is set.
pub fn run(node: &Node, stop: &AtomicBool) {
    let seals = node.keyspace.seals();
    let (mut mender, mut pace, mut check_at) = (None, Pace::new(), Instant::now());
    while seals.are_kept() && progress::goes_on(stop) {
        node.halt.sit_out();
        match seals.damage() {
            None => seals.add_tables(),
            Some(damaged) => mender
                .get_or_insert_with(|| Mender::begin(node, damaged))
                .step(node),
        }
        let started = Instant::now();
        match (started >= check_at).then(|| seals.check_step()) {
            Some(Ok(true)) if node.keyspace.is_paging() => {
                park_timeout(IDLE_PERIOD.min(started.elapsed() * (PAGED_DUTY - 1)));
            }
            Some(Ok(true)) => pace.give_way(),
            // The watcher of the disk reports it.
            Some(Err(_)) => check_at = started + RETRY,
            _ if seals.may_unwind() => park_timeout(PERIOD),
            _ => node.rest(IDLE_PERIOD, false),
        }
    }
}

struct Mender {
    tried_at: Option<Instant>,
    /// A second request would only make the cluster take this node for failed again.
    has_asked_for_failover: bool,
    /// The print of files that were found unreadable.
    bad_files: Option<u64>,
}

impl Mender {
    fn begin(node: &Node, damaged: Damaged) -> Mender {
        node.saving.note_damage();
        tracing::error!(
            "Bytes on the disk have changed: {damaged}. Requests that need them get an error, and writes are refused. The \
             server mends itself if a replica, its primary or its files have all writes; otherwise see `eagledb pool salvage`"
        );
        if let Err(error) = node.keyspace.seals().record_damage() {
            tracing::warn!("Can't note the damage in the pool: {error}");
        }
        Mender {
            tried_at: None,
            has_asked_for_failover: false,
            bad_files: None,
        }
    }

    fn step(&mut self, node: &Node) {
        if !node.is_serving.load(Ordering::Acquire) || node.shutdown.is_scheduled() {
            return;
        }
        if let Some(link) = node.following.link() {
            if matches!(link.phase(), LinkPhase::Connected | LinkPhase::Sync) {
                restart(node, "synchronise with its primary");
            }
        } else if self.tried_at.is_none_or(|at| at.elapsed() >= MEND_PERIOD) {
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
