//! Adding elements at the ends of lists: LPUSH, RPUSH, LPUSHX, RPUSHX.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::spec::{Categories, Command, Docs, Flags, Handler, KeyFlags, KeySpec};
use eagle_base::config::special::EventClasses;
use eagle_core::store::End;

/// The common part of the rows in this file.
const fn pushing(name: &'static str, handler: Handler, docs: Docs) -> Command {
    let docs = docs
        .complexity("O(N) for N given elements")
        .syntax("key element [element ...]");
    Command::new(name, -3, handler, docs)
        .flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
        .family(Categories::LIST)
        .keys(const { &[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::INSERT])] })
}

/// LPUSH key element [element ...] -- adds elements at the head, one after the other. Returns the new length.
pub(super) const LPUSH: Command = pushing(
    "lpush",
    lpush,
    Docs::new("list", "1.0.0", "Put elements at the head of a list")
        .history(&[("2.4.0", "Takes several elements.")]),
)
.replies_first();

fn lpush(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    push(cx, args, End::Head, false)
}

/// RPUSH key element [element ...] -- adds elements at the tail. Returns the new length.
pub(super) const RPUSH: Command = pushing(
    "rpush",
    rpush,
    Docs::new("list", "1.0.0", "Put elements at the tail of a list")
        .history(&[("2.4.0", "Takes several elements.")]),
)
.replies_first();

fn rpush(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    push(cx, args, End::Tail, false)
}

/// LPUSHX key element [element ...] -- LPUSH, if the list exists.
pub(super) const LPUSHX: Command = pushing(
    "lpushx",
    lpushx,
    Docs::new(
        "list",
        "2.2.0",
        "Put elements at the head of a list, but create no list",
    )
    .history(&[("4.0.0", "Takes several elements.")]),
)
.replies_first();

fn lpushx(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    push(cx, args, End::Head, true)
}

/// RPUSHX key element [element ...] -- RPUSH, if the list exists.
pub(super) const RPUSHX: Command = pushing(
    "rpushx",
    rpushx,
    Docs::new(
        "list",
        "2.2.0",
        "Put elements at the tail of a list, but create no list",
    )
    .history(&[("4.0.0", "Takes several elements.")]),
)
.replies_first();

fn rpushx(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    push(cx, args, End::Tail, true)
}

fn push(cx: &mut Context<'_>, mut args: Args<'_>, end: End, must_exist: bool) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    if must_exist && cx.view.list(db, key)?.is_none() {
        return cx.reply_integer(0);
    }
    let len = cx.view.list_push(db, key, args.rest(), end)?;
    cx.note_grown(key);
    cx.notify(EventClasses::LIST, push_event(end), key);
    cx.reply_integer(len as i64)
}

/// The name of the event for adding at an end.
pub(super) fn push_event(end: End) -> &'static str {
    match end {
        End::Head => "lpush",
        End::Tail => "rpush",
    }
}
