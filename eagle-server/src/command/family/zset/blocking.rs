//! BZPOPMIN, BZPOPMAX, BZMPOP: ZPOPMIN and its kin that wait for a sorted set to appear.

use super::pop::{End, PopRequest, pop};
use super::reply::ScoredWriter;
use crate::command::request::args::Args;
use crate::command::request::blocking::{Block, Nothing, Served, TIMEOUT_HISTORY, seconds_in};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::forwarding::{Forwarding, Timeout};
use crate::command::request::spec::{
    AWAITED_KEYS, Categories, Command, Docs, Flags, KeyFlags, KeySpec,
};
use crate::session::Awaited;
use eagle_base::clock::steady_ms;
use eagle_core::store::Kind;

/// BZPOPMIN key [key ...] timeout -- takes the member with the lowest score from the first sorted set that exists,
/// or waits for one; key, member and score, or null.
pub(super) const BZPOPMIN: Command = Command::new(
    "bzpopmin",
    -3,
    bzpopmin,
    Docs::new(
        "sorted-set",
        "5.0.0",
        "Take the lowest member of the first sorted set that has one, and wait if none has",
    )
    .complexity("O(K + log N) for K keys and a set of N members")
    .syntax("key [key ...] timeout:double")
    .history(TIMEOUT_HISTORY),
)
.flags(&[Flags::WRITE, Flags::NOSCRIPT, Flags::FAST, Flags::BLOCKING])
.family(Categories::SORTEDSET)
.keys(AWAITED_KEYS)
.forwarded(Forwarding::Wait(Timeout::Last))
.replies_first();

fn bzpopmin(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    pop_or_wait(cx, args, End::Min)
}

/// BZPOPMAX key [key ...] timeout -- the same with the highest score.
pub(super) const BZPOPMAX: Command = Command::new(
    "bzpopmax",
    -3,
    bzpopmax,
    Docs::new(
        "sorted-set",
        "5.0.0",
        "Take the highest member of the first sorted set that has one, and wait if none has",
    )
    .complexity("O(K + log N) for K keys and a set of N members")
    .syntax("key [key ...] timeout:double")
    .history(TIMEOUT_HISTORY),
)
.flags(&[Flags::WRITE, Flags::NOSCRIPT, Flags::FAST, Flags::BLOCKING])
.family(Categories::SORTEDSET)
.keys(AWAITED_KEYS)
.forwarded(Forwarding::Wait(Timeout::Last))
.replies_first();

fn bzpopmax(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    pop_or_wait(cx, args, End::Max)
}

fn pop_or_wait(cx: &mut Context<'_>, args: Args<'_>, end: End) -> Outcome {
    let Some((timeout, keys)) = args.rest().split_last() else {
        return Err(crate::command::request::errors::SYNTAX);
    };
    let deadline_ms = seconds_in(cx.config.dialect(), timeout, steady_ms())?;
    for key in keys {
        if serve_one(cx, key, end)? == Served::Done {
            return Ok(Flow::Done);
        }
    }
    cx.block(
        args.argv(),
        Block {
            keys,
            awaited: Awaited::kind(Kind::Zset),
            line: None,
            deadline_ms,
            also_locked: &[],
            nothing: Nothing::NullArray,
            serve: Box::new(move |cx, key| serve_one(cx, key, end)),
        },
    )
}

/// Takes one member from a key, if there is one, and replies both. Others run ZPOPMIN or ZPOPMAX.
fn serve_one(cx: &mut Context<'_>, key: &[u8], end: End) -> Result<Served, CommandError> {
    let popped = pop(cx, key, end, 1)?;
    if popped.is_empty() {
        return Ok(Served::Waits);
    }
    let command = end.command().to_uppercase();
    let db = cx.db();
    cx.effects.instead(db, &[command.as_bytes(), key]);
    cx.out.array(1 + 2 * popped.len());
    cx.out.bulk(cx.said(key));
    let mut reply = ScoredWriter::nested(cx.out, &cx.config, false);
    popped.iter().for_each(|member| reply.push(*member));
    Ok(Served::Done)
}

/// BZMPOP timeout numkeys key [key ...] MIN | MAX [COUNT count] -- ZMPOP that waits for a sorted set to appear.
pub(super) const BZMPOP: Command = Command::new(
    "bzmpop",
    -5,
    bzmpop,
    Docs::new(
        "sorted-set",
        "7.0.0",
        "Take members off an end of the first sorted set that has any, and wait if none has",
    )
    .complexity("O(K + M log N) for K keys, and M members taken from a set of N")
    .syntax("timeout:double numkeys key [key ...] where=<MIN | MAX> [COUNT count]"),
)
.flags(&[Flags::WRITE, Flags::BLOCKING, Flags::MOVABLE_KEYS])
.family(Categories::SORTEDSET)
.keys(&[KeySpec::key_num(
    2,
    &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::DELETE],
)])
.forwarded(Forwarding::Wait(Timeout::First))
.replies_first();

fn bzmpop(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let argv = args.argv();
    let timeout = args.word()?;
    let request = PopRequest::parse(args)?;
    let deadline_ms = seconds_in(cx.config.dialect(), timeout, steady_ms())?;
    if let Some(key) = request.key_with_members(cx)? {
        return request.reply(cx, key);
    }
    let (end, count) = (request.end, request.count);
    cx.block(
        argv,
        Block {
            keys: request.keys,
            awaited: Awaited::kind(Kind::Zset),
            line: None,
            deadline_ms,
            also_locked: &[],
            nothing: Nothing::NullArray,
            serve: Box::new(move |cx, key| {
                if cx.view.zset(cx.db(), key)?.is_none() {
                    return Ok(Served::Waits);
                }
                let keys: &[&[u8]] = &[key];
                PopRequest { keys, end, count }.reply(cx, key)?;
                Ok(Served::Done)
            }),
        },
    )
}
