//! The cluster's say in whether a command runs here.

use super::routing::joins_slots;
use crate::cluster::route::{Route, RoutedCommand, TRY_AGAIN, redirection_for, route_joining};
use crate::cluster::{Entrance, Topology};
use crate::command::request::context::Context;
use crate::command::request::errors::CommandError;
use crate::command::request::namespace;
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::{Request, RoutedWord};
use crate::config::Config;
use crate::node::Thread;
use crate::session::{ClientInfo, Session};
use eagle_core::store::View;
use smallvec::SmallVec;

/// Where a request belongs. A transaction is judged by all that was queued.
pub(in crate::command) fn decide(
    topology: &Topology,
    config: &Config,
    session: &Session,
    request: &Request<'_>,
    view: &View<'_>,
) -> Route {
    if session.is_primary {
        return Route::Here;
    }
    let mut home = None;
    if session.namespace().is_some() {
        let mut entries = request.commands().iter().map(|command| command.entry);
        let home_of = |entry| namespace::home(session.namespace(), entry);
        home = entries.clone().find_map(home_of);
        let needs_all = entries.any(namespace::needs_all_keys);
        // Some of the keys are elsewhere while the slot moves.
        if needs_all && home.is_some_and(|slot| topology.is_open(slot)) {
            return Route::Refused(TRY_AGAIN);
        }
        // Whoever sets up a cluster asks each node what it is, before any has slots.
        home = home.filter(|_| needs_all || topology.is_ok());
    }
    // A word that is no key cannot be missing.
    let names_keys = request.routed().all(|word| word.is_key);
    let is_missing =
        |word: &RoutedWord<'_>| names_keys && view.find(session.db, word.name).is_none();
    by_slots(topology, config, session, request, home, is_missing)
}

/// Where a command that a script calls belongs.
pub(super) fn decide_call(topology: &Topology, cx: &Context<'_>, call: &Request<'_>) -> Route {
    let is_missing = |word: &RoutedWord<'_>| {
        cx.view.covers(word.slot) && cx.view.find(cx.session.db, word.name).is_none()
    };
    by_slots(topology, &cx.config, cx.session, call, None, is_missing)
}

/// Routes a request by the slots of its words, or by `home` if it has none. `is_missing` is asked only about words in
/// slots that are being moved.
fn by_slots(
    topology: &Topology,
    config: &Config,
    session: &Session,
    request: &Request<'_>,
    home: Option<u16>,
    is_missing: impl Fn(&RoutedWord<'_>) -> bool,
) -> Route {
    let words = request.commands().iter().flat_map(Request::routed);
    let words: SmallVec<[RoutedWord<'_>; 4]> = words.collect();
    let mut slots: SmallVec<[u16; 4]> = words.iter().map(|word| word.slot).collect();
    if slots.is_empty() {
        let Some(home) = home else {
            return Route::Here;
        };
        slots.push(home);
    }
    let command = RoutedCommand {
        slots: &slots,
        several_keys: words.iter().any(|word| word.name != words[0].name),
        is_write: request.has(Flags::WRITE),
        asking: session.asking || request.has(Flags::ASKING),
        readonly: session.readonly,
        is_migrate: request.is(Traits::SENDS_KEYS),
        allow_reads_when_down: config.cluster.cluster_allow_reads_when_down,
        is_shard_channel: request.has(Flags::PUBSUB),
        allow_shard_channels_when_down: config.cluster.cluster_allow_pubsubshard_when_down,
    };
    route_joining(topology, &command, joins_slots(config, session), || {
        let on_their_way = words.iter().filter(|word| topology.is_open(word.slot));
        let missing = on_their_way.clone().filter(|word| is_missing(word)).count();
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
