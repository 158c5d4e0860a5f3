//! Decides when a damaged pool is replaced by a new one, and where the data for the new pool comes from.
//!
//! A damaged pool serves the keys that it can read, and takes no more writes. For a repair, the node restarts within the same process, with
//! the same settings and users, and fills a new pool. If that fails, the node restarts again and serves the damaged pool.
//!
//! ```text
//!   the damaged node is                           how it gets its data back
//!   a replica whose primary accepts it            synchronises in full
//!   a primary after FLUSHALL                      starts with no keys
//!   a primary of a cluster                        hands its slots to a replica that has all writes, and so becomes a replica
//!   a server whose intact files have all writes   loads those files
//! ```

use super::attempts::Attempts;
use crate::command::own_files::{self, Unfit};
use crate::command::step_down;
use crate::node::Node;
use crate::node::repair::{Origin, Probe};
use crate::opening;
use eagle_base::clock::unix_ms;
use eagle_base::process::threads;
use eagle_core::pmem::{Damaged, try_undamaged};
use eagle_core::store::Access;
use eagle_core::text::human_bytes::human_bytes;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// How often the node looks for a source from which a new pool can be filled.
const PERIOD: Duration = Duration::from_millis(500);

/// After its start, a cluster primary with a damaged pool waits this long for its replicas to connect before it loads its files. A failover
/// to a replica is quicker than loading files.
const REPLICAS_WAIT: Duration = Duration::from_secs(5);

/// The primary's answer to a replica with a damaged pool is valid only for this long. The replica normally gets a new answer each second,
/// when it reconnects.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(2);

/// The disk space that a new pool needs in addition to its data pages.
const SPARE_BYTES: u64 = 8 << 20;

pub(super) struct Repair {
    looked_at: Option<Instant>,
    /// Limits how often this node asks for a failover, because each request makes the cluster treat this node as failed.
    failovers: Attempts,
    replacements: Attempts,
}

impl Repair {
    pub fn begin(node: &Node, damaged: Damaged) -> Repair {
        node.files.saving.note_damage();
        tracing::error!(
            "Bytes on the disk have changed, or cannot be read: {damaged}. Requests that need them get an error, and writes are refused. The \
             server repairs itself if a replica, its primary or its files have all writes; otherwise see `eagledb pool salvage`"
        );
        if let Err(error) = node.keyspace.seals().record_damage() {
            tracing::warn!("Can't note the damage in the pool: {error}");
        }
        let failures = node.repair().failures.load(Ordering::Relaxed);
        let replacements = Attempts {
            failures,
            failed_at: (failures > 0).then(Instant::now),
        };
        if failures > 0 {
            let obstacle = "the last attempt failed, and the log has the cause";
            *node.repair().obstacle.lock() = Some(obstacle.to_owned());
        }
        Repair {
            looked_at: None,
            failovers: Attempts::default(),
            replacements,
        }
    }

    pub fn step(&mut self, node: &Node) {
        let is_serving = node.process.is_serving.load(Ordering::Acquire)
            && !node.process.shutdown.is_scheduled();
        if !is_serving || self.looked_at.is_some_and(|at| at.elapsed() < PERIOD) {
            return;
        }
        let found = self.find_origin(node);
        self.looked_at = Some(Instant::now());
        match found {
            Ok(Some(origin)) => restart(node, origin),
            Ok(None) => {}
            Err(obstacle) => {
                let before = node.repair().obstacle.lock().replace(obstacle.clone());
                if before.as_ref() != Some(&obstacle) {
                    tracing::error!("The damaged pool stays in use: {obstacle}");
                }
            }
        }
    }

    /// Finds the source from which a new pool can be filled. Returns `None` if it is too early to tell, and an error text if something
    /// prevents the repair.
    fn find_origin(&mut self, node: &Node) -> Result<Option<Origin>, String> {
        if let Some(link) = node.replication.following.link() {
            if link.leaves_cluster() {
                return Err("this primary follows a server outside its cluster".to_owned());
            }
            if link.is_up() {
                link.hang_up();
            }
            // The probe asks the primary whether it would send its data. Use each answer only once: if something else delays the repair,
            // the answer may be out of date afterwards.
            let answer = match &mut *node.repair().probe.lock() {
                Probe::Sent => return Ok(None),
                Probe::Wanted => Probe::Wanted,
                probe => std::mem::take(probe),
            };
            check_restart(node)?;
            let ready_at = *node.repair().primary_ready_at.lock();
            if ready_at.is_none_or(|at| at.elapsed() > ANSWER_AGE_MAX) {
                return match link.is_first_attempt() {
                    true => Ok(None),
                    false => Err("the primary cannot send its data now".to_owned()),
                };
            }
            check_room(node, node.keyspace.usage().pages)?;
            return match answer {
                Probe::Accepted => Ok(Some(Origin::Primary)),
                Probe::Refused(why) => Err(format!("the primary refuses to send its data: {why}")),
                // Ask the primary last whether it would send its data, after all other checks have passed. The question may make the
                // primary begin a snapshot.
                Probe::Unwanted if self.replacements.is_due() => {
                    *node.repair().probe.lock() = Probe::Wanted;
                    Ok(None)
                }
                _ => Ok(None),
            };
        }
        if node.replication.following.is_recast() {
            return Ok(None);
        }
        // Restart with an empty pool only after a FLUSHALL. A pool that merely looks empty is not enough, because it may look so only
        // through damage. Delay the restart a moment, so that the client gets the reply to FLUSHALL first.
        let flushed_at = *node.repair().flushed_at.lock();
        if let Some(flushed_at) = flushed_at.filter(|_| node.keyspace.is_empty()) {
            check_restart(node)?;
            check_room(node, 0)?;
            let catalogue = try_undamaged(|| catalogue(node));
            let catalogue = catalogue.map_err(|_| "the function libraries are damaged")?;
            return Ok((flushed_at.elapsed() >= PERIOD).then_some(Origin::Flushed(catalogue)));
        }
        if self.failovers.is_due() && step_down::yield_slots(node, "the pool is damaged") {
            // Count the failover request as failed, so that the next request is delayed. If the failover does succeed, the next check finds
            // that this node is a replica.
            self.failovers.note_failure();
            return Ok(None);
        }
        if node.cluster.is_some() && node.process.started.elapsed() < REPLICAS_WAIT {
            return Ok(None);
        }
        self.check_files(node)
    }

    fn check_files(&mut self, node: &Node) -> Result<Option<Origin>, String> {
        check_restart(node)?;
        if !own_files::have_all_writes(node) {
            return Err("no file has all writes".to_owned());
        }
        check_room(node, node.keyspace.usage().pages)?;
        if !self.replacements.is_due() {
            return Ok(None);
        }
        let checked = own_files::check(node);
        match checked.and_then(|()| own_files::digest(node).ok_or(Unfit::Unchecked)) {
            Ok(digest) => Ok(Some(Origin::Files(digest))),
            Err(unfit) => {
                self.replacements.note_failure();
                Err(format!("the files cannot replace it, as {unfit}"))
            }
        }
    }
}

/// Fails if the node could not restart with its current settings.
fn check_restart(node: &Node) -> Result<(), String> {
    own_files::check_place(node)?;
    check_socket(&node.config.load().network.unixsocket)?;
    let probe = threads::start("probe", || ());
    let _ = probe.map_err(|_| "the system refuses new threads")?.join();
    Ok(())
}

/// Fails if the Unix socket could not be created again.
fn check_socket(path: &str) -> Result<(), String> {
    let Some(folder) = Path::new(path).parent() else {
        return Ok(());
    };
    rustix::fs::access(folder.join("."), rustix::fs::Access::WRITE_OK)
        .map_err(|error| format!("the folder of 'unixsocket' cannot be written: {error}"))
}

/// Fails if the disk has no room for a new pool with `bytes` of pages, beside the damaged one.
fn check_room(node: &Node, bytes: u64) -> Result<(), String> {
    let needed = bytes + bytes / 16 + SPARE_BYTES;
    match opening::free_bytes(&node.config.load()) {
        Some(free) if free < needed => Err(format!(
            "its disk needs {} free for a new pool",
            human_bytes(needed)
        )),
        _ => Ok(()),
    }
}

fn catalogue(node: &Node) -> Vec<u8> {
    let (guard, mut worker) = (node.keyspace.pin(), node.keyspace.worker());
    let view = (node.keyspace).view(&mut worker, &guard, Access::LockFree, unix_ms());
    view.catalogue().to_vec()
}

fn restart(node: &Node, origin: Origin) {
    let purpose = match origin {
        Origin::Files(_) => "to load its files",
        Origin::Primary => "to synchronise with its primary",
        Origin::Flushed(_) => "as the damaged one has no keys",
    };
    *node.repair().next.lock() = Some(origin);
    if node.process.shutdown.begin_restart() {
        tracing::warn!("The server restarts with a new pool, {purpose}");
    }
}
