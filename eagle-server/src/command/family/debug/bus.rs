//! Subcommands that make the cluster bus lose messages and links.

use super::{Subcommand, is_on, subcommand};
use crate::command::request::args::parse_integer;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use eagle_cluster::bus::MessageKind;
use eagle_cluster::state::{ClusterState, Direction};

pub(super) const SUBCOMMANDS: &[Subcommand] = &[
    subcommand(
        "CLOSE-CLUSTER-LINK-ON-PACKET-DROP",
        (1, 1),
        |cx, words| change(cx, |state| state.faults().closes_links = is_on(words[1])),
        &[
            "CLOSE-CLUSTER-LINK-ON-PACKET-DROP <0|1>",
            "    Close a link when DROP-CLUSTER-PACKET-FILTER ignores one of its packets.",
        ],
    ),
    subcommand(
        "CLUSTERLINK",
        (3, 3),
        kill_links,
        &[
            "CLUSTERLINK KILL (TO|FROM|ALL) (<node-id>|ALL)",
            "    Close the links to or from one node, or all nodes.",
        ],
    ),
    subcommand(
        "DISABLE-CLUSTER-RANDOM-PING",
        (1, 1),
        |cx, words| {
            change(cx, |state| {
                state.faults().has_no_random_pings = is_on(words[1])
            })
        },
        &[
            "DISABLE-CLUSTER-RANDOM-PING <0|1>",
            "    Stop pinging a random node every second.",
        ],
    ),
    subcommand(
        "DISABLE-CLUSTER-RECONNECTION",
        (1, 1),
        |cx, words| {
            change(cx, |state| {
                state.faults().stays_disconnected = is_on(words[1])
            })
        },
        &[
            "DISABLE-CLUSTER-RECONNECTION <0|1>",
            "    Stop opening links to other nodes.",
        ],
    ),
    subcommand(
        "DROP-CLUSTER-PACKET-FILTER",
        (1, 1),
        drop_packets,
        &[
            "DROP-CLUSTER-PACKET-FILTER <packet-type>",
            "    Ignore packets of this type that other nodes send; -1 ignores none, -2 all.",
        ],
    ),
];

/// Outside of a cluster there is nothing to change.
fn change(cx: &mut Context<'_>, change: impl FnOnce(&mut ClusterState)) -> Outcome {
    if let Some(cluster) = &cx.node.cluster {
        cluster.act(|state, _| change(state));
    }
    cx.reply_ok()
}

fn drop_packets(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    const ALL: i64 = -2;
    let number = parse_integer(words[1])?;
    // A number that matches no message type drops nothing.
    let kind = u16::try_from(number).ok().and_then(MessageKind::from_wire);
    change(cx, |state| {
        state.faults().ignored = kind;
        state.faults().ignores_all = number == ALL;
    })
}

fn kill_links(cx: &mut Context<'_>, words: &[&[u8]]) -> Outcome {
    let cluster = cx.node.cluster.as_ref().ok_or(errors::CLUSTER_DISABLED)?;
    let direction = match &words[2].to_ascii_lowercase()[..] {
        _ if !words[1].eq_ignore_ascii_case(b"kill") => return Err(errors::SYNTAX),
        b"to" => Some(Direction::Outbound),
        b"from" => Some(Direction::Inbound),
        b"all" => None,
        _ => return Err(errors::SYNTAX),
    };
    let id = Some(words[3]).filter(|id| !id.eq_ignore_ascii_case(b"all"));
    let killed = cluster.act(|state, _| state.kill_links(direction, id));
    killed.map_err(|error| {
        CommandError::owned(errors::one_line(format!("ERR {error}").as_bytes()))
    })?;
    cx.reply_ok()
}
