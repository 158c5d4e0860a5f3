//! CLUSTER subcommands that change something.

use super::{O_1, cluster, docs, refused};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError, subcommand_syntax};
use crate::command::request::spec::{Command, Docs, Flags, Handler, Scope};
use crate::command::service::replication::follow;
use crate::command::service::{foreign_keys, moves};
use crate::session::Origin;
use eagle_cluster::state::{AdminError, ClusterState, Takeover};
use eagle_core::store::{DATABASES_MAX, View};
use std::time::Duration;

const O_SLOTS: &str = "O(N) for N slots";
const O_RANGE: &str = "O(N) for N slots in the ranges";

/// A command that assigns slots waits while keys of slots that this node has lost are being saved to a file. It checks this often whether
/// the saving has finished.
const KEEPING_LOOK_MS: u64 = 20;

/// The row of a subcommand that changes something.
pub(super) const fn order(name: &'static str, arity: i16, handler: Handler, docs: Docs) -> Command {
    Command::new(name, arity, handler, docs).flags(&[
        Flags::ADMIN,
        Flags::STALE,
        Flags::NO_ASYNC_LOADING,
    ])
}

/// Replies OK, or why the cluster state refused the change. The change is as safe as a write: it survives kill -9, and
/// with `appendfsync always` a power cut.
fn reply_done(cx: &mut Context<'_>, done: Result<(), AdminError>) -> Outcome {
    done.map_err(refused)?;
    moves::keep(cx.node, cluster(cx)?);
    cx.reply_ok()
}

pub(super) const MEET: Command = order(
    "meet",
    -4,
    meet,
    docs(
        "3.0.0",
        "Introduce this node to the node at an address",
        O_1,
        "ip port [cluster_bus_port]{4.0.0}",
    )
    .history(&[("4.0.0", "Takes the port of the bus.")]),
);

fn meet(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let cluster = cluster(cx)?;
    if args.len() > 3 {
        return Err(subcommand_syntax("CLUSTER", b"meet"));
    }
    let (ip, port, bus_port) = (args.word()?, args.word()?, args.word().ok());
    let done = cluster.act(|state, now_ms| state.meet(ip, port, bus_port, now_ms));
    reply_done(cx, done)
}

pub(super) const FORGET: Command = order(
    "forget",
    3,
    forget,
    docs(
        "3.0.0",
        "Drop a node from this node's view of the cluster",
        O_1,
        "node-id",
    ),
);

fn forget(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (cluster, id) = (cluster(cx)?, args.word()?);
    let done = cluster.act(|state, now_ms| state.forget(id, now_ms));
    reply_done(cx, done)
}

pub(super) const ADDSLOTS: Command = order(
    "addslots",
    -3,
    addslots,
    docs(
        "3.0.0",
        "Make this node the owner of slots that have none",
        O_SLOTS,
        "slot [slot ...]",
    ),
)
.scope(Scope::All);

fn addslots(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    take_slots(cx, |state, _, now_ms| state.add_slots(args.rest(), now_ms))
}

pub(super) const DELSLOTS: Command = order(
    "delslots",
    -3,
    delslots,
    docs(
        "3.0.0",
        "Make this node forget who owns some slots",
        O_SLOTS,
        "slot [slot ...]",
    ),
)
.scope(Scope::All);

fn delslots(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let done = cluster(cx)?.act(|state, now_ms| state.del_slots(args.rest(), now_ms));
    reply_done(cx, done)
}

const RANGE_SYNTAX: &str = "start-slot end-slot [start-slot end-slot ...]";

pub(super) const ADDSLOTSRANGE: Command = order(
    "addslotsrange",
    -4,
    addslotsrange,
    docs(
        "7.0.0",
        "Make this node the owner of ranges of slots that have none",
        O_RANGE,
        RANGE_SYNTAX,
    ),
)
.scope(Scope::All);

fn addslotsrange(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    // If there is no cluster, that error comes first.
    let (_, bounds) = (cluster(cx)?, ranges(cx, &args)?);
    take_slots(cx, |state, _, now_ms| state.add_slots_range(bounds, now_ms))
}

pub(super) const DELSLOTSRANGE: Command = order(
    "delslotsrange",
    -4,
    delslotsrange,
    docs(
        "7.0.0",
        "Make this node forget who owns some ranges of slots",
        O_RANGE,
        RANGE_SYNTAX,
    ),
)
.scope(Scope::All);

fn delslotsrange(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let (cluster, bounds) = (cluster(cx)?, ranges(cx, &args)?);
    let done = cluster.act(|state, now_ms| state.del_slots_range(bounds, now_ms));
    reply_done(cx, done)
}

fn ranges<'a>(cx: &Context<'_>, args: &Args<'a>) -> Result<&'a [&'a [u8]], CommandError> {
    if args.len() % 2 == 1 {
        Err(errors::wrong_arity(&cx.entry.full_name))
    } else {
        Ok(args.rest())
    }
}

pub(super) const FLUSHSLOTS: Command = order(
    "flushslots",
    2,
    flushslots,
    docs(
        "3.0.0",
        "Give up all slots of this node, which must have no keys",
        O_1,
        "",
    ),
)
.scope(Scope::All);

fn flushslots(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let (cluster, is_empty) = (cluster(cx)?, cx.node.keyspace.is_empty());
    let done = cluster.act(|state, now_ms| state.flush_slots(is_empty, now_ms));
    reply_done(cx, done)
}

/// Runs `change`, which changes the owner of some slots, while all slots are locked. First it deletes the keys that this node still has in
/// slots that other nodes have taken. If those keys must be saved to a file, the command waits for that. It never deletes keys that could
/// not be saved.
pub(super) fn take_slots(
    cx: &mut Context<'_>,
    change: impl FnOnce(&mut ClusterState, &View<'_>, u64) -> Result<(), AdminError>,
) -> Outcome {
    if cx.may_block && foreign_keys::are_held(cx.node) && foreign_keys::failure(cx.node).is_none() {
        return Ok(Flow::again_after(KEEPING_LOOK_MS));
    }
    let mark = cx.stream.mark();
    let done = empty_and_take(cx, change);
    if done.is_err() {
        // These deletions are undone, so they must not be replicated.
        cx.stream.rewind(&mark);
    }
    done
}

fn empty_and_take(
    cx: &mut Context<'_>,
    change: impl FnOnce(&mut ClusterState, &View<'_>, u64) -> Result<(), AdminError>,
) -> Outcome {
    let cluster = cluster(cx)?;
    let leftovers = cluster.leftovers();
    let (view, stream) = (&mut cx.view, &mut *cx.stream);
    let mut empty = |view: &mut View<'_>| leftovers.empty_all(&cluster.topology(), view, stream);
    // The cluster bus waits while the state is locked, so most keys are deleted before. But no slot may be lost in
    // between, so this is repeated under the lock.
    empty(view)?;
    let done = cluster.act(|state, now_ms| {
        empty(view)?;
        let done = change(state, view, now_ms);
        // If the command fails, it is undone and the keys exist again.
        if done.is_ok() {
            leftovers.forget_all();
        }
        Ok::<_, CommandError>(done)
    })?;
    reply_done(cx, done)
}

pub(super) const SET_CONFIG_EPOCH: Command = order(
    "set-config-epoch",
    3,
    set_config_epoch,
    docs(
        "3.0.0",
        "Choose the first epoch of a node that knows no other",
        O_1,
        "config-epoch",
    ),
);

fn set_config_epoch(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (cluster, epoch) = (cluster(cx)?, args.word()?);
    let done = cluster.act(|state, now_ms| state.set_config_epoch(epoch, now_ms));
    reply_done(cx, done)
}

pub(super) const BUMPEPOCH: Command = order(
    "bumpepoch",
    2,
    bumpepoch,
    docs(
        "3.0.0",
        "Take an epoch above all known ones, without a vote",
        O_1,
        "",
    ),
)
.tips(&["nondeterministic_output"]);

fn bumpepoch(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    let (bumped, epoch) = cluster(cx)?.act(|state, now_ms| state.bump_config_epoch(now_ms));
    cx.out.simple(format!(
        "{} {epoch}",
        if bumped { "BUMPED" } else { "STILL" }
    ));
    Ok(Flow::Done)
}

pub(super) const SAVECONFIG: Command = order(
    "saveconfig",
    2,
    saveconfig,
    docs(
        "3.0.0",
        "Write the file that cluster-config-file names now",
        O_1,
        "",
    ),
);

fn saveconfig(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cluster(cx)?.act(|state, _| state.save_config());
    cx.reply_ok()
}

pub(super) const RESET: Command = Command::new(
    "reset",
    -2,
    reset,
    docs(
        "3.0.0",
        "Forget all other nodes and all slots; with HARD, also take a new ID",
        "O(N) for N nodes",
        "[HARD | SOFT]",
    ),
)
.flags(&[Flags::ADMIN, Flags::NOSCRIPT, Flags::STALE])
.scope(Scope::All);

fn reset(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let cluster = cluster(cx)?;
    if args.len() > 1 {
        return Err(subcommand_syntax("CLUSTER", b"reset"));
    }
    let hard = args.accept("HARD");
    if !hard && !args.accept("SOFT") {
        args.finish()?;
    }
    if let Some(path) = crate::command::kept_copy::unwritten(cx.node) {
        return Err(CommandError::owned(format!(
            "ERR This replica may have the only copy of some writes. To give them up, create the empty file {path:?}"
        )));
    }
    if foreign_keys::are_held(cx.node) {
        return match foreign_keys::failure(cx.node) {
            Some(failure) => Err(CommandError::owned(format!("ERR {failure}"))),
            None if cx.may_block => Ok(Flow::again_after(KEEPING_LOOK_MS)),
            None => Err(CommandError::new(
                "ERR The keys of lost slots are being saved",
            )),
        };
    }
    let mark = cx.out.mark();
    // Keys of slots that other nodes have taken over do not count. They are deleted before the reset is confirmed.
    let done = take_slots(cx, |state, view, now_ms| {
        let is_empty = (0..DATABASES_MAX as u8).all(|db| view.len(db) == 0);
        state.reset(hard, is_empty, now_ms)
    })?;
    if matches!(done, Flow::Paused(_)) {
        return Ok(done);
    }
    if cluster.topology().nodes().count() == 1 && cluster.topology().serving().is_empty() {
        // The shared values of the old cluster must not reach the next one.
        crate::command::service::sharing::leave(cx.node, cluster);
        if let Err(error) = crate::command::family::search::leave_cluster(cx) {
            tracing::warn!(
                "CLUSTER RESET has not removed the search indexes: {}",
                error.text()
            );
        }
    }
    // The same applies to keys of a former replica. If the pool is too full to delete them now, that happens in the
    // background.
    let _ = cluster
        .leftovers()
        .empty_all(&cluster.topology(), &mut cx.view, cx.stream);
    if cx.node.replication.following.is_recast() {
        // The data of a former replica is deleted once no slots are locked.
        cx.out.truncate(mark);
        return reply_recast(cx);
    }
    Ok(done)
}

pub(super) const REPLICATE: Command = order(
    "replicate",
    -3,
    replicate,
    docs(
        "3.0.0",
        "Make this node follow a primary of the cluster",
        O_1,
        "node-id",
    ),
);

fn replicate(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if args.len() > 1 {
        if !(args.accept("NO") && args.accept("ONE") && args.is_empty()) {
            return Err(errors::wrong_arity(&cx.entry.full_name));
        }
        cluster(cx)?.act(|state, now_ms| state.replicate_no_one(now_ms));
        return reply_recast(cx);
    }
    let id = args.word()?;
    let is_empty = cx.node.keyspace.is_empty();
    let done = cluster(cx)?.act(|state, now_ms| state.replicate(id, is_empty, now_ms));
    done.map_err(refused)?;
    reply_recast(cx)
}

/// Replies once this node has taken the role that the cluster has given it.
fn reply_recast(cx: &mut Context<'_>) -> Outcome {
    if !cx.may_block {
        return cx.reply_ok();
    }
    let node = cx.thread.node.clone();
    Ok(Flow::Later(Box::pin(async move {
        while node.replication.following.is_recast() {
            follow::follow_cluster(&node);
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        b"+OK\r\n".to_vec()
    })))
}

pub(super) const FAILOVER: Command = order(
    "failover",
    -2,
    failover,
    docs(
        "3.0.0",
        "Make this replica take over its primary's slots",
        O_1,
        "options=[FORCE | TAKEOVER]",
    ),
);

fn failover(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if !cx.origin().is_client() {
        return replace_primary(cx, args);
    }
    let cluster = cluster(cx)?;
    if args.len() > 1 {
        return Err(subcommand_syntax("CLUSTER", b"failover"));
    }
    let way = if args.is_empty() {
        Takeover::Agreed
    } else if args.accept("FORCE") {
        Takeover::Forced
    } else if args.accept("TAKEOVER") {
        Takeover::Alone
    } else {
        return Err(errors::SYNTAX);
    };
    let done = cluster.act(|state, now_ms| state.fail_over(way, now_ms));
    done.map_err(refused)?;
    reply_recast(cx)
}

/// `FORCE REPLICAID id`: a Valkey primary that shuts down tells all its replicas which of them is to replace it.
fn replace_primary(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    if !(args.accept("FORCE") && args.accept("REPLICAID") && args.len() == 1) {
        return Err(errors::SYNTAX);
    }
    let chosen = args.word()?;
    // In a file, the request is about a shutdown of the past.
    if let Some(cluster) = cx
        .node
        .cluster
        .as_ref()
        .filter(|_| cx.session.origin != Origin::File)
        && cluster.look(|state| state.my_id()).as_bytes() == chosen
    {
        tracing::info!("The primary shuts down, and has chosen this replica to replace it.");
        if let Err(why) = cluster.act(|state, now_ms| state.fail_over(Takeover::Forced, now_ms)) {
            tracing::warn!("This node cannot replace its primary: {why}");
        }
    }
    cx.reply_ok()
}
