//! Entries that were delivered but not acknowledged yet: XACK, XCLAIM, XAUTOCLAIM.

use super::consumer::{Visit, has_waited, one_more};
use super::effect::Group;
use super::{id, no_key_or_group, reply};
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use eagle_core::store::{ReadScope, StreamId};

/// XACK key group id [id ...] -- acknowledges entries. Returns how many were pending.
pub(super) const XACK: Command = Command::new(
    "xack",
    -4,
    xack,
    Docs::new(
        "stream",
        "5.0.0",
        "Confirm entries, so that they are no longer pending in a group",
    )
    .complexity("O(log N) per ID, for N pending entries")
    .syntax("key group id [id ...]"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])]);

fn xack(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, name, db) = (args.word()?, args.word()?, cx.db());
    let stream = cx.noted(cx.view.stream(db, key))?;
    if stream.is_none_or(|stream| stream.group(name).is_none()) {
        return cx.reply_integer(0);
    }
    let ids = id::all(args.rest())?;
    let acknowledged = cx.view.edit_stream(db, key, false, |stream| {
        let Some(group) = stream.stream().group(name) else {
            return Ok(0);
        };
        let mut acknowledged = 0;
        for id in ids {
            if let Some(pending) = group.pending(id) {
                stream.remove_pending(&group, &pending)?;
                acknowledged += 1;
            }
        }
        stream.note(acknowledged);
        Ok(acknowledged)
    })?;
    cx.reply_integer(acknowledged.unwrap_or(0) as i64)
}

/// The options of XCLAIM.
#[derive(Clone, Copy, Debug, Default)]
struct Claim {
    force: bool,
    just_id: bool,
    delivered_ms: Option<i64>,
    deliveries: Option<i64>,
    last_id: StreamId,
}

impl Claim {
    /// Parses the options after the IDs.
    fn parse(args: &mut Args<'_>, now_ms: u64) -> Result<Claim, CommandError> {
        let mut claim = Claim::default();
        while let Some(word) = args.peek() {
            let more = args.len() > 1;
            if args.accept("force") {
                claim.force = true;
            } else if args.accept("justid") {
                claim.just_id = true;
            } else if more && args.accept("idle") {
                let idle = figure(args, "ERR Invalid IDLE option argument for XCLAIM")?;
                claim.delivered_ms = Some((now_ms as i64).wrapping_sub(idle));
            } else if more && args.accept("time") {
                let at = figure(args, "ERR Invalid TIME option argument for XCLAIM")?;
                claim.delivered_ms = Some(at);
            } else if more && args.accept("retrycount") {
                let count = figure(args, "ERR Invalid RETRYCOUNT option argument for XCLAIM")?;
                claim.deliveries = Some(count);
            } else if more && args.accept("lastid") {
                claim.last_id = id::strict(args.word()?, 0)?;
            } else {
                return Err(CommandError::quoting(&[
                    b"ERR Unrecognized XCLAIM option '",
                    super::c_string(word),
                    b"'",
                ]));
            }
        }
        Ok(claim)
    }
}

/// Parses the next argument as an integer, or returns this error.
fn figure(args: &mut Args<'_>, error: &'static str) -> Result<i64, CommandError> {
    parse_integer(args.word()?).map_err(|_| CommandError::new(error))
}

/// XCLAIM key group consumer min-idle-time id [id ...] [options] -- makes pending entries of other consumers pending
/// for this one. Returns the entries.
pub(super) const XCLAIM: Command = Command::new(
    "xclaim",
    -6,
    xclaim,
    Docs::new("stream", "5.0.0", "Hand the named pending entries to a consumer")
    .complexity("O(log N) per ID, for N pending entries")
    .syntax("key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])])
.tips(&["nondeterministic_output"]);

fn xclaim(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, name, consumer_name) = (args.word()?, args.word()?, args.word()?);
    let (db, now_ms) = (cx.db(), cx.now_ms);
    let stream = cx.noted(cx.view.stream(db, key))?;
    if stream.is_none_or(|stream| stream.group(name).is_none()) {
        return Err(no_key_or_group(key, name, ""));
    }
    let min_idle = figure(&mut args, "ERR Invalid min-idle-time argument for XCLAIM")?;
    let mut ids = Vec::new();
    while let Some(Ok(id)) = args.peek().map(|word| id::strict(word, 0)) {
        ids.push(id);
        args.word()?;
    }
    let claim = Claim::parse(&mut args, now_ms)?;
    let delivered_ms = match claim.delivered_ms {
        // -1 means that no time is given.
        Some(at) if at >= 0 && at <= now_ms as i64 => at as u64,
        _ => now_ms,
    };
    let group_name = Group { db, key, name };
    let mut visit = Visit::new(cx, group_name, consumer_name);
    let (out, effects) = (&mut *cx.out, &mut *cx.effects);
    effects.none();
    cx.view.edit_stream(db, key, false, |stream| {
        let Some(group) = stream.stream().group(name) else {
            return Ok(());
        };
        visit.begin(stream, &group)?;
        let (mut last_id, mut moved) = (group.last_id(), false);
        if claim.last_id > last_id {
            (last_id, moved) = (claim.last_id, true);
            stream.set_group(&group, last_id, group.entries_read())?;
        }
        let header = out.deferred();
        let mut count = 0;
        for id in ids {
            let (pending, _scope) = (group.pending(id), ReadScope::begin());
            let Some(entry) = stream.stream().get(id) else {
                if let Some(pending) = pending {
                    group_name.delivered(
                        effects,
                        id,
                        pending.consumer,
                        pending.delivered_ms,
                        pending.deliveries,
                        last_id,
                    );
                    moved = false;
                    stream.remove_pending(&group, &pending)?;
                    stream.note(1);
                }
                continue;
            };
            if pending.is_none() && !claim.force {
                continue;
            }
            if pending.is_some_and(|pending| !has_waited(&pending, min_idle, now_ms)) {
                continue;
            }
            let owner = visit.receiver(stream, &group)?;
            // An entry that FORCE adds counts as delivered once.
            let before = pending.map_or(1, |pending| pending.deliveries);
            let deliveries = match claim.deliveries {
                Some(count) if count >= 0 => count as u64,
                _ if claim.just_id => before,
                _ => one_more(before),
            };
            stream.set_pending(&group, &owner, id, delivered_ms, deliveries)?;
            if claim.just_id {
                reply::id(out, id);
            } else {
                reply::entry(out, &entry);
            }
            count += 1;
            group_name.delivered(effects, id, owner.name(), delivered_ms, deliveries, last_id);
            moved = false;
            stream.note(1);
        }
        if moved {
            group_name.moved(effects, last_id, group.entries_read());
            stream.note(1);
        }
        out.finish_array(header, count);
        Ok(())
    })?;
    visit.end(cx);
    Ok(Flow::Done)
}

/// XAUTOCLAIM looks at up to this many pending entries for each one that it may claim.
const ATTEMPTS_FACTOR: u64 = 10;

/// XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID] -- claims entries that have been pending
/// for at least this long. Returns the ID to continue at, the entries, and the IDs of pending entries that no longer
/// exist.
pub(super) const XAUTOCLAIM: Command = Command::new(
    "xautoclaim",
    -6,
    xautoclaim,
    Docs::new(
        "stream",
        "6.2.0",
        "Find entries that have been pending too long, and hand them to a consumer",
    )
    .complexity("O(COUNT * log N) for N pending entries")
    .syntax("key group consumer min-idle-time:string start:string [COUNT count] [JUSTID]")
    .history(&[(
        "7.0.0",
        "The reply also lists the pending IDs whose entries were gone.",
    )]),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])])
.tips(&["nondeterministic_output"]);

fn xautoclaim(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const COUNT_RANGE: CommandError = CommandError::new("ERR COUNT must be > 0");
    const COUNT_MAX: i64 = i64::MAX / 16;
    let (key, name, consumer_name) = (args.word()?, args.word()?, args.word()?);
    let (db, now_ms) = (cx.db(), cx.now_ms);
    let min_idle = figure(
        &mut args,
        "ERR Invalid min-idle-time argument for XAUTOCLAIM",
    )?;
    let start = id::interval_start(args.word()?)?;
    let (mut count, mut just_id) = (100, false);
    while !args.is_empty() {
        if args.len() > 1 && args.accept("count") {
            count = match args.integer() {
                Ok(count @ 1..=COUNT_MAX) => count as u64,
                _ => return Err(COUNT_RANGE),
            };
        } else if args.accept("justid") {
            just_id = true;
        } else {
            return Err(errors::SYNTAX);
        }
    }
    let stream = cx.noted(cx.view.stream(db, key))?;
    if stream.is_none_or(|stream| stream.group(name).is_none()) {
        return Err(no_key_or_group(key, name, ""));
    }
    let group_name = Group { db, key, name };
    let mut visit = Visit::new(cx, group_name, consumer_name);
    let (out, effects) = (&mut *cx.out, &mut *cx.effects);
    effects.none();
    cx.view.edit_stream(db, key, false, |stream| {
        let Some(group) = stream.stream().group(name) else {
            return Ok(());
        };
        visit.begin(stream, &group)?;
        let last_id = group.last_id();
        let mut attempts = count.saturating_mul(ATTEMPTS_FACTOR);
        let mut next = Some(start);
        let (mut claimed, mut gone) = (Vec::new(), Vec::new());
        let mut more = None;
        while let Some(from) = next {
            // Each step changes the tree, so search again.
            let Some(pending) = group.pending_from(from).next() else {
                break;
            };
            if attempts == 0 || count == 0 {
                more = Some(pending.id);
                break;
            }
            attempts -= 1;
            let id = pending.id;
            next = id.next();
            if !stream.stream().has(id) {
                group_name.delivered(
                    effects,
                    id,
                    pending.consumer,
                    pending.delivered_ms,
                    pending.deliveries,
                    last_id,
                );
                stream.remove_pending(&group, &pending)?;
                stream.note(1);
                gone.push(id);
                count -= 1;
                continue;
            }
            if !has_waited(&pending, min_idle, now_ms) {
                continue;
            }
            let owner = visit.receiver(stream, &group)?;
            let deliveries = match just_id {
                true => pending.deliveries,
                false => one_more(pending.deliveries),
            };
            stream.set_pending(&group, &owner, id, now_ms, deliveries)?;
            claimed.push(id);
            count -= 1;
            group_name.delivered(effects, id, owner.name(), now_ms, deliveries, last_id);
            stream.note(1);
        }
        out.array(3);
        reply::id(out, more.unwrap_or(StreamId::MIN));
        out.array(claimed.len());
        for id in claimed {
            let _scope = ReadScope::begin();
            match (!just_id).then(|| stream.stream().get(id)).flatten() {
                Some(entry) => reply::entry(out, &entry),
                None => reply::id(out, id),
            }
        }
        out.array(gone.len());
        for id in gone {
            reply::id(out, id);
        }
        Ok(())
    })?;
    visit.end(cx);
    Ok(Flow::Done)
}
