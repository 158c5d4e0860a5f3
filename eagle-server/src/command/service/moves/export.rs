//! A job of the source: attempts until one reaches the grant, and then what becomes of the slots.

use super::attempt::Attempt;
use super::begin::{end_in, keep};
use super::link::{Link, rest};
use super::{Cause, Failure, nap, pause};
use crate::node::Node;
use eagle_base::clock::steady_ms;
use eagle_cluster::Cluster;
use eagle_cluster::moves::{Job, Phase};
use eagle_cluster::state::{Handover, NOT_NOW};
use eagle_core::resp::Reply;
use eagle_core::store::Turn;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// How long to wait for granted slots to be settled before the target is asked, and asked again.
const QUESTION_PERIOD: Duration = Duration::from_millis(200);

/// Works on the job until it has ended, or the server shuts down.
pub(super) fn run(node: &Node, cluster: &Arc<Cluster>, job: &Job) {
    let (mut attempts, mut reached_at) = (0, Instant::now());
    while !job.is_over() && !node.process.shutdown.is_requested() {
        let outcome = match job.phase() {
            Phase::Granted => settle(node, cluster, job, None),
            _ if !cluster.topology().is_ok() => {
                Err(Failure::Passing(Cause::NotReady, NOT_NOW.to_owned()))
            }
            _ => Attempt::begin(node, cluster, job).and_then(|attempt| {
                attempts += 1;
                let outcome = attempt
                    .run()
                    .and_then(|link| settle(node, cluster, job, Some(link)));
                reached_at = Instant::now();
                outcome
            }),
        };
        // Slots that are granted stay paused if the server shuts down.
        if job.phase() != Phase::Granted {
            pause::end_soon(node, cluster, job);
        }
        let patience_s = node.config.load().replication.repl_timeout;
        let is_patient = reached_at.elapsed().as_secs() < patience_s.into();
        // Only attempts that reach the target count. Without retries, a job waits only for nodes that are not ready yet.
        let may_retry = |cause| match retries_max(node) {
            0 => attempts == 0 && cause == Cause::NotReady,
            retries => attempts <= retries,
        };
        match outcome {
            Ok(()) | Err(Failure::Stopped) => {}
            Err(Failure::Passing(..)) if job.is_unwanted.load(Relaxed) => drop(job.cancel()),
            Err(Failure::Passing(cause, why)) if is_patient && may_retry(cause) => retry(job, why),
            Err(Failure::Passing(_, why) | Failure::Lasting(why)) => drop(job.fail(&why)),
        }
    }
}

/// How often a job may send its keys again.
pub(super) fn retries_max(node: &Node) -> u32 {
    let config = node.config.load();
    config.moves.cluster_slot_migration_retries
}

fn retry(job: &Job, why: String) {
    job.advance(Phase::Connecting);
    let mut status = job.status();
    if !job.is_over() && status.message != why {
        tracing::warn!("{job} will be tried again: {why}");
        status.message = why;
    }
    drop(status);
    rest();
}

/// Waits until it is known whether the target has taken the slots. `link` is the connection by which they were granted: it stays
/// open for a while, as the target gives up when it is closed.
fn settle(
    node: &Node,
    cluster: &Arc<Cluster>,
    job: &Job,
    mut link: Option<Link<'_>>,
) -> Result<(), Failure> {
    let (began, mut asked_at, mut ended_ms) = (Instant::now(), Instant::now(), None);
    let paused_ms = job.status().paused_ms;
    let mut is_told = false;
    let mut turn = Turn::default();
    loop {
        if job.pause.lock().is_some() {
            job.status().paused_ms = paused_ms + began.elapsed().as_millis() as u64;
        }
        let heard = link.as_mut().map_or(Ok(false), is_confirmed);
        if heard.is_err() {
            link = None;
        }
        if ended_ms.is_none() && matches!(heard, Ok(true)) {
            ended_ms = Some(steady_ms());
        }
        let (handover, has_left) = cluster.act(|state, now_ms| {
            let handover = state.settle_move(job.name, ended_ms, now_ms);
            match handover {
                Handover::Open => {}
                Handover::Done => job.advance(Phase::Success),
                Handover::Lost | Handover::TakenBack => job.advance(Phase::Connecting),
            }
            end_in(state, cluster);
            (handover, !state.my_claim().2.intersects(&job.slots))
        });
        if handover != Handover::Open {
            // Before any key changes again: a restart must not find the grant, which the target might still take.
            keep(node, cluster);
        }
        match handover {
            Handover::Open => {}
            Handover::Done => return Ok(()),
            Handover::Lost => {
                return Err(Failure::Lasting(
                    "Slots are no longer owned by myself".into(),
                ));
            }
            Handover::TakenBack => {
                let why = "Unpaused before migration completed: the target did not take the slots";
                return Err(Failure::Passing(Cause::Other, why.into()));
            }
        }
        if has_left {
            // Writers are redirected to the target, and wait there until its claim is confirmed.
            pause::end(node, cluster, job, &mut turn);
        }
        if node.process.shutdown.is_requested() {
            return Err(Failure::Stopped);
        }
        let is_over = began.elapsed() > handover_time_max(node) || job.is_unwanted.load(Relaxed);
        if is_over && !is_told {
            let waits = ["writers wait", "the keys are kept"][usize::from(has_left)];
            tracing::warn!("{job}: {waits} until it is known whether the target serves the slots");
            is_told = true;
            drop(link.take());
        }
        if ended_ms.is_none() && asked_at.elapsed() >= QUESTION_PERIOD {
            ended_ms = has_ended_there(node, job).then(steady_ms);
            asked_at = Instant::now();
        }
        nap(began);
    }
}

/// How long the target may take to claim granted slots. As in Valkey, a manual failover's pause is a limit too.
fn handover_time_max(node: &Node) -> Duration {
    let config = node.config.load();
    let failover_ms = 2 * config.heartbeats.cluster_manual_failover_timeout;
    let pause_ms = config.cluster.cluster_slot_migration_write_pause_timeout;
    Duration::from_millis(pause_ms.min(failover_ms))
}

/// Whether the target has said `CONFIRMED` by now.
fn is_confirmed(link: &mut Link<'_>) -> Result<bool, Failure> {
    while let Some(message) = link.receive()? {
        if matches!(&message, Reply::Array(words) if words.get(2) == Some(&Reply::Bulk("CONFIRMED".into())))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the target says that it does not work on this move. EagleDB and Valkey both answer the question.
fn has_ended_there(node: &Node, job: &Job) -> bool {
    const ENDS: [&[u8]; 4] = [b"failed", b"cancelled", b"cleaning-up", b"success"];
    let question: [&[u8]; 2] = [b"CLUSTER", b"GETSLOTMIGRATIONS"];
    let answer = Link::open(node, job).and_then(|mut link| link.call(&question));
    let Ok(Reply::Array(jobs)) = answer else {
        return false;
    };
    let mut named = jobs
        .iter()
        .filter(|one| field(one, "name") == Some(&job.name.as_bytes()[..]));
    named.all(|one| field(one, "state").is_some_and(|state| ENDS.contains(&state)))
}

/// A text in a map, as RESP2 has it.
pub(super) fn field<'r>(map: &'r Reply, name: &str) -> Option<&'r [u8]> {
    let Reply::Array(items) = map else {
        return None;
    };
    items.chunks(2).find_map(|pair| match pair {
        [Reply::Bulk(key), Reply::Bulk(value)] if key == name.as_bytes() => Some(&value[..]),
        _ => None,
    })
}
