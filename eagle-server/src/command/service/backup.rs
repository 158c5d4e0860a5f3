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

use super::saving;
use crate::node::{Node, unix_ms};
use crate::repl::{Batch, Member};
use eagle_persist::snapshot::Progress;
use std::io;
use std::sync::Arc;

/// The longest hold.
pub(in crate::command) const HOLD_MS_MAX: u64 = 60_000;

/// Whether the client holds writes, or did until its hold lapsed, and asks for a snapshot as `eagledb backup` does.
pub(in crate::command) fn is_holder(node: &Node, member: &Member) -> bool {
    let replica = &member.replica;
    node.pause.holder() == Some(replica.client.id)
        && replica.offer.snapshot_only
        && replica.offer.takes_marks
}

/// Starts the holder's snapshot. It waits neither for `repl-diskless-sync-delay` nor for the synchronisations of replicas.
pub(in crate::command) fn start(node: &Arc<Node>, member: Member) {
    let (owner, client) = (node.clone(), member.replica.client.id);
    let started = node.syncs.start_alone(member, move |batch, progress| {
        match send(&owner, batch, progress) {
            Ok(()) => tracing::info!("The snapshot for a backup was sent"),
            Err(error) => tracing::warn!("The snapshot for a backup has failed: {error}"),
        }
        owner.pause.release(client, unix_ms());
    });
    if let Err(error) = started {
        node.pause.release(client, unix_ms());
        tracing::warn!("Can't start the snapshot for a backup: {error}");
    }
}

fn send(node: &Node, batch: &Batch, progress: &Arc<Progress>) -> io::Result<()> {
    let (config, member) = (node.config.snapshot(), &batch.members[0]);
    let job = saving::transfer_job(node, &config, batch, progress);
    job.run_diskless(|| {
        let held = node.pause.release(member.replica.client.id, unix_ms());
        let held = held.ok_or_else(|| io::Error::other("the hold on writes has lapsed"))?;
        let line = format!("+CUT {}\r\n", held.as_micros());
        member.transfer.push(line.into(), false);
        Ok(())
    })
}

/// Lets writers go on if the holder has disconnected. Called several times a second.
pub(super) fn release_if_gone(node: &Node) {
    if let Some(client) = node.pause.holder()
        && node.clients.find(client).is_none()
    {
        node.pause.release(client, unix_ms());
    }
}
