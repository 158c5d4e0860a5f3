//! Reads a whole cluster into the planner's model, once its nodes agree, and checks the nodes that the operator has named.

use super::census::{Census, Leaver};
use super::command::Name;
use super::plan::{Cluster, Node};
use super::report::Report;
use crate::access::Access;
use crate::address::Address;
use crate::layout::AGREE_TIMEOUT;
use crate::outcome::{Failure, Obstacle, fail, lasting};
use crate::peer::Peer;
use crate::waiting::{self, wait_for};
use eagle_cluster::NodeId;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

pub(super) struct Survey {
    pub cluster: Cluster,
    /// For each node that was named to join.
    pub joining: Vec<NodeId>,
    /// For each node that was named to leave.
    pub leaving: Vec<Leaver>,
}

/// The nodes for a new cluster. They may know each other, but no other node.
pub(super) fn founders(access: &Access, addresses: &[Address]) -> Result<Cluster, Failure> {
    let reports = read_new(access, addresses)?;
    let ids: BTreeSet<NodeId> = reports.iter().map(|report| report.node.id).collect();
    for report in &reports {
        report.check_unused(&ids)?;
    }
    let cluster = Cluster {
        has_met: reports.iter().all(|report| report.known == ids),
        nodes: reports.into_iter().map(|report| report.node).collect(),
        unfinished: Vec::new(),
    };
    check_reachable(&cluster)?;
    Ok(cluster)
}

/// The cluster of the node at `seed`, with the nodes that are to join it. Only nodes that are to leave it may be dead.
pub(super) fn cluster(
    access: &Access,
    seed: &Address,
    joining: &[Address],
    leaving: &[Name],
) -> Result<Survey, Failure> {
    let mut peer = Peer::node(seed, access);
    let (_, view) = Report::read(&mut peer)?;
    if view.primaries().next().is_none() {
        return fail(format!(
            "{seed} knows no node that has slots; name a node of the cluster with --host and --port, or begin with \
             `cluster create`"
        ));
    }
    // An election begins only after the node timeout.
    let timeout_ms = peer.number_setting("cluster-node-timeout")?.unwrap_or(0);
    let limit = AGREE_TIMEOUT + Duration::from_millis(timeout_ms);
    wait_for("the cluster to settle", limit, || {
        match look(&mut peer, joining, leaving) {
            Ok(survey) => Ok(Ok(survey)),
            Err(Obstacle::Lasting(failure)) => Ok(Err(failure)),
            Err(Obstacle::Passing(reason)) => {
                // A look takes several commands at every node, so it is repeated less often than other checks.
                (0..4).try_for_each(|_| waiting::pause())?;
                Err(reason)
            }
        }
    })?
}

/// The nodes that the seed or one of `named` knows, without those and without witnesses.
pub(super) fn others(
    access: &Access,
    seed: &Address,
    named: &[Address],
) -> Result<Vec<Name>, Failure> {
    let mut peer = Peer::node(seed, access);
    let mut known = Report::read(&mut peer)?.0.known;
    let info = peer.cluster_info()?;
    let reports = read_new(access, named)?;
    known.extend(reports.iter().flat_map(|report| &report.known));
    known.retain(|id| {
        reports.iter().all(|report| report.node.id != *id)
            && !info
                .text("cluster_known_witnesses")
                .contains(&id.to_string())
    });
    Ok(known.into_iter().map(Name::Id).collect())
}

/// The cluster of the node at `seed`, if all nodes answer and agree, all replicas have their data, and no slots are moving.
pub(super) fn at_rest(seed: &mut Peer<'_>) -> Result<Cluster, Failure> {
    let cluster = look(seed, &[], &[])
        .map_err(Obstacle::into_failure)?
        .cluster;
    if !cluster.unfinished.is_empty() {
        return fail("slots are migrating, or a migration was left open");
    }
    if !cluster.has_met {
        return fail("not all nodes know each other");
    }
    let unsynced = cluster
        .living()
        .find(|node| node.primary.is_some() && !node.is_synced);
    match unsynced.map(Node::name) {
        Some(name) => fail(format!(
            "the replica {name} is not connected to its primary"
        )),
        None => Ok(cluster),
    }
}

fn look(seed: &mut Peer<'_>, joining: &[Address], leaving: &[Name]) -> Result<Survey, Obstacle> {
    let access = seed.access;
    let mut census = Census::take(seed)?;
    let joining = census.admit(read_new(access, joining).map_err(Obstacle::Lasting)?)?;
    let mut named: BTreeSet<NodeId> = joining.iter().copied().collect();
    let (mut leavers, mut going) = (Vec::new(), BTreeSet::new());
    for name in leaving {
        let leaver = census.identify(access, name)?;
        if let Leaver::Member(id) = leaver {
            if !named.insert(id) {
                return lasting(format!(
                    "the node {name} is named twice; if a new node has the address of a dead one, name the dead one by \
                     its ID, which CLUSTER NODES shows"
                ));
            }
            going.insert(id);
        }
        leavers.push(leaver);
    }
    census.check_dead(&going)?;
    census.check_slots()?;
    census.check_stray_slots()?;
    census.check_views(&named)?;
    let cluster = census.into_cluster(&going)?;
    if !joining.is_empty() {
        check_reachable(&cluster).map_err(Obstacle::Lasting)?;
    }
    Ok(Survey {
        cluster,
        joining,
        leaving: leavers,
    })
}

fn read_new(access: &Access, addresses: &[Address]) -> Result<Vec<Report>, Failure> {
    let mut reports: Vec<Report> = Vec::new();
    for address in addresses {
        let (report, _) = Report::read(&mut Peer::node(address, access))?;
        if let Some(same) = reports.iter().find(|other| other.node.id == report.node.id) {
            return fail(match same.node.address == *address {
                true => format!("the node {address} is named twice"),
                false => format!("{} and {address} have the same node ID", same.node.address),
            });
        }
        reports.push(report);
    }
    Ok(reports)
}

/// Fails if nodes on other machines would be told to reach a node at a loopback address.
fn check_reachable(cluster: &Cluster) -> Result<(), Failure> {
    let is_local = |node: &&Node| {
        node.site
            .machine
            .parse()
            .is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    let remote = cluster.living().find(|node| !is_local(node));
    match (cluster.living().find(is_local), remote) {
        (Some(local), Some(remote)) => fail(format!(
            "{} has a loopback address, which is of no use to {}; name it by its address in the network",
            local.address, remote.address
        )),
        _ => Ok(()),
    }
}
