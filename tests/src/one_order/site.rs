//! The servers for a scenario: a single one, or a cluster that forwards.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::{Client, Cluster, Kind, Launch, Server, number_from_env};

/// The numbers of worker threads to test.
const THREADS: [&str; 3] = ["2", "4", "8"];
/// The index of the node that owns the slot of `{foo}`, the tag of all keys in the scenarios.
const OWNER: usize = 2;
/// Longer than a busy machine delays a server.
const PATIENCE: Duration = Duration::from_secs(60);

/// How often to repeat each race: `EAGLEDB_ORDER_TRIES`.
pub fn tries() -> usize {
    number_from_env("EAGLEDB_ORDER_TRIES")
        .map_or(crate::short_or_full(400, 1000), |tries| tries as usize)
}

/// A server or cluster for clients to connect to.
#[derive(Debug)]
pub struct Site {
    name: String,
    nodes: Vec<Server>,
    owner: usize,
    next: AtomicUsize,
}

impl Site {
    /// A single server. redis-server has only one thread.
    pub fn alone(kind: Kind, threads: &str) -> Site {
        let launch = match kind {
            Kind::EagleDb => Launch::eagledb()
                .option("worker-threads", threads)
                .on_all_threads(),
            Kind::Redis => Launch::redis(),
        };
        let name = match kind {
            Kind::EagleDb => format!("EagleDB with {threads} threads"),
            Kind::Redis => "redis-server".to_owned(),
        };
        Site::of(name, vec![launch.start()], 0)
    }

    /// Three nodes that forward. Clients connect to all of them in turn.
    pub fn forwarding() -> Site {
        let launch = Launch::eagledb().option("cluster-routing", "proxy");
        let cluster = Cluster::create(vec![launch.on_all_threads(); 3]);
        Site::of("a cluster that forwards".to_owned(), cluster.nodes, OWNER)
    }

    fn of(name: String, nodes: Vec<Server>, owner: usize) -> Site {
        Site {
            name,
            nodes,
            owner,
            next: AtomicUsize::new(0),
        }
    }

    /// A new connection, to the next node in turn.
    pub fn client(&self) -> Client {
        let next = self.next.fetch_add(1, Ordering::Relaxed);
        self.nodes[next % self.nodes.len()].client()
    }

    /// A new connection to the node with the keys.
    pub fn owner(&self) -> Client {
        self.nodes[self.owner].client()
    }

    /// Makes sure that redis-server has noticed a disconnect. It handles all events that have arrived together, and
    /// disconnects last. So on a busy machine, another client's next request might be handled before an earlier
    /// disconnect.
    pub(super) fn hear_ends(&self, client: &mut Client) {
        if self.nodes[0].kind() == Kind::Redis {
            client.call(&["PING"]).assert_no_error();
        }
    }

    /// Deletes all keys before a scenario.
    pub(super) fn clear(&self) {
        self.owner().call(&["FLUSHALL"]).assert_ok();
    }
}

/// Waits until the node of `client` has `count` blocked clients. Polls without a pause, because the race begins then.
pub(super) fn wait_blocked(client: &mut Client, count: usize) {
    let begun = Instant::now();
    while client.info_number("clients", "blocked_clients") != Some(count) {
        crate::check_deadline(begun + PATIENCE, format_args!("{count} blocked clients"));
    }
}

/// The result of a scenario.
#[derive(Debug, Default)]
pub struct Found {
    of: usize,
    bad: usize,
    /// The first wrong result of each part.
    examples: Vec<String>,
}

impl Found {
    /// Counts one result. Keeps the first wrong one as an example.
    pub fn note(&mut self, is_right: bool, example: impl FnOnce() -> String) {
        self.of += 1;
        if !is_right {
            if self.bad == 0 {
                self.examples.push(example());
            }
            self.bad += 1;
        }
    }

    /// Adds the result of another part of the scenario.
    pub fn add(&mut self, other: Found) {
        self.of += other.of;
        self.bad += other.bad;
        self.examples.extend(other.examples);
    }

    /// Panics if there were wrong results.
    #[track_caller]
    pub fn check(&self, site: &Site) {
        assert!(self.of > 0, "nothing was tried");
        assert_eq!(self.bad, 0, "{}", self.line(site));
    }

    fn line(&self, site: &Site) -> String {
        let examples: String = self
            .examples
            .iter()
            .map(|example| format!("\n    {example}"))
            .collect();
        format!("{}: {} of {}{examples}", site.name, self.bad, self.of)
    }
}

/// Runs a scenario on redis-server, and on EagleDB with different numbers of threads. Panics only after all have run.
#[track_caller]
pub fn everywhere(scenario: impl Fn(&Site) -> Found) {
    let sites = [(Kind::Redis, "1")]
        .into_iter()
        .chain(THREADS.map(|threads| (Kind::EagleDb, threads)));
    let mut lines = Vec::new();
    let mut bad = 0;
    for (kind, threads) in sites {
        let site = Site::alone(kind, threads);
        let found = scenario(&site);
        assert!(found.of > 0, "nothing was tried");
        bad += found.bad;
        lines.push(found.line(&site));
    }
    assert_eq!(bad, 0, "\n{}", lines.join("\n"));
}
