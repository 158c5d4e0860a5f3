//! The imports that a replica lists in CLUSTER GETSLOTMIGRATIONS: those of its primary.
//!
//! A Valkey primary tells its replicas with CLUSTER SYNCSLOTS. In Valkey's dialect, EagleDB tells them with a request that all
//! other servers run without harm: `PING "eagledb-import name source 0-99+200-200 state message"`. The news of a running import
//! is repeated, for new replicas, and so that a replica notices if a restart of its primary has ended the import. The list is
//! only for operators: [`replicas`](super::replicas) hides the keys.

use crate::node::Node;
use eagle_base::clock::steady_ms;
use eagle_base::propagation::request;
use eagle_cluster::moves::{Job, Phase, Role, parse_ranges, ranges_text};
use eagle_cluster::{Cluster, NodeId};
use std::sync::Arc;

pub(super) const WORD: &str = "eagledb-import ";

/// How often the news of a running import is repeated, in milliseconds.
const REPEAT_MS: u64 = 1000;

/// The phase of a replica's job whose news is repeated. The jobs that a Valkey primary tells stay `Established`.
const REPEATED: Phase = Phase::Snapshot;

/// What the last round has seen.
#[derive(Default)]
pub(super) struct Listing {
    /// On a primary: the imports whose end the replicas have not been told.
    told: Vec<Arc<Job>>,
    repeated_ms: u64,
    /// On a replica: its primary, and that node's imports.
    primary: Option<NodeId>,
    followed: Vec<Arc<Job>>,
}

impl Listing {
    /// Tells the replicas of this node's imports, and ends the listed imports that no primary will end.
    pub fn renew(&mut self, node: &Node, cluster: &Cluster) {
        let (topology, active, now_ms) = (cluster.topology(), cluster.jobs.active(), steady_ms());
        let primary = topology.my_primary().map(|index| topology.node(index).id);
        let has_changed = std::mem::replace(&mut self.primary, primary) != primary;
        let timeout_ms = u64::from(node.config.load().replication.repl_timeout) * 1000;
        for job in &self.followed {
            let silent_ms = now_ms.saturating_sub(job.status().heard_ms);
            if has_changed || primary.is_none() {
                job.fail("A failover occurred during slot import");
            } else if job.phase() == REPEATED && silent_ms > timeout_ms + REPEAT_MS {
                job.fail("The primary no longer reports the import");
            }
        }
        let of_role = |role| active.iter().filter(move |job| job.role == role);
        self.followed = of_role(Role::Replica).cloned().collect();
        let is_primary = primary.is_none() && !node.replication.following.is_replica();
        if !is_primary || node.replication.replicas.is_empty() && self.told.is_empty() {
            return self.told.clear();
        }
        // While writes are paused, the stream must not grow.
        if node.dialect().replicas_list_imports && node.clients.pause.present().is_none() {
            self.tell(node, of_role(Role::Target), now_ms);
        }
    }

    fn tell<'j>(&mut self, node: &Node, imports: impl Iterator<Item = &'j Arc<Job>>, now_ms: u64) {
        for job in self.told.extract_if(.., |job| job.is_over()) {
            let is_done = job.phase() == Phase::Success;
            send(node, &job, ["failed", "success"][usize::from(is_done)]);
        }
        let repeats = now_ms.abs_diff(self.repeated_ms) >= REPEAT_MS;
        if repeats {
            self.repeated_ms = now_ms;
        }
        for job in imports.filter(|job| job.phase() != Phase::Connecting && !job.is_over()) {
            let is_new = !self.told.iter().any(|told| Arc::ptr_eq(told, job));
            if is_new {
                self.told.push(job.clone());
            }
            if is_new || repeats {
                send(node, job, "running");
            }
        }
    }
}

fn send(node: &Node, job: &Job, state: &str) {
    let (name, source, slots) = (job.name, job.peer, ranges_text(&job.slots, "+"));
    let message = job.status().message.clone();
    let news = format!("{WORD}{name} {source} {slots} {state} {message}");
    let mut ping = Vec::new();
    request(&mut ping, &[b"PING", news.as_bytes()]);
    node.keyspace.append_apart(&ping);
}

/// Takes the news that follows [`WORD`]. Returns `None` if it is invalid, or about the end of an unknown import.
pub(super) fn hear(cluster: &Cluster, news: &str) -> Option<()> {
    let mut words = news.splitn(5, ' ');
    let name = NodeId::parse(words.next()?.as_bytes())?;
    let source = NodeId::parse(words.next()?.as_bytes())?;
    let (slots, state, message) = (parse_ranges(words.next()?)?, words.next()?, words.next()?);
    let known = cluster.jobs.find(name);
    let known = known.filter(|job| job.role == Role::Replica && !job.is_over());
    match (state, known) {
        ("running", None) => {
            let job = Job::new(name, Role::Replica, source, slots, REPEATED);
            cluster.jobs.add(&job);
        }
        ("running", Some(job)) => job.status().heard_ms = steady_ms(),
        ("success", job) => job?.advance(Phase::Success),
        ("failed", job) => drop(job?.fail(message)),
        _ => return None,
    }
    Some(())
}
