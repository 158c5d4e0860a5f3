//! Checks of the cluster, as this node sees it.

use super::Case;
use super::measure::SILENT_MS;
use crate::command::service::foreign_keys;
use eagle_cluster::lossless::Admission;
use eagle_cluster::outdated::WAY_OUT;
use eagle_cluster::{NodeFlags, NodeIndex, SLOT_COUNT, Topology, TopologyNode};
use eagle_core::store::DATABASES_MAX;
use eagle_metrics::health::{Finding, Level, Reason, listed};
use std::collections::{BTreeMap, BTreeSet};

/// A node's name for people.
pub fn address_of(node: &TopologyNode) -> String {
    match node.ip.as_str() {
        // A node learns its own address from others, and forgets that of one whose place another has taken.
        "" => format!("node {:.8}", node.id.to_string()),
        ip => format!("{ip}:{}", node.port),
    }
}

fn has_failed(node: &TopologyNode) -> bool {
    node.flags.contains(NodeFlags::FAIL)
}

pub(super) fn is_unreachable(node: &TopologyNode) -> bool {
    node.flags
        .intersects(NodeFlags::FAIL.with(NodeFlags::PFAIL))
}

/// The nodes that `is_meant`, as a list for a sentence; `None` if there are none.
fn named(
    topology: &Topology,
    is_meant: impl Fn(NodeIndex, &TopologyNode) -> bool,
) -> Option<String> {
    let meant = topology
        .nodes()
        .filter(|(index, node)| is_meant(*index, node));
    let mut names: Vec<String> = meant.map(|(_, node)| address_of(node)).collect();
    names.sort();
    (!names.is_empty()).then(|| listed(&names))
}

/// Whether the node has not answered for some seconds, although the cluster may not have marked it yet.
fn is_silent(case: &Case<'_>, node: &TopologyNode) -> bool {
    let mut unanswered = case.measured.silent_nodes.iter();
    is_unreachable(node) || unanswered.any(|id| id.as_bytes() == node.id.as_bytes())
}

/// Whether this node is a replica in a cluster that has not marked its primary as failed.
pub(super) fn has_living_primary(case: &Case<'_>) -> bool {
    case.node.cluster.as_ref().is_some_and(|cluster| {
        let topology = cluster.topology();
        let primary = topology.node(topology.myself()).primary;
        primary.is_some_and(|primary| !has_failed(topology.node(primary)))
    })
}

/// If slots have no working owner, every node refuses the same commands, and clients gain nothing by going to another.
/// They do if this node is alone with its view: it is cut off, new, or has just come back.
pub(super) fn state(case: &Case<'_>) -> Option<Finding> {
    let topology = case.node.cluster.as_ref()?.topology();
    let needs_all = case.config.cluster.cluster_require_full_coverage;
    let serving = topology.serving();
    let owners = || serving.iter().map(|index| topology.node(*index));
    // A node that has just started has heard from no other yet.
    let has_listened = case.node.process.started.elapsed().as_millis() > u128::from(SILENT_MS);
    let is_lost = |index: &NodeIndex| {
        let node = topology.node(*index);
        is_unreachable(node) || has_listened && is_silent(case, node)
    };
    let lost: BTreeSet<NodeIndex> = serving.iter().copied().filter(is_lost).collect();
    let is_unserved = |slot: &u16| {
        topology
            .owner(*slot)
            .is_none_or(|owner| lost.contains(&owner))
    };
    let unserved = match topology.is_ok() && needs_all && lost.is_empty() {
        true => 0,
        false => (0..SLOT_COUNT).filter(is_unserved).count(),
    };
    let is_whole = topology.is_ok() && unserved == 0;
    let formation = &case.node.stats.health.formation;
    let is_forming = formation.follow(!serving.is_empty(), is_whole, case.now_ms / 1000)
        && lost.is_empty()
        && (0..DATABASES_MAX as u8).all(|db| case.node.keyspace.len(db) == 0);
    if is_whole {
        return lossless_refusal(case).or_else(|| unclaimed(case, &topology));
    }
    if case.node.stats.measured.compares_data() {
        let detail = "Commands are refused with CLUSTERDOWN: this primary has lost data, and a replica may have more. The log says which.";
        return Some(Finding::critical(Reason::ClusterDown, detail).sending_away(true));
    }
    let (level, slots) = match is_forming {
        true => (Level::Warning, "are not assigned yet"),
        false => (Level::Critical, "have no working primary"),
    };
    let slots = format!("{unserved} of {SLOT_COUNT} slots {slots}");
    if topology.is_ok() {
        let detail = format!("{slots}. Commands for their keys fail.");
        return Some(Finding::new(Reason::SlotsUnserved, level, detail));
    }
    let reached = owners().filter(|node| !is_unreachable(node)).count();
    let (cause, is_own) = if serving.is_empty() {
        ("no slot has been assigned yet".to_owned(), needs_all)
    } else if reached <= serving.len() / 2 {
        let primaries = serving.len();
        (
            format!("this node reaches only {reached} of {primaries} primaries"),
            true,
        )
    } else if needs_all && unserved > 0 {
        (slots, false)
    } else if 2 * topology
        .nodes()
        .filter(|(_, node)| is_unreachable(node))
        .count()
        >= topology.nodes().count()
    {
        let cause = "half of the nodes or more do not answer, and this node may need their votes. Start them, or CLUSTER FORGET those that are gone for good";
        (cause.to_owned(), true)
    } else {
        (
            "this node is waiting to hear from the other nodes".to_owned(),
            true,
        )
    };
    let detail = format!("Commands are refused with CLUSTERDOWN: {cause}.");
    Some(Finding::new(Reason::ClusterDown, level, detail).sending_away(is_own))
}

fn unclaimed(case: &Case<'_>, topology: &Topology) -> Option<Finding> {
    let slots = case
        .node
        .stats
        .measured
        .unclaimed_slots()
        .lasting(case.config);
    let owner = topology.node(topology.owner(slots.iter().next()?)?);
    let detail = format!(
        "This node sends clients to {} for {}, but that node is no longer the owner, and no other is known. A node's directory may be an \
         old copy. Send CLUSTER SETSLOT <slot> NODE <ID> to all primaries, with the ID of the node that has the keys.",
        address_of(owner),
        foreign_keys::named(&slots)
    );
    Some(Finding::critical(Reason::SlotsUnserved, detail))
}

fn lossless_refusal(case: &Case<'_>) -> Option<Finding> {
    let Admission::Refuse(reason) = case.node.cluster.as_ref()?.gate().admit(|| None) else {
        return None;
    };
    let detail = format!("Commands for this shard are refused with CLUSTERDOWN: {reason}.");
    Some(Finding::new(Reason::SlotsUnserved, Level::Critical, detail).sending_away(true))
}

pub(super) fn failed(case: &Case<'_>) -> Option<Finding> {
    let topology = case.node.cluster.as_ref()?.topology();
    let names = named(&topology, |_, node| has_failed(node))?;
    let detail = format!("The cluster has marked {names} as failed.");
    Some(Finding::warning(Reason::NodeFailed, detail))
}

pub(super) fn silent(case: &Case<'_>) -> Option<Finding> {
    let topology = case.node.cluster.as_ref()?.topology();
    let names = named(&topology, |_, node| {
        !has_failed(node) && is_silent(case, node)
    })?;
    let detail = format!("This node has no answer from {names}.");
    // `cluster_state` stays ok for a node timeout, also on a node that has reached no other since its start.
    let living = || topology.nodes().filter(|(_, node)| !has_failed(node));
    let unheard = living().filter(|(_, node)| is_silent(case, node)).count();
    let is_cut_off = 2 * unheard > living().count();
    Some(Finding::warning(Reason::NodeSilent, detail).sending_away(is_cut_off))
}

/// A sentence about the nodes that are too old for this version; `None` if there are none.
pub(super) fn outdated(case: &Case<'_>) -> Option<String> {
    let topology = case.node.cluster.as_ref()?.topology();
    let names = named(&topology, |_, node| node.details.is_outdated)?;
    Some(format!(
        "EagleDB 0.5.0 or earlier runs at {names}, and cannot be in one cluster with this version. {WAY_OUT}"
    ))
}

/// A cluster that was built without any replicas lacks none. With `cluster-form`, each shard should have the replicas that it names.
pub(super) fn bare_shards(case: &Case<'_>) -> Option<Finding> {
    let topology = case.node.cluster.as_ref()?.topology();
    let serving: BTreeSet<NodeIndex> = topology.serving().into_iter().collect();
    // A primary that was replaced counts as one until it comes back.
    let has_replicas = topology.nodes().any(|(index, node)| {
        node.primary.is_some() || (has_failed(node) && !serving.contains(&index))
    });
    let formation = &case.node.config.load().forming.cluster_form;
    let wanted = formation
        .as_ref()
        .map_or(0, |formation| usize::from(formation.replicas));
    if !has_replicas && wanted == 0 {
        return None;
    }
    let mut working = BTreeMap::<NodeIndex, usize>::new();
    for (_, node) in topology.nodes().filter(|(_, node)| !is_unreachable(node)) {
        node.primary
            .inspect(|primary| *working.entry(*primary).or_default() += 1);
    }
    let with_fewer = |count| {
        named(&topology, |index, node| {
            serving.contains(&index)
                && !has_failed(node)
                && working.get(&index).map_or(0, |it| *it) < count
        })
    };
    if let Some(names) = with_fewer(1) {
        let detail = format!("No replica can take over from {names}.");
        return Some(Finding::warning(Reason::ShardWithoutReplica, detail));
    }
    // A replica that has failed is a finding of its own.
    let names =
        with_fewer(wanted).filter(|_| !topology.nodes().any(|(_, node)| is_unreachable(node)))?;
    let detail =
        format!("cluster-form asks for {wanted} replicas, and there are fewer for {names}.");
    Some(Finding::warning(Reason::ReplicaLost, detail))
}
