//! Predicts whether a failover would work, for the health report of a cluster primary. If this node or a zone failed now, would a replica
//! be elected, and would that replica accept the clients?

use super::replication::complete_copies;
use super::setup::{self, Users};
use super::{Case, size};
use crate::node::Node;
use crate::node::measurements::Forecast;
use crate::repl::setup::Setup;
use eagle_cluster::Cluster;
use eagle_cluster::lossless::Obstacle;
use eagle_metrics::health::{Finding, Level, Reason};
use eagle_metrics::successor::{self, COMPARED};

/// The maximum number of problems that one health message lists.
const NAMED_MAX: usize = 6;

pub(super) fn blocked(case: &Case<'_>) -> Option<Finding> {
    let forecast = case.node.stats.measured.forecast();
    (forecast.blocked)
        .filter(|_| forecast.is_of_replica == case.node.replication.following.is_replica())
}

pub(super) fn harmful(case: &Case<'_>) -> Option<Finding> {
    let found = case.node.stats.measured.forecast().harmful;
    found.filter(|_| !case.node.replication.following.is_replica())
}

/// On a primary, updates the prediction of whether a failover would work. On a replica, updates the settings that it reports to its
/// primary.
pub(super) fn measure(node: &Node, cluster: &Cluster, users: &mut Users) {
    let is_of_replica = cluster.topology().my_primary().is_some();
    let own = setup::of(node, users);
    node.replication.setup().set(&own);
    let (obstacle, has_remote_copy) =
        cluster.look(|state| (state.failover_obstacle(), state.has_remote_copy()));
    let (topology, replicas) = (cluster.topology(), complete_copies(node));
    let is_followed = (topology.nodes()).any(|(_, other)| {
        other.primary == Some(topology.myself()) && !super::cluster::is_unreachable(other)
    });
    let lacks_copy = (!is_of_replica && is_followed && replicas.is_empty()).then(|| {
        "No replica is connected and has all data. Unless a synchronisation is running, read the replica's log.".to_owned()
    });
    let mut harms = Vec::new();
    for replica in &replicas {
        let theirs = replica.setup.lock().clone();
        let pair = Pair {
            own: &own,
            theirs: &theirs,
            name: replica.name(),
        };
        harms.extend(pair.memory(node));
        let mut others = pair.settings(cluster.gate().is_on());
        others.extend(pair.limits(node.clients.registry.len(), replicas.len() - 1));
        harms.extend(others.into_iter().map(|text| (Level::Warning, text)));
    }
    harms.sort_by(|one, other| (other.0, &one.1).cmp(&(one.0, &other.1)));
    harms.dedup();
    let texts: Vec<&str> = harms
        .iter()
        .take(NAMED_MAX)
        .map(|(_, text)| &**text)
        .collect();
    node.stats.measured.set_forecast(Forecast {
        blocked: (obstacle.map(describe).or(lacks_copy))
            .map(|detail| Finding::warning(Reason::FailoverBlocked, detail)),
        harmful: (harms.first())
            .map(|(level, _)| Finding::new(Reason::FailoverHarmful, *level, texts.join(" "))),
        has_remote_copy,
        is_of_replica,
    });
}

fn describe(obstacle: Obstacle) -> String {
    match obstacle {
        Obstacle::Votes { left, needed, zone: None } => format!(
            "Without this node the shard would stay down, with {left} of the {needed} votes that it needs. A failover takes three working \
             voters: primaries, nodes with cluster-replicas-vote, or any nodes beside a witness."
        ),
        Obstacle::Votes { left, needed, zone: Some(zone) } => format!(
            "Without the zone {zone} the shard would stay down, with {left} of the {needed} votes that it needs. Spread the voters over \
             three zones; a witness can be the third."
        ),
        Obstacle::ForeignPrimary => "Without its primary the shard would stay down: replicas do not vote under Redis or Valkey. Run CLUSTER \
                                     FAILOVER here.".to_owned(),
        Obstacle::Forbidden => "Each replica has cluster-replica-no-failover. Turn it off at one.".to_owned(),
        Obstacle::Asynchronous => "No replica is synchronous. If that lasts, check the replica's link and speed.".to_owned(),
        Obstacle::ChangingQuorum => "The present voters do not keep this shard's record yet. If that lasts, bring back or forget those \
                                      that are missing.".to_owned(),
    }
}

/// The settings of this primary and of one replica.
struct Pair<'a> {
    own: &'a Setup,
    theirs: &'a Setup,
    name: String,
}

impl Pair<'_> {
    fn both(&self, name: &str) -> Option<(u64, u64)> {
        self.own.get(name).zip(self.theirs.get(name))
    }

    fn memory(&self, node: &Node) -> impl Iterator<Item = (Level, String)> {
        let limits = [
            ("maxmemory", node.data_bytes()),
            ("pool-size", node.keyspace.used_bytes()),
        ];
        limits.into_iter().filter_map(|(directive, used)| {
            let (own, theirs) = self.both(directive).filter(|(_, theirs)| *theirs != 0)?;
            // Accept a limit that is up to 1 % lower on the replica. A preset derives the limits from the size of the machine, and machines
            // of the same type differ a little.
            if own != 0 && theirs >= own - own / 100 {
                return None;
            }
            let (level, when) = match used > theirs {
                true => (Level::Critical, "at once"),
                false => (Level::Warning, "sooner"),
            };
            let (name, limit) = (&self.name, size(theirs));
            Some((level, format!("{name} would evict keys or refuse writes {when}: its {directive} is only {limit}.")))
        })
    }

    /// Returns a message for each limit that would make the replica refuse clients or writes after its promotion. `clients` and `replicas`
    /// are the numbers of clients and replicas that it would have then.
    fn limits(&self, clients: usize, replicas: usize) -> Vec<String> {
        let (name, least) = (&self.name, self.theirs.get("min-replicas"));
        let of_clients = (self.both("maxclients"))
            .and_then(|(own, most)| successor::lacks_room(name, most, own.min(clients as u64)));
        let of_writes = least.filter(|least| *least > replicas as u64).map(|least| {
            format!("{name} would refuse writes until this node is back: its min-replicas-to-write is {least}. Lower that, or add a replica.")
        });
        of_clients.into_iter().chain(of_writes).collect()
    }

    fn settings(&self, is_lossless: bool) -> Vec<String> {
        let (name, mut harms) = (&self.name, Vec::new());
        let differs = |figure| self.both(figure).is_some_and(|(own, theirs)| own != theirs);
        if differs("users") {
            harms.push(format!("{name} has other users or passwords, so clients could get WRONGPASS or NOPERM. Compare ACL LIST."));
        } else if let Some((own, theirs)) = self.both("login") {
            for (_, node) in [(own, "This node"), (theirs, name)]
                .into_iter()
                .filter(|(works, _)| *works == 0)
            {
                harms.push(format!("{node} could not follow the next primary: set masterauth and masteruser to a login that may run PSYNC and REPLCONF."));
            }
        }
        for (directive, effect, _) in COMPARED
            .into_iter()
            .filter(|(directive, ..)| differs(directive))
        {
            harms.push(format!("{name} has another {directive}, so {effect}."));
        }
        if self
            .both("power-cut")
            .is_some_and(|(own, theirs)| theirs > own)
        {
            harms.push(format!(
                "{name} would lose more in a power cut: compare appendonly, appendfsync and save."
            ));
        }
        if let Some((own, theirs)) = self.both("node-timeout")
            && theirs / 2 > own
        {
            harms.push(format!(
                "{name} could delay the failover: its cluster-node-timeout is {theirs}."
            ));
        }
        if is_lossless && self.both("all-lossless") == Some((1, 0)) {
            harms.push(format!(
                "{name} has cluster-lossless on-request, so other clients could lose writes."
            ));
        }
        if is_lossless && self.theirs.get("ends-lossless") == Some(1) {
            harms.push(format!(
                "{name} has cluster-lossless no, and would turn it off for the shard."
            ));
        }
        harms
    }
}
