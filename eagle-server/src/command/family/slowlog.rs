//! SLOWLOG: lists the slowest commands.

use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{CommandError, subcommand_syntax};
use crate::command::request::spec::{Command, Docs, Family, Flags, Traits, help_row};
use eagle_metrics::Slowlog;

pub const FAMILY: Family = Family {
    name: "slowlog",
    commands: &[&SLOWLOG],
};

const ADMIN: &[Flags] = &[Flags::ADMIN, Flags::LOADING, Flags::STALE];

/// SLOWLOG -- container.
const SLOWLOG: Command = Command::new(
    "slowlog",
    -2,
    help,
    Docs::new(
        "server",
        "2.2.12",
        "Inspect the log of commands that ran long",
    )
    .complexity("Each subcommand has its own cost"),
)
.subcommands(&[&GET, &HELP, &LEN, &RESET])
.is(Traits::OF_SERVER);

/// SLOWLOG GET [count] -- returns the newest entries: 10 by default, all for -1.
const GET: Command = Command::new(
    "get",
    -2,
    get,
    Docs::new("server", "2.2.12", "Show the newest slow commands")
        .complexity("O(N) for N entries in the reply")
        .syntax("[count]")
        .history(&[(
            "4.0.0",
            "Each entry names its client and that client's address.",
        )]),
)
.flags(ADMIN)
.tips(&["request_policy:all_nodes", "nondeterministic_output"]);

fn get(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    const COUNT_DEFAULT: usize = 10;
    let count = match args.rest() {
        [] => COUNT_DEFAULT,
        [word] => parse_count(word)?,
        _ => {
            return Err(subcommand_syntax("SLOWLOG", args.argv()[1]));
        }
    };
    reply_entries(cx, &cx.node.stats.slowlog, count)
}

/// Replies the newest `count` entries of `log`.
pub(super) fn reply_entries(cx: &mut Context<'_>, log: &Slowlog, count: usize) -> Outcome {
    let entries = log.newest(count);
    cx.out.array(entries.len());
    for entry in entries {
        cx.out.array(6);
        cx.out.integer(entry.id as i64);
        cx.out.integer(entry.time as i64);
        cx.out.integer(entry.duration_us as i64);
        cx.out.array(entry.argv.len());
        for word in &entry.argv {
            cx.out.bulk(word);
        }
        cx.out.bulk(&entry.addr);
        cx.out.bulk(&entry.client_name);
    }
    Ok(Flow::Done)
}

/// Parses how many entries are asked for.
pub(super) fn parse_count(word: &[u8]) -> Result<usize, CommandError> {
    let count = parse_integer(word).ok().and_then(count_of);
    count.ok_or(CommandError::new(
        "ERR count should be greater than or equal to -1",
    ))
}

/// The count of SLOWLOG GET. `None` if it is invalid.
fn count_of(number: i64) -> Option<usize> {
    match number {
        -1 => Some(usize::MAX),
        _ => usize::try_from(number).ok(),
    }
}

/// SLOWLOG LEN -- returns the number of entries.
const LEN: Command = Command::new(
    "len",
    2,
    len,
    Docs::new("server", "2.2.12", "Count the logged slow commands").complexity("O(1)"),
)
.flags(ADMIN)
.tips(&[
    "request_policy:all_nodes",
    "response_policy:agg_sum",
    "nondeterministic_output",
]);

fn len(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_integer(cx.node.stats.slowlog.len() as i64)
}

/// SLOWLOG RESET -- deletes all entries.
const RESET: Command = Command::new(
    "reset",
    2,
    reset,
    Docs::new("server", "2.2.12", "Forget the logged slow commands")
        .complexity("O(N) for N logged entries"),
)
.flags(ADMIN)
.tips(&["request_policy:all_nodes", "response_policy:all_succeeded"]);

fn reset(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.node.stats.slowlog.reset();
    cx.reply_ok()
}

const HELP: Command = help_row("server", "6.2.0", help);

fn help(cx: &mut Context<'_>, _: Args<'_>) -> Outcome {
    cx.reply_help(&[
        "GET [<count>]",
        "    Show the newest <count> slow commands: 10 by default, and all for -1. Each has an ID,",
        "    the time, the microseconds, the arguments, and the client's address and name.",
        "LEN",
        "    Count the logged slow commands.",
        "RESET",
        "    Forget the logged slow commands.",
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minus_one_asks_for_all() {
        assert_eq!(count_of(-1), Some(usize::MAX));
        assert_eq!(count_of(0), Some(0));
        assert_eq!(count_of(-2), None);
    }
}
