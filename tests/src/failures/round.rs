//! One round: clients work, faults occur, and the cluster recovers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{ScopedJoinHandle, scope, sleep};
use std::time::{Duration, Instant};

use super::clients::{LISTS, Task, Visitor, elements, key};
use super::history::{History, Micros, Node, Outcome, Read, Sight};
use super::observer::observe;
use super::site::{CLIENTS, NODE_TIMEOUT_MS, NODES, Site};
use super::trouble::{Kind, Plan};
use crate::{KEYS_OF_ALL, Reply};

/// Time without faults before and after them.
const CALM: Duration = Duration::from_secs(1);
/// How long a node may report that the cluster is down after everything works again.
const SETTLES: Duration = Duration::from_secs(30);
/// The clients that write to each shard: their host, and whether they use WAIT.
const WRITERS: [(usize, bool); 3] = [(CLIENTS[0], false), (CLIENTS[0], true), (CLIENTS[1], false)];

/// The result of a round.
#[derive(Clone, Debug)]
pub struct Round {
    pub history: History,
    /// When the faults began.
    pub trouble: Micros,
    /// The longest time in which clients that reach the majority could not write to some shard.
    pub longest_without_primary: Micros,
    /// The shards at the end.
    pub shards: Vec<Vec<Node>>,
}

/// Runs a round. `shards` are the present nodes of each shard.
///
/// # Panics
///
/// If a server ends by itself, or if the cluster does not recover in time.
pub fn run(site: &mut Site, plan: &Plan, number: usize, shards: &[Vec<Node>]) -> Round {
    let stop = AtomicBool::new(false);
    let task = Task {
        round: number,
        begun: Instant::now(),
        stop: &stop,
        reads_replicas: !site.is_lossless,
        shards,
    };
    let mut history = History {
        shards: shards.to_vec(),
        ..History::default()
    };
    let addresses = site.addresses.clone();
    let (mut trouble, mut settled, mut end) = (0, Vec::new(), 0);
    scope(|scope| {
        let _stop = StopAtEnd(&stop);
        let visitor =
            |number: usize, host| Visitor::new(task, number as u16, host, addresses.clone());
        let mut writers = Vec::new();
        for shard in 0..shards.len() {
            for (host, waits) in WRITERS {
                let writer = visitor(writers.len(), host);
                writers.push(scope.spawn(move || writer.write(shard, waits)));
            }
        }
        let readers = CLIENTS.map(|host| {
            let reader = visitor(writers.len() + host, host);
            scope.spawn(move || reader.read())
        });
        let observers: Vec<_> = (0..NODES)
            .map(|node| {
                let addresses = &addresses;
                scope.spawn(move || observe(task, node, addresses))
            })
            .collect();
        sleep(CALM);
        trouble = task.now();
        history.cuts = plan.carry_out(site, task.begun);
        settled = site.settle();
        sleep(CALM);
        end = task.now();
        stop.store(true, Ordering::Relaxed);
        history.pushes = all(writers);
        history.reads = all(readers);
        history.sights = all(observers);
        history.is_orderly = plan.kind == Kind::Handover && have_answered(&history.sights);
    });
    site.wait_equal(&settled);
    history.last = last(site, &task);
    Round {
        longest_without_primary: longest_gap(&history, end),
        history,
        trouble,
        shards: settled,
    }
}

/// Makes the clients stop, even after a panic.
struct StopAtEnd<'a>(&'a AtomicBool);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn all<'a, T>(threads: impl IntoIterator<Item = ScopedJoinHandle<'a, Vec<T>>>) -> Vec<T> {
    let ended = threads.into_iter().map(|thread| thread.join());
    ended
        .flat_map(|told| told.expect("a client ends well"))
        .collect()
}

/// Whether every node has always answered its observer. If the machine delays a node, the others mark it as failed.
fn have_answered(sights: &[Sight]) -> bool {
    let longest = Micros::from(NODE_TIMEOUT_MS) * 1000 / 2;
    let mut pairs = sights.windows(2);
    pairs.all(|pair| pair[0].node != pair[1].node || pair[1].end - pair[0].end < longest)
}

/// All lists, as returned by each node of their shard.
fn last(site: &Site, task: &Task) -> Vec<Read> {
    let mut last = Vec::new();
    for node in 0..NODES {
        let mut client = site.addresses.visit(node).expect("the node runs");
        client.call(&["READONLY"]).ok();
        let has = |list: &usize| task.shards[list % KEYS_OF_ALL.len()].contains(&node);
        for list in (0..LISTS).filter(has) {
            let mut start = task.now();
            let mut reply = client.call(&["LRANGE", &key(task.round, list), "0", "-1"]);
            // If the machine delays a node for long, the node considers the others failed for a while.
            let tries_end = Instant::now() + SETTLES;
            while is_down(&reply) && Instant::now() < tries_end {
                sleep(CALM / 4);
                start = task.now();
                reply = client.call(&["LRANGE", &key(task.round, list), "0", "-1"]);
            }
            last.push(Read {
                list,
                node,
                start,
                end: task.now(),
                elements: elements(&reply).unwrap_or_else(|| panic!("no list: {reply:?}")),
            });
        }
    }
    last
}

/// Whether a node says that the cluster is down.
fn is_down(reply: &Reply) -> bool {
    let error = reply.error();
    error.is_some_and(|error| error.starts_with("CLUSTERDOWN"))
}

/// The longest time between two acknowledged pushes to one shard, by clients that reach the majority.
fn longest_gap(history: &History, end: Micros) -> Micros {
    let shards = 0..history.shards.len();
    let longest = shards.map(|shard| {
        let accepted = history.pushes.iter().filter(|push| {
            let (_, host) = (push.list, usize::from(push.element.client) % WRITERS.len());
            push.list % history.shards.len() == shard
                && WRITERS[host].0 == CLIENTS[0]
                && matches!(push.outcome, Outcome::Accepted { .. })
        });
        let mut times: Vec<Micros> = accepted.map(|push| push.end).chain([0, end]).collect();
        times.sort_unstable();
        let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
        gaps.max().unwrap_or_default()
    });
    longest.max().unwrap_or_default()
}
