//! CLUSTER, and the connection flags that exist only in a cluster: ASKING, READONLY, READWRITE.
//!
//! Subcommands that give slots away run with all slots locked. So no command that was routed by the old slot table is
//! still running when the new one applies.

mod admit;
mod migrate_slots;
mod migration;
mod order;
mod report;
mod scan;
mod set_slot;
mod shared;
mod slot_stats;
mod sync_slots;
mod tools;

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Family, Flags, Traits, help_row};
use eagle_cluster::Cluster;
use eagle_cluster::state::AdminError;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub const FAMILY: Family = Family {
    name: "cluster",
    commands: &[&CLUSTER, &ASKING, &scan::CLUSTERSCAN, &READONLY, &READWRITE],
};

const CLUSTER: Command = Command::new(
    "cluster",
    -2,
    help,
    Docs::new(
        "cluster",
        "3.0.0",
        "Inspect and change the nodes and slots of the cluster",
    )
    .complexity("Each subcommand has its own cost"),
)
.subcommands(&[
    &order::ADDSLOTS,
    &order::ADDSLOTSRANGE,
    &admit::ADMIT_FOREIGN,
    &order::BUMPEPOCH,
    &migrate_slots::CANCELSLOTMIGRATIONS,
    &report::COUNT_FAILURE_REPORTS,
    &report::COUNTKEYSINSLOT,
    &order::DELSLOTS,
    &order::DELSLOTSRANGE,
    &order::FAILOVER,
    &migrate_slots::FLUSHSLOT,
    &order::FLUSHSLOTS,
    &order::FORGET,
    &report::GETKEYSINSLOT,
    &migrate_slots::GETSLOTMIGRATIONS,
    &HELP,
    &tools::HOTKEYS,
    &report::INFO,
    &report::KEYSLOT,
    &tools::LEASE,
    &report::LINKS,
    &order::MEET,
    &migrate_slots::MIGRATESLOTS,
    &migration::MIGRATION,
    &report::MYID,
    &report::MYSHARDID,
    &report::MYSLOTS,
    &report::NODES,
    &report::REPLICAS,
    &order::REPLICATE,
    &order::RESET,
    &order::SAVECONFIG,
    &order::SET_CONFIG_EPOCH,
    &set_slot::SETSLOT,
    &report::SHARDS,
    &shared::SHARED,
    &report::SLAVES,
    &slot_stats::SLOT_STATS,
    &report::SLOTS_REPORT,
    &sync_slots::SYNCSLOTS,
]);

const O_1: &str = "O(1)";

/// The cluster of this node. A client that asks about it is marked as aware of the cluster.
fn cluster<'a>(cx: &Context<'a>) -> Result<&'a Arc<Cluster>, CommandError> {
    cx.session.knows_cluster.set(true);
    cx.session.info.hide_cluster(false);
    cx.node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)
}

/// Like `cluster`, but also fails if the node hides its cluster from this client (`cluster-sentinel-port`). Use it for the commands with
/// which client libraries detect a cluster.
fn shown_cluster<'a>(cx: &Context<'a>) -> Result<&'a Arc<Cluster>, CommandError> {
    match cx.session.info.sees_single_server() {
        true => Err(errors::CLUSTER_DISABLED),
        false => cluster(cx),
    }
}

fn refused(error: AdminError) -> CommandError {
    CommandError::owned(format!(
        "ERR {}",
        errors::one_line(error.to_string().as_bytes())
    ))
}

const HELP: Command = help_row("cluster", "5.0.0", help);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cluster(cx)?;
    cx.reply_help(&[
        "ADDSLOTS <slot> [<slot> ...]",
        "    Make this node the owner of slots that have none.",
        "ADDSLOTSRANGE <start slot> <end slot> [<start slot> <end slot> ...]",
        "    Make this node the owner of ranges of slots that have none.",
        "ADMIT-FOREIGN",
        "    Do without the bus secret and lossless failover, until Redis and Valkey nodes have left.",
        "BUMPEPOCH",
        "    Take an epoch above all known ones, without a vote.",
        "COUNT-FAILURE-REPORTS <node-id>",
        "    Count the nodes that now report a node as failing.",
        "COUNTKEYSINSLOT <slot>",
        "    Count the keys that this node has in a slot.",
        "DELSLOTS <slot> [<slot> ...]",
        "    Make this node forget who owns some slots.",
        "DELSLOTSRANGE <start slot> <end slot> [<start slot> <end slot> ...]",
        "    Make this node forget who owns some ranges of slots.",
        "FAILOVER [FORCE|TAKEOVER]",
        "    Make this replica take over its primary's slots.",
        "    FORCE does not wait for the primary. TAKEOVER does not wait for a vote either.",
        "FORGET <node-id>",
        "    Drop a node from this node's view of the cluster.",
        "GETKEYSINSLOT <slot> <count>",
        "    List keys that this node has in a slot.",
        "FLUSHSLOTS",
        "    Give up all slots of this node, which must have no keys.",
        "INFO",
        "    Report the health, size and message counts of the cluster, as seen here.",
        "KEYSLOT <key>",
        "    Compute which slot a key belongs to.",
        "MEET <ip> <port> [<bus-port>]",
        "    Introduce this node to the node at an address.",
        "MYID",
        "    Give the 40 characters that identify this node.",
        "MYSHARDID",
        "    Give the 40 characters that identify this node's shard.",
        "MYSLOTS",
        "    Return the ranges of slots that this node serves.",
        "NODES",
        "    Describe each known node in one line: its ID, address, flags, primary, times of the",
        "    last ping and pong, epoch, state of the link, and slots.",
        "REPLICATE (<node-id>|NO ONE)",
        "    Make this node follow a primary of the cluster, or stop following.",
        "RESET [HARD|SOFT]",
        "    Forget all other nodes and all slots; with HARD, also take a new ID.",
        "SET-CONFIG-EPOCH <epoch>",
        "    Choose the first epoch of a node that knows no other.",
        "SETSLOT <slot> (IMPORTING <node-id>|MIGRATING <node-id>|STABLE|NODE <node-id>)",
        "    Start or end the migration of a slot, or name its owner.",
        "REPLICAS <node-id>",
        "    Show the lines of CLUSTER NODES for one primary's replicas.",
        "SAVECONFIG",
        "    Write the file that cluster-config-file names now.",
        "SLOT-STATS (SLOTSRANGE <start slot> <end slot>|ORDERBY <metric> [LIMIT <limit>] [ASC|DESC])",
        "    Report the keys, processor time and traffic of this node's slots.",
        "SLOTS",
        "    List each range of slots with the addresses that serve it.",
        "SHARDS",
        "    List each shard with its slots and its nodes.",
        "MIGRATESLOTS SLOTSRANGE <start slot> <end slot> [...] NODE <node-id> [SLOTSRANGE ...]",
        "    Move slots of this node to other nodes, with their keys and in one step.",
        "GETSLOTMIGRATIONS",
        "    List the present and the last such migrations from and to this node.",
        "CANCELSLOTMIGRATIONS",
        "    End all such migrations from this node.",
        "MIGRATION (IMPORT <start slot> <end slot> [...]|STATUS (ID <id>|ALL)|CANCEL (ID <id>|ALL))",
        "    Fetch slots from their owner in the same way, list migrations, or end them.",
        "SHARED (SET <directive> <value> [...]|UNSET <directive> [...]|LIST|STATUS)",
        "    Set directives for the whole cluster, or report on shared users, libraries and settings.",
        "FLUSHSLOT <slot> [ASYNC|SYNC]",
        "    Empty one slot in all databases.",
        "HOTKEYS",
        "    Return the hottest keys of this node, and sample requests for another minute.",
        "LEASE (ACQUIRE <milliseconds> <holder>|RESERVE <node-id> ...|UNRESERVE [<node-id> ...]|STATUS)",
        "    Keep two programs from reshaping the cluster at the same time.",
        "LINKS",
        "    Describe this node's connections on the cluster bus.",
    ])
}

const fn docs(
    since: &'static str,
    summary: &'static str,
    complexity: &'static str,
    syntax: &'static str,
) -> Docs {
    Docs::new("cluster", since, summary)
        .complexity(complexity)
        .syntax(syntax)
}

/// ASKING -- lets the next command use a slot that is being imported.
const ASKING: Command = Command::new(
    "asking",
    1,
    asking,
    docs(
        "3.0.0",
        "Let the next request use a slot that this node is importing",
        O_1,
        "",
    ),
)
.flags(&[Flags::FAST])
.family(Categories::CONNECTION)
.is(Traits::ASKS);

fn asking(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cluster(cx)?;
    // Each command of a script is routed with the flags that the client had before the script.
    cx.session.asking |= !cx.session.in_script;
    cx.reply_ok()
}

/// READONLY -- lets a replica serve reads of its primary's slots.
const READONLY: Command = Command::new(
    "readonly",
    1,
    readonly,
    docs(
        "3.0.0",
        "Let a replica answer this connection's reads itself",
        O_1,
        "",
    ),
)
.flags(&[Flags::LOADING, Flags::STALE, Flags::FAST])
.family(Categories::CONNECTION);

fn readonly(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    set_readonly(cx, true)
}

/// READWRITE -- ends READONLY.
const READWRITE: Command = Command::new(
    "readwrite",
    1,
    readwrite,
    docs(
        "3.0.0",
        "Undo READONLY, so that this connection's reads go to the primary",
        O_1,
        "",
    ),
)
.flags(&[Flags::LOADING, Flags::STALE, Flags::FAST])
.family(Categories::CONNECTION);

fn readwrite(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    set_readonly(cx, false)
}

fn set_readonly(cx: &mut Context<'_>, readonly: bool) -> Outcome {
    let takes_redirects = cx.session.info.takes_redirects.load(Ordering::Relaxed);
    if !takes_redirects && !cx.config.dialect().readonly_without_cluster {
        shown_cluster(cx)?;
    }
    cx.session.readonly = readonly;
    cx.session.info.readonly.store(readonly, Ordering::Relaxed);
    cx.reply_ok()
}
