//! CLIENT PAUSE, UNPAUSE and UNBLOCK: making other clients wait, and ending their waits.

use super::admin;
use crate::command::request::args::Args;
use crate::command::request::blocking;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError, subcommand_syntax};
use crate::command::request::spec::{Command, Docs, Scope, Traits};
use crate::session::{PauseMode, PausedBy, WaitEnd};
use eagle_base::clock::steady_ms;
use eagle_core::text::integer;

pub(super) const PAUSE: Command = {
    let docs = Docs::new(
        "connection",
        "2.9.50",
        "Hold back all requests of clients, or only their writes, for a time",
    )
    .complexity("O(1)")
    .syntax("timeout mode=[WRITE | ALL]{6.2.0}")
    .history(&[("6.2.0", "Takes `WRITE` or `ALL`.")]);
    // With all slots locked, so that who was writing has ended before the reply, and whoever locks one after it waits.
    admin("pause", -3, pause, docs).scope(Scope::All)
};

fn pause(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    refuse_more_than(2, &args)?;
    let timeout = args.word()?;
    let mode = match args.peek() {
        None => PauseMode::All,
        Some(_) if args.accept("WRITE") => PauseMode::Write,
        Some(_) if args.accept("ALL") => PauseMode::All,
        Some(_) => {
            return Err(CommandError::new(
                "ERR CLIENT PAUSE mode must be WRITE or ALL",
            ));
        }
    };
    let timeout_ms = integer::parse_i64(timeout).ok_or(CommandError::new(
        "ERR timeout is not an integer or out of range",
    ))?;
    let timeout_ms =
        u64::try_from(timeout_ms).map_err(|_| CommandError::new("ERR timeout is negative"))?;
    // The clock of Redis 7.0 wraps beyond this, which ends the pause before it begins.
    let now_ms = steady_ms();
    if timeout_ms < i64::MAX as u64 - now_ms {
        cx.node
            .clients
            .pause
            .start(PausedBy::Client, now_ms + timeout_ms, mode, now_ms);
    } else if cx.config.dialect().refuses_endless_pause {
        return Err(CommandError::new("ERR timeout is out of range"));
    }
    cx.reply_ok()
}

pub(super) const UNPAUSE: Command = {
    let docs = Docs::new("connection", "6.2.0", "End a pause before its time")
        .complexity("O(N) for N clients that wait");
    admin("unpause", 2, unpause, docs).is(Traits::ENDS_PAUSE)
};

fn unpause(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.node.clients.pause.end(PausedBy::Client);
    cx.reply_ok()
}

pub(super) const UNBLOCK: Command = {
    let docs = Docs::new(
        "connection",
        "5.0.0",
        "Wake a blocked client, with a timeout or an error",
    )
    .complexity("O(log N) for N connections")
    .syntax("client-id [TIMEOUT | ERROR]");
    admin("unblock", -3, unblock, docs)
};

/// Redis's error for what its table lets through and the subcommand does not take.
fn refuse_more_than(words_max: usize, args: &Args<'_>) -> Result<(), CommandError> {
    if args.len() <= words_max {
        return Ok(());
    }
    Err(subcommand_syntax("CLIENT", args.argv()[1]))
}

fn unblock(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    refuse_more_than(2, &args)?;
    let id = args.word()?;
    let with_error = args.accept("ERROR");
    if !args.is_empty() && !args.accept("TIMEOUT") {
        return Err(CommandError::new(
            "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR",
        ));
    }
    let id = integer::parse_i64(id).ok_or(errors::NOT_INTEGER)?;
    let waiter = u64::try_from(id)
        .ok()
        .and_then(|id| cx.node.clients.blocked.of_client(id));
    let waiting = || {
        u64::try_from(id)
            .ok()
            .and_then(|id| cx.node.clients.registry.find(id))
    };
    let unblocked = match waiter {
        None => waiting().is_some_and(|client| {
            client.end_wait(match with_error {
                true => WaitEnd::Unblocked,
                false => WaitEnd::TimedOut,
            })
        }),
        Some(waiter) if with_error => {
            let failed = blocking::fail(cx.node, &waiter, &errors::UNBLOCKED, false);
            if failed {
                cx.thread.stats.error_replies.add(1);
                blocking::count_failed(cx.thread, &waiter);
            }
            failed
        }
        Some(waiter) => blocking::give_up(cx.node, &waiter),
    };
    cx.reply_bool(unblocked)
}
