//! Cluster routing: whether a command runs at this node.

use super::routing::{is_on, joins_slots};
use crate::command::request::context::Context;
use crate::command::request::errors::CommandError;
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{Flags, Traits};
use crate::command::request::{Request, RoutedWord, databases, namespace};
use crate::command::service::sentinel;
use crate::node::Thread;
use crate::session::{ClientInfo, Session};
use eagle_base::config::Config;
use eagle_cluster::route::{
    DOWN, DOWN_READ_ONLY, Route, RoutedCommand, TRY_AGAIN, redirection, route,
};
use eagle_cluster::{Entrance, Topology};
use eagle_core::store::{DATABASES_MAX, SLOTS, View};
use smallvec::SmallVec;

const READ_ONLY: &str = "READONLY You can't write against a read only replica.";

/// Whether [`decide`] says "here" for a plain reason: the request has no keys, or those of one settled slot, and its client is neither
/// in a namespace nor has its commands forwarded.
#[inline(never)]
pub(in crate::command) fn is_plainly_here(
    topology: &Topology,
    config: &Config,
    session: &Session,
    request: &Request<'_>,
) -> bool {
    session.namespace().is_none()
        && !is_on(config, session)
        && request.is_in_one_slot(|slot| topology.is_settled(slot))
}

/// Where a request belongs. A transaction is judged by all that was queued.
pub(in crate::command) fn decide(
    topology: &Topology,
    config: &Config,
    session: &Session,
    request: &Request<'_>,
    view: &View<'_>,
) -> Route {
    if !session.origin.is_routed() {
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
        // Cluster setup tools query each node before any node has slots, so those commands run here.
        home = home.filter(|_| needs_all || topology.is_ok());
    }
    if topology.my_primary().is_some()
        && home.is_none()
        && needs_primary(request)
        && is_on(config, session)
    {
        home = (0..SLOTS as u16).find(|slot| topology.is_my_primarys(*slot));
    }
    // A routed word that is not a key, such as a shard channel, cannot be missing.
    let names_keys = request.routed().all(|word| word.is_key);
    // With several databases only EXEC looks for the keys, as in Valkey. An ASK for one queued command would send the
    // whole transaction to the target, while the same key of another database may still be here.
    let is_queued =
        session.in_multi() && request.queue().is_none() && config.has_cluster_databases();
    let is_missing =
        |db, word: &RoutedWord<'_>| names_keys && !is_queued && view.find(db, word.name).is_none();
    by_slots(
        topology, config, session, request, home, session.db, is_missing,
    )
}

/// Whether a write has no key, and any primary can answer it: it changes an index, or its arguments are invalid.
fn needs_primary(request: &Request<'_>) -> bool {
    let kind = request.entry.command.forwarding();
    request.has(Flags::WRITE)
        && !request.is(Traits::FEEDS_STANDBY)
        && !request.has_keys()
        && (request.entry.is(Traits::SEARCHES)
            || matches!(kind, Forwarding::Owner | Forwarding::Wait(_)))
}

/// Where a command that a script calls belongs. The script began in database `script_db`.
pub(super) fn decide_call(
    topology: &Topology,
    cx: &Context<'_>,
    call: &Request<'_>,
    script_db: u8,
) -> Route {
    let is_missing = |db, word: &RoutedWord<'_>| {
        cx.view.covers(word.slot) && cx.view.find(db, word.name).is_none()
    };
    let (config, session) = (&**cx.config, &*cx.session);
    by_slots(topology, config, session, call, None, script_db, is_missing)
}

/// The commands of a request, each with the database in which it will run. The first runs in `db`.
pub(super) fn in_databases<'q, 'r>(
    config: &Config,
    commands: &'q [Request<'r>],
    db: u8,
) -> impl Iterator<Item = (u8, &'q Request<'r>)> {
    let count = config.databases();
    commands.iter().scan(db, move |db, command| {
        if let ("select", [_, index]) = (command.entry.command.name, command.argv) {
            // A SELECT that fails changes nothing.
            *db = databases::parse(index, count).unwrap_or(*db);
        }
        Some((*db, command))
    })
}

/// Whether a command that runs in `db` is a MOVE, or a COPY to another database, in a slot that this node moves key by
/// key. The tool that moves the slot may have finished the other database already, and would leave the new key behind.
fn crosses_databases(topology: &Topology, db: u8, command: &Request<'_>) -> bool {
    let is_other = |word| {
        command.entry.command.name == "move" || databases::parse(word, DATABASES_MAX) != Some(db)
    };
    let is_moving = |word: RoutedWord<'_>| match topology.is_mine(word.slot) {
        true => topology.migrating_to(word.slot).is_some(),
        false => topology.my_primary().is_none() && topology.importing_from(word.slot).is_some(),
    };
    databases::destinations(command.entry, command.argv).any(is_other)
        && command.routed().any(is_moving)
}

/// Whether a request, or the queue of a transaction, names shard channels and no keys. A replica may then run it.
fn names_only_channels(request: &Request<'_>) -> bool {
    let commands = request.commands().iter();
    let mut routed = commands
        .filter(|command| command.routed().next().is_some())
        .peekable();
    request.has(Flags::PUBSUB)
        || routed.peek().is_some() && routed.all(|command| command.has(Flags::PUBSUB))
}

/// Routes a request by the slots of its words, or by the slot `home` if it has none. `is_missing` is asked only about words in
/// slots that are being moved, each with its database.
///
/// `routed_db` was selected when the client's request was routed. An ASK says nothing about keys of other databases that a script
/// selects: these may still be at the source.
fn by_slots(
    topology: &Topology,
    config: &Config,
    session: &Session,
    request: &Request<'_>,
    home: Option<u16>,
    routed_db: u8,
    is_missing: impl Fn(u8, &RoutedWord<'_>) -> bool,
) -> Route {
    let words = request.commands().iter().flat_map(Request::routed);
    let words: SmallVec<RoutedWord<'_>, 4> = words.collect();
    let mut slots: SmallVec<u16, 4> = words.iter().map(|word| word.slot).collect();
    if slots.is_empty() {
        let Some(home) = home else {
            return Route::Here;
        };
        slots.push(home);
    }
    // For a client of Sentinel, a replica serves reads and refuses writes.
    let is_plain_replica = session.may_use_sentinel
        && !session.knows_cluster.get()
        && topology.my_primary().is_some()
        && !is_on(config, session);
    let command = RoutedCommand {
        slots: &slots,
        several_keys: routed_db != session.db
            || words.iter().any(|word| word.name != words[0].name),
        is_write: request.has(Flags::WRITE),
        asking: session.asking || request.has(Flags::ASKING),
        readonly: session.readonly || is_plain_replica,
        is_migrate: request.is(Traits::SENDS_KEYS),
        allow_reads_when_down: config.cluster.cluster_allow_reads_when_down,
        is_shard_channel: names_only_channels(request),
        allow_shard_channels_when_down: config.cluster.cluster_allow_pubsubshard_when_down,
    };
    let commands = || in_databases(config, request.commands(), session.db);
    let route = route(topology, &command, joins_slots(config, session), || {
        let (mut missing, mut count) = (0, 0);
        for (db, command) in commands() {
            for word in command
                .routed()
                .filter(|word| topology.is_open_in_shard(word.slot))
            {
                missing += usize::from(is_missing(db, &word));
                count += 1;
            }
        }
        (missing, count)
    });
    let must_wait = !matches!(route, Route::Refused(_))
        && slots.iter().any(|slot| topology.is_open(*slot))
        && config.has_cluster_databases()
        && commands().any(|(db, command)| crosses_databases(topology, db, command));
    match route {
        _ if must_wait => Route::Refused(TRY_AGAIN),
        Route::Moved(slot, _) if is_plain_replica && topology.is_my_primarys(slot) => {
            Route::Refused(READ_ONLY)
        }
        Route::Moved(..) if session.info.sees_single_server() && !is_on(config, session) => {
            Route::Refused("ERR This node has no data. Ask a sentinel for the primary")
        }
        route => route,
    }
}

/// The error for a command that does not run here: a redirection, or why it runs nowhere.
pub(in crate::command) fn refusal(
    thread: &Thread,
    client: &ClientInfo,
    topology: &Topology,
    decision: Route,
) -> CommandError {
    if let Route::Refused(error) = decision {
        match error {
            READ_ONLY => sentinel::refuse_write(&thread.node),
            DOWN | DOWN_READ_ONLY => sentinel::send_away(&thread.node, client),
            _ => {}
        }
        return CommandError::new(error);
    }
    thread.stats.redirects.add(1);
    let redirection = redirection(topology, decision, entrance(client));
    CommandError::owned(redirection.unwrap_or_default())
}

/// The client's connection (TLS or not, local address), which decides the addresses in its redirections.
pub(in crate::command) fn entrance(client: &ClientInfo) -> Entrance {
    Entrance {
        has_tls: client.is_tls,
        local: client.laddr.parse().ok(),
    }
}
