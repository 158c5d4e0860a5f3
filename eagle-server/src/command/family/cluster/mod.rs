//! CLUSTER, and the connection flags that exist only in a cluster: ASKING, READONLY, READWRITE.
//!
//! Subcommands that give slots away run with all slots locked. So no command that was routed by the old slot table is
//! still running when the new one applies.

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
    Docs::new("cluster", "3.0.0", "A container for cluster commands")
        .complexity("Depends on subcommand."),
)
.subcommands(&[
    &order::ADDSLOTS,
    &order::ADDSLOTSRANGE,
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
    cx.node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)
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
        "    Assign slots to current node.",
        "ADDSLOTSRANGE <start slot> <end slot> [<start slot> <end slot> ...]",
        "    Assign slots which are between <start-slot> and <end-slot> to current node.",
        "BUMPEPOCH",
        "    Advance the cluster config epoch.",
        "COUNT-FAILURE-REPORTS <node-id>",
        "    Return number of failure reports for <node-id>.",
        "COUNTKEYSINSLOT <slot>",
        "    Return the number of keys in <slot>.",
        "DELSLOTS <slot> [<slot> ...]",
        "    Delete slots information from current node.",
        "DELSLOTSRANGE <start slot> <end slot> [<start slot> <end slot> ...]",
        "    Delete slots information which are between <start-slot> and <end-slot> from current node.",
        "FAILOVER [FORCE|TAKEOVER]",
        "    Promote current replica node to being a master.",
        "FORGET <node-id>",
        "    Remove a node from the cluster.",
        "GETKEYSINSLOT <slot> <count>",
        "    Return key names stored by current node in a slot.",
        "FLUSHSLOTS",
        "    Delete current node own slots information.",
        "INFO",
        "    Return information about the cluster.",
        "KEYSLOT <key>",
        "    Return the hash slot for <key>.",
        "MEET <ip> <port> [<bus-port>]",
        "    Connect nodes into a working cluster.",
        "MYID",
        "    Return the node id.",
        "MYSHARDID",
        "    Return the node's shard id.",
        "MYSLOTS",
        "    Return the ranges of slots that this node serves.",
        "NODES",
        "    Return cluster configuration seen by node. Output format:",
        "    <id> <ip:port> <flags> <master> <pings> <pongs> <epoch> <link> <slot> ...",
        "REPLICATE (<node-id>|NO ONE)",
        "    Configure current node as replica to <node-id>, or make it an empty primary.",
        "RESET [HARD|SOFT]",
        "    Reset current node (default: soft).",
        "SET-CONFIG-EPOCH <epoch>",
        "    Set config epoch of current node.",
        "SETSLOT <slot> (IMPORTING <node-id>|MIGRATING <node-id>|STABLE|NODE <node-id>)",
        "    Set slot state.",
        "REPLICAS <node-id>",
        "    Return <node-id> replicas.",
        "SAVECONFIG",
        "    Force saving cluster configuration on disk.",
        "SLOT-STATS (SLOTSRANGE <start slot> <end slot>|ORDERBY <metric> [LIMIT <limit>] [ASC|DESC])",
        "    Return what the slots of this node hold and cost.",
        "SLOTS",
        "    Return information about slots range mappings. Each range is made of:",
        "    start, end, master and replicas IP addresses, ports and ids",
        "SHARDS",
        "    Return information about slot range mappings and the nodes associated with them.",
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
        "    Delete all keys of <slot>.",
        "HOTKEYS",
        "    Return the hottest keys of this node, and sample requests for another minute.",
        "LEASE (ACQUIRE <milliseconds> <holder>|RESERVE <node-id> ...|UNRESERVE [<node-id> ...]|STATUS)",
        "    Keep two programs from reshaping the cluster at the same time.",
        "LINKS",
        "    Return information about all network links between this node and its peers.",
        "    Output format is an array where each array element is a map containing attributes of a link",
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
        "Sent by cluster clients after an -ASK redirect",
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
        "Enables read queries for a connection to a cluster replica node",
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
        "Disables read queries for a connection to a cluster replica node",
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
    if !takes_redirects && !cx.config.manners().readonly_without_cluster {
        cluster(cx)?;
    }
    cx.session.readonly = readonly;
    cx.session.info.readonly.store(readonly, Ordering::Relaxed);
    cx.reply_ok()
}
