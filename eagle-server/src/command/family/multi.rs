//! Transactions: MULTI, EXEC, DISCARD, WATCH, UNWATCH.
//!
//! EXEC runs all queued commands in one view of the keyspace, with the slots of all their keys locked. So other
//! clients see either all of the changes or none, and the same holds after a crash.

use super::string::Comparison;
use crate::command::request::args::Args;
use crate::command::request::conditions;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::Forwarding;
use crate::command::request::spec::{
    Categories, Command, Docs, Family, Flags, KeyFlags, KeySpec, Scope, Traits,
};
use crate::command::run::routing::watched_elsewhere;
use crate::command::run::transaction::run_transaction;
use crate::session::Multi;

const ANY_TIME: &[Flags] = &[
    Flags::NOSCRIPT,
    Flags::LOADING,
    Flags::STALE,
    Flags::FAST,
    Flags::ALLOW_BUSY,
];

pub const FAMILY: Family = Family {
    name: "transactions",
    commands: &[&MULTI, &EXEC, &DISCARD, &WATCH, &UNWATCH],
};

/// MULTI -- starts a transaction.
const MULTI: Command = Command::new(
    "multi",
    1,
    multi,
    Docs::new("transactions", "1.2.0", "Begin to queue commands for EXEC").complexity("O(1)"),
)
.flags(ANY_TIME)
.family(Categories::TRANSACTION)
.forwarded(Forwarding::Transaction)
.is(Traits::NEVER_QUEUED)
.is(Traits::FRAMES_STREAM);

fn multi(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    if cx.session.in_multi() {
        return Err(CommandError::new("ERR MULTI calls can not be nested"));
    }
    cx.session.multi = Some(Multi::default());
    cx.session.info.set_multi(Some((0, 0)));
    cx.reply_ok()
}

/// EXEC [condition ...] -- runs the queued commands, unless one of them was rejected, a watched key has changed or a condition fails.
const EXEC: Command = Command::new(
    "exec",
    1,
    exec,
    Docs::new(
        "transactions",
        "1.2.0",
        "Run the queued commands as one atomic step",
    )
    .complexity("The sum of the queued commands' costs"),
)
.flags(&[
    Flags::NOSCRIPT,
    Flags::LOADING,
    Flags::STALE,
    Flags::SKIP_SLOWLOG,
])
.family(Categories::TRANSACTION)
.forwarded(Forwarding::Transaction)
.replies_first()
.is(Traits::RUNS_QUEUE)
.is(Traits::NEVER_QUEUED)
.is(Traits::ENDS_QUEUE)
.is(Traits::FRAMES_STREAM);

fn exec(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let Some(multi) = cx.session.multi.take() else {
        return Err(CommandError::new("ERR EXEC without MULTI"));
    };
    // The slots of the queued commands and of the watched keys are locked, so this result holds until the commit.
    let changed = cx.session.watched.is_dirty(cx.now_ms) || watches_lost_slot(cx);
    let may_run = match multi.aborted || changed {
        true => Ok(false),
        false => meets_conditions(cx, args.argv()),
    };
    if matches!(may_run, Ok(true)) {
        return run_transaction(cx, multi);
    }
    cx.session
        .discard(&cx.node.clients.watch, cx.node.keyspace.watchers());
    if multi.aborted {
        return Err(errors::EXEC_ABORT);
    }
    may_run.map_err(|error| errors::exec_aborted(&error))?;
    cx.out.null_array();
    Ok(Flow::Done)
}

/// Tests the conditions of EXEC, and takes them off the queue.
#[inline]
fn meets_conditions(cx: &mut Context<'_>, argv: &[&[u8]]) -> Result<bool, CommandError> {
    let tested;
    (tested, cx.queue) = conditions::split(argv, cx.queue);
    conditions::check_access(cx.session, cx.entry, tested)?;
    for (words, stand_in) in conditions::of(argv).zip(tested) {
        let (keyword, key) = (words[0], stand_in.argv[1]);
        let holds = match words.get(2) {
            Some(value) => Comparison::of_value(keyword.eq_ignore_ascii_case(b"IFEQ"), value)
                .holds_at(cx, key)?,
            None => cx.view.find(cx.db(), key).is_some() == keyword.eq_ignore_ascii_case(b"XX"),
        };
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether a watched key is in a slot that has left this node. Its flag is set only a moment after the slot has left.
fn watches_lost_slot(cx: &Context<'_>) -> bool {
    let watched = &cx.session.watched;
    let cluster = cx.node.cluster.as_ref().filter(|_| !watched.is_empty());
    cluster.is_some_and(|cluster| {
        let topology = cx.thread.topology(cluster);
        let is_here = |slot| topology.is_my_shards(slot) || topology.importing_from(slot).is_some();
        !watched.slots().all(is_here)
    })
}

/// DISCARD -- drops the queued commands and stops watching keys.
const DISCARD: Command = Command::new(
    "discard",
    1,
    discard,
    Docs::new(
        "transactions",
        "2.0.0",
        "Drop the queued commands, and leave the transaction",
    )
    .complexity("O(N) for N commands in the queue"),
)
.flags(ANY_TIME)
.family(Categories::TRANSACTION)
.forwarded(Forwarding::Transaction)
.is(Traits::NEVER_QUEUED)
.is(Traits::ENDS_QUEUE);

fn discard(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    if !cx.session.in_multi() {
        return Err(CommandError::new("ERR DISCARD without MULTI"));
    }
    cx.session
        .discard(&cx.node.clients.watch, cx.node.keyspace.watchers());
    cx.reply_ok()
}

/// WATCH key [key ...] -- makes the next EXEC fail if one of the keys changes before it.
const WATCH: Command = Command::new(
    "watch",
    -2,
    watch,
    Docs::new(
        "transactions",
        "2.2.0",
        "Make the next EXEC fail if one of these keys changes first",
    )
    .complexity("O(N) for N keys")
    .syntax("key [key ...]"),
)
.flags(ANY_TIME)
.keys(&[KeySpec::range(1, -1, 1, &[KeyFlags::RO])])
.scope(Scope::Keys)
.family(Categories::TRANSACTION)
.forwarded(Forwarding::Transaction)
.is(Traits::NEVER_QUEUED);

fn watch(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    if cx.session.in_multi() {
        return Err(CommandError::new("ERR WATCH inside MULTI is not allowed"));
    }
    if watched_elsewhere(cx.session).is_some() {
        return Err(CommandError::new(
            "ERR cluster-routing proxy: keys of another node are watched, and this key is served by this node; WATCH and \
             the transaction must be at one node",
        ));
    }
    let db = cx.db();
    for key in args.rest() {
        let expires_at_ms = cx.view.peek(db, key).and_then(|entry| entry.ttl_at());
        cx.session.watched.add(
            &cx.node.clients.watch,
            cx.node.keyspace.watchers(),
            db,
            key,
            expires_at_ms,
        );
    }
    cx.session.info.set_watching(cx.session.watched.len());
    cx.reply_ok()
}

/// UNWATCH -- stops watching keys.
const UNWATCH: Command = Command::new(
    "unwatch",
    1,
    unwatch,
    Docs::new(
        "transactions",
        "2.2.0",
        "Cancel every WATCH of this connection",
    )
    .complexity("O(N) for N watched keys"),
)
.flags(ANY_TIME)
.family(Categories::TRANSACTION)
.forwarded(Forwarding::Transaction);

fn unwatch(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.session
        .unwatch(&cx.node.clients.watch, cx.node.keyspace.watchers());
    cx.reply_ok()
}
