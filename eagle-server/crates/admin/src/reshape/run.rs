//! The course of each command: survey, plan, ask, and carry out.

use super::census::Leaver;
use super::command::{Measure, Name, Options, Reshape, Seed, Weighing};
use super::nodes::Nodes;
use super::plan::{self, Cluster, Growth, Plan, Step, Weights};
use super::survey::{self, Survey};
use super::{key_by_key, membership, moves, show, weigh};
use crate::access::Access;
use crate::address::Address;
use crate::outcome::{Failure, counted, fail, say};
use crate::waiting;
use eagle_cluster::NodeId;

/// A plan, with what it was made from.
struct Proposal {
    before: Cluster,
    plan: Plan,
    /// `None` if all slots count the same.
    measured: Option<(Measure, Weights)>,
}

pub(crate) fn run(command: &Reshape) -> Result<(), Failure> {
    let (Reshape::Create { options, .. }
    | Reshape::Add { options, .. }
    | Reshape::Remove { options, .. }
    | Reshape::Replace { options, .. }
    | Reshape::Rebalance { options, .. }) = command;
    let proposal = propose(command, &options.access);
    let proposal = proposal.map_err(|failure| failure.and("Nothing was changed."))?;
    show::plan(&proposal.before, &proposal.plan, proposal.measured.as_ref());
    if proposal.plan.steps.is_empty() {
        say("There is nothing to do.");
    } else if options.dry_run {
        say("Nothing was changed.");
    } else if options.yes || waiting::agrees("Carry out this plan?")? {
        carry_out(proposal, options)?;
    } else {
        return Err(Failure::declined(
            "the plan was declined, and nothing was changed; --yes skips the question",
        ));
    }
    Ok(())
}

fn propose(command: &Reshape, access: &Access) -> Result<Proposal, Failure> {
    match command {
        Reshape::Create {
            nodes, replicas, ..
        } => {
            let cluster = survey::founders(access, nodes)?;
            let plan = plan::create(&cluster, usize::from(*replicas))?;
            Ok(Proposal::unweighed(cluster, plan))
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
            let growth = Growth {
                nodes: &survey.joining,
                shards: *shards,
                keeps_replicas: *keep_replicas,
            };
            Proposal::weighed(access, survey.cluster, weighing, |cluster, weights| {
                plan::add(cluster, &growth, weights)
            })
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
        Reshape::Rebalance {
            seed,
            keep_replicas,
            weighing,
            ..
        } => {
            let survey = survey::cluster(access, &seed.address(), &[], &[])?;
            Proposal::weighed(access, survey.cluster, weighing, |cluster, weights| {
                plan::rebalance(cluster, *keep_replicas, weights)
            })
        }
    }
}

fn propose_removal(
    access: &Access,
    seed: &Seed,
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
    Proposal::weighed(access, survey.cluster, weighing, |cluster, weights| {
        plan::remove(cluster, &leaving, weights)
    })
}

fn propose_replacement(
    access: &Access,
    seed: &Seed,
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
    let plan = plan::replace(&cluster, &pairs.collect::<Result<Vec<_>, _>>()?)?;
    Ok(Proposal::unweighed(cluster, plan))
}

fn unknown(name: &Name) -> Failure {
    Failure::from(format!(
        "{name} is not a node of this cluster; `cluster status` lists the nodes. Leave it out if it has been removed"
    ))
}

impl Proposal {
    fn unweighed(before: Cluster, plan: Plan) -> Proposal {
        Proposal {
            before,
            plan,
            measured: None,
        }
    }

    fn weighed(
        access: &Access,
        before: Cluster,
        weighing: &Weighing,
        planner: impl FnOnce(&Cluster, &Weights) -> Result<Plan, Failure>,
    ) -> Result<Proposal, Failure> {
        let weights = weigh::slots(access, &before, weighing)?;
        Ok(Proposal {
            plan: planner(&before, &weights)?,
            before,
            measured: (weighing.by != Measure::Slots).then_some((weighing.by, weights)),
        })
    }
}

fn carry_out(Proposal { before, plan, .. }: Proposal, options: &Options) -> Result<(), Failure> {
    let mut nodes = Nodes {
        access: &options.access,
        cluster: before,
    };
    let count = plan.steps.len();
    for (number, step) in (1..).zip(&plan.steps) {
        let text = show::step(&nodes.cluster, step);
        say(&format!("[{number}/{count}] {text}"));
        take(&nodes, step).map_err(|failure| {
            failure.and(format!(
                "The command has stopped in step {number} of {count}. Run it again to continue from there."
            ))
        })?;
        nodes.cluster.apply(step);
    }
    let seed = nodes.cluster.owners().next().expect("a shard is left");
    let after = survey::cluster(nodes.access, &seed.address, &[], &[]);
    let after = after.map_err(|failure| failure.and("All steps are done."))?;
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
        Step::HandOver { primary, heir } => membership::hand_over(nodes, *primary, *heir),
        Step::Move(transfer, method) => moves::run(nodes, transfer, *method),
        Step::Close(id, slots) => key_by_key::close(nodes, *id, slots),
        Step::Forget(ids) => membership::forget(nodes, ids),
    }
}
