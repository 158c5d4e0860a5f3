//! The thread that looks after all moves.

use super::begin::{end_in, has_keys};
use super::replicas::{announce, announce_anew};
use super::{export, fetch, pause};
use crate::cluster::Cluster;
use crate::cluster::moves::{Job, Phase, Role, Stage};
use crate::node::{Node, unix_ms};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// The time between two rounds, unless there is news.
const PERIOD: Duration = Duration::from_millis(100);

/// The most jobs that have a thread at a time. Others wait for their turn.
const THREADS_MAX: usize = 8;

/// Makes jobs of the moves that the last process has left, and holds the writers of slots that it had granted. Call it before
/// any client is served.
pub fn restore(node: &Node) {
    let Some(cluster) = &node.cluster else {
        return;
    };
    for one in cluster.look(|state| state.moves().to_vec()) {
        let (role, phase) = match one.stage {
            Stage::Export => (Role::Source, Phase::Connecting),
            Stage::Granted => (Role::Source, Phase::Granted),
            Stage::Wanted | Stage::Import => (Role::Target, Phase::Connecting),
        };
        let job = Job::new(one.name, role, one.peer, one.slots, phase);
        job.status().retries = 1;
        while phase == Phase::Granted && !pause::begin(node, cluster, &job) {
            std::thread::yield_now();
        }
        tracing::info!("{job} goes on");
        cluster.jobs.add(&job);
    }
}

/// Looks after the moves until `stop` is set. Returns at once if this node is not in a cluster.
pub fn watch(node: &Arc<Node>, stop: &AtomicBool) {
    let Some(cluster) = &node.cluster else {
        return;
    };
    // The start looks which slots have keys, and asks which of them are copies. None may be deleted in between.
    while !node.is_serving.load(Ordering::Acquire) && !stop.load(Ordering::Acquire) {
        cluster.jobs.wait(PERIOD);
    }
    let mut threads: Vec<JoinHandle<()>> = Vec::new();
    let mut replicas = Vec::new();
    while !stop.load(Ordering::Acquire) {
        threads.retain(|thread| !thread.is_finished());
        for job in cluster.jobs.active().iter().rev() {
            check(node, cluster, job);
            let is_due = match job.phase() {
                Phase::Connecting => threads.len() < THREADS_MAX,
                Phase::Granted => job.role == Role::Source,
                _ => false,
            };
            if is_due && !job.has_thread.swap(true, Ordering::Relaxed) {
                threads.extend(start(node, cluster, job));
            }
        }
        tidy(node, cluster);
        announce_anew(node, cluster, &mut replicas);
        announce(node, cluster);
        let jobs_max = node
            .config
            .load()
            .cluster
            .cluster_slot_migration_log_max_len;
        cluster.jobs.trim(jobs_max as usize);
        cluster.jobs.wait(PERIOD);
    }
    // They end by themselves when the server shuts down.
    for thread in threads {
        let _ = thread.join();
    }
}

fn start(node: &Arc<Node>, cluster: &Arc<Cluster>, job: &Arc<Job>) -> Option<JoinHandle<()>> {
    let (node, cluster, own) = (node.clone(), cluster.clone(), job.clone());
    let thread = std::thread::Builder::new().name("move".to_owned());
    let started = thread.spawn(move || {
        match own.role {
            Role::Source => export::run(&node, &cluster, &own),
            Role::Target | Role::Replica => fetch::run(&node, &own),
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
    if job.role == Role::Replica {
        if cluster.topology().my_primary().is_none() {
            job.fail("A failover occurred during slot import");
        }
        return;
    }
    // With the state locked, the job cannot have gone on to its end meanwhile.
    cluster.look(|state| state.check_move(job.name).map_err(|why| job.fail(why)).ok());
    let timeout_ms = u64::from(node.config.load().replication.repl_timeout) * 1000;
    let heard_ms = job.status().heard_ms;
    if job.role == Role::Target && unix_ms().saturating_sub(heard_ms) > timeout_ms {
        job.break_off("Timed out after too long with no interaction");
    }
    let client = job.status().client.filter(|_| job.is_over());
    if let Some(client) = client.and_then(|id| node.clients.find(id)) {
        client.kill();
    }
}

/// Forgets moves that have ended, and has the keys deleted that they have left.
fn tidy(node: &Node, cluster: &Arc<Cluster>) {
    if cluster.look(|state| state.moves().is_empty() && state.copies().is_empty()) {
        return;
    }
    let has_ended = cluster.act(|state, _| {
        let has_ended = end_in(state, cluster);
        // A replica that was just elected still applies the stream of its old primary.
        if !node.following.is_replica() {
            state.drop_copies(has_keys(&node.keyspace));
        }
        has_ended
    });
    if has_ended {
        cluster.keep_changes();
    }
}
