//! XREAD and XREADGROUP: new entries of several streams, for one client or for the consumers of a group.

use super::read_request::{Caller, ReadRequest};
use super::{deliver, wait};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::forwarding::{Forwarding, Timeout};
use crate::command::request::keys::{KeyRef, KeyRefs};
use crate::command::request::spec::{
    BeginSearch, Categories, Command, Docs, FindKeys, Flags, KeyFlags, KeySpec, Scope,
};
use eagle_base::clock::steady_ms;

const KEY_FLAGS: KeyFlags = KeyFlags::all(&[KeyFlags::RO, KeyFlags::ACCESS]);

/// The first half of the words behind STREAMS.
const fn streams(start: i16) -> KeySpec {
    KeySpec {
        begin: BeginSearch::Keyword {
            keyword: "STREAMS",
            start,
        },
        find: FindKeys::Range {
            last: -1,
            step: 1,
            limit: 2,
        },
        flags: KEY_FLAGS,
        notes: "",
    }
}

/// The keys of a request whose options are in order. A request that will be refused has none, so that the error, not a
/// redirection, is the reply.
fn stream_keys(argv: &[&[u8]]) -> KeyRefs {
    let mut at = 1;
    loop {
        match argv
            .get(at)
            .map(|word| word.to_ascii_lowercase())
            .as_deref()
        {
            Some(b"block" | b"count" | b"maxcount" | b"maxsize" | b"claim") => at += 2,
            Some(b"group") => at += 3,
            Some(b"noack") => at += 1,
            Some(b"streams") => break,
            _ => return KeyRefs::new(),
        }
    }
    let words = argv.len() - at - 1;
    if !words.is_multiple_of(2) {
        return KeyRefs::new();
    }
    (at + 1..at + 1 + words / 2)
        .map(|position| KeyRef {
            position,
            flags: KEY_FLAGS,
        })
        .collect()
}

/// XREAD [options] STREAMS key [key ...] id [id ...] -- entries behind these ids.
pub(super) const XREAD: Command = Command::new(
    "xread",
    -4,
    xread,
    Docs::new("stream", "5.0.0", "Read what streams have after some IDs, and optionally wait for it")
    .complexity("O(log N + M) per stream of N entries, M of them in the reply")
    .syntax("[COUNT count] [MAXCOUNT maxcount:integer]{8.10.0} [MAXSIZE maxsize:integer]{8.10.0} [BLOCK milliseconds] STREAMS streams=<key [key ...] id [id ...]>"),
)
.flags(&[Flags::BLOCKING, Flags::READONLY, Flags::MOVABLE_KEYS])
.scope(Scope::Keys)
.family(Categories::STREAM)
.keys(&[streams(1)])
.find_keys(stream_keys)
.forwarded(Forwarding::Wait(Timeout::Block));

fn xread(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    read(cx, args, false)
}

/// XREADGROUP GROUP group consumer [options] STREAMS key [key ...] id [id ...] -- entries
/// that the group has not been given yet (`>`), or what the consumer has not acknowledged.
pub(super) const XREADGROUP: Command = Command::new(
    "xreadgroup",
    -7,
    xreadgroup,
    Docs::new("stream", "5.0.0", "Read new or pending entries as a consumer of a group, and optionally wait for them")
    .complexity("O(M log N) per stream of N entries, M of them in the reply")
    .syntax("GROUP <group consumer> [COUNT count] [MAXCOUNT maxcount:integer]{8.10.0} [MAXSIZE maxsize:integer]{8.10.0} [BLOCK milliseconds] [CLAIM min-idle-time:integer]{8.4.0} [NOACK] STREAMS streams=<key [key ...] id [id ...]>"),
)
.flags(&[Flags::BLOCKING, Flags::WRITE, Flags::MOVABLE_KEYS])
.family(Categories::STREAM)
.keys(&[streams(4)])
.find_keys(stream_keys)
.forwarded(Forwarding::Wait(Timeout::Block));

fn xreadgroup(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    read(cx, args, true)
}

fn read(cx: &mut Context<'_>, args: Args<'_>, is_group: bool) -> Outcome {
    let caller = Caller {
        is_group,
        in_script: cx.session.in_script,
        now_ms: steady_ms(),
        dialect: cx.config.dialect(),
    };
    let request = ReadRequest::parse(args, caller)?;
    let starts = request.starts(cx)?;
    cx.effects.none();
    if deliver::from_all(cx, &request, &starts)? {
        return Ok(Flow::Done);
    }
    match request.block {
        Some(deadline_ms) => wait::block(cx, args.argv(), caller, &request, starts, deadline_ms),
        None => {
            cx.out.null_array();
            Ok(Flow::Done)
        }
    }
}
