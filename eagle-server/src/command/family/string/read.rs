//! Reading whole strings: GET, MGET, STRLEN.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::forwarding::{Forwarding, Merge};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};

/// GET key -- returns the string, or null if the key does not exist.
pub(super) const GET: Command = Command::new(
    "get",
    2,
    get,
    Docs::new("string", "1.0.0", "Read a string")
        .complexity("O(1)")
        .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::STRING)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn get(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    cx.reply_only_string(args.word()?)?;
    Ok(Flow::Done)
}

/// MGET key [key ...] -- returns the strings at the keys, null for each key without a string.
pub(super) const MGET: Command = Command::new(
    "mget",
    -2,
    mget,
    Docs::new(
        "string",
        "1.0.0",
        "Read several strings, with null for each key that has none",
    )
    .complexity("O(N) for N keys")
    .syntax("key [key ...]"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::STRING)
.keys(&[KeySpec::range(1, -1, 1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["request_policy:multi_shard"])
.forwarded(Forwarding::Split {
    words: 1,
    merge: Merge::Elements,
});

fn mget(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    cx.out.array(args.len());
    for key in args.rest() {
        // A value of another type is returned as null.
        if cx.reply_string(key).is_err() {
            cx.out.null();
        }
    }
    Ok(Flow::Done)
}

/// STRLEN key -- returns the length in bytes, 0 if the key does not exist.
pub(super) const STRLEN: Command = Command::new(
    "strlen",
    2,
    strlen,
    Docs::new("string", "2.2.0", "Count the bytes of a string")
        .complexity("O(1)")
        .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::STRING)
.keys(&[KeySpec::index(1, &[KeyFlags::RO])]);

fn strlen(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let len = cx.view.string_len(cx.db(), args.word()?);
    let len = cx.noted(len)?;
    cx.reply_integer(len.unwrap_or(0) as i64)
}
