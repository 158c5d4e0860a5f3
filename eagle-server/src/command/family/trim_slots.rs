//! TRIMSLOTS, from Redis 8.4. A primary sends it to its replicas when slots have moved away, or an import was given up.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Categories, Command, Docs, Family, Flags, Scope, Traits};
use eagle_cluster::Cluster;
use eagle_core::store::{DATABASES_MAX, SLOTS, key_slot};

pub const FAMILY: Family = Family {
    name: "trim_slots",
    commands: &[&TRIMSLOTS],
};

/// TRIMSLOTS RANGES numranges startslot endslot [startslot endslot ...] -- deletes all keys of these slots, in all
/// databases. A client may name only slots that this node neither serves nor imports.
const TRIMSLOTS: Command = Command::new(
    "trimslots",
    -5,
    trimslots,
    Docs::new("server", "8.4.0", "Empty ranges of slots in all databases")
        .complexity("O(1) per slot and database; the keys are freed in the background")
        .syntax("RANGES ranges=<numranges:integer slots=<startslot:integer endslot:integer> [slots=<startslot:integer endslot:integer> ...]>"),
)
.flags(&[Flags::WRITE])
.is(Traits::LEAVES_NAMESPACE)
.scope(Scope::All)
.family(Categories::KEYSPACE.with(Categories::DANGEROUS));

fn trimslots(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    const NO_CLUSTER: CommandError =
        CommandError::new("ERR This instance has cluster support disabled");
    let is_client = cx.origin().is_client();
    let cluster = match is_client {
        true => Some(cx.node.cluster.as_ref().ok_or(NO_CLUSTER)?),
        false => None,
    };
    let slots = parse_slots(args)?;
    if let Some(cluster) = cluster {
        refuse_current(cluster, &slots)?;
    }
    // Replicas of any version understand UNLINK.
    cx.effects.none();
    let lists_keys = is_client && cx.effects.are_wanted();
    let mut removed = 0;
    for db in 0..DATABASES_MAX as u8 {
        if cx.view.len(db) == 0 {
            continue;
        }
        let is_named = |key: &[u8]| slots.binary_search(&key_slot(key)).is_ok();
        let view = &cx.view;
        (cx.node.clients.watch).touch_if(db, |key| is_named(key) && view.peek(db, key).is_some());
        for &slot in &slots {
            if lists_keys {
                let effects = &mut *cx.effects;
                cx.view.slot_keys(db, slot, usize::MAX, &mut |entry| {
                    effects.also(db, &[b"UNLINK", entry.key()]);
                });
            }
            removed += cx.view.flush_slot(db, slot)?;
        }
        cx.signal_database(db);
    }
    if removed > 0 {
        cx.node
            .tell_caches(|tracking, to| tracking.invalidate_all(None, to));
    }
    cx.reply_ok()
}

/// The slots of all ranges, in ascending order.
fn parse_slots(mut args: Args<'_>) -> Result<Vec<u16>, CommandError> {
    const NO_RANGES: CommandError = CommandError::new("ERR missing ranges argument");
    const BAD_COUNT: CommandError = CommandError::new("ERR invalid number of ranges");
    const BAD_SLOT: CommandError = CommandError::new("ERR Invalid or out of range slot");
    if !args.accept("RANGES") {
        return Err(NO_RANGES);
    }
    let count = args.integer()?;
    if !(1..=SLOTS as i64).contains(&count) || 2 * count as usize != args.len() {
        return Err(BAD_COUNT);
    }
    let mut is_named = vec![false; SLOTS];
    while !args.is_empty() {
        let mut slot = || {
            let slot = args.integer_in(0..=SLOTS as i64 - 1, BAD_SLOT);
            slot.map(|slot| slot as usize).map_err(|_| BAD_SLOT)
        };
        let (start, end) = (slot()?, slot()?);
        if start > end {
            return Err(CommandError::owned(format!(
                "ERR start slot number {start} is greater than end slot number {end}"
            )));
        }
        for (slot, is_named) in (start..).zip(&mut is_named[start..=end]) {
            if std::mem::replace(is_named, true) {
                return Err(CommandError::owned(format!(
                    "ERR Slot {slot} specified multiple times"
                )));
            }
        }
    }
    let slots = (0..SLOTS as u16).filter(|slot| is_named[usize::from(*slot)]);
    Ok(slots.collect())
}

/// Fails if this node may have the only copy of the keys of one of the slots.
fn refuse_current(cluster: &Cluster, slots: &[u16]) -> Result<(), CommandError> {
    let (topology, jobs) = (cluster.topology(), cluster.jobs.active());
    let is_current = |slot: &&u16| {
        topology.is_my_shards(**slot)
            || topology.is_open(**slot)
            || jobs.iter().any(|job| job.slots.contains(**slot))
    };
    match slots.iter().find(is_current) {
        Some(slot) => Err(CommandError::owned(format!(
            "ERR the slot {slot} is served by this node"
        ))),
        None => Ok(()),
    }
}
