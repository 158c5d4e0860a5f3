//! Atomic slot migration as Redis 8.4 orders it, at the target: CLUSTER MIGRATION IMPORT, STATUS and CANCEL.

use super::migrate_slots::{O_SLOTS, check_room, error, slot};
use super::order::order;
use super::{cluster, docs};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::Command;
use crate::command::service::moves;
use eagle_base::clock::wall_ms;
use eagle_cluster::moves::{Job, Phase, Role, Stage, ranges_text};
use eagle_cluster::{NodeId, SlotSet};
use eagle_core::resp::Writer;
use std::sync::Arc;

const UNKNOWN: CommandError = CommandError::new("ERR unknown argument");

pub(super) const MIGRATION: Command = order(
    "migration",
    -4,
    migration,
    docs(
        "8.4.0",
        "Fetch slots from another node with all their keys and in one step, or list or end such migrations",
        O_SLOTS,
        "subcommand=<IMPORT import=<start-slot end-slot ...> | CANCEL cancel=<ID task-id | ALL> | \
         STATUS status=<ID task-id | ALL>>",
    ),
);

fn migration(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let cluster = cluster(cx)?;
    if args.accept("IMPORT") {
        return import(cx, args);
    }
    if args.accept("CANCEL") {
        let cancelled = chosen(cx, args)?.iter().filter(|job| job.cancel()).count();
        moves::forget_ended(cluster);
        cluster.jobs.wake();
        return cx.reply_integer(cancelled as i64);
    }
    if !args.accept("STATUS") {
        return Err(UNKNOWN);
    }
    let (myself, jobs) = (cluster.look(|state| state.my_id()), chosen(cx, args)?);
    cx.out.array(jobs.len());
    jobs.iter().for_each(|job| write_job(cx.out, job, myself));
    Ok(Flow::Done)
}

/// The jobs that `ALL` or `ID name` means.
fn chosen(cx: &Context<'_>, mut args: Args<'_>) -> Result<Vec<Arc<Job>>, CommandError> {
    let name = if args.accept("ALL") {
        None
    } else if args.accept("ID") {
        Some(
            args.word()
                .map_err(|_| errors::wrong_arity(&cx.entry.full_name))?,
        )
    } else {
        return Err(UNKNOWN);
    };
    if !args.is_empty() {
        return Err(errors::wrong_arity(&cx.entry.full_name));
    }
    let mut jobs = cluster(cx)?.jobs.all();
    jobs.retain(|job| {
        job.role != Role::Replica && name.is_none_or(|name| job.name.as_bytes() == name)
    });
    Ok(jobs)
}

fn import(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    if args.is_empty() || args.len() % 2 == 1 {
        return Err(errors::wrong_arity(&cx.entry.full_name));
    }
    let (cluster, slots) = (cluster(cx)?, ranges(args.rest())?);
    let topology = cluster.topology();
    if topology.my_primary().is_some() {
        return Err(error("slot migration not allowed on replica."));
    }
    if cluster.look(|state| state.may_move()).is_err() {
        return Err(error(
            "all slot states must be STABLE to start a slot migration task.",
        ));
    }
    let mut source = None;
    for slot in slots.iter() {
        let unowned = || error(format!("slot has no owner: {slot}"));
        let owner = topology.owner(slot).ok_or_else(unowned)?;
        if *source.get_or_insert(owner) != owner {
            return Err(error("slots belong to different source nodes"));
        }
    }
    let Some(source) = source.filter(|source| *source != topology.myself()) else {
        return Err(error("this node is already the owner of the slot range"));
    };
    let active = cluster.jobs.active();
    if let Some(other) = active.iter().find(|job| job.slots.intersects(&slots)) {
        let slots = ranges_text(&other.slots, " ");
        return Err(error(format!(
            "overlapping import exists for slot range: {slots}"
        )));
    }
    check_room(cx, 0)?;
    let (name, source) = (NodeId::random(&mut rand::rng()), topology.node(source).id);
    let job = Job::new(name, Role::Target, source, slots, Phase::Connecting);
    moves::begin(cx.node, cluster, &[job], Stage::Wanted).map_err(error)?;
    cx.reply_bulk(name.as_bytes())
}

fn ranges(bounds: &[&[u8]]) -> Result<SlotSet, CommandError> {
    let mut slots = SlotSet::new();
    for pair in bounds.as_chunks::<2>().0 {
        let (first, last) = (slot(pair[0])?, slot(pair[1])?);
        if first > last {
            return Err(error(format!(
                "start slot number {first} is greater than end slot number {last}"
            )));
        }
        if let Some(slot) = (first..=last).find(|slot| !slots.insert(*slot)) {
            return Err(error(format!("Slot {slot} specified multiple times")));
        }
    }
    Ok(slots)
}

fn write_job(out: &mut Writer, job: &Job, myself: NodeId) {
    let status = job.status().clone();
    let (operation, source, target) = match job.role {
        Role::Source => ("migrate", myself, job.peer),
        Role::Target | Role::Replica => ("import", job.peer, myself),
    };
    let slots = ranges_text(&job.slots, " ");
    let texts: [(&str, &[u8]); 7] = [
        ("id", job.name.as_bytes()),
        ("slots", slots.as_bytes()),
        ("source", source.as_bytes()),
        ("dest", target.as_bytes()),
        ("operation", operation.as_bytes()),
        ("state", state(job.role, status.phase).as_bytes()),
        ("last_error", status.message.as_bytes()),
    ];
    let ended_ms = match status.phase.is_finished() {
        true => wall_ms(status.updated_ms) as i64,
        false => -1,
    };
    let numbers = [
        ("retries", status.retries.into()),
        ("create_time", wall_ms(status.created_ms) as i64),
        ("start_time", wall_ms(status.started_ms) as i64),
        ("end_time", ended_ms),
        ("write_pause_ms", status.paused_ms as i64),
    ];
    out.map(texts.len() + numbers.len());
    for (name, value) in texts {
        out.bulk(name);
        out.bulk(value);
    }
    for (name, value) in numbers {
        out.bulk(name);
        out.integer(value);
    }
}

/// Redis's word for a phase.
fn state(role: Role, phase: Phase) -> &'static str {
    match (phase, role == Role::Source) {
        (Phase::Success, _) => "completed",
        (Phase::Failed | Phase::CleaningUp, _) => "failed",
        (Phase::Cancelled, _) => "canceled",
        (Phase::Connecting | Phase::Established, _) => "connecting",
        (Phase::Snapshot, true) => "send-bulk-and-stream",
        (Phase::Streaming, true) => "send-stream",
        (Phase::Ready, true) => "handoff-prep",
        (Phase::Paused, true) => "handoff",
        (Phase::Granted, true) => "stream-eof",
        (Phase::Snapshot, false) => "accumulate-buffer",
        (Phase::Streaming | Phase::Ready, false) => "wait-stream-eof",
        (Phase::Paused | Phase::Granted, false) => "takeover",
    }
}
