//! Automatic rebalancing (`cluster-rebalance`): the rounds that a server runs, as a client of all nodes.
//!
//! Of the primaries that have slots and this setting, only the one with the lowest ID decides. In each round it looks at all nodes,
//! and [`Gradual`] may choose a move. It then takes the lease, looks again, and starts the move. The two nodes finish an atomic move
//! by themselves, so nothing depends on the deciding node, and another one may take its place at any time.

use super::plan::{Average, Cluster, Gradual, Method, Node, Protocol, Transfer, Weights};
use super::{moves, survey, weigh};
use crate::access::Access;
use crate::address::Address;
use crate::layout::{Layout, slots_named};
use crate::lease::{self, Lease};
use crate::outcome::{Failure, fail};
use crate::peer::Peer;
use eagle_base::config::topic::rebalancing::{RebalanceBy, Rebalancing};
use eagle_cluster::proxy::Login;
use eagle_cluster::{NodeId, SLOT_COUNT, SlotSet};
use std::time::Instant;

/// Measuring the bytes takes many commands, so it is done in one of so many rounds.
const BYTES_ROUNDS: u32 = 10;
/// Unless a shard's commands take this many nanoseconds per second, the load is mostly chance, and no burden.
const LOAD_MIN: u64 = 10_000_000;
/// The pause after a failed move doubles, up to so many rounds.
const PAUSE_ROUNDS_MAX: u32 = 64;

/// What a round has done, for the log.
pub enum Round {
    /// Another node decides, or no move is due.
    Quiet,
    /// No move may start, for this reason.
    Waits(String),
    /// A move has started: its slots, its ends and its reason.
    Moves(String),
    /// The last move has evened out the shards.
    Ends(String),
    /// The last move has left the slots where they were.
    HasFailed(String),
}

/// What the deciding node remembers between its rounds.
#[derive(Default)]
pub struct Rebalancer {
    /// The setting in the last round.
    by: Option<RebalanceBy>,
    gradual: Gradual,
    /// The move that was started last, until its end is known.
    started: Option<Transfer>,
    /// The rounds to skip, and the length of the last such pause.
    pause_rounds: (u32, u32),
    /// The size of each slot, and for how many more rounds it is used.
    bytes: (Vec<u64>, u32),
    /// When the slots' CPU times were last read: the owner of each slot, and its microseconds.
    times: Option<(Instant, Vec<Option<NodeId>>, Vec<u64>)>,
    /// Nanoseconds per second.
    load: Average,
}

impl Rebalancer {
    /// Runs one round for the node at this address.
    pub fn round(
        &mut self,
        (host, port): (&str, u16),
        login: &Login,
        settings: &Rebalancing,
    ) -> Round {
        let access = Access::of_node(login);
        let mut myself = Peer::node(&Address::new(host, port), &access);
        let round = self.try_round(&mut myself, settings);
        round.unwrap_or_else(|reason| Round::Waits(reason.to_string()))
    }

    fn try_round(
        &mut self,
        myself: &mut Peer<'_>,
        settings: &Rebalancing,
    ) -> Result<Round, Failure> {
        let (access, by) = (myself.access, settings.cluster_rebalance);
        let layout = Layout::of(myself)?;
        check_sound(&layout)?;
        let decides = decides(&layout, access)?;
        if !decides || self.by != Some(by) {
            *self = Rebalancer::default();
            self.by = Some(by);
        }
        if !decides {
            return Ok(Round::Quiet);
        }
        if self.pause_rounds.0 > 0 {
            self.pause_rounds.0 -= 1;
            return Ok(Round::Quiet);
        }
        let cluster = match survey::at_rest(myself) {
            Ok(cluster) => cluster,
            // The log has told of this move already.
            Err(_) if self.is_still_moving(myself) => return Ok(Round::Quiet),
            Err(reason) => return Err(reason),
        };
        if let Some(failed) = self.follow_up(&cluster) {
            return Ok(failed);
        }
        let nodes = participants(&cluster, access)?;
        let primaries: Vec<NodeId> = nodes.iter().map(|node| node.id).collect();
        let shards: Vec<SlotSet> = nodes.iter().map(|node| node.slots.clone()).collect();
        let Some(weights) = self.weigh(access, &nodes, settings)? else {
            return Ok(Round::Quiet);
        };
        let (was_moving, slots_max) = (
            self.gradual.is_moving(),
            settings.cluster_rebalance_max_slots,
        );
        let measure = measure_name(by);
        let Some(transfer) = self
            .gradual
            .choose(&primaries, &shards, &weights, slots_max.into())
        else {
            let shares = || shards.iter().map(|slots| weights.percent(slots));
            let (least, most) = (shares().fold(100.0, f64::min), shares().fold(0.0, f64::max));
            return Ok(match was_moving {
                true => Round::Ends(format!(
                    "the shards have {least:.1} % to {most:.1} % of the {measure}"
                )),
                false => Round::Quiet,
            });
        };
        start(myself, &cluster, &transfer)?;
        let share = |id| weights.percent(&cluster.node(id).slots);
        let text = format!(
            "{}, because these have {:.1} % and {:.1} % of the {measure}, and an even share is {:.1} %",
            describe(&cluster, &transfer),
            share(transfer.source),
            share(transfer.target),
            100.0 / shards.len() as f64
        );
        self.gradual.note_move(&transfer.slots);
        self.started = Some(transfer);
        Ok(Round::Moves(text))
    }

    /// Whether the source of the last move still works on it.
    fn is_still_moving(&self, myself: &mut Peer<'_>) -> bool {
        let mut is_running = |transfer: &Transfer| {
            let source = Layout::of(myself)
                .ok()?
                .find(transfer.source)?
                .address
                .clone();
            let listed = Protocol::Valkey
                .list(&mut Peer::node(&source, myself.access))
                .ok()?;
            Some(
                listed
                    .iter()
                    .any(|one| one.is_running() && one.transfer == *transfer),
            )
        };
        self.started.as_ref().and_then(&mut is_running) == Some(true)
    }

    /// Looks whether the last move has succeeded. If not, begins a pause.
    fn follow_up(&mut self, cluster: &Cluster) -> Option<Round> {
        let transfer = self.started.take()?;
        let source = cluster.find(transfer.source)?;
        if !source.slots.intersects(&transfer.slots) {
            self.pause_rounds = (0, 0);
            return None;
        }
        let rounds = (2 * self.pause_rounds.1).clamp(2, PAUSE_ROUNDS_MAX);
        self.pause_rounds = (rounds, rounds);
        Some(Round::HasFailed(format!(
            "{}, and pauses for {rounds} rounds. CLUSTER GETSLOTMIGRATIONS at {} shows the cause",
            slots_named(&transfer.slots),
            source.address
        )))
    }

    /// `None` if there is nothing to weigh yet.
    fn weigh(
        &mut self,
        access: &Access,
        nodes: &[&Node],
        settings: &Rebalancing,
    ) -> Result<Option<Weights>, Failure> {
        let tolerance = settings.cluster_rebalance_tolerance;
        let weights = match settings.cluster_rebalance {
            RebalanceBy::No => return Ok(None),
            RebalanceBy::Slots => Weights::counted(tolerance),
            RebalanceBy::Bytes => {
                if self.bytes.1 == 0 {
                    self.bytes = (weigh::bytes(access, nodes, |_, _| ())?, BYTES_ROUNDS);
                }
                self.bytes.1 -= 1;
                Weights::measured(&self.bytes.0, tolerance)
            }
            RebalanceBy::Load => {
                self.measure_load(access, nodes)?;
                let amounts = self.load.amounts();
                let load = |node: &&Node| {
                    node.slots
                        .iter()
                        .map(|slot| amounts[usize::from(slot)])
                        .sum::<u64>()
                };
                if nodes.iter().map(load).all(|load| load < LOAD_MIN) {
                    return Ok(None);
                }
                Weights::measured(&amounts, tolerance)
            }
        };
        let slots = nodes.iter().flat_map(|node| node.slots.iter()).collect();
        Ok(Some(weights.among(&slots)))
    }

    fn measure_load(&mut self, access: &Access, nodes: &[&Node]) -> Result<(), Failure> {
        let (mut owners, mut times) = (vec![None; SLOT_COUNT.into()], vec![0; SLOT_COUNT.into()]);
        for node in nodes {
            weigh::read_cpu_times(&mut Peer::node(&node.address, access), node, &mut times)?;
            node.slots
                .iter()
                .for_each(|slot| owners[usize::from(slot)] = Some(node.id));
        }
        if let Some((at, former_owners, former_times)) = &self.times {
            let seconds = at.elapsed().as_secs_f64();
            for slot in 0..SLOT_COUNT {
                let index = usize::from(slot);
                // A move, a failover or a restart begins a new count.
                if owners[index] == former_owners[index]
                    && let Some(us) = times[index].checked_sub(former_times[index])
                {
                    self.load.add(slot, us as f64 * 1000.0 / seconds);
                }
            }
        }
        self.times = Some((Instant::now(), owners, times));
        Ok(())
    }
}

fn check_sound(layout: &Layout) -> Result<(), Failure> {
    match layout.members.iter().find(|member| member.is_failing()) {
        Some(member) => {
            let name = Node::dead(member.line.id, member.address.clone()).name();
            fail(format!("{name} has failed, or does not answer"))
        }
        None => Ok(()),
    }
}

/// Whether no primary with a lower ID rebalances. If all nodes have the setting, each asks only one other.
fn decides(layout: &Layout, access: &Access) -> Result<bool, Failure> {
    let own = layout.myself().line.id;
    let mut lower: Vec<_> = layout
        .primaries()
        .filter(|primary| primary.line.id < own)
        .collect();
    lower.sort_by_key(|primary| primary.line.id);
    for primary in lower {
        if rebalances(&primary.address, access)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn rebalances(address: &Address, access: &Access) -> Result<bool, Failure> {
    let setting = Peer::node(address, access).setting("cluster-rebalance")?;
    Ok(setting.is_some_and(|value| value != b"no"))
}

/// The primaries among which slots move, by their IDs: those that can move slots atomically. A primary without slots takes part only
/// if it has the setting itself.
fn participants<'c>(cluster: &'c Cluster, access: &Access) -> Result<Vec<&'c Node>, Failure> {
    let mut nodes = Vec::new();
    for node in cluster.holders().filter(|node| node.primary.is_none()) {
        if node.method_to(node) == Some(Method::Atomic(Protocol::Valkey))
            && (!node.slots.is_empty() || rebalances(&node.address, access)?)
        {
            nodes.push(node);
        }
    }
    nodes.sort_by_key(|node| node.id);
    match nodes.iter().any(|node| !node.slots.is_empty()) {
        true => Ok(nodes),
        false => fail("no primary can move slots atomically; check `masterauth`"),
    }
}

/// Starts the move under the lease, if the cluster is still as it was when the move was chosen.
fn start(myself: &mut Peer<'_>, before: &Cluster, transfer: &Transfer) -> Result<(), Failure> {
    let (access, layout) = (myself.access, Layout::of(myself)?);
    check_sound(&layout)?;
    let holder = lease::holder(&format!("{} at {}", lease::REBALANCER, myself.address));
    let lease = Lease::try_take(access, &lease::grantors(&layout), &holder)?
        .map_err(|other| format!("another program is working on this cluster: {other}"))?;
    if let Some(node) = lease.reserved().into_iter().find_map(|id| before.find(id)) {
        return fail(format!(
            "a command that adds or removes {} has not finished; run it again, or run `eagledb cluster rebalance`",
            node.name()
        ));
    }
    let now = survey::at_rest(myself)?;
    let is_same = |node: &Node| {
        let former = before.find(node.id);
        former.is_some_and(|former| former.primary == node.primary && former.slots == node.slots)
    };
    if now.nodes.len() != before.nodes.len() || !now.nodes.iter().all(is_same) {
        return fail("the cluster has changed during this round");
    }
    let peer = |id| Peer::node(&now.node(id).address, access);
    let mut source = peer(transfer.source);
    moves::copy_libraries(&mut source, &mut peer(transfer.target))?;
    lease.confirm()?;
    let command = Protocol::Valkey.start_command(transfer);
    let words: Vec<&str> = command.iter().map(String::as_str).collect();
    source.call(&words).map(drop)
}

fn describe(cluster: &Cluster, transfer: &Transfer) -> String {
    let [source, target] = [transfer.source, transfer.target].map(|id| cluster.node(id).name());
    format!("{} from {source} to {target}", slots_named(&transfer.slots))
}

fn measure_name(by: RebalanceBy) -> &'static str {
    match by {
        RebalanceBy::No | RebalanceBy::Slots => "slots",
        RebalanceBy::Bytes => "bytes",
        RebalanceBy::Load => "load",
    }
}
