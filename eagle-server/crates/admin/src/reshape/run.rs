//! The course of each command: survey, plan, ask, and carry out.

use super::census::Leaver;
use super::command::{Measure, Name, Options, Reshape, Weighing};
use super::nodes::Nodes;
use super::plan::{self, Cluster, Growth, Plan, Step, Weights};
use super::survey::{self, Survey};
use super::{key_by_key, membership, moves, show, weigh};
use crate::access::Access;
use crate::address::Address;
use crate::layout::{Layout, wait_until_synchronous};
use crate::lease::{self, Lease};
use crate::outcome::{Failure, counted, fail, say, warn};
use crate::peer::Peer;
use crate::seed::SeedOptions;
use crate::waiting;
use eagle_cluster::NodeId;

/// A plan, with what it was made from.
struct Proposal {
    before: Cluster,
    plan: Plan,
    /// `None` if all slots count the same.
    measured: Option<(Measure, Weights)>,
    /// The nodes that are to join or to leave.
    named: Vec<NodeId>,
}

pub(crate) fn run(command: &Reshape) -> Result<(), Failure> {
    let (Reshape::Create { options, .. }
    | Reshape::Add { options, .. }
    | Reshape::Remove { options, .. }
    | Reshape::Replace { options, .. }
    | Reshape::Scale { options, .. }
    | Reshape::Rebalance { options, .. }) = command;
    let unchanged = |failure: Failure| failure.and("Nothing was changed.");
    let lease = (!options.dry_run).then(|| take_lease(command, &options.access));
    let lease = lease.transpose().map_err(unchanged)?;
    let proposal = propose(command, &options.access).map_err(unchanged)?;
    show::plan(&proposal.before, &proposal.plan, proposal.measured.as_ref());
    let has_steps = !proposal.plan.steps.is_empty();
    if !has_steps {
        say("There is nothing to do.");
    }
    let Some(lease) = lease else {
        if has_steps {
            say("Nothing was changed.");
        }
        return Ok(());
    };
    let named = proposal.named.clone();
    if has_steps {
        if !options.yes && !waiting::agrees("Carry out this plan?")? {
            return Err(Failure::declined(
                "the plan was declined, and nothing was changed; --yes skips the question",
            ));
        }
        lease.reserve(&named);
        carry_out(proposal, options, &lease)?;
    }
    // `rebalance` accepts the nodes as they are, so it ends all reservations.
    if !named.is_empty() || matches!(command, Reshape::Rebalance { .. }) {
        lease.unreserve(&named);
    }
    Ok(())
}

/// Takes the lease at the nodes of the cluster, and at those that are to join it.
fn take_lease(command: &Reshape, access: &Access) -> Result<Lease, Failure> {
    let (name, seed, new): (_, _, &[Address]) = match command {
        Reshape::Create { nodes, .. } => ("create", None, nodes),
        Reshape::Add { nodes, seed, .. } => ("add", Some(seed.address()), nodes),
        Reshape::Remove { seed, .. } => ("remove", Some(seed.address()), &[]),
        Reshape::Replace { with, seed, .. } => ("replace", Some(seed.address()), with),
        Reshape::Scale { nodes, seed, .. } => ("scale", Some(seed.address()), nodes),
        Reshape::Rebalance { seed, .. } => ("rebalance", Some(seed.address()), &[]),
    };
    let mut nodes = Vec::new();
    if let Some(seed) = seed {
        let mut peer = Peer::node(&seed, access);
        // The survey explains what is wrong with a node that is in no cluster.
        if peer.section("cluster")?.is_cluster() {
            nodes = lease::grantors(&Layout::of(&mut peer)?);
        }
    }
    let mut new = new.to_vec();
    new.retain(|address| !nodes.iter().any(|node| node.is_same(address)));
    new.sort_by_cached_key(Address::to_string);
    nodes.extend(new);
    Lease::take(access, &nodes, &lease::holder(&format!("cluster {name}")))
}

fn propose(command: &Reshape, access: &Access) -> Result<Proposal, Failure> {
    match command {
        Reshape::Create {
            nodes, replicas, ..
        } => {
            let cluster = survey::founders(access, nodes)?;
            let plan = plan::create(&cluster, usize::from(*replicas))?;
            let named = cluster.nodes.iter().map(|node| node.id).collect();
            Ok(Proposal::unweighed(cluster, plan, named))
        }
        Reshape::Add {
            nodes,
            seed,
            shards,
            keep_replicas,
            weighing,
            ..
        } => {
            let survey = survey::cluster(access, &seed.address(), nodes, &[])?;
            for node in (survey.cluster.owners()).filter(|node| survey.joining.contains(&node.id)) {
                warn(&format!(
                    "{} has slots already, so it counts as a new shard. `cluster scale` sets the total number of shards.",
                    node.name()
                ));
            }
            let growth = Growth {
                nodes: &survey.joining,
                shards: *shards,
                keeps_replicas: *keep_replicas,
            };
            Proposal::weighed(
                access,
                survey.cluster,
                weighing,
                &survey.joining,
                |cluster, weights| plan::add(cluster, &growth, weights),
            )
        }
        Reshape::Remove {
            nodes,
            seed,
            weighing,
            ..
        } => propose_removal(access, seed, nodes, weighing),
        Reshape::Replace {
            nodes, with, seed, ..
        } => propose_replacement(access, seed, nodes, with),
        Reshape::Scale {
            nodes,
            replicas,
            seed,
            weighing,
            ..
        } => {
            let others = survey::others(access, &seed.address(), nodes)?;
            let survey = survey::cluster(access, &seed.address(), nodes, &others)?;
            let all: Vec<NodeId> = survey.cluster.nodes.iter().map(|node| node.id).collect();
            Proposal::weighed(
                access,
                survey.cluster,
                weighing,
                &all,
                |cluster, weights| {
                    plan::scale(cluster, &survey.joining, usize::from(*replicas), weights)
                },
            )
        }
        Reshape::Rebalance {
            seed,
            keep_replicas,
            weighing,
            ..
        } => {
            let survey = survey::cluster(access, &seed.address(), &[], &[])?;
            Proposal::weighed(access, survey.cluster, weighing, &[], |cluster, weights| {
                plan::rebalance(cluster, *keep_replicas, weights)
            })
        }
    }
}

fn propose_removal(
    access: &Access,
    seed: &SeedOptions,
    names: &[Name],
    weighing: &Weighing,
) -> Result<Proposal, Failure> {
    let survey = survey::cluster(access, &seed.address(), &[], names)?;
    let mut leaving = Vec::new();
    for (name, leaver) in names.iter().zip(survey.leaving) {
        match leaver {
            Leaver::Member(id) => leaving.push(id),
            Leaver::Alone => say(&format!("{name} is empty, and belongs to no cluster.")),
            Leaver::Unknown => return Err(unknown(name)),
        }
    }
    Proposal::weighed(
        access,
        survey.cluster,
        weighing,
        &leaving,
        |cluster, weights| plan::remove(cluster, &leaving, weights),
    )
}

fn propose_replacement(
    access: &Access,
    seed: &SeedOptions,
    old: &[Name],
    new: &[Address],
) -> Result<Proposal, Failure> {
    if old.len() != new.len() {
        return fail(format!(
            "--with needs one new node for each old node, and has {} for {}",
            new.len(),
            counted(old.len() as u64, "old node")
        ));
    }
    let Survey {
        cluster,
        joining,
        leaving,
    } = survey::cluster(access, &seed.address(), new, old)?;
    let pair = |((name, old), new): ((&Name, Leaver), NodeId)| match old {
        Leaver::Member(old) => Ok((Some(old), new)),
        // The old node is removed only after the new one has joined a shard.
        _ if cluster.node(new).primary.is_some() || !cluster.node(new).slots.is_empty() => {
            say(&format!("{name} is not a node of this cluster."));
            Ok((None, new))
        }
        _ => Err(unknown(name)),
    };
    let pairs = old.iter().zip(leaving).zip(joining).map(pair);
    let pairs = pairs.collect::<Result<Vec<_>, _>>()?;
    let plan = plan::replace(&cluster, &pairs)?;
    let named = pairs.iter().flat_map(|(old, new)| old.iter().chain([new]));
    Ok(Proposal::unweighed(cluster, plan, named.copied().collect()))
}

fn unknown(name: &Name) -> Failure {
    Failure::from(format!(
        "{name} is not a node of this cluster; `cluster status` lists the nodes. Leave it out if it has been removed"
    ))
}

impl Proposal {
    fn unweighed(before: Cluster, plan: Plan, named: Vec<NodeId>) -> Proposal {
        Proposal {
            before,
            plan,
            measured: None,
            named,
        }
    }

    fn weighed(
        access: &Access,
        before: Cluster,
        weighing: &Weighing,
        named: &[NodeId],
        planner: impl FnOnce(&Cluster, &Weights) -> Result<Plan, Failure>,
    ) -> Result<Proposal, Failure> {
        let weights = weigh::slots(access, &before, weighing)?;
        Ok(Proposal {
            plan: planner(&before, &weights)?,
            before,
            measured: (weighing.by != Measure::Slots).then_some((weighing.by, weights)),
            named: named.to_vec(),
        })
    }
}

fn carry_out(
    Proposal { before, plan, .. }: Proposal,
    options: &Options,
    lease: &Lease,
) -> Result<(), Failure> {
    let mut nodes = Nodes {
        access: &options.access,
        cluster: before,
    };
    let count = plan.steps.len();
    for (number, step) in (1..).zip(&plan.steps) {
        let text = show::step(&nodes.cluster, step);
        say(&format!("[{number}/{count}] {text}"));
        let taken = lease.confirm().and_then(|()| take(&nodes, step));
        taken.map_err(|failure| {
            failure.and(format!(
                "The command has stopped in step {number} of {count}. Run it again to continue from there."
            ))
        })?;
        nodes.cluster.apply(step);
    }
    let after_steps = |failure: Failure| failure.and("All steps are done.");
    let lossless = nodes.cluster.owners().filter(|owner| owner.is_lossless);
    let lossless: Vec<_> = lossless.map(|owner| Some(owner.id)).collect();
    let replicas = (nodes.cluster.living()).filter(|node| lossless.contains(&node.primary));
    let replicas = replicas.map(|node| nodes.peer(node.id)).collect();
    wait_until_synchronous(replicas).map_err(after_steps)?;
    let seed = nodes.cluster.owners().next().expect("a shard is left");
    let after = survey::cluster(nodes.access, &seed.address, &[], &[]);
    let after = after.map_err(after_steps)?;
    say(&format!(
        "Done. The cluster has {} in {}, and all agree on the slots.",
        counted(after.cluster.nodes.len() as u64, "node"),
        counted(after.cluster.owners().count() as u64, "shard")
    ));
    Ok(())
}

fn take(nodes: &Nodes<'_>, step: &Step) -> Result<(), Failure> {
    waiting::go_on()?;
    match step {
        Step::Assign(id, slots) => membership::assign(nodes, *id, slots),
        Step::Meet => membership::meet(nodes),
        Step::Replicate(pairs) => membership::replicate(nodes, pairs),
        Step::Detach(id) => membership::detach(nodes, *id),
        Step::HandOver { primary, heir } => membership::hand_over(nodes, *primary, *heir),
        Step::Move(transfer, method) => moves::run(nodes, transfer, *method),
        Step::Close(id, slots) => key_by_key::close(nodes, *id, slots),
        Step::Forget(ids) => membership::forget(nodes, ids),
    }
}
