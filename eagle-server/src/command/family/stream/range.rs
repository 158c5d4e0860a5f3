//! Reading entries: XLEN, XRANGE, XREVRANGE.

use super::{id, reply};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors;
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};

/// XLEN key -- returns the number of entries.
pub(super) const XLEN: Command = Command::new(
    "xlen",
    2,
    xlen,
    Docs::new("stream", "5.0.0", "Count the entries of a stream")
        .complexity("O(1)")
        .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RO])]);

fn xlen(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let len = cx.noted(cx.view.stream_len(cx.db(), key))?;
    cx.reply_integer(len.unwrap_or(0) as i64)
}

/// XRANGE key start end [COUNT count] -- returns the entries with IDs from start to end.
pub(super) const XRANGE: Command = Command::new(
    "xrange",
    -4,
    xrange,
    Docs::new(
        "stream",
        "5.0.0",
        "Read the entries between two IDs, oldest first",
    )
    .complexity("O(log N + M) for N entries, M of them in the reply")
    .syntax("key start:string end:string [COUNT count]")
    .history(&[("6.2.0", "Takes `(` before an ID to leave that ID out.")]),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn xrange(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    range(cx, args, false)
}

/// XREVRANGE key end start [COUNT count] -- like XRANGE, but in reverse order.
pub(super) const XREVRANGE: Command = Command::new(
    "xrevrange",
    -4,
    xrevrange,
    Docs::new(
        "stream",
        "5.0.0",
        "Read the entries between two IDs, newest first",
    )
    .complexity("O(log N + M) for N entries, M of them in the reply")
    .syntax("key end:string start:string [COUNT count]")
    .history(&[("6.2.0", "Takes `(` before an ID to leave that ID out.")]),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn xrevrange(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    range(cx, args, true)
}

fn range(cx: &mut Context<'_>, mut args: Args<'_>, back: bool) -> Outcome {
    let (key, first, second) = (args.word()?, args.word()?, args.word()?);
    let (from, to) = if back {
        (second, first)
    } else {
        (first, second)
    };
    let (from, to) = (id::interval_start(from)?, id::interval_end(to)?);
    let mut count = None;
    while !args.is_empty() {
        if args.len() > 1 && args.accept("count") {
            // A negative count, such as -1, counts as 0, as in Redis.
            count = Some(args.integer()?.max(0) as usize);
        } else {
            return Err(errors::SYNTAX);
        }
    }
    let Some(stream) = cx.noted(cx.view.stream(cx.db(), key))? else {
        cx.out.array(0);
        return Ok(Flow::Done);
    };
    let count = match count {
        Some(0) => {
            cx.out.null_array();
            return Ok(Flow::Done);
        }
        count => count.unwrap_or(usize::MAX),
    };
    reply::range(cx.out, &stream, from..=to, count, back);
    Ok(Flow::Done)
}
