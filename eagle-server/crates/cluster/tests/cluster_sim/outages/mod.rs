//! The nodes of one shard shut down, crash, lose power and start again, in any order, while clients write.
//!
//! The simulation uses the server's real code for the state machines, for the gate that holds back replies, and for comparing replication
//! positions. [`store`] simulates the data, the files and replication. These laws must hold:
//!
//! 1. Once all nodes are back, the shard serves, and all its replicas follow the primary.
//! 2. A primary that may lack writes waits without a time limit only for the shard's synchronous members. The exception is a primary that
//!    lacks writes although each write was fsynced.
//! 3. Such a primary serves its own data only if no reachable node has a later acknowledged write.
//! 4. A node saves a copy of its data before it discards an acknowledged write, unless an ordinary failover has lost that write.
//! 5. A node saves a copy only if it has a write that the shard lacks. With lossless failover, it saves none unless an acknowledged write
//!    is lost, or the shard has resumed after a loss while the node was away.

pub mod automatic;
pub mod blocked;
pub mod short;
pub mod slow_copies;
mod store;

use crate::nodes_conf::nodes_conf;
use crate::world::{Guard, HostIndex, Weather, World};
use eagle_cluster::lossless::Settings;
use eagle_cluster::state::{ClusterState, Config};
use eagle_cluster::{NodeId, SlotSet};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use std::collections::BTreeMap;
use store::{Files, Store, Write};

const NODE_TIMEOUT_MS: u64 = 1000;
const STEP_MS: u64 = 25;
const ROUNDS: usize = 3;

/// The length of a long outage of a node. It is longer than any limited time for which a primary waits for that node.
const LONG_MS: u64 = 20 * NODE_TIMEOUT_MS;

pub type Counts = BTreeMap<&'static str, u64>;

#[derive(Clone, Copy, Debug)]
enum Mishap {
    /// A clean shutdown, as by SIGTERM. A primary first hands its role over to a replica.
    Shutdown,
    Kill,
    PowerCut,
    /// The other nodes cannot reach this one.
    Partition,
}

struct Run {
    world: World,
    is_lossless: bool,
    /// The nodes have the default, `cluster-lossless auto`.
    is_automatic: bool,
    /// Whether a client writes that lossless failover does not cover.
    has_uncovered_client: bool,
    files: Files,
    /// The time that a full synchronisation takes.
    copy_ms: u64,
    /// The data of each host, by the host's index. The hosts of the tested shard have the lowest indexes. The other hosts only vote.
    stores: Vec<Store>,
    writes: Vec<Write>,
    /// The hosts that are shutting down. Each entry has the host, the latest time at which it exits, and how long it then stays down.
    endings: Vec<(HostIndex, u64, u64)>,
    healed_ms: u64,
    /// While this is set, each acknowledged write must be on two nodes.
    needs_two_copies: bool,
    /// The time at which the shard began to stall. A stall means that no primary serves, although all synchronous members of the shard are
    /// running.
    stalled_ms: Option<u64>,
    trace: Vec<String>,
    counts: Counts,
    fault: Option<String>,
}

/// Runs the simulation with one seed. If a law is broken, returns an error with the trace of the run.
pub fn run(seed: u64, counts: &mut Counts) -> Result<(), String> {
    let mut run = Run::new(seed, None);
    run.run();
    run.outcome(seed, counts)
}

impl Run {
    /// Sets up one of two clusters: three nodes in one shard whose replicas vote, or a shard of two or three nodes plus two other
    /// primaries. With a node timeout in `recommended`, the shard has three nodes and lossless failover.
    fn new(seed: u64, recommended: Option<u64>) -> Run {
        let config = Config {
            node_timeout_ms: recommended.unwrap_or(NODE_TIMEOUT_MS),
            require_full_coverage: false,
            // Otherwise a replica could leave the tested shard, and migrate to a primary that has no replica.
            allow_replica_migration: false,
            ..Config::default()
        };
        let mut world = World::new(seed, 0, &config);
        (world.is_bare, world.notices) = (true, Some(Vec::new()));
        let rng = &mut world.rng;
        let (copies, others) = *[(3, 0), (3, 0), (2, 2), (3, 2)]
            .choose(rng)
            .expect("there are shapes");
        let copies = recommended.map_or(copies, |_| 3);
        let is_lossless = rng.random_bool(0.75) || recommended.is_some();
        let all_files = [
            Files::Always,
            Files::EverySecond,
            Files::EverySecond,
            Files::Snapshots,
        ];
        let files = *all_files.choose(rng).expect("there are kinds");
        let ids = Vec::from_iter((0..copies + others).map(|_| NodeId::random(rng)));
        let shard_of = |host| if host < copies { 0 } else { host };
        let slots_of = |host| SlotSet::from_iter((shard_of(host) == host).then_some(host as u16));
        for host in 0..ids.len() {
            let text = nodes_conf(&ids, host, ids.len(), shard_of, slots_of);
            world.add_host(ids[host], text, &config);
            let settings = Settings {
                is_on: is_lossless,
                replicas_vote: others == 0,
                timeout_ms: 1000,
                ..Settings::default()
            };
            let clock_percent = world.rng.random_range(90..=110);
            world.guard(host, Guard::new(settings, clock_percent));
        }
        Run {
            world,
            is_lossless,
            is_automatic: false,
            // Not drawn, so that the seeds of `rare_outages_end_with_the_best_copy_too` keep their histories.
            has_uncovered_client: is_lossless && seed % 6 == 5,
            files,
            copy_ms: 0,
            stores: (0..copies).map(|_| Store::default()).collect(),
            writes: Vec::new(),
            endings: Vec::new(),
            healed_ms: 0,
            needs_two_copies: false,
            stalled_ms: None,
            trace: Vec::new(),
            counts: Counts::new(),
            fault: None,
        }
    }

    fn outcome(self, seed: u64, counts: &mut Counts) -> Result<(), String> {
        for (event, count) in &self.counts {
            *counts.entry(event).or_default() += count;
        }
        let (is_lossless, files, trace) = (self.is_lossless, self.files, self.trace.join("\n"));
        self.fault.map_or(Ok(()), |fault| {
            Err(format!(
                "{trace}\nseed {seed} (lossless: {is_lossless}, {files:?}): {fault}"
            ))
        })
    }

    fn run(&mut self) {
        for _ in 0..ROUNDS {
            self.come_to_rest();
            self.run_for(1500);
            if self.world.rng.random_bool(0.3) {
                self.world.weather = Weather {
                    loss: 0,
                    reset: 2000,
                    stall: 0,
                    crash: 100,
                };
            }
            for _ in 0..self.world.rng.random_range(1..=3) {
                self.strike_shard();
            }
            self.world.weather = Weather::default();
        }
        self.come_to_rest();
        self.check_kept_copies();
    }

    /// Applies one kind of failure to some or all nodes of the shard, one node after another.
    fn strike_shard(&mut self) {
        let mut hosts = Vec::from_iter(0..self.stores.len());
        hosts.shuffle(&mut self.world.rng);
        let is_whole = self.world.rng.random_bool(0.7);
        hosts.retain(|_| is_whole || self.world.rng.random_bool(0.5));
        for host in hosts {
            use Mishap::{Kill, Partition, PowerCut, Shutdown};
            let rng = &mut self.world.rng;
            let all = [
                Shutdown, Shutdown, Kill, PowerCut, PowerCut, PowerCut, Partition,
            ];
            let mishap = *all.choose(rng).expect("there are mishaps");
            let mut span = |spans_ms: &[u64]| {
                let span_ms = *spans_ms.choose(rng).expect("there are spans");
                rng.random_range(span_ms / 3..=span_ms)
            };
            let (down_ms, pause_ms) = (
                span(&[300, 3000, 9000, LONG_MS]),
                span(&[0, 100, 1000, 6000]),
            );
            if self.world.hosts[host].is_running() {
                self.note(host, &format!("====== {mishap:?} for {down_ms} ms"));
                self.strike(host, mishap, down_ms);
            }
            self.run_for(pause_ms);
        }
    }

    fn strike(&mut self, host: HostIndex, mishap: Mishap, down_ms: u64) {
        let now_ms = self.world.now_ms;
        match mishap {
            Mishap::Shutdown if self.owns_slot(host) => {
                self.gate(host).set_ending(true);
                self.stores[host].is_paused = true;
                self.world.with(host, |state, _| state.announce_own_end());
                self.endings.push((host, now_ms + 3000, down_ms));
            }
            Mishap::Shutdown => self.shut_down(host, down_ms),
            Mishap::Kill => self.world.crash(host, down_ms),
            Mishap::PowerCut => self.cut_power(host, down_ms),
            Mishap::Partition => {
                self.world.split(|other| u8::from(other == host));
                self.healed_ms = now_ms + down_ms.min(5 * NODE_TIMEOUT_MS);
            }
        }
    }

    fn run_for(&mut self, span_ms: u64) {
        let end_ms = self.world.now_ms + span_ms;
        while self.world.now_ms < end_ms && self.fault.is_none() {
            self.world.run_for(STEP_MS);
            let now_ms = self.world.now_ms;
            if now_ms >= self.healed_ms && self.world.hosts.iter().any(|host| host.side != 0) {
                self.world.split(|_| 0);
            }
            for (host, until_ms, down_ms) in std::mem::take(&mut self.endings) {
                match self.owns_slot(host) && now_ms < until_ms {
                    true => self.endings.push((host, until_ms, down_ms)),
                    false => self.shut_down(host, down_ms),
                }
            }
            for host in 0..self.stores.len() {
                self.hear_notices();
                self.serve(host);
            }
            self.check_waiting();
        }
    }

    /// Checks law 1: once all nodes are back, the shard serves, and all its replicas follow the primary.
    fn come_to_rest(&mut self) {
        let end_ms = self.world.now_ms + LONG_MS + 40 * NODE_TIMEOUT_MS;
        while self.fault.is_none() && !self.is_at_rest() {
            self.run_for(4 * STEP_MS);
            if self.world.now_ms > end_ms {
                self.fail("all nodes are back, and the shard does not serve".to_owned());
            }
        }
    }

    fn is_at_rest(&self) -> bool {
        let hosts = 0..self.stores.len();
        let primary = hosts.clone().find(|host| self.is_serving(*host));
        let follows = |host| Some(host) == primary || self.linked_to(host) == primary;
        let copies = format!("cluster_lossless_copies:{}\r", self.stores.len());
        let is_settled =
            |state: &ClusterState| !self.is_lossless || state.info_text().contains(&copies);
        self.endings.is_empty()
            && self
                .world
                .hosts
                .iter()
                .all(|host| host.is_running() && host.side == 0)
            && primary
                .and_then(|host| self.running(host))
                .is_some_and(is_settled)
            && hosts.clone().all(follows)
    }

    /// Checks law 2: a primary waits without a time limit only for the synchronous members of its shard. They are taken from the newest
    /// list of members that any node has stored.
    fn check_waiting(&mut self) {
        let (hosts, now_ms) = (&self.world.hosts, self.world.now_ms);
        let lacks_fsynced_files = |host| {
            self.owns_slot(host)
                && self
                    .running(host)
                    .is_some_and(|it| !it.claims_complete_files())
        };
        let may_wait =
            self.files == Files::Always && (0..self.stores.len()).any(lacks_fsynced_files);
        let is_stalled = self.is_lossless
            && !may_wait
            && !(0..self.stores.len()).any(|host| self.is_serving(host))
            && hosts.iter().all(|host| host.side == 0)
            && 2 * hosts.iter().filter(|host| host.is_running()).count() > hosts.len()
            && hosts[self.stores.len()..]
                .iter()
                .all(|host| host.is_running())
            && (0..self.stores.len()).all(|host| hosts[host].is_running() || !self.is_needed(host));
        let since_ms = *self.stalled_ms.get_or_insert(now_ms);
        if !is_stalled {
            self.stalled_ms = None;
        } else if now_ms > since_ms + 12 * NODE_TIMEOUT_MS {
            self.fail("the shard waits for a node that is no member".to_owned());
        }
    }

    /// Returns whether the shard may have to wait for `host`: either the host has stored that it is the primary, or a running node has
    /// recorded it as a member.
    fn is_needed(&self, host: HostIndex) -> bool {
        let hosts = &self.world.hosts;
        let records = hosts
            .iter()
            .filter(|it| it.is_running())
            .flat_map(|it| it.disk.split(" records ").nth(1));
        let records = records.flat_map(|list| list.split([',', ' ', '\n']));
        let fields = records.map(|record| Vec::from_iter(record.split('/')));
        let id = hosts[host].id.to_string();
        hosts[host].disk.contains("myself,master")
            || fields
                .into_iter()
                .any(|it| it.get(3).is_some_and(|members| members.contains(&id)))
    }

    fn is_serving(&self, host: HostIndex) -> bool {
        self.running(host).is_some_and(|state| {
            let has_term = !self.is_lossless || self.gate(host).term().is_some();
            state.is_ok() && !state.withholds_data() && has_term && self.owns_slot(host)
        })
    }

    fn running(&self, host: HostIndex) -> Option<&ClusterState> {
        self.world.hosts[host].state.as_ref()
    }

    fn owns_slot(&self, host: HostIndex) -> bool {
        (self.running(host)).is_some_and(|state| state.my_claim().2.contains(0))
    }

    fn note(&mut self, host: HostIndex, text: &str) {
        let (at_ms, id) = (self.world.elapsed_ms(), self.world.hosts[host].id);
        self.trace
            .push(format!("{at_ms:6} {host} {:.4}: {text}", id.to_string()));
    }

    fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }

    fn fail(&mut self, fault: String) {
        self.fault.get_or_insert(fault);
    }
}
