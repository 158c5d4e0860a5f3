//! Shows a plan: its steps, the cluster that results, and the risks.

use super::command::Measure;
use super::plan::{Cluster, Method, Node, Plan, Step, Weights};
use crate::layout::slots_named;
use crate::outcome::{counted, say, warn};
use eagle_cluster::{NodeId, SlotSet};

/// With fewer primaries, those that are left after a failure are no majority.
const SHARDS_FOR_FAILOVER: usize = 3;

pub(super) fn plan(before: &Cluster, plan: &Plan, measured: Option<&(Measure, Weights)>) {
    if !plan.steps.is_empty() {
        say("Plan:");
        let width = plan.steps.len().to_string().len();
        for (number, planned) in (1..).zip(&plan.steps) {
            say(&format!("  {number:width$}. {}", step(before, planned)));
        }
        say("Result:");
    }
    shards(before, &plan.after, measured);
    if plan.after.witnesses().next().is_some() {
        say(&format!("  witnesses: {}", names(plan.after.witnesses())));
    }
    let risks = risks_of_steps(before, plan).into_iter();
    risks
        .chain(risks_of_result(&plan.after))
        .for_each(|risk| warn(&risk));
    let count = plan.after.owners().count();
    let oversized = measured.map(|(_, weights)| weights.oversized(count));
    if let Some(slots) = oversized.filter(|slots| !slots.is_empty()) {
        warn(&format!(
            "the shards cannot be even: in {}, a single slot weighs more than a shard should. Spread those keys over \
             more hash tags.",
            slots_named(&slots)
        ));
    }
}

pub(super) fn step(cluster: &Cluster, step: &Step) -> String {
    let name = |id: &NodeId| cluster.node(*id).name();
    match step {
        Step::Assign(id, slots) => format!("Assign {} to {}", slots_named(slots), name(id)),
        Step::Meet => {
            let nodes = counted(cluster.living().count() as u64, "node");
            format!("Introduce all {nodes} to each other")
        }
        Step::Replicate(pairs) => {
            let pair = |(replica, primary): &(NodeId, NodeId)| {
                format!("{} a replica of {}", name(replica), name(primary))
            };
            let pairs: Vec<String> = pairs.iter().map(pair).collect();
            format!("Make {}", pairs.join(",\n        "))
        }
        Step::Detach(id) => format!("Make {} the primary of a new shard", name(id)),
        Step::HandOver { primary, heir } => {
            format!("Fail over from {} to {}", name(primary), name(heir))
        }
        Step::Move(transfer, method) => format!(
            "Move {} from {} to {}, {}",
            slots_named(&transfer.slots),
            name(&transfer.source),
            name(&transfer.target),
            match method {
                Method::Atomic(_) => "atomically",
                Method::KeyByKey => "key by key",
            }
        ),
        Step::Close(id, slots) => format!("Close {} at {}", slots_named(slots), name(id)),
        Step::Forget(ids) => {
            let names = names(ids.iter().map(|id| cluster.node(*id)));
            format!("Remove {names} from the cluster")
        }
    }
}

/// A table of the shards, with their slots and shares before and after the plan.
fn shards(before: &Cluster, after: &Cluster, measured: Option<&(Measure, Weights)>) {
    let change = |old: String, new: String| match old == new {
        true => new,
        false => format!("{old} -> {new}"),
    };
    let heading = match measured {
        Some((Measure::Load, _)) => "load",
        Some(_) => "bytes",
        None => "",
    };
    let mut rows = vec![["primary", "slots", heading, "replicas"].map(str::to_owned)];
    let mut primaries: Vec<&Node> = after.owners().collect();
    primaries.sort_by_key(|node| (&node.address.host, node.address.port));
    for primary in primaries {
        let (old, new) = (&before.node(primary.id).slots, &primary.slots);
        let share = |slots: &SlotSet| {
            let text = measured.map(|(_, weights)| format!("{:.1} %", weights.percent(slots)));
            text.unwrap_or_default()
        };
        rows.push([
            primary.name(),
            change(old.len().to_string(), new.len().to_string()),
            change(share(old), share(new)),
            names(after.replicas_of(primary.id)),
        ]);
    }
    let widths = [0, 1, 2, 3].map(|column| rows.iter().map(|row| row[column].len()).max());
    for row in &rows {
        let cells = row.iter().zip(widths).filter_map(|(cell, width)| {
            let width = width.filter(|width| *width > 0)?;
            Some(format!("  {cell:width$} "))
        });
        say(cells.collect::<String>().trim_end());
    }
}

fn risks_of_steps(before: &Cluster, plan: &Plan) -> Vec<String> {
    let mut risks = Vec::new();
    for node in before.nodes.iter().filter(|node| node.is_dead) {
        risks.push(format!(
            "{} does not answer, so it cannot be reset. Delete its data before you start it again.",
            node.name()
        ));
    }
    let ordinary = || plan.after.holders().filter(|node| !node.is_lossless);
    if before.holders().any(|node| node.is_lossless) && ordinary().next().is_some() {
        risks.push(format!(
            "cluster-lossless is off at {}, so a failover there can lose acknowledged writes.",
            names(ordinary())
        ));
    }
    let mut cluster = before.clone();
    for step in &plan.steps {
        if let Step::Replicate(pairs) = step {
            let moves = |node: &Node| {
                let is_move =
                    |(id, primary): &(NodeId, NodeId)| *id == node.id && *primary != node.shard();
                pairs.iter().any(is_move)
            };
            let is_exposed = |primary: &&Node| {
                let synced = || {
                    cluster
                        .replicas_of(primary.id)
                        .filter(|node| node.is_synced)
                };
                synced().any(moves) && synced().all(moves)
            };
            risks.extend(cluster.owners().filter(is_exposed).map(|primary| {
                format!(
                    "{} has no replica with its data while the replicas change places. --keep-replicas avoids that.",
                    primary.name()
                )
            }));
        }
        cluster.apply(step);
    }
    risks
}

fn risks_of_result(cluster: &Cluster) -> Vec<String> {
    let mut risks = Vec::new();
    let is_bare = |primary: &&Node| cluster.replicas_of(primary.id).next().is_none();
    let (shards, bare) = (
        cluster.owners().count(),
        cluster.owners().filter(is_bare).count(),
    );
    if bare == shards {
        return vec!["no shard has a replica, so none can fail over.".to_owned()];
    }
    if bare > 0 {
        let names = names(cluster.owners().filter(is_bare));
        risks.push(format!("no replica can take over from {names}."));
    }
    // With a witness, all nodes vote.
    let voters = match cluster.witnesses().next() {
        Some(_) => cluster.living().count(),
        None if cluster.owners().all(|node| node.replicas_vote) => {
            cluster.living().filter(|node| node.replicas_vote).count()
        }
        None => shards,
    };
    if voters < SHARDS_FOR_FAILOVER {
        risks.push(format!(
            "with fewer than {SHARDS_FOR_FAILOVER} shards, no replica is elected when a primary fails."
        ));
    }
    let machine = &cluster.nodes[0].site;
    if cluster
        .living()
        .all(|node| node.site.shares_machine(machine))
    {
        risks.push(
            "all nodes are on one machine, so replicas fail with their primaries.".to_owned(),
        );
        return risks;
    }
    for primary in cluster.owners() {
        for replica in cluster.replicas_of(primary.id) {
            let place = match &primary.site {
                site if site.shares_machine(&replica.site) => "on the machine".to_owned(),
                site if site.shares_zone(&replica.site) => format!("in the zone {}", site.zone),
                _ => continue,
            };
            risks.push(format!(
                "the replica {} is {place} of its primary {}, and may fail with it.",
                replica.name(),
                primary.name()
            ));
        }
    }
    risks
}

fn names<'c>(nodes: impl Iterator<Item = &'c Node>) -> String {
    nodes.map(Node::name).collect::<Vec<_>>().join(", ")
}
