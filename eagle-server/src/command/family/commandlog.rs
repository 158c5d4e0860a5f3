//! COMMANDLOG: lists the commands that were slow, or whose requests or replies were large. Its log `slow` is SLOWLOG.

use super::slowlog::{parse_count, reply_entries};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Command, Docs, Family, Flags, Traits};
use crate::node::Node;
use eagle_metrics::Slowlog;

pub const FAMILY: Family = Family {
    name: "commandlog",
    commands: &[&COMMANDLOG],
};

const ADMIN: &[Flags] = &[Flags::ADMIN, Flags::LOADING, Flags::STALE];

const fn docs(summary: &'static str, complexity: &'static str) -> Docs {
    Docs::new("server", "8.1.0", summary).complexity(complexity)
}

/// COMMANDLOG -- container.
const COMMANDLOG: Command = Command::new(
    "commandlog",
    -2,
    help,
    docs(
        "Inspect the logs of slow commands, large requests and large replies",
        "Each subcommand has its own cost",
    ),
)
.subcommands(&[&GET, &HELP, &LEN, &RESET])
.is(Traits::OF_SERVER);

/// The log that the next argument names.
fn log<'n>(node: &'n Node, args: &mut Args<'_>) -> Result<&'n Slowlog, CommandError> {
    if args.accept("SLOW") {
        Ok(&node.stats.slowlog)
    } else if args.accept("LARGE-REQUEST") {
        Ok(&node.stats.large_requests)
    } else if args.accept("LARGE-REPLY") {
        Ok(&node.stats.large_replies)
    } else {
        Err(CommandError::new(
            "ERR type should be one of the following: slow, large-request, large-reply",
        ))
    }
}

/// COMMANDLOG GET count type -- returns the newest entries of a log; all for -1.
const GET: Command = Command::new(
    "get",
    4,
    get,
    docs(
        "Show the newest entries of a log",
        "O(N) for N entries in the reply",
    )
    .syntax("count type=<SLOW | LARGE-REQUEST | LARGE-REPLY>"),
)
.flags(ADMIN)
.tips(&["request_policy:all_nodes", "nondeterministic_output"]);

fn get(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let count = parse_count(args.word()?)?;
    reply_entries(cx, log(cx.node, &mut args)?, count)
}

/// COMMANDLOG LEN type -- returns the number of entries in a log.
const LEN: Command = Command::new(
    "len",
    3,
    len,
    docs("Count the entries of a log", "O(1)").syntax("type=<SLOW | LARGE-REQUEST | LARGE-REPLY>"),
)
.flags(ADMIN)
.tips(&[
    "request_policy:all_nodes",
    "response_policy:agg_sum",
    "nondeterministic_output",
]);

fn len(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let len = log(cx.node, &mut args)?.len();
    cx.reply_integer(len as i64)
}

/// COMMANDLOG RESET type -- deletes all entries of a log.
const RESET: Command = Command::new(
    "reset",
    3,
    reset,
    docs("Empty a log", "O(N) for N logged entries")
        .syntax("type=<SLOW | LARGE-REQUEST | LARGE-REPLY>"),
)
.flags(ADMIN)
.tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]);

fn reset(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    log(cx.node, &mut args)?.reset();
    cx.reply_ok()
}

const HELP: Command = Command::new(
    "help",
    2,
    help,
    docs("List the subcommands with their syntax", "O(1)"),
)
.flags(&[Flags::LOADING, Flags::STALE]);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "GET <count> (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "    Show the newest <count> entries of a log, or all for -1. Each has an id, the time,",
        "    the microseconds or bytes, the arguments, and the client's address and name.",
        "LEN (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "    Count the entries of a log.",
        "RESET (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "    Empty a log.",
    ])
}
