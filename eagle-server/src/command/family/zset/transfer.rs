//! Moving members between sorted sets: ZMOVE, BZMOVE and ZMOVEMEMBER. From Redis 8.12.

use super::add::add_members;
use super::range::score_range;
use super::remove::note_removal;
use super::reply::ScoredWriter;
use crate::command::request::args::Args;
use crate::command::request::blocking::{Block, Nothing, Served, seconds_in};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::forwarding::{Forwarding, Timeout};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use crate::session::Awaited;
use eagle_base::clock::steady_ms;
use eagle_core::store::{AddRule, Kind, ZsetRef};
use eagle_core::text::double::DoubleForm;
use eagle_core::text::integer::parse_i64;
use std::collections::HashSet;
use std::ops::Range;

const COMPLEXITY: &str = "O(M log N) for M members moved between sets of up to N";
const KEYS: &[KeySpec] = &[
    KeySpec::index(1, &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::DELETE]),
    KeySpec::index(2, &[KeyFlags::RW, KeyFlags::UPDATE]),
];

/// ZMOVE source destination <MIN | MAX | BYSCORE min max> [COUNT count] -- moves members with their scores. Returns them, or null.
pub(super) const ZMOVE: Command = Command::new(
    "zmove",
    -4,
    zmove,
    Docs::new(
        "sorted-set",
        "8.12.0",
        "Transfer the members at an end, or between two scores, to another sorted set",
    )
    .complexity(COMPLEXITY)
    .syntax("source destination where=<MIN | MAX | BYSCORE range=<min max>> [COUNT count]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::SORTEDSET)
.keys(KEYS);

fn zmove(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let keys = [args.word()?, args.word()?];
    let is_from_top = args.accept("MAX");
    let scores = if is_from_top || args.accept("MIN") {
        None
    } else if args.len() > 2 && args.accept("BYSCORE") {
        Some(score_range(args.word()?, args.word()?)?)
    } else {
        return Err(errors::SYNTAX);
    };
    let count = last_count(args)?.unwrap_or(if scores.is_some() { u64::MAX } else { 1 });
    let has_moved = transfer(cx, keys, |source, _| {
        let all = scores.map_or(0..source.len(), |scores| source.ranks_by_score(&scores));
        from_end(source, all, is_from_top, count)
    })?;
    null_unless(cx, has_moved)
}

/// Parses the option COUNT, behind which no argument may follow.
fn last_count(mut args: Args<'_>) -> Result<Option<u64>, CommandError> {
    if args.len() != 2 || !args.accept("COUNT") {
        return args.finish().map(|()| None);
    }
    match parse_i64(args.word()?) {
        Some(count @ 1..) => Ok(Some(count as u64)),
        _ => Err(CommandError::new("ERR count should be greater than 0")),
    }
}

/// Up to `count` members from one end of a range of ranks.
fn from_end(
    source: &ZsetRef<'_, '_>,
    all: Range<u64>,
    is_from_top: bool,
    count: u64,
) -> Vec<(Vec<u8>, f64)> {
    let count = count.min(all.end.saturating_sub(all.start));
    let ranks = match is_from_top {
        true => all.end - count..all.end,
        false => all.start..all.start + count,
    };
    let members = source.range(ranks, is_from_top);
    members
        .map(|(name, score)| (name.to_vec(), score))
        .collect()
}

fn null_unless(cx: &mut Context<'_>, has_moved: bool) -> Outcome {
    if !has_moved {
        cx.out.null_array();
    }
    Ok(Flow::Done)
}

/// BZMOVE source destination <MIN | MAX> timeout [COUNT count] -- ZMOVE that waits for the source to appear.
pub(super) const BZMOVE: Command = Command::new(
    "bzmove",
    -5,
    bzmove,
    Docs::new(
        "sorted-set",
        "8.12.0",
        "Transfer the members at an end to another sorted set, and wait if there are none",
    )
    .complexity(COMPLEXITY)
    .syntax("source destination where=<MIN | MAX> timeout:double [COUNT count]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::BLOCKING])
.family(Categories::SORTEDSET)
.keys(KEYS)
.forwarded(Forwarding::Wait(Timeout::At(4)));

fn bzmove(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (argv, source, destination) = (args.argv(), args.word()?, args.word()?);
    let is_from_top = args.accept("MAX");
    if !is_from_top && !args.accept("MIN") {
        return Err(errors::SYNTAX);
    }
    let deadline_ms = seconds_in(cx.config.dialect(), args.word()?, steady_ms())?;
    let count = last_count(args)?.unwrap_or(1);
    let take = move |cx: &mut Context<'_>, keys: [&[u8]; 2]| {
        transfer(cx, keys, |source, _| {
            from_end(source, 0..source.len(), is_from_top, count)
        })
    };
    let has_moved = take(cx, [source, destination])?;
    if has_moved || source == destination {
        return null_unless(cx, has_moved);
    }
    let kept: Box<[u8]> = destination.into();
    cx.block(
        argv,
        Block {
            keys: &[source],
            awaited: Awaited::kind(Kind::Zset),
            line: None,
            deadline_ms,
            also_locked: &[destination],
            nothing: Nothing::NullArray,
            serve: Box::new(move |cx, source| match take(cx, [source, &kept])? {
                true => Ok(Served::Done),
                false => Ok(Served::Waits),
            }),
        },
    )
}

/// ZMOVEMEMBER source destination [NX | XX] MEMBERS count member [member ...] -- moves the named members with their scores.
/// Returns them, or null.
pub(super) const ZMOVEMEMBER: Command = Command::new(
    "zmovemember",
    -6,
    zmovemember,
    Docs::new("sorted-set", "8.12.0", "Transfer the named members to another sorted set")
        .complexity(COMPLEXITY)
        .syntax("source destination condition=[NX | XX] MEMBERS members=<nummembers:integer member [member ...]>"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::SORTEDSET)
.keys(KEYS);

fn zmovemember(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let keys = [args.word()?, args.word()?];
    let (mut must_be_there, mut names) = (None, None);
    while !args.is_empty() {
        if must_be_there.is_none() && args.accept("NX") {
            must_be_there = Some(false);
        } else if must_be_there.is_none() && args.accept("XX") {
            must_be_there = Some(true);
        } else if names.is_none() && args.len() > 2 && args.accept("MEMBERS") {
            names = Some(counted(&mut args)?);
        } else {
            return Err(errors::SYNTAX);
        }
    }
    let names = names.ok_or(errors::SYNTAX)?;
    let has_moved = transfer(cx, keys, |source, destination| {
        let there = super::score::scores(destination.filter(|_| must_be_there.is_some()), names);
        let (all, mut seen) = (
            names.iter().zip(source.scores(names)).zip(there),
            HashSet::new(),
        );
        all.filter(|((name, _), there)| {
            seen.insert(**name) && must_be_there.is_none_or(|must| must == there.is_some())
        })
        .filter_map(|((name, score), _)| Some((name.to_vec(), score?)))
        .collect()
    })?;
    null_unless(cx, has_moved)
}

/// Takes a positive count, and as many words.
fn counted<'a>(args: &mut Args<'a>) -> Result<&'a [&'a [u8]], CommandError> {
    let count = usize::try_from(args.integer()?)
        .ok()
        .filter(|count| *count > 0);
    let words = count.and_then(|count| args.rest().get(..count));
    let words = words.ok_or(errors::SYNTAX)?;
    words.iter().try_for_each(|_| args.word().map(drop))?;
    Ok(words)
}

/// Moves the members that `choose` takes from the source, and replies them if there are any. Replicas get ZADD and ZREM, which every version knows.
fn transfer(
    cx: &mut Context<'_>,
    [source, destination]: [&[u8]; 2],
    choose: impl FnOnce(&ZsetRef<'_, '_>, Option<&ZsetRef<'_, '_>>) -> Vec<(Vec<u8>, f64)>,
) -> Result<bool, CommandError> {
    let db = cx.db();
    let chosen = match cx.view.zset(db, source)? {
        Some(from) if source != destination => {
            choose(&from, cx.view.zset(db, destination)?.as_ref())
        }
        _ => Vec::new(),
    };
    if chosen.is_empty() {
        return Ok(false);
    }
    let members: Vec<(&[u8], f64)> = chosen
        .iter()
        .map(|(name, score)| (&name[..], *score))
        .collect();
    let mut removal: Vec<&[u8]> = vec![b"ZREM", source];
    removal.extend(members.iter().map(|(name, _)| *name));
    let removed = cx.view.zset_remove(db, source, &removal[2..])?;
    note_removal(cx, source, &removed, "zrem");
    add_members(cx, destination, &members, AddRule::default())?;
    if cx.effects.are_wanted() {
        let text = |(_, score): &(&[u8], f64)| DoubleForm::Short.text(*score).as_bytes().to_vec();
        let scores: Vec<Vec<u8>> = members.iter().map(text).collect();
        let mut addition: Vec<&[u8]> = vec![b"ZADD", destination];
        for (score, (name, _)) in scores.iter().zip(&members) {
            addition.extend([&score[..], name]);
        }
        cx.effects.instead(db, &removal);
        cx.effects.instead(db, &addition);
    }
    let mut reply = ScoredWriter::nested(cx.out, &cx.config, true);
    reply.begin(members.len());
    members.iter().for_each(|member| reply.push(*member));
    Ok(true)
}
