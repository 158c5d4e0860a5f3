//! This node's part in a backup of one instant for all shards.
//!
//! ```text
//!   eagledb backup                      each primary
//!   REPLCONF hold-writes MS   ------>   writers wait, for MS milliseconds at most
//!     (until all have replied)
//!   SYNC                      ------>   the snapshot's cut is made at once, and writers go on
//!                             <------   +CUT MICROSECONDS-HELD, and the snapshot; or a disconnect if the hold has lapsed
//! ```
//!
//! All holds have begun before the first one ends, and each cut lies within its hold. So all snapshots show one instant.
//!
//! An archiver holds nothing. Its snapshot begins with `+AT UNIX-MILLISECONDS`, a time that is no earlier than the cut.

use super::saving;
use crate::node::Node;
use crate::repl::{Batch, Member};
use eagle_base::clock::{steady_ms, unix_ms};
use eagle_persist::snapshot::Progress;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The longest hold.
pub(in crate::command) const HOLD_MS_MAX: u64 = 60_000;

/// Why a client gets a snapshot of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::command) enum Purpose {
    /// It holds writes, or did until its hold lapsed.
    Backup,
    Archive,
}

/// `None` unless the client asks for a snapshot as `eagledb backup` or `eagledb archive` does.
pub(in crate::command) fn purpose(node: &Node, member: &Member) -> Option<Purpose> {
    let (client, offer) = (member.replica.client.id, &member.replica.offer);
    if !offer.snapshot_only || !offer.takes_marks {
        None
    } else if node.clients.pause.holder() == Some(client) {
        Some(Purpose::Backup)
    } else {
        let archiver = node.archiving().snapshot_client.load(Ordering::Relaxed);
        (archiver == client).then_some(Purpose::Archive)
    }
}

/// Starts the client's snapshot. It waits neither for `repl-diskless-sync-delay` nor for the synchronisations of replicas.
pub(in crate::command) fn start(node: &Arc<Node>, member: Member, purpose: Purpose) {
    let (owner, client) = (node.clone(), member.replica.client.id);
    let started = node
        .replication
        .syncs
        .start_alone(member, move |batch, progress| {
            match send(&owner, batch, progress, purpose) {
                Ok(()) => tracing::info!("The snapshot for a backup was sent"),
                Err(error) => tracing::warn!("The snapshot for a backup has failed: {error}"),
            }
            owner.clients.pause.release(client, steady_ms());
        });
    if let Err(error) = started {
        node.clients.pause.release(client, steady_ms());
        tracing::warn!("Can't start the snapshot for a backup: {error}");
    }
}

fn send(node: &Node, batch: &Batch, progress: &Arc<Progress>, purpose: Purpose) -> io::Result<()> {
    let (config, member) = (node.config.snapshot(), &batch.members[0]);
    let job = saving::transfer_job(node, &config, batch, progress);
    job.run_diskless(|| {
        let line = match purpose {
            Purpose::Archive => format!("+AT {}\r\n", unix_ms()),
            Purpose::Backup => {
                let held = node
                    .clients
                    .pause
                    .release(member.replica.client.id, steady_ms());
                let held = held.ok_or_else(|| io::Error::other("the hold on writes has lapsed"))?;
                format!("+CUT {}\r\n", held.as_micros())
            }
        };
        member.transfer.push(line.into(), false);
        Ok(())
    })
}

/// Lets writers go on if the holder has disconnected. Called several times a second.
pub(super) fn release_if_gone(node: &Node) {
    if let Some(client) = node.clients.pause.holder()
        && node.clients.registry.find(client).is_none()
    {
        node.clients.pause.release(client, steady_ms());
    }
}
