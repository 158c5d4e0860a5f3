//! The faults of a round: chosen from a seed, then applied to the processes and the network.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

use super::history::{Cut, Micros, Node};
use super::loss::Loss;
use super::network::{Conditions, Host};
use super::settings::Setting;
use super::site::{CLIENTS, HOSTS, NODE_TIMEOUT_MS, NODES, Site, WITNESS};
use crate::damage::reboot;

/// How long a fault lasts: from less than the node timeout to several times as long.
const LENGTH_MS: RangeInclusive<u64> = 300..=9000;
/// The number of faults in a round with several, and when they begin.
const SEVERAL: RangeInclusive<usize> = 2..=5;
const BEGINNING_MS: RangeInclusive<u64> = 0..=8000;
const BETWEEN_HANDOVERS_MS: u64 = 2500;
/// Extra time for a node's periodic work and other delays.
const TOLERANCE_MS: u64 = 1000;

/// The kinds of rounds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// CLUSTER FAILOVER to the replica and back.
    Handover,
    /// kill -9 and a restart.
    Kill,
    /// SIGSTOP and SIGCONT.
    Pause,
    /// No packets between a minority of the primaries and the other nodes.
    Apart,
    /// The minority receives packets, but none of its own arrive.
    Mute,
    /// The minority receives no packets, but its own arrive.
    Deaf,
    /// Some packets to some hosts are lost.
    Lossy,
    /// Packets from some hosts are delayed.
    Slow,
    /// Several faults that overlap.
    Several,
    /// SIGTERM with a failover, and a restart.
    Shutdown,
    /// A node loses its pool. Perhaps its first start fails, or the other node of its shard restarts.
    PowerCut,
    /// A replica leaves its shard and returns empty, while its primary is down.
    Rejoin,
    /// The witness is reset while a replica misses writes. Then the primary fails.
    Reset,
    /// The replicas and the witness are removed, and added as new nodes.
    NewVoters,
    /// The slot of some lists moves to another shard and back, perhaps amid a kill.
    Move,
    /// A node is cut off for less than the node timeout.
    Outage,
    /// The primary sends a large value over a narrow link.
    Narrow,
    /// A firewall blocks one direction of a node's bus connections.
    Firewall,
    /// The wall clocks of some nodes step back or forward.
    ClockStep,
}

impl Kind {
    /// The kinds that any Redis Cluster must survive.
    pub const FAULTS: [Kind; 9] = [
        Kind::Handover,
        Kind::Kill,
        Kind::Pause,
        Kind::Apart,
        Kind::Mute,
        Kind::Deaf,
        Kind::Lossy,
        Kind::Slow,
        Kind::Several,
    ];
    /// The other kinds, which need EagleDB.
    pub const ORDERS: [Kind; 6] = [
        Kind::Shutdown,
        Kind::PowerCut,
        Kind::Rejoin,
        Kind::Reset,
        Kind::NewVoters,
        Kind::Move,
    ];

    /// The kinds that leave all nodes alive. In a shard of three nodes, any machine is lost during or soon after them.
    pub const MISHAPS: [Kind; 4] = [Kind::Outage, Kind::Narrow, Kind::Firewall, Kind::ClockStep];

    /// Whether a site has the network or the witness that this kind needs.
    pub fn is_possible(self, site: &Site) -> bool {
        match self {
            Kind::Apart | Kind::Mute | Kind::Deaf | Kind::Lossy | Kind::Slow => {
                site.network.has_faults()
            }
            // The instants of an archive and the validity of certificates are times of the wall clock.
            Kind::ClockStep
                if site.settings.has(Setting::Archive) || site.settings.has(Setting::Tls) =>
            {
                false
            }
            _ if Kind::MISHAPS.contains(&self) => site.network.has_faults(),
            Kind::Reset => site.settings.has(Setting::Witness),
            _ => true,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Kind::Handover => "handed over",
            Kind::Kill => "kill -9, restart",
            Kind::Pause => "pause",
            Kind::Apart => "minority cut off",
            Kind::Mute => "minority unheard",
            Kind::Deaf => "minority deaf",
            Kind::Lossy => "lost packets",
            Kind::Slow => "late packets",
            Kind::Several => "several at once",
            Kind::Shutdown => "shutdown",
            Kind::PowerCut => "pool lost",
            Kind::Rejoin => "replica emptied",
            Kind::Reset => "witness reset",
            Kind::NewVoters => "voters replaced",
            Kind::Move => "slot moved",
            Kind::Outage => "short outage",
            Kind::Narrow => "narrow link",
            Kind::Firewall => "one-way firewall",
            Kind::ClockStep => "clocks step",
        })
    }
}

#[derive(Clone, Debug)]
enum Fault {
    /// A replica is told to take over.
    Handover(Node),
    Kill(Node),
    Pause(Node),
    /// Packets between these hosts and all others are dropped, depending on the kind.
    Part(Kind, Vec<Host>),
    Lossy(Vec<Host>, u8),
    Slow(Vec<Host>),
    Shutdown(Node),
    /// The node's pool is deleted. With `true`, its first start fails.
    PowerCut(Node, bool),
    Rejoin(Node),
    ResetWitness,
    NewVoters,
    /// The lists of the first shard are in the second.
    Move(usize, usize),
    Narrow(Node),
    /// A client writes a large value to this primary, and waits for the reply until the event ends.
    Large(Node),
    /// Other nodes cannot reach the node's bus port. With `false`, the node cannot reach theirs.
    Firewall(Node, bool),
    /// The node's wall clock steps by so many milliseconds, and stays so.
    ClockStep(Node, i64),
    /// The node's machine loses power, until its shard serves without it.
    Loss(Node),
}

/// A fault with its start and end, in milliseconds.
#[derive(Clone, Debug)]
struct Event {
    fault: Fault,
    from_ms: u64,
    until_ms: u64,
}

/// The faults of a round.
#[derive(Clone, Debug)]
pub struct Plan {
    pub kind: Kind,
    events: Vec<Event>,
    shards: Vec<Vec<Node>>,
}

impl Plan {
    /// Chooses the faults of a round. The first node of each shard is its primary.
    pub fn new(seed: u64, kind: Kind, shards: &[Vec<Node>], site: &Site) -> Plan {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let mut plan = Plan {
            kind,
            events: Vec::new(),
            shards: shards.to_vec(),
        };
        let shard = rng.random_range(0..shards.len());
        if Kind::MISHAPS.contains(&kind) {
            plan.add_mishap(rng, &shards[shard]);
            return plan;
        }
        let [primary, replica] = shards[shard][..] else {
            panic!("a shard has two nodes");
        };
        let length_ms = rng.random_range(LENGTH_MS);
        match kind {
            Kind::Handover => {
                for (at, node) in (0..).zip([replica, primary, replica, primary]) {
                    plan.add(
                        Fault::Handover(node),
                        at * BETWEEN_HANDOVERS_MS,
                        BETWEEN_HANDOVERS_MS,
                    );
                }
            }
            Kind::Several => plan.add_several(rng, site),
            Kind::PowerCut => {
                let mut nodes = [primary, replica];
                if rng.random_bool(0.2) {
                    nodes.reverse();
                }
                // Mostly so short that no replica is elected meanwhile.
                let length_ms = length_ms / [100, 4][rng.random_range(0..2)];
                plan.add(Fault::PowerCut(nodes[0], rng.random()), 0, length_ms);
                if rng.random() {
                    plan.add(Fault::Shutdown(nodes[1]), 0, rng.random_range(0..1000));
                }
            }
            Kind::Rejoin => {
                plan.add(Fault::Kill(primary), 0, length_ms);
                plan.add(Fault::Rejoin(replica), 0, 0);
            }
            Kind::Reset => {
                plan.add(Fault::Kill(replica), 0, 3000);
                plan.add(Fault::ResetWitness, 1500, 1500 + length_ms);
                plan.add(Fault::Kill(primary), 2500, length_ms);
            }
            Kind::NewVoters => plan.add(Fault::NewVoters, 0, 0),
            Kind::Move => {
                let other = (shard + rng.random_range(1..shards.len())) % shards.len();
                plan.add(Fault::Move(shard, other), 0, length_ms + 500);
                if let Some(node) = [primary, shards[other][0]].get(rng.random_range(0..4)) {
                    plan.add(Fault::Kill(*node), rng.random_range(0..300), length_ms);
                }
            }
            _ => plan.add(Fault::new(rng, kind, shards, site), 0, length_ms),
        }
        plan.events.sort_by_key(|event| event.from_ms);
        plan
    }

    fn add(&mut self, fault: Fault, from_ms: u64, length_ms: u64) {
        self.events.push(Event {
            fault,
            from_ms,
            until_ms: from_ms + length_ms,
        });
    }

    fn add_mishap(&mut self, rng: &mut SmallRng, shard: &[Node]) {
        // Faults of primaries are more interesting.
        let [node, lost] = [0.5, 0.7].map(|odds| match rng.random_bool(odds) {
            true => shard[0],
            false => shard[rng.random_range(1..shard.len())],
        });
        let timeout_ms = u64::from(NODE_TIMEOUT_MS);
        let mut loss_ms = rng.random_range(0..3 * timeout_ms);
        match self.kind {
            Kind::Outage => {
                let length_ms = rng.random_range(timeout_ms / 4..timeout_ms * 3 / 4);
                self.add(Fault::Part(Kind::Apart, vec![node]), 0, length_ms);
                loss_ms = length_ms + loss_ms / 6;
            }
            Kind::Narrow => {
                self.add(Fault::Narrow(shard[0]), 0, loss_ms + 1);
                self.add(Fault::Large(shard[0]), 0, loss_ms);
            }
            Kind::Firewall => self.add(Fault::Firewall(node, rng.random()), 0, loss_ms + 1),
            _ => {
                for node in shard {
                    let step_ms = rng.random_range(-600_000..=600_000);
                    let at_ms = rng.random_range(0..=loss_ms);
                    self.add(Fault::ClockStep(*node, step_ms), at_ms, 0);
                }
            }
        }
        if shard.len() > 2 {
            self.add(Fault::Loss(lost), loss_ms, 0);
        }
        self.events.sort_by_key(|event| event.from_ms);
    }

    fn add_several(&mut self, rng: &mut SmallRng, site: &Site) {
        let mut kinds = Kind::FAULTS.to_vec();
        kinds.retain(|kind| *kind != Kind::Several && kind.is_possible(site));
        for _ in 0..rng.random_range(SEVERAL) {
            let kind = *kinds.choose(rng).expect("there are kinds");
            let fault = Fault::new(rng, kind, &self.shards, site);
            // A process is killed or paused only once, because it is not available for other faults meanwhile.
            let process = fault.process();
            if process.is_none()
                || self
                    .events
                    .iter()
                    .all(|event| event.fault.process() != process)
            {
                self.add(
                    fault,
                    rng.random_range(BEGINNING_MS),
                    rng.random_range(LENGTH_MS),
                );
            }
        }
    }

    /// Whether nothing fails, so that nothing may be lost.
    pub fn is_orderly(&self) -> bool {
        let mut faults = self.events.iter().map(|event| &event.fault);
        self.kind != Kind::Several
            && faults.all(|fault| {
                matches!(
                    fault,
                    Fault::Handover(_) | Fault::NewVoters | Fault::Move(..)
                )
            })
    }

    /// Applies and removes all faults. Returns which nodes were cut off from the majority, and the result of a machine's loss.
    pub fn carry_out(&self, site: &mut Site, round_begun: Instant) -> (Vec<Cut>, Option<Loss>) {
        let now = || round_begun.elapsed().as_micros() as Micros;
        let begun = Instant::now();
        let begins = self.events.iter().map(|event| (event.from_ms, event, true));
        let ends = self
            .events
            .iter()
            .map(|event| (event.until_ms, event, false));
        let mut moments: Vec<_> = begins.chain(ends).collect();
        moments.sort_by_key(|(at_ms, ..)| *at_ms);
        let mut active: Vec<&Fault> = Vec::new();
        let (mut cuts, mut large, mut loss) = (Vec::new(), None, None);
        for (at_ms, event, begins) in moments {
            // A loss follows at once when a large value is acknowledged.
            if large.is_none() {
                std::thread::sleep(Duration::from_millis(at_ms).saturating_sub(begun.elapsed()));
            }
            let fault = &event.fault;
            match begins {
                true => active.push(fault),
                false => active.retain(|other| !std::ptr::eq(*other, fault)),
            }
            if !begins {
                cuts.iter_mut().for_each(|cut: &mut Cut| cut.end = now());
            }
            match (fault, begins) {
                // The node may be the primary already; then it refuses.
                (Fault::Handover(node), true) => _ = site.order(*node, "CLUSTER FAILOVER"),
                (Fault::Rejoin(node), true) => site.rejoin(*node),
                (Fault::NewVoters, true) => site.renew_voters(&self.shards),
                (Fault::Handover(_) | Fault::Rejoin(_) | Fault::NewVoters, false) => {}
                (Fault::ResetWitness, _) => {
                    if begins {
                        site.insist(WITNESS, "CLUSTER RESET").assert_no_error();
                    }
                    site.meet_all(WITNESS);
                }
                (Fault::Move(from, to), true) => {
                    site.move_lists(*from, &self.shards[*from], &self.shards[*to])
                }
                (Fault::Move(from, to), false) => {
                    site.return_lists(*from, &self.shards[*from], &self.shards[*to])
                }
                (Fault::Kill(node), true) => site.nodes[*node].kill9(),
                (Fault::Shutdown(node), true) => {
                    site.insist(*node, "CONFIG SET shutdown-on-sigterm failover")
                        .assert_no_error();
                    assert!(site.nodes[*node].stop().success());
                }
                (Fault::PowerCut(node, fails), true) => {
                    site.nodes[*node].kill9();
                    std::fs::remove_file(site.nodes[*node].dir().join("eagle.pool"))
                        .expect("the node has a pool");
                    if *fails {
                        site.start_in_vain(*node);
                    }
                }
                (Fault::Kill(node) | Fault::Shutdown(node) | Fault::PowerCut(node, _), false) => {
                    site.nodes[*node].spawn()
                }
                (Fault::Pause(node), true) => site.nodes[*node].signal(Signal::STOP),
                (Fault::Pause(node), false) => site.nodes[*node].signal(Signal::CONT),
                (Fault::Large(node), true) => {
                    let limit = Duration::from_millis(event.until_ms + 1);
                    large = site.write_large(*node, limit, event.until_ms as usize);
                }
                (Fault::ClockStep(node, step_ms), true) => {
                    site.insist(*node, &format!("DEBUG STEP-CLOCK {step_ms}"))
                        .assert_ok();
                }
                (Fault::Large(_) | Fault::ClockStep(..), false) => {}
                (Fault::Loss(node), true) => {
                    let (at, others) =
                        (now(), self.shards[0].iter().filter(|other| *other != node));
                    site.network.set(conditions(&active, site));
                    site.nodes[*node].kill9();
                    reboot(&site.nodes[*node].dir().join("eagle.pool"));
                    loss = Some(site.await_return(&Vec::from_iter(others.copied()), large, at));
                }
                (Fault::Loss(node), false) => {
                    site.network.set(conditions(&active, site));
                    site.nodes[*node].spawn();
                }
                _ => site.network.set(conditions(&active, site)),
            }
            if begins && self.kind != Kind::Several && !Kind::MISHAPS.contains(&self.kind) {
                cuts = fault.cuts(now());
            }
        }
        (cuts, loss)
    }
}

impl Fault {
    fn new(rng: &mut SmallRng, kind: Kind, shards: &[Vec<Node>], site: &Site) -> Fault {
        let primaries: Vec<Node> = shards.iter().map(|shard| shard[0]).collect();
        // Faults of primaries are more interesting.
        let node = match rng.random_bool(0.7) {
            true => *primaries.choose(rng).expect("there are shards"),
            false => rng.random_range(0..NODES),
        };
        match kind {
            Kind::Handover => Fault::Handover(rng.random_range(0..NODES)),
            Kind::Kill => Fault::Kill(node),
            Kind::Pause => Fault::Pause(node),
            Kind::Lossy => Fault::Lossy(some(rng, node), rng.random_range(5..=60)),
            Kind::Slow => Fault::Slow(some(rng, node)),
            Kind::Shutdown => Fault::Shutdown(node),
            _ => {
                let mut side = some(rng, node);
                let count =
                    |side: &[Host]| primaries.iter().filter(|node| side.contains(node)).count();
                // With a witness all nodes vote, and any three are a minority.
                if count(&side) > primaries.len() / 2 && !site.settings.has(Setting::Witness) {
                    side = (0..NODES).filter(|node| !side.contains(node)).collect();
                }
                side.push(CLIENTS[1]);
                Fault::Part(kind, side)
            }
        }
    }

    fn process(&self) -> Option<Node> {
        match self {
            Fault::Kill(node) | Fault::Pause(node) => Some(*node),
            _ => None,
        }
    }

    /// The nodes on the minority's side, and how long they may take to notice it. A ping is sent after half the node
    /// timeout, and its answer awaited for as long. If packets still arrive in one direction, one more answer may
    /// count.
    fn cuts(&self, begun: Micros) -> Vec<Cut> {
        let Fault::Part(kind, side) = self else {
            return Vec::new();
        };
        let timeout_ms = u64::from(NODE_TIMEOUT_MS);
        let noticed_ms = match kind {
            Kind::Apart => timeout_ms * 3 / 2,
            _ => timeout_ms * 2,
        };
        let cut = |node: &Host| Cut {
            node: *node,
            start: begun,
            end: begun,
            notice: 1000 * (noticed_ms + TOLERANCE_MS),
        };
        side.iter().filter(|host| **host < NODES).map(cut).collect()
    }
}

/// A random set of one to three nodes.
fn some(rng: &mut SmallRng, first: Node) -> Vec<Host> {
    let mut others: Vec<Host> = (0..NODES).filter(|node| *node != first).collect();
    others.shuffle(rng);
    others.truncate(rng.random_range(0..3));
    others.push(first);
    others
}

/// The network's condition under some faults.
fn conditions(active: &[&Fault], site: &Site) -> Conditions {
    let mut conditions = Conditions::default();
    for fault in active {
        match fault {
            Fault::Lossy(hosts, percent) => {
                let lossy = hosts.iter().map(|host| (*host, *percent));
                conditions.lossy.extend(lossy);
            }
            Fault::Slow(hosts) => conditions.slow.extend(hosts),
            Fault::Narrow(node) => _ = conditions.narrow.insert(*node),
            Fault::Firewall(node, is_inbound) => {
                for other in (0..site.nodes.len()).filter(|other| other != node) {
                    let (from, to) = if *is_inbound {
                        (other, *node)
                    } else {
                        (*node, other)
                    };
                    let bus_port = site.nodes[to].port() + 10_000;
                    conditions.blocked.insert((from, to, bus_port));
                }
            }
            Fault::Loss(node) => {
                let others = (0..HOSTS).filter(|other| other != node);
                (conditions.cut).extend(others.flat_map(|other| [(*node, other), (other, *node)]));
            }
            Fault::Part(kind, side) => {
                for other in (0..HOSTS).filter(|host| !side.contains(host)) {
                    for host in side {
                        if *kind != Kind::Deaf {
                            conditions.cut.insert((*host, other));
                        }
                        if *kind != Kind::Mute {
                            conditions.cut.insert((other, *host));
                        }
                    }
                }
            }
            _ => {}
        }
    }
    conditions
}

impl fmt::Display for Plan {
    /// Lists each fault with its times in seconds.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, event) in self.events.iter().enumerate() {
            let [from, until] = [event.from_ms, event.until_ms].map(|ms| ms as f64 / 1000.0);
            let between = if at == 0 { "" } else { ", " };
            write!(f, "{between}{from:.1} to {until:.1} s: ")?;
            match &event.fault {
                Fault::Handover(node) => write!(f, "node {node} to take over"),
                Fault::Kill(node) => write!(f, "node {node} killed"),
                Fault::Pause(node) => write!(f, "node {node} paused"),
                Fault::Part(kind, side) => write!(f, "{kind} {side:?}"),
                Fault::Lossy(hosts, percent) => {
                    write!(f, "{percent}% of packets to {hosts:?} lost")
                }
                Fault::Slow(hosts) => write!(f, "packets of {hosts:?} late"),
                Fault::Shutdown(node) => write!(f, "node {node} shut down"),
                Fault::PowerCut(node, false) => write!(f, "node {node} loses its pool"),
                Fault::PowerCut(node, true) => {
                    write!(f, "node {node} loses its pool and fails to start")
                }
                Fault::Rejoin(node) => write!(f, "node {node} joins again"),
                Fault::ResetWitness => write!(f, "witness reset"),
                Fault::NewVoters => write!(f, "replicas and witness replaced"),
                Fault::Move(from, to) => write!(f, "lists of shard {from} in shard {to}"),
                Fault::Narrow(node) => write!(f, "node {node} has a narrow link"),
                Fault::Large(node) => write!(f, "a large value to node {node}"),
                Fault::Firewall(node, true) => write!(f, "bus port of node {node} blocked"),
                Fault::Firewall(node, false) => write!(f, "bus ports blocked for node {node}"),
                Fault::ClockStep(node, ms) => write!(f, "clock of node {node} steps by {ms} ms"),
                Fault::Loss(node) => write!(f, "node {node} loses power"),
            }?;
        }
        Ok(())
    }
}
