//! Ending the server, once the data are safe.
//!
//! The next start finds the data in the pool, or else in a last snapshot:
//!
//! ```text
//!   a snapshot is asked for (`save`, SHUTDOWN SAVE)   it is written
//!   else                                              the pool is written to the disk; if it cannot be, or if its
//!                                                     file has lost its name, a snapshot is written instead
//! ```
//!
//! With SHUTDOWN FAILOVER, a primary hands over to a replica before it writes its last snapshot, so that clients do not have to wait for
//! the snapshot.
//!
//! If a snapshot fails the server goes on, as redis-server does, unless the pool has everything and nobody has asked for
//! that snapshot in particular. SHUTDOWN NOSAVE and FORCE end it in any case.

use super::pool_file::{Loss, loss_after_sync};
use super::replication::primary;
use super::saving::{self, SaveError};
use super::{append_log, step_down};
use crate::node::Node;
use crate::node::shutdown::{Scheduled, ShutdownRequest};
use crate::session::{PauseMode, PausedBy};
use eagle_base::clock::{steady_ms, steady_s};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::{Acquire, Relaxed};

/// Whether the server must not end now. Logs why.
pub fn is_refused(node: &Node, request: ShutdownRequest) -> bool {
    append_log::keeps_from_ending(node, request) || step_down::keeps_from_ending(node, request)
}

/// Whether the server can end at once.
pub fn needs_nothing(node: &Node, request: ShutdownRequest) -> bool {
    !request.failover
        && !wants_snapshot(node, request)
        && !needs_pool(node, request)
        && !primary::is_awaited_at_shutdown(node, request)
}

/// Whether all data are here, and not in a file that is being loaded, or will be. Such a file must not be overwritten
/// with a part of its data.
fn has_data(node: &Node) -> bool {
    node.process.is_serving.load(Acquire)
        && node.files.loading.current().is_none()
        && !node.is_replacing_pool()
}

/// Whether a snapshot is asked for.
pub(in crate::command) fn wants_snapshot(node: &Node, request: ShutdownRequest) -> bool {
    let is_default = !node.config.load().persistence.save.is_empty() && !node.is_damaged();
    has_data(node) && request.save.unwrap_or(is_default)
}

/// Whether the next start must find the data in the pool's file if there is no snapshot.
fn needs_pool(node: &Node, request: ShutdownRequest) -> bool {
    has_data(node) && request.save != Some(false) && node.storage.opened.0.path.is_some()
}

/// Whether a snapshot must take the place of the pool.
fn must_replace_pool(node: &Node, request: ShutdownRequest) -> bool {
    let loss = needs_pool(node, request).then(|| loss_after_sync(node));
    let Some(loss) = loss.flatten() else {
        return false;
    };
    tracing::warn!("A snapshot is written before exiting: {loss}.");
    true
}

/// Ends the server as `scheduled`, after the replicas have everything and the data are safe. Returns false if the
/// server goes on: the data are not safe and the end is not forced, or the shutdown was cancelled. It blocks and needs a
/// thread of its own, as the client that asked may be gone before the end.
pub fn shut_down(node: &Node, scheduled: Scheduled, request: ShutdownRequest) -> bool {
    let ends = try_to_end(node, scheduled, request);
    if !ends {
        tracing::warn!(
            "Errors trying to shut down the server. Check the logs for more information."
        );
    }
    ends
}

fn try_to_end(node: &Node, scheduled: Scheduled, request: ShutdownRequest) -> bool {
    let shutdown = &node.process.shutdown;
    tracing::warn!("User requested shutdown...");
    if is_refused(node, request) && shutdown.give_up(scheduled) {
        return false;
    }
    let saves = wants_snapshot(node, request) || must_replace_pool(node, request);
    let waits = primary::is_awaited_at_shutdown(node, request);
    if !saves && !waits && !request.failover {
        primary::tell_lagging(node);
        return shutdown.finish(scheduled);
    }
    let _held = shutdown.hold_dataset();
    if !shutdown.stands(scheduled) {
        // Another thread has completed or cancelled this shutdown.
        return shutdown.is_requested();
    }
    // Anything written now would be neither in the snapshot nor at the replicas.
    pause_writes(node);
    if waits {
        primary::catch_up(node, scheduled);
        step_down::await_synchronous_replica(node, scheduled);
    }
    if shutdown.stands(scheduled) {
        primary::tell_lagging(node);
        // `appendonly` may have been turned on during the wait.
        if waits && append_log::keeps_from_ending(node, request) {
            shutdown.give_up(scheduled);
        }
    }
    let hands_over = request.failover && !node.replication.following.is_replica();
    if hands_over && shutdown.stands(scheduled) {
        step_down::hand_over(node, scheduled);
    }
    if saves && hands_over && step_down::has_handed_over(node) {
        // End the write pause while the snapshot is written, so that the waiting clients are redirected to the new primary now.
        resume_writes(node);
        save(node, scheduled, request);
        pause_writes(node);
        // Save again if this node is the primary again. Its successor may have failed, and this node may have accepted writes since the
        // snapshot.
        if !node.replication.following.is_replica() {
            save(node, scheduled, request);
        }
    } else if saves {
        save(node, scheduled, request);
    }
    // Hand over now if that did not happen before the snapshot. This node may have been a replica then, and have won an election while it
    // was saving.
    if request.failover && !hands_over && shutdown.stands(scheduled) {
        step_down::hand_over(node, scheduled);
    }
    let ends = shutdown.finish(scheduled);
    if !ends {
        resume_writes(node);
    }
    ends
}

fn pause_writes(node: &Node) {
    node.clients
        .pause
        .start(PausedBy::Server, u64::MAX, PauseMode::Write, steady_ms());
    step_down::set_ending(node, true);
}

fn resume_writes(node: &Node) {
    step_down::set_ending(node, false);
    node.clients.pause.end(PausedBy::Server);
}

/// Writes the last snapshot. If that fails and the data are not safe without it, cancels the shutdown.
fn save(node: &Node, scheduled: Scheduled, request: ShutdownRequest) {
    let shutdown = &node.process.shutdown;
    shutdown.save(scheduled, || {
        tracing::info!("Saving the final RDB snapshot before exiting.");
        if save_last(node, scheduled) || request.force || !shutdown.stands(scheduled) {
            return;
        }
        if let Some(place) = place_without_snapshot(node, request) {
            tracing::warn!("Error trying to save the DB. {place} has everything: exiting.");
        } else if shutdown.give_up(scheduled) {
            tracing::warn!("Error trying to save the DB, can't exit.");
        }
    });
}

/// Where the data are although the last snapshot has failed; `None` if they are nowhere, or if the snapshot itself was
/// asked for.
fn place_without_snapshot(node: &Node, request: ShutdownRequest) -> Option<String> {
    let is_by_default = request.save.is_none() && request.by_signal;
    let is_asked_for = wants_snapshot(node, request) && !is_by_default;
    if is_asked_for || node.storage.opened.0.path.is_none() {
        return None;
    }
    match loss_after_sync(node) {
        None if node.is_damaged() => Some("But for its damage, the pool".to_owned()),
        None => Some("The pool".to_owned()),
        // As redis-server, which writes its snapshot to the renamed folder.
        Some(Loss::Renamed { to, .. }) if node.keyspace.sync().is_ok() => {
            Some(format!("The pool, now {},", to.display()))
        }
        Some(loss) => {
            tracing::warn!(
                "There is no other place for the data: {loss}. SHUTDOWN NOSAVE ends the server without them."
            );
            None
        }
    }
}

/// Writes the last snapshot. Returns whether it succeeded, or is not needed any more.
fn save_last(node: &Node, scheduled: Scheduled) -> bool {
    loop {
        // Skip the snapshot if a full synchronisation has begun. The primary has the data, and the snapshot file must not be overwritten
        // with only a part of it.
        if node.replication.following.is_replica() && !has_data(node) {
            return true;
        }
        // Writes are paused, and would stay so if this unwound.
        let saved = catch_unwind(AssertUnwindSafe(|| {
            let guard = node.files.saving.begin_instead(steady_s());
            // If the shutdown was cancelled just before, there was no snapshot to cancel yet.
            let is_called_off = !node.process.shutdown.stands(scheduled);
            guard.progress.is_cancelled.fetch_or(is_called_off, Relaxed);
            saving::write(node, guard, || ()).map_err(SaveError::Failed)
        }));
        let is_called_off = matches!(&saved, Ok(Err(error)) if error.is_called_off());
        // A FLUSHALL that began before the pause cancels a snapshot that still has the deleted data. Then another one
        // is written.
        if !is_called_off || !node.process.shutdown.stands(scheduled) {
            return matches!(saved, Ok(Ok(())));
        }
    }
}
