//! `cluster-form`: hosts start in any order, amid partitions, lost frames, crashes, new addresses and lost disks.
//!
//! At each step, a host that owns slots must be their first owner or have a copy of their data. So a second cluster fails the
//! run, and so does an empty node in place of data. After the faults, all hosts must agree on one cluster without dead nodes.

use crate::world::{BUS_PORT, HostIndex, Weather, World, ip_of};
use eagle_cluster::Entrance;
use eagle_cluster::NodeId;
use eagle_cluster::state::forming::{Line, Lookup};
use eagle_cluster::state::{ClusterState, Config, Takeover};
use rand::RngExt;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

const STEP_MS: u64 = 100;
const FAULT_STEPS: usize = 60;
const HEALING_STEPS_MAX: usize = 900;
/// After this many steps without faults, and again after as many, an administrator does what only a person may decide.
const PATIENCE_STEPS: usize = 200;
/// Shards and replicas.
const SHAPES: [(u16, u16); 5] = [(3, 1), (3, 0), (3, 1), (1, 1), (2, 0)];

/// What the seeds resolve to. Each kind stays within one of the conditions of `eagle-server/docs/forming.md`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dns {
    /// A name for each of the first hosts. There may be enough hosts for two clusters.
    Names(usize),
    /// One name, which gives each host another part of the addresses. There are too few nodes for two clusters.
    Parts,
}

struct Run {
    world: World,
    shape: (u16, u16),
    dns: Dns,
    is_calm: bool,
    wipes_left: usize,
    addresses_made: usize,
    /// The first owner of each shard, by its first slot.
    first_owners: BTreeMap<u16, NodeId>,
    /// The shard of which each disk has the data.
    copies: BTreeMap<NodeId, u16>,
    interventions: usize,
}

pub fn run(seeds: Range<u64>) {
    let (mut failed, mut helped) = (Vec::new(), 0);
    for seed in seeds.clone() {
        match catch_unwind(AssertUnwindSafe(|| Run::new(seed).play())) {
            Ok(interventions) => helped += usize::from(interventions > 0),
            Err(_) => failed.push(seed),
        }
    }
    println!("seeds {seeds:?}: {helped} lost a disk that only an administrator may give up");
    assert!(
        failed.is_empty(),
        "repeat with CLUSTER_SIM_SEED: {failed:?}"
    );
}

impl Run {
    fn new(seed: u64) -> Run {
        let config = Config {
            node_timeout_ms: 1000,
            replica_validity_factor: 0,
            ..Config::default()
        };
        let mut world = World::new(seed, 0, &config);
        world.is_bare = true;
        let shape = SHAPES[seed as usize % SHAPES.len()];
        let wanted = usize::from(shape.0 * (1 + shape.1));
        let is_calm = seed.is_multiple_of(8);
        let (dns, count, wipes_left) = if world.rng.random_bool(0.5) {
            let names = world.rng.random_range(1..=wanted);
            let spare = world.rng.random_range(0..=wanted.min(3));
            (Dns::Names(names), wanted + spare, 2)
        } else {
            let spare = world.rng.random_range(0..wanted.min(3));
            (Dns::Parts, wanted + spare, (wanted - 1 - spare).min(2))
        };
        for index in 0..count {
            let id = NodeId::random(&mut world.rng);
            let disk = eagle_cluster::config_file::ClusterFile::fresh(id).to_string();
            world.add_host(id, disk, &config);
            world.hosts[index].line = Some(Line {
                shards: shape.0,
                replicas: shape.1,
                zone: format!("zone-{}", index % 3),
            });
            let start_ms = world.rng.random_range(0..[1, 4000][seed as usize / 8 % 2]);
            world.crash(index, start_ms);
        }
        Run {
            world,
            shape,
            dns,
            is_calm,
            wipes_left,
            addresses_made: count,
            first_owners: BTreeMap::new(),
            copies: BTreeMap::new(),
            interventions: 0,
        }
    }

    fn play(mut self) -> usize {
        if !self.is_calm {
            self.world.weather = Weather {
                loss: 20_000,
                reset: 3000,
                stall: 3000,
                crash: 200,
            };
            for _ in 0..FAULT_STEPS {
                self.strike();
                self.step(true);
            }
            self.world.weather = Weather::default();
            self.world.split(|_| 0);
        }
        for step in 1..=HEALING_STEPS_MAX {
            self.step(false);
            if step.is_multiple_of(5) && self.is_settled() {
                return self.interventions;
            }
            if step.is_multiple_of(PATIENCE_STEPS) {
                self.intervene();
            }
        }
        let states = self
            .world
            .hosts
            .iter()
            .filter_map(|host| host.state.as_ref());
        let report =
            |state: &ClusterState| state.nodes_text(Entrance::default()) + &reason(state) + "\n\n";
        panic!("no agreement:\n{}", states.map(report).collect::<String>());
    }

    fn strike(&mut self) {
        let world = &mut self.world;
        let index = world.rng.random_range(0..world.hosts.len());
        match world.rng.random_range(0..60) {
            0 | 1 => {
                let sides: u32 = world.rng.random();
                world.split(|host| (sides >> host) as u8 & 1);
            }
            2 | 3 => world.split(|_| 0),
            kind @ 4..=7 => {
                let down_ms = world.rng.random_range(100..2000);
                world.crash(index, down_ms);
                if kind % 2 == 1 {
                    world.hosts[index].ip = ip_of(self.addresses_made);
                    self.addresses_made += 1;
                }
                // The first seed keeps its disk.
                if kind >= 6 && index != 0 && self.wipes_left > 0 {
                    self.wipes_left -= 1;
                    self.copies.remove(&world.hosts[index].id);
                    let id = NodeId::random(&mut world.rng);
                    world.hosts[index].wipe(id);
                }
            }
            _ => {}
        }
    }

    fn step(&mut self, has_faults: bool) {
        for index in 0..self.world.hosts.len() {
            if self.world.rng.random_bool(0.2) {
                let seeds = self.resolve(has_faults);
                self.world.with(index, |state, _| state.set_seeds(seeds));
            }
        }
        self.world.run_for(STEP_MS);
        for index in 0..self.world.hosts.len() {
            self.check_and_copy(index);
        }
    }

    fn resolve(&mut self, has_faults: bool) -> Vec<Lookup> {
        let World { hosts, rng, .. } = &mut self.world;
        let addresses = hosts.iter().map(|host| SocketAddr::new(host.ip, BUS_PORT));
        let lookup = |addresses| Lookup {
            seed: "name".to_owned(),
            addresses: Ok(addresses),
        };
        match self.dns {
            _ if has_faults && rng.random_bool(0.05) => vec![lookup(Vec::new())],
            Dns::Names(count) => addresses.take(count).map(|one| lookup(vec![one])).collect(),
            Dns::Parts => vec![lookup(
                addresses
                    .filter(|_| !has_faults || rng.random_bool(0.6))
                    .collect(),
            )],
        }
    }

    /// Checks an owner of slots, or lets a replica copy its primary.
    fn check_and_copy(&mut self, index: HostIndex) {
        let host = &self.world.hosts[index];
        let Some(state) = &host.state else { return };
        if let Some(shard) = state.my_claim().2.iter().next() {
            if *self.first_owners.entry(shard).or_insert(host.id) == host.id {
                self.copies.insert(host.id, shard);
            }
            let copy = self.copies.get(&host.id);
            return assert_eq!(
                copy,
                Some(&shard),
                "{} owns slots without their data",
                host.id
            );
        }
        let primary = primary_of(state);
        let shard = primary.and_then(|(_, shard)| shard);
        let is_source = |id| {
            let mut hosts = self.world.hosts.iter();
            hosts.any(|other| other.id == id && other.side == host.side && other.state.is_some())
        };
        if let (Some((id, _)), Some(shard)) = (primary, shard)
            && is_source(id)
            && self.copies.get(&id) == Some(&shard)
        {
            self.copies.insert(host.id, shard);
        }
        let has_copy = shard.is_some() && self.copies.get(&host.id).copied() == shard;
        let view = &mut self.world.hosts[index].replication;
        (view.offset, view.data_age_ms) = (u64::from(has_copy), has_copy.then_some(0));
    }

    fn exists(&self, id: NodeId) -> bool {
        self.world.hosts.iter().any(|host| host.id == id)
    }

    /// Moves a replica to a lost primary that has none: the new node may have joined before that primary was known to be lost.
    fn give_heir(&mut self) -> Option<()> {
        let states = || self.world.hosts.iter().map(|host| host.state.as_ref());
        let primaries: Vec<Option<NodeId>> =
            states().map(|state| Some(primary_of(state?)?.0)).collect();
        let spare = primaries
            .iter()
            .position(|primary| primary.is_some_and(|id| self.exists(id)))?;
        let topology = states().nth(spare)??.topology();
        let owners = self
            .first_owners
            .keys()
            .filter_map(|slot| topology.owner(*slot));
        let mut owners = owners.map(|owner| topology.node(owner).id);
        let lost = owners.find(|id| !self.exists(*id) && !primaries.contains(&Some(*id)))?;
        self.world
            .order(spare, |state, now_ms| {
                state.replicate(lost.as_bytes(), true, now_ms)
            })
            .ok()
    }

    /// Gives up a founder whose disk is lost, and replaces lost primaries for which no election is possible.
    fn intervene(&mut self) {
        self.interventions += usize::from(self.give_heir().is_some());
        let mut heirs: BTreeMap<u16, (bool, HostIndex)> = BTreeMap::new();
        for index in 0..self.world.hosts.len() {
            let host = &self.world.hosts[index];
            let Some(state) = &host.state else { continue };
            let reason = reason(state);
            if reason.contains("CLUSTER RESET") {
                let founder =
                    NodeId::parse(&reason.as_bytes()[5..45]).expect("it names the founder");
                assert!(!self.exists(founder), "{reason}");
                self.world
                    .order(index, |state, now_ms| state.reset(false, true, now_ms))
                    .unwrap();
                self.interventions += 1;
                self.first_owners.clear();
            } else if let Some((primary, Some(shard))) = primary_of(state)
                && !self.exists(primary)
            {
                let heir = (self.copies.get(&host.id) == Some(&shard), index);
                heirs
                    .entry(shard)
                    .and_modify(|best| *best = heir.max(*best))
                    .or_insert(heir);
            }
        }
        let has_majority = usize::from(self.shape.0) > 2 * heirs.len();
        for (shard, (has_copy, index)) in heirs {
            assert!(
                !has_copy || !has_majority,
                "a replica with the data was not elected"
            );
            self.copies.insert(self.world.hosts[index].id, shard);
            self.world
                .order(index, |state, now_ms| {
                    state.fail_over(Takeover::Alone, now_ms)
                })
                .unwrap();
            self.interventions += 1;
        }
    }

    /// Whether each host knows exactly the present hosts, at their addresses, and all agree on roles and slots.
    fn is_settled(&self) -> bool {
        let hosts = &self.world.hosts;
        if !hosts
            .iter()
            .all(|host| host.state.as_ref().is_some_and(ClusterState::is_ok))
        {
            return false;
        }
        let view = |state: &ClusterState| -> BTreeSet<String> {
            let line = |line: &str| {
                let words: Vec<&str> = line.split(' ').collect();
                let flags = words[2].replace("myself,", "");
                format!(
                    "{} {} {flags} {} {:?}",
                    words[0],
                    words[1],
                    words[3],
                    &words[8..]
                )
            };
            state
                .nodes_text(Entrance::default())
                .lines()
                .map(line)
                .collect()
        };
        let states = || hosts.iter().filter_map(|host| host.state.as_ref());
        let views: BTreeSet<BTreeSet<String>> = states().map(view).collect();
        let first = views.first().expect("there are hosts");
        let is_listed = |start: String| {
            first
                .iter()
                .any(|line| line.starts_with(&start) && !line.contains("fail"))
        };
        let is_settled = views.len() == 1
            && first.len() == hosts.len()
            && hosts
                .iter()
                .all(|host| is_listed(format!("{} {}:", host.id, host.ip)))
            && states().all(|state| reason(state).is_empty());
        if is_settled && self.is_calm {
            let primaries: Vec<NodeId> =
                states().filter_map(primary_of).map(|(id, _)| id).collect();
            assert_eq!(hosts.len() - primaries.len(), usize::from(self.shape.0));
            let replicas = |owner: &NodeId| primaries.iter().filter(|id| *id == owner).count();
            let counts: BTreeSet<usize> = self.first_owners.values().map(replicas).collect();
            assert!(
                counts.last().unwrap() - counts.first().unwrap() <= 1,
                "{first:#?}"
            );
        }
        is_settled
    }
}

/// A replica's primary, and the first slot of that primary.
fn primary_of(state: &ClusterState) -> Option<(NodeId, Option<u16>)> {
    if state.my_claim().0 {
        return None;
    }
    let text = state.nodes_text(Entrance::default());
    let primary = text
        .lines()
        .find(|line| line.contains("myself"))?
        .split(' ')
        .nth(3)?;
    let slots = text
        .lines()
        .find(|line| line.starts_with(primary))?
        .split(' ')
        .nth(8);
    let first = slots.and_then(|range| range.split('-').next()?.parse().ok());
    Some((NodeId::parse(primary.as_bytes())?, first))
}

fn reason(state: &ClusterState) -> String {
    let info = state.info_text();
    let reason = info
        .lines()
        .find_map(|line| line.strip_prefix("cluster_form_reason:"));
    reason.unwrap_or_default().to_owned()
}
