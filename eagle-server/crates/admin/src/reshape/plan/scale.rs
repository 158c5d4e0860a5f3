//! The plan of `cluster scale`: from any cluster to one of the named nodes, with a given number of shards.
//!
//! A shard that has a replica with its data keeps one throughout, unless the result has no replicas, or that replica is the only
//! node left to found a new shard.

use super::balance::{self, Weights};
use super::commands::{ids, shard_count, slots_of};
use super::model::{Cluster, Node, Step};
use super::placement::choose_primaries;
use super::steps::Plan;
use crate::outcome::Failure;
use eagle_cluster::NodeId;
use std::cmp::Reverse;

/// Makes shards of the nodes in `named`, with so many replicas for each primary. Of the other nodes, only witnesses stay.
pub(crate) fn scale(
    cluster: &Cluster,
    named: &[NodeId],
    replicas: usize,
    weights: &Weights,
) -> Result<Plan, Failure> {
    let staying = ids(cluster.holders().filter(|node| named.contains(&node.id)));
    let shards = shard_count(staying.len(), replicas)?;
    let leaves = |node: &Node| !node.is_witness && !staying.contains(&node.id);
    let mut plan = Plan::empty(cluster);
    plan.catch_up();
    plan.forget(|node| node.is_dead);

    let mut primaries = keep_shards(&mut plan, &staying, shards);
    while primaries.len() < shards {
        primaries.push(found_shard(&mut plan, &staying, &primaries));
    }
    let drained = ids((plan.after.owners()).filter(|node| !primaries.contains(&node.id)));
    let is_needed = |node: &Node| !leaves(node) && drained.contains(&node.shard());
    // New shards get their replicas before their slots. The nodes of a shard that ends are free only after the moves.
    if !plan.after.living().any(is_needed) {
        spread_replicas(&mut plan, &staying, &primaries)?;
    }

    let mut slots = slots_of(&plan, &primaries);
    let freed = drained
        .iter()
        .flat_map(|id| plan.after.node(*id).slots.iter());
    balance::deal_out(freed.collect(), &mut slots, weights);
    balance::even_out(&mut slots, weights);
    let wanted: Vec<_> = primaries.iter().copied().zip(slots).collect();
    for primary in drained {
        let shard = ids(plan.after.living().filter(|node| node.shard() == primary));
        plan.move_slots(&[primary], &wanted)?;
        plan.forget(|node| leaves(node) && shard.contains(&node.id));
    }
    plan.move_slots(&primaries, &wanted)?;
    spread_replicas(&mut plan, &staying, &primaries)?;
    plan.forget(leaves);
    Ok(plan)
}

/// Chooses up to `count` shards that go on, and gives each a primary that stays. Returns these primaries.
fn keep_shards(plan: &mut Plan, staying: &[NodeId], count: usize) -> Vec<NodeId> {
    let cluster = plan.after.clone();
    let members = |primary: NodeId| {
        let nodes = staying.iter().map(|id| cluster.node(*id));
        nodes.filter(move |node| node.shard() == primary)
    };
    let mut owners: Vec<&Node> = cluster.owners().collect();
    // A shard that an earlier run has begun to drain has fewer slots, so that run's choice holds.
    owners.sort_by_key(|node| Reverse((members(node.id).count(), node.slots.len(), node.id)));
    let mut primaries = Vec::new();
    for primary in ids(owners.into_iter().take(count)) {
        let best = members(primary).min_by_key(|node| (node.id != primary, !node.is_synced));
        let Some(heir) = best.map(|node| node.id) else {
            break;
        };
        if heir != primary {
            plan.push(Step::HandOver { primary, heir });
        }
        primaries.push(heir);
    }
    primaries
}

/// Makes the node that is least needed elsewhere an empty primary, and returns it.
fn found_shard(plan: &mut Plan, staying: &[NodeId], primaries: &[NodeId]) -> NodeId {
    let cluster = &plan.after;
    let rank = |node: &&Node| {
        let replicas = cluster.replicas_of(node.shard());
        (
            node.primary.is_none(),
            can_spare(cluster, node, &[]),
            replicas.filter(|other| staying.contains(&other.id)).count(),
        )
    };
    let (present, mut free): (Vec<&Node>, Vec<&Node>) =
        (staying.iter().map(|id| cluster.node(*id))).partition(|node| primaries.contains(&node.id));
    let best = free.iter().map(rank).max();
    free.retain(|node| Some(rank(node)) == best);
    let founder = choose_primaries(&mut free, 1, &present)[0];
    let id = founder.id;
    if founder.primary.is_some() {
        plan.push(Step::Detach(id));
    }
    id
}

/// Gives all shards equally many replicas, in rounds that leave each shard a copy. Replicas that could only change places in a
/// circle stay where they are.
fn spread_replicas(
    plan: &mut Plan,
    staying: &[NodeId],
    primaries: &[NodeId],
) -> Result<(), Failure> {
    let mut replicas = staying.to_vec();
    replicas.retain(|id| !primaries.contains(id));
    let leaving = ids(plan
        .after
        .living()
        .filter(|node| !staying.contains(&node.id)));
    let mut due = plan.homes(&replicas, primaries, &leaving);
    loop {
        let mut moving = Vec::new();
        let is_possible = |(id, primary): &mut (NodeId, NodeId)| {
            let node = plan.after.node(*id);
            let stays = node.primary == Some(*primary);
            let moves = !stays && can_spare(&plan.after, node, &moving);
            moving.extend(moves.then_some(*id));
            stays || moves
        };
        let round: Vec<_> = due.extract_if(.., is_possible).collect();
        if round.is_empty() {
            return Ok(());
        }
        plan.replicate(round)?;
    }
}

/// Whether the shard of `node` can do without it, if the nodes in `moving` leave too.
fn can_spare(cluster: &Cluster, node: &Node, moving: &[NodeId]) -> bool {
    let is_copy =
        |other: &Node| other.is_synced && other.id != node.id && !moving.contains(&other.id);
    !node.is_synced
        || cluster.owners().all(|owner| owner.id != node.shard())
        || cluster.replicas_of(node.shard()).any(is_copy)
}
