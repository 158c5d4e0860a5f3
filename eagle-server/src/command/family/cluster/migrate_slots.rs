//! Atomic slot migration as Valkey 9 orders it, at the source: MIGRATESLOTS, GETSLOTMIGRATIONS, CANCELSLOTMIGRATIONS. Also
//! FLUSHSLOT.

use super::order::order;
use super::report::parse_slot;
use super::{cluster, docs};
use crate::command::family::keyspace::flush_mode;
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Flow, Hold, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Flags, Scope};
use crate::command::service::foreign_keys;
use crate::command::service::moves;
use eagle_base::clock::{steady_ms, wall_ms};
use eagle_base::config::special::EventClasses;
use eagle_cluster::moves::{Job, Phase, Role, Stage, ranges_text};
use eagle_cluster::{Cluster, NodeId, NodeIndex, SlotSet, Topology};
use eagle_core::resp::Writer;
use eagle_core::store::DATABASES_MAX;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The most jobs in progress on one node.
const JOBS_MAX: usize = 1024;

/// How long after their grant a move of slots waits for the end of the import that has brought them, in milliseconds.
const CONFIRMATION_MS_MAX: u64 = 2000;

const O_JOBS: &str = "O(N) for N listed migrations";
pub(super) const O_SLOTS: &str = "O(N) for N slots in the ranges";

pub(super) fn error(text: impl std::fmt::Display) -> CommandError {
    CommandError::owned(format!("ERR {text}"))
}

/// A slot among the arguments.
pub(super) fn slot(word: &[u8]) -> Result<u16, CommandError> {
    let slot = parse_integer(word).ok().and_then(parse_slot);
    slot.ok_or(CommandError::new("ERR Invalid or out of range slot"))
}

/// Reads pairs of a first and a last slot, as far as there are numbers.
pub(super) fn ranges(args: &mut Args<'_>) -> Result<SlotSet, CommandError> {
    let (mut slots, mut earlier) = (SlotSet::new(), Vec::<(u16, u16)>::new());
    while args.peek().is_some_and(|word| parse_integer(word).is_ok()) {
        let first = slot(args.word()?)?;
        let last = slot(
            args.word()
                .map_err(|_| error("No end slot for final slot range"))?,
        )?;
        if first > last {
            return Err(error(format!(
                "Start slot number {first} is greater than end slot number {last}."
            )));
        }
        if !(first..=last).all(|slot| slots.insert(slot)) {
            let overlaps = |(from, to): &&(u16, u16)| *from <= last && first <= *to;
            let (from, to) = earlier.iter().find(overlaps).unwrap_or(&(0, 0));
            return Err(error(format!(
                "Slot range {first}-{last} overlaps with previous range {from}-{to}."
            )));
        }
        earlier.push((first, last));
    }
    match slots.is_empty() {
        true => Err(error("No slot ranges specified")),
        false => Ok(slots),
    }
}

/// The one owner of all `slots`.
pub(super) fn owner(topology: &Topology, slots: &SlotSet) -> Result<NodeIndex, CommandError> {
    let mut only = None;
    for slot in slots.iter() {
        let unowned = || error(format!("Slot {slot} has no node served."));
        let owner = topology.owner(slot).ok_or_else(unowned)?;
        if *only.get_or_insert(owner) != owner {
            return Err(error("Requested slots span multiple shards"));
        }
    }
    only.ok_or_else(|| error("No slot ranges specified"))
}

/// Whether one more job may begin, besides `new` ones.
pub(super) fn check_room(cx: &Context<'_>, new: usize) -> Result<(), CommandError> {
    match cluster(cx)?.look(|state| state.moves().len()) + new < JOBS_MAX {
        true => Ok(()),
        false => Err(error(format!(
            "There are {JOBS_MAX} slot migrations in progress already"
        ))),
    }
}

pub(super) const MIGRATESLOTS: Command = order(
    "migrateslots",
    -4,
    migrateslots,
    docs(
        "9.0.0",
        "Move slots of this node to other nodes, with all their keys and in one step",
        O_SLOTS,
        "migration=<SLOTSRANGE range=<start-slot end-slot ...> NODE node-id ...>",
    ),
);

fn migrateslots(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    export(cx, args, || NodeId::random(&mut rand::rng()))
}

/// Begins an export for each `SLOTSRANGE ... NODE id` in `args`.
pub(super) fn export(
    cx: &mut Context<'_>,
    mut args: Args<'_>,
    name: impl Fn() -> NodeId,
) -> Outcome {
    let cluster = cluster(cx)?;
    cluster.look(|state| state.may_move()).map_err(error)?;
    foreign_keys::measure(cx.node);
    let (topology, active) = (cluster.topology(), cluster.jobs.active());
    let (mut jobs, mut taken) = (Vec::<Arc<Job>>::new(), SlotSet::new());
    while !args.is_empty() {
        // valkey-cli 9.1 sends the word with its terminating NUL.
        if !args.accept("SLOTSRANGE") && !args.accept("SLOTSRANGE\0") {
            return Err(errors::SYNTAX);
        }
        let slots = ranges(&mut args)?;
        if owner(&topology, &slots)? != topology.myself() {
            return Err(error("Slots are not served by this node."));
        }
        if active.iter().any(|job| is_about_to_end(cx, job, &slots)) {
            return Ok(Flow::Paused(Hold {
                wait_ms: 1,
                ends_with_client: true,
            }));
        }
        let is_exported =
            |job: &&Arc<Job>| job.role == Role::Source && job.slots.intersects(&slots);
        let exported = active.iter().filter(is_exported);
        let exported =
            exported.filter_map(|job| slots.iter().find(|slot| job.slots.contains(*slot)));
        if let Some(slot) = exported.min() {
            return Err(error(format!("I am already migrating slot {slot}.")));
        }
        if taken.intersects(&slots) {
            return Err(error("Slot ranges in migrations overlap"));
        }
        taken.union_with(&slots);
        if !args.accept("NODE") {
            return Err(errors::SYNTAX);
        }
        let target = target(&topology, args.word()?)?;
        check_room(cx, jobs.len())?;
        jobs.push(Job::new(
            name(),
            Role::Source,
            target,
            slots,
            Phase::Connecting,
        ));
    }
    moves::begin(cx.node, cluster, &jobs, Stage::Export).map_err(error)?;
    cx.reply_ok()
}

/// Whether the request should wait for this job: clients see slots at the target a moment before its claim is confirmed.
fn is_about_to_end(cx: &Context<'_>, job: &Job, slots: &SlotSet) -> bool {
    let status = job.status();
    status.is_claiming
        && job.slots.intersects(slots)
        && steady_ms().abs_diff(status.updated_ms) < CONFIRMATION_MS_MAX
        && !(cx.session.in_exec || cx.session.in_script)
}

/// Whether a slot's keys here are only left over from a move that has ended, in the dialect whose server deletes such keys at
/// once. Here their deletion waits for the answer of the slot's owner.
pub(super) fn is_left_over(cx: &Context<'_>, cluster: &Cluster, slot: u16) -> bool {
    let topology = cluster.topology();
    if !cx.config.dialect().hides_keys_of_ended_moves || !topology.hidden().contains(slot) {
        return false;
    }
    let jobs = cluster.jobs.all();
    let newest = jobs.iter().find(|job| job.slots.contains(slot));
    newest.is_some_and(|job| match job.role {
        Role::Source => true,
        Role::Target | Role::Replica => job.is_over() && job.phase() != Phase::Success,
    })
}

fn target(topology: &Topology, name: &[u8]) -> Result<NodeId, CommandError> {
    let found = topology
        .nodes()
        .find(|(_, node)| node.id.as_bytes() == name);
    let shown = errors::one_line(name);
    match found {
        _ if name.len() != NodeId::BYTES => Err(error(format!("Invalid node name: {shown}"))),
        None => Err(error(format!("Unknown node name: {shown}"))),
        Some((index, _)) if index == topology.myself() => {
            Err(error("Target node can not be this node."))
        }
        Some((_, node)) => Ok(node.id),
    }
}

pub(super) const CANCELSLOTMIGRATIONS: Command = order(
    "cancelslotmigrations",
    2,
    cancel,
    docs(
        "9.0.0",
        "End all migrations from this node, which keeps the slots",
        O_JOBS,
        "",
    ),
);

fn cancel(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let cluster = cluster(cx)?;
    if !cluster.jobs.is_exporting() {
        return Err(error("No migrations ongoing"));
    }
    for job in cluster.jobs.active() {
        // After the grant, the outcome depends on whether the target has claimed the slots.
        if job.role == Role::Source && !job.cancel() {
            job.is_unwanted.store(true, Relaxed);
        }
    }
    moves::forget_ended(cluster);
    cx.reply_ok()
}

pub(super) const GETSLOTMIGRATIONS: Command = order(
    "getslotmigrations",
    2,
    list,
    docs(
        "9.0.0",
        "List the running and the recent migrations from and to this node",
        O_JOBS,
        "",
    ),
);

fn list(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let cluster = cluster(cx)?;
    let (myself, jobs) = (cluster.look(|state| state.my_id()), cluster.jobs.all());
    cx.out.array(jobs.len());
    jobs.iter().for_each(|job| write_job(cx.out, job, myself));
    Ok(Flow::Done)
}

fn write_job(out: &mut Writer, job: &Job, myself: NodeId) {
    let status = job.status().clone();
    let text = |out: &mut Writer, name: &str, value: &[u8]| {
        out.bulk(name);
        out.bulk(value);
    };
    let number = |out: &mut Writer, name: &str, value: u64| {
        out.bulk(name);
        out.integer(value as i64);
    };
    let (operation, ends) = match job.role {
        Role::Source => ("EXPORT", Some((job.peer, myself))),
        Role::Target => ("IMPORT", Some((myself, job.peer))),
        Role::Replica => ("IMPORT", None),
    };
    out.map(if ends.is_some() { 12 } else { 10 });
    text(out, "name", job.name.as_bytes());
    text(out, "operation", operation.as_bytes());
    text(out, "slot_ranges", ranges_text(&job.slots, " ").as_bytes());
    if let Some((target, source)) = ends {
        text(out, "target_node", target.as_bytes());
        text(out, "source_node", source.as_bytes());
    }
    number(out, "create_time", wall_ms(status.created_ms) / 1000);
    number(out, "last_update_time", wall_ms(status.updated_ms) / 1000);
    number(out, "last_ack_time", wall_ms(status.heard_ms) / 1000);
    text(out, "state", state(job.role, status.phase).as_bytes());
    text(out, "message", status.message.as_bytes());
    // There is no fork, so nothing is copied on write.
    number(out, "cow_size", 0);
    number(out, "remaining_repl_size", status.unsent_bytes);
}

/// Valkey's word for a phase.
fn state(role: Role, phase: Phase) -> &'static str {
    match (phase, role) {
        (Phase::Success, _) => "success",
        (Phase::Failed, _) => "failed",
        (Phase::Cancelled, _) => "cancelled",
        (Phase::CleaningUp, _) => "cleaning-up",
        (_, Role::Replica) => "occurring-on-primary",
        (Phase::Connecting, _) => "connecting",
        (Phase::Established, _) => "waiting-for-ack",
        (Phase::Snapshot, Role::Source) => "snapshotting",
        (Phase::Snapshot, Role::Target) => "receiving-snapshot",
        (Phase::Streaming, Role::Source) => "replicating",
        (Phase::Ready, Role::Source) => "waiting-to-pause",
        (Phase::Streaming | Phase::Ready, Role::Target) => "waiting-for-paused",
        (Phase::Paused, Role::Source) => "failover-paused",
        (Phase::Paused, Role::Target) => "failover-requested",
        (Phase::Granted, _) => "failover-granted",
    }
}

pub(super) const FLUSHSLOT: Command = Command::new(
    "flushslot",
    -3,
    flushslot,
    docs(
        "9.0.0",
        "Empty one slot in all databases",
        "O(N) for N keys in the slot",
        "slot:integer flush-type=[ASYNC | SYNC]",
    ),
)
.flags(&[Flags::WRITE, Flags::ADMIN, Flags::NO_ASYNC_LOADING])
.family(Categories::KEYSPACE)
.scope(Scope::All);

fn flushslot(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    /// Keys that one request of the stream removes.
    const REMOVED_MAX: usize = 256;
    let cluster = cluster(cx)?;
    let slot = slot(args.word()?)?;
    // Large values are freed in the background either way.
    flush_mode(cx, args)?;
    for job in cluster.jobs.active() {
        if job.role == Role::Target && job.slots.contains(slot) {
            job.fail("Data was flushed");
        }
    }
    // Followers of any version understand UNLINK.
    cx.effects.none();
    for db in 0..DATABASES_MAX as u8 {
        let mut keys: Vec<Box<[u8]>> = Vec::new();
        cx.view.slot_keys(db, slot, usize::MAX, &mut |entry| {
            keys.push(entry.key().into())
        });
        for key in &keys {
            cx.view.remove(db, key)?;
            cx.notify_in(db, EventClasses::GENERIC, "del", key);
        }
        for keys in keys.chunks(REMOVED_MAX) {
            let mut words: Vec<&[u8]> = vec![b"UNLINK"];
            words.extend(keys.iter().map(|key| &**key));
            cx.effects.also(db, &words);
        }
    }
    cx.reply_ok()
}
