//! A job of the target, from the moment that it has all keys: it makes them safe, asks for the slots, and claims them.
//!
//! The keys and their changes arrive on a client connection (`command/gate/importing.rs`), which keeps running meanwhile.

use super::begin::end_in;
use super::safety::{self, Part};
use super::{Cause, Failure, pause, wait_until};
use crate::node::Node;
use eagle_base::clock::steady_ms;
use eagle_base::propagation::request;
use eagle_cluster::Cluster;
use eagle_cluster::moves::{Job, Phase};
use eagle_cluster::state::Handover;
use eagle_core::store::Turn;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const MARK_WAIT_MAX: Duration = Duration::from_millis(500);

/// Works on the job until it has ended, or the server shuts down.
pub(super) fn run(node: &Arc<Node>, cluster: &Arc<Cluster>, job: &Job) {
    // A job that a restart has found is claiming already.
    let is_claiming = job.status().is_claiming;
    if !is_claiming {
        match claim(node, cluster, job) {
            Ok(()) | Err(Failure::Stopped) => {}
            Err(Failure::Passing(_, why)) => job.break_off(&why),
            Err(Failure::Lasting(why)) => drop(job.fail(&why)),
        }
    }
    let mut handover = Handover::Lost;
    let is_claiming = job.status().is_claiming;
    if is_claiming {
        let settled = wait_until(node, job, || {
            handover = cluster.act(|state, _| state.settle_import(job.name));
            Ok(handover != Handover::Open)
        });
        // Slots whose claim is open stay paused if the server shuts down.
        if settled.is_err() {
            return;
        }
    }
    pause::end_soon(node, cluster, job);
    if is_claiming {
        cluster.keep_changes();
        if handover == Handover::Done && job.peer_confirms.load(Relaxed) {
            say(node, job, "CONFIRMED");
        }
        job.end_claim(handover == Handover::Done);
        cluster.act(|state, _| end_in(state, cluster));
    }
}

/// Asks the source to pause and then to grant the slots, and begins to claim them. Their writers wait from then on.
fn claim(node: &Arc<Node>, cluster: &Arc<Cluster>, job: &Job) -> Result<(), Failure> {
    // Write a time mark into the replication stream, so that the archive notices this migration. Migrating empty slots causes no write. If
    // the archive missed the migration, a standby that follows the archive would need a full reload.
    if node.config.load().archive.archive_mode {
        node.mark_idle_stream(MARK_WAIT_MAX);
    }
    safety::secure(node, cluster, job, Part::Keys)?;
    say(node, job, "REQUEST-PAUSE");
    wait_until(node, job, || Ok(job.phase() == Phase::Paused))?;
    safety::secure(node, cluster, job, Part::LastChanges)?;
    let asked_ms = steady_ms();
    say(node, job, "REQUEST-FAILOVER");
    let mut turn = Turn::default();
    wait_until(node, job, || {
        let may_take =
            job.phase() == Phase::Granted && !cluster.jobs.prevents_failover.load(Relaxed);
        Ok(may_take && pause::begin(node, cluster, job, &mut turn))
    })?;
    let taken = cluster
        .act(|state, now_ms| job.begin_claim(|| state.take_move(job.name, asked_ms, now_ms)));
    let taken = taken.ok_or(Failure::Stopped)?;
    taken.map_err(|why| Failure::Passing(Cause::Other, why.to_owned()))
}

/// Sends `CLUSTER SYNCSLOTS word` to the source, if it is still connected.
fn say(node: &Node, job: &Job, word: &str) {
    let client = job.status().client;
    if let Some(client) = client.and_then(|id| node.clients.registry.find(id)) {
        let mut message = Vec::new();
        request(&mut message, &[b"CLUSTER", b"SYNCSLOTS", word.as_bytes()]);
        node.send(&client, message.into());
    }
}
