//! Decides how open slots are closed. A move that has begun is always finished, because its target may have keys.

use super::model::{Cluster, Method, Step, Transfer};
use crate::outcome::{Failure, fail};
use eagle_cluster::config_file::OpenSlot;
use eagle_cluster::{NodeId, SlotSet};
use std::collections::BTreeMap;

/// The steps that close the open slots of the primaries. Each mark is a node, a slot, and what the node does with the slot.
/// Every slot must have an owner.
pub(crate) fn close_open_slots(
    cluster: &Cluster,
    marks: impl Iterator<Item = (NodeId, u16, OpenSlot)>,
) -> Result<Vec<Step>, Failure> {
    let mut targets: BTreeMap<u16, NodeId> = BTreeMap::new();
    let mut moving: BTreeMap<(NodeId, NodeId), SlotSet> = BTreeMap::new();
    let mut stale: BTreeMap<NodeId, SlotSet> = BTreeMap::new();
    for (id, slot, mark) in marks {
        let owner = cluster.owners().find(|node| node.slots.contains(slot));
        let owner = owner.expect("every slot has an owner");
        let target = match mark {
            OpenSlot::MigratingTo(target) if id == owner.id => target,
            OpenSlot::ImportingFrom(_) if id != owner.id => id,
            _ => {
                stale.entry(id).or_default().insert(slot);
                continue;
            }
        };
        let Some(target) = cluster.find(target).filter(|node| !node.is_dead) else {
            return fail(format!(
                "slot {slot} is migrating from {0} to the node {target}, which does not answer and may have some of \
                 its keys. Start that node. To give those keys up instead, send CLUSTER SETSLOT {slot} STABLE to {0}",
                owner.name()
            ));
        };
        // The target may have failed over.
        let target = target.shard();
        if target == owner.id {
            stale.entry(id).or_default().insert(slot);
        } else if *targets.entry(slot).or_insert(target) == target {
            moving.entry((owner.id, target)).or_default().insert(slot);
        } else {
            return fail(format!(
                "slot {slot} is migrating to several nodes; repair it with `redis-cli --cluster fix {}`",
                owner.name()
            ));
        }
    }
    let finish = |((source, target), slots)| {
        let transfer = Transfer {
            source,
            target,
            slots,
        };
        Step::Move(transfer, Method::KeyByKey)
    };
    let closing = stale.into_iter().map(|(id, slots)| Step::Close(id, slots));
    Ok(closing.chain(moving.into_iter().map(finish)).collect())
}
