//! The thread that looks after all moves.

use super::begin::{end_in, has_keys};
use super::listing::Listing;
use super::open_slots::Repeated;
use super::replicas::{announce, announce_anew};
use super::{export, fetch, import, pause};
use crate::node::Node;
use eagle_base::clock::steady_ms;
use eagle_base::process::threads;
use eagle_base::progress;
use eagle_cluster::Cluster;
use eagle_cluster::moves::{Job, Phase, Role, Stage};
use eagle_core::store::Turn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// The time between two rounds, unless there is news.
const PERIOD: Duration = Duration::from_millis(100);

/// The most jobs that have a thread at a time. Others wait for their turn.
const THREADS_MAX: usize = 8;

/// Marked slots that have no keys are looked at only in one of this many rounds.
const ROUNDS_PER_LOOK: u64 = 10;

/// Makes jobs of the moves that the last process has left. Call it before any client is served.
pub fn restore(node: &Node) {
    let Some(cluster) = &node.cluster else {
        return;
    };
    for one in cluster.look(|state| state.moves().to_vec()) {
        let (role, phase) = match one.stage {
            Stage::Export => (Role::Source, Phase::Connecting),
            Stage::Granted => (Role::Source, Phase::Granted),
            Stage::Wanted => (Role::Target, Phase::Connecting),
            // Only an import whose slots were claimed outlasts its process.
            Stage::Import => (Role::Target, Phase::Granted),
        };
        let job = Job::new(one.name, role, one.peer, one.slots, phase);
        job.status().retries = 1;
        job.status().is_claiming = one.stage == Stage::Import;
        match one.stage == Stage::Export && export::retries_max(node) == 0 {
            true => drop(job.fail("The source was restarted")),
            false => tracing::info!("{job} resumes"),
        }
        cluster.jobs.add(&job);
    }
}

/// Holds the writers of slots whose owner the last process has left in doubt. Call it after the data are loaded, as the replay of
/// an append-only file would wait too, and before the bus starts: until then the cluster is down for this node's clients.
pub(crate) fn pause_restored(node: &Node) {
    let Some(cluster) = &node.cluster else {
        return;
    };
    for job in cluster.jobs.active() {
        let mut turn = Turn::default();
        while job.phase() == Phase::Granted && !pause::begin(node, cluster, &job, &mut turn) {
            std::thread::yield_now();
        }
    }
}

/// Looks after the moves until `stop` is set. Returns at once if this node is not in a cluster.
pub fn watch(node: &Arc<Node>, stop: &AtomicBool) {
    let Some(cluster) = &node.cluster else {
        return;
    };
    // The start looks which slots have keys, and asks which of them are copies. None may be deleted in between.
    while !node.process.is_serving.load(Ordering::Acquire) && progress::goes_on(stop) {
        cluster.jobs.wait(PERIOD);
    }
    let mut threads: Vec<JoinHandle<()>> = Vec::new();
    let (mut replicas, mut round) = (Vec::new(), 0);
    let (mut open_slots, mut listing) = (Repeated::default(), Listing::default());
    while progress::goes_on(stop) {
        threads.retain(|thread| !thread.is_finished());
        for job in cluster.jobs.active().iter().rev() {
            check(node, cluster, job);
            let is_due = match job.phase() {
                Phase::Connecting => threads.len() < THREADS_MAX,
                Phase::Streaming | Phase::Paused => job.role == Role::Target,
                Phase::Granted => true,
                _ => false,
            };
            if is_due && !job.has_thread.swap(true, Ordering::Relaxed) {
                threads.extend(start(node, cluster, job));
            }
        }
        tidy(node, cluster, round % ROUNDS_PER_LOOK == 0);
        round += 1;
        announce_anew(node, cluster, &mut replicas);
        open_slots.renew(node, cluster);
        (node.peers.interrupted_slots).forget_closed(&cluster.topology());
        listing.renew(node, cluster);
        announce(node, cluster);
        let jobs_max = node
            .config
            .load()
            .cluster
            .cluster_slot_migration_log_max_len;
        cluster.jobs.trim(jobs_max as usize);
        let is_needed = !cluster.jobs.active().is_empty();
        cluster.jobs.wait(node.pause_for(PERIOD, is_needed));
    }
    // They end by themselves when the server shuts down.
    for thread in threads {
        let _ = thread.join();
    }
}

fn start(node: &Arc<Node>, cluster: &Arc<Cluster>, job: &Arc<Job>) -> Option<JoinHandle<()>> {
    let (node, cluster, own) = (node.clone(), cluster.clone(), job.clone());
    let started = threads::start("move", move || {
        match own.role {
            Role::Source => export::run(&node, &cluster, &own),
            _ if own.phase() == Phase::Connecting => fetch::run(&node, &own),
            Role::Target | Role::Replica => import::run(&node, &cluster, &own),
        }
        cluster.jobs.wake();
    });
    let failed = |error| {
        tracing::warn!("Can't start a thread for {job}: {error}");
        job.has_thread.store(false, Ordering::Relaxed);
    };
    started.map_err(failed).ok()
}

/// Ends a job that cannot go on, and closes the connection of an import that has ended.
fn check(node: &Node, cluster: &Cluster, job: &Job) {
    // `listing` ends the jobs of a replica.
    if job.role == Role::Replica {
        return;
    }
    // With the state locked, the job cannot have gone on to its end meanwhile.
    cluster.look(|state| match state.check_move(job.name) {
        Err(why) if !is_ended_by_target(cluster, job) => drop(job.fail(why)),
        _ => {}
    });
    let timeout_ms = u64::from(node.config.load().replication.repl_timeout) * 1000;
    let heard_ms = job.status().heard_ms;
    if job.role == Role::Target && steady_ms().saturating_sub(heard_ms) > timeout_ms {
        job.break_off("Timed out after too long with no interaction");
    }
    let client = job.status().client.filter(|_| job.is_over());
    if let Some(client) = client.and_then(|id| node.clients.registry.find(id)) {
        client.kill();
    }
}

/// Whether the target of a running export has become a replica. It then closes the connection itself, so that its own list names
/// the failover as the cause.
fn is_ended_by_target(cluster: &Cluster, job: &Job) -> bool {
    let topology = cluster.topology();
    let mut nodes = topology.nodes();
    job.role == Role::Source
        && job.phase() != Phase::Connecting
        && job.slots.iter().all(|slot| topology.is_mine(slot))
        && nodes.any(|(_, node)| node.id == job.peer && node.primary.is_some())
}

/// Forgets moves that have ended, and has the keys deleted that they have left. `looks_at_all`: also at slots that were empty,
/// as DEBUG RELOAD may have loaded an older snapshot.
fn tidy(node: &Node, cluster: &Arc<Cluster>, looks_at_all: bool) {
    let is_tidy = cluster.look(|state| {
        let has_no_copies =
            state.copies().is_empty() || !looks_at_all && state.copies_in_use().is_empty();
        state.moves().is_empty() && has_no_copies
    });
    if is_tidy {
        return;
    }
    let has_ended = cluster.act(|state, _| {
        let has_ended = end_in(state, cluster);
        // A replica that was just elected still applies the stream of its old primary.
        if node.replication.following.is_replica() != state.my_claim().0 {
            state.drop_copies(has_keys(&node.keyspace));
        }
        has_ended
    });
    if has_ended {
        cluster.keep_changes();
    }
}
