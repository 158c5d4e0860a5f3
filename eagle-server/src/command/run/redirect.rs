//! The cluster's say in whether a command runs here.

use super::batch::Batch;
use super::plan::queue_to_run;
use super::routing::joins_slots;
use super::script::effective_flags;
use crate::cluster::route::{Route, RoutedCommand, TRY_AGAIN, redirection_for, route_joining};
use crate::cluster::{Entrance, Topology};
use crate::command::request::context::Context;
use crate::command::request::errors::CommandError;
use crate::command::request::keys;
use crate::command::request::namespace;
use crate::command::request::spec::{Flags, KeyFlags};
use crate::command::request::table::{Entry, queued_entry};
use crate::node::Thread;
use crate::session::{ClientInfo, Session};
use eagle_core::store::{View, key_slot};
use smallvec::SmallVec;

/// Where a command belongs.
pub(in crate::command) fn decide(
    topology: &Topology,
    batch: &Batch<'_>,
    session: &Session,
    entry: &'static Entry,
    argv: &[&[u8]],
    view: &View<'_>,
) -> Route {
    if session.is_primary {
        return Route::Here;
    }
    // A transaction is judged by all that was queued.
    let queued: Vec<Vec<&[u8]>> = match &session.multi {
        Some(multi) if entry.command.name == "exec" => {
            multi.queue().iter().map(|queued| queued.words()).collect()
        }
        _ => Vec::new(),
    };
    let mut routed: SmallVec<[&[u8]; 4]> = SmallVec::new();
    // A script writes if it does not say that it only reads.
    let node = &batch.thread.node;
    let mut is_write = effective_flags(node, entry, argv).has(Flags::WRITE);
    let own = keys::find_routed(entry, argv);
    routed.extend(own.iter().map(|key| argv[key.position]));
    // A word that is no key cannot be missing.
    let names_keys = !own.iter().any(|key| key.flags.has(KeyFlags::NOT_KEY));
    if let Some(multi) = session
        .multi
        .as_ref()
        .filter(|_| entry.command.name == "exec")
    {
        for (queued, words) in multi.queue().iter().zip(&queued) {
            let entry = queued_entry(queued);
            is_write |= effective_flags(node, entry, words).has(Flags::WRITE);
            routed.extend(
                keys::find_routed(entry, words)
                    .iter()
                    .map(|key| words[key.position]),
            );
        }
    }
    let mut slots: SmallVec<[u16; 4]> = routed.iter().map(|key| key_slot(key)).collect();
    if session.namespace().is_some() {
        let home = |entry: &Entry| namespace::home(session.namespace(), entry);
        let queue = queue_to_run(entry, session).unwrap_or_default();
        let mut all = std::iter::once(entry).chain(queue.iter().map(queued_entry));
        let home = all.clone().find_map(home);
        // Some of the keys are elsewhere while the slot moves.
        let is_moving = home.is_some_and(|slot| topology.is_open(slot));
        let needs_all = all.any(namespace::needs_all_keys);
        if is_moving && needs_all {
            return Route::Refused(TRY_AGAIN);
        }
        if slots.is_empty() {
            // Whoever sets up a cluster asks each node what it is, before any has slots.
            slots.extend(home.filter(|_| needs_all || topology.is_ok()));
        }
    }
    if slots.is_empty() {
        return Route::Here;
    }
    let request = RoutedCommand {
        slots: &slots,
        several_keys: routed.iter().any(|key| key != &routed[0]),
        is_write,
        asking: session.asking || entry.has(Flags::ASKING),
        readonly: session.readonly,
        is_migrate: entry.command.name == "migrate",
        allow_reads_when_down: batch.config.cluster.cluster_allow_reads_when_down,
        is_shard_channel: entry.has(Flags::PUBSUB),
        allow_shard_channels_when_down: batch.config.cluster.cluster_allow_pubsubshard_when_down,
    };
    let joins = joins_slots(&batch.config, session);
    route_joining(topology, &request, joins, || {
        let on_their_way = routed.iter().filter(|key| topology.is_open(key_slot(key)));
        let missing = on_their_way
            .clone()
            .filter(|_| names_keys)
            .filter(|key| view.find(session.db, key).is_none())
            .count();
        (missing, on_their_way.count())
    })
}

/// Where a command that a script calls belongs.
pub(in crate::command) fn decide_call(
    topology: &Topology,
    cx: &Context<'_>,
    entry: &Entry,
    argv: &[&[u8]],
) -> Route {
    let routed = keys::find_routed(entry, argv);
    if routed.is_empty() {
        return Route::Here;
    }
    let slots: SmallVec<[u16; 4]> = routed
        .iter()
        .map(|key| key_slot(argv[key.position]))
        .collect();
    let first = argv[routed[0].position];
    let request = RoutedCommand {
        slots: &slots,
        several_keys: routed.iter().any(|key| argv[key.position] != first),
        is_write: entry.has(Flags::WRITE),
        asking: cx.session.asking || entry.has(Flags::ASKING),
        readonly: cx.session.readonly,
        is_migrate: entry.command.name == "migrate",
        is_shard_channel: entry.has(Flags::PUBSUB),
        allow_shard_channels_when_down: cx.config.cluster.cluster_allow_pubsubshard_when_down,
        allow_reads_when_down: cx.config.cluster.cluster_allow_reads_when_down,
    };
    let joins = joins_slots(&cx.config, cx.session);
    route_joining(topology, &request, joins, || {
        let is_here = |key: &&[u8]| {
            !cx.view.covers(key_slot(key)) || cx.view.find(cx.session.db, key).is_some()
        };
        let keys = routed.iter().map(|key| argv[key.position]);
        let on_their_way = keys.filter(|key| topology.is_open(key_slot(key)));
        let missing = on_their_way.clone().filter(|key| !is_here(key)).count();
        (missing, on_their_way.count())
    })
}

/// The error for a command that does not run here: a redirection, or why it runs nowhere.
pub(in crate::command) fn refusal(
    thread: &Thread,
    client: &ClientInfo,
    topology: &Topology,
    decision: Route,
) -> CommandError {
    if let Route::Refused(error) = decision {
        return CommandError::new(error);
    }
    thread.stats.redirects.add(1);
    let redirection = redirection_for(topology, decision, entrance(client));
    CommandError::owned(redirection.unwrap_or_default())
}

/// How a client came in, which decides the addresses that it is told.
pub(in crate::command) fn entrance(client: &ClientInfo) -> Entrance {
    Entrance {
        has_tls: client.is_tls,
        local: client.laddr.parse().ok(),
    }
}
