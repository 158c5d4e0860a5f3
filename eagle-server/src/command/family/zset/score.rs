//! Scores and ranks of given members, and commands on the whole sorted set: ZCARD, ZSCORE, ZMSCORE, ZRANK, ZREVRANK,
//! ZSCAN.

use super::reply::reply_score;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors;
use crate::command::request::scan::{O_SCAN, ScanOptions, Scanned, read_cursor};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};
use eagle_core::store::{Encoding, ZsetRef};
use eagle_core::text::double::DoubleForm;

/// ZCARD key -- returns the number of members, 0 if the key does not exist.
pub(super) const ZCARD: Command = Command::new(
    "zcard",
    2,
    zcard,
    Docs::new("sorted-set", "1.2.0", "Count the members of a sorted set")
        .complexity("O(1)")
        .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO])]);

fn zcard(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let zset = cx.noted(cx.view.zset(cx.db(), key))?;
    cx.reply_integer(zset.map_or(0, |zset| zset.len()) as i64)
}

/// ZSCORE key member -- returns the score of a member, or null.
pub(super) const ZSCORE: Command = Command::new(
    "zscore",
    3,
    zscore,
    Docs::new("sorted-set", "1.2.0", "Read one member's score")
        .complexity("O(1)")
        .syntax("key member"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zscore(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, member) = (args.word()?, args.word()?);
    let zset = cx.noted(cx.view.zset(cx.db(), key))?;
    reply_score(cx.out, &cx.config, zset.and_then(|zset| zset.score(member)));
    Ok(Flow::Done)
}

/// ZMSCORE key member [member ...] -- returns the scores of members, null for each missing one.
pub(super) const ZMSCORE: Command = Command::new(
    "zmscore",
    -3,
    zmscore,
    Docs::new("sorted-set", "6.2.0", "Read the scores of several members")
        .complexity("O(N) for N named members")
        .syntax("key member [member ...]"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zmscore(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let zset = cx.noted(cx.view.zset(cx.db(), key))?;
    cx.out.array(args.len());
    for score in scores(zset.as_ref(), args.rest()) {
        reply_score(cx.out, &cx.config, score);
    }
    Ok(Flow::Done)
}

/// The scores of members in a sorted set that may be absent.
pub(in crate::command::family) fn scores(
    zset: Option<&ZsetRef<'_, '_>>,
    members: &[&[u8]],
) -> Vec<Option<f64>> {
    zset.map_or_else(|| vec![None; members.len()], |zset| zset.scores(members))
}

const WITHSCORE_HISTORY: &[(&str, &str)] = &[("7.2.0", "Takes `WITHSCORE`.")];

/// ZRANK key member [WITHSCORE] -- returns the rank of a member, counted from the lowest score, or null.
pub(super) const ZRANK: Command = Command::new(
    "zrank",
    -3,
    zrank,
    Docs::new(
        "sorted-set",
        "2.0.0",
        "Count the members that come before one member of a sorted set",
    )
    .complexity("O(log N) for a set of N members")
    .syntax("key member [WITHSCORE]{7.2.0}")
    .history(WITHSCORE_HISTORY),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zrank(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    rank(cx, args, false)
}

/// ZREVRANK key member [WITHSCORE] -- returns the rank of a member, counted from the highest score, or null.
pub(super) const ZREVRANK: Command = Command::new(
    "zrevrank",
    -3,
    zrevrank,
    Docs::new(
        "sorted-set",
        "2.0.0",
        "Count the members that come after one member of a sorted set",
    )
    .complexity("O(log N) for a set of N members")
    .syntax("key member [WITHSCORE]{7.2.0}")
    .history(WITHSCORE_HISTORY),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zrevrank(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    rank(cx, args, true)
}

fn rank(cx: &mut Context<'_>, mut args: Args<'_>, from_end: bool) -> Outcome {
    let (key, member) = (args.word()?, args.word()?);
    let with_score = args.accept("WITHSCORE");
    if !with_score && args.len() == 1 && cx.config.dialect().zrank_has_options {
        return Err(errors::SYNTAX);
    }
    if !args.is_empty() {
        return Err(errors::wrong_arity(&cx.entry.full_name));
    }
    let zset = cx.noted(cx.view.zset(cx.db(), key))?;
    let found = zset.and_then(|zset| {
        let rank = zset.rank(member)?;
        let rank = if from_end {
            zset.len() - 1 - rank
        } else {
            rank
        };
        Some((rank as i64, zset))
    });
    match found {
        Some((rank, zset)) if with_score => {
            cx.out.array(2);
            cx.out.integer(rank);
            reply_score(cx.out, &cx.config, zset.score(member));
            Ok(Flow::Done)
        }
        Some((rank, _)) => cx.reply_integer(rank),
        None if with_score => {
            cx.out.null_array();
            Ok(Flow::Done)
        }
        None => cx.reply_null(),
    }
}

/// ZSCAN key cursor [MATCH pattern] [COUNT count] [NOSCORES] -- returns some members with their scores, and the next cursor.
pub(super) const ZSCAN: Command = Command::new(
    "zscan",
    -3,
    zscan,
    Docs::new(
        "sorted-set",
        "2.8.0",
        "Walk through a sorted set, a few members per call",
    )
    .complexity(O_SCAN)
    .syntax("key cursor [MATCH pattern] [COUNT count] [NOSCORES]{8.0.0}"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])])
.tips(&["nondeterministic_output"]);

fn zscan(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, cursor) = (
        args.word()?,
        read_cursor(args.word()?, cx.config.dialect())?,
    );
    let (mut next, mut names_only) = (0, false);
    let mut members = Vec::new();
    // If the key does not exist, the options are not checked, as in Redis.
    if let Some(zset) = cx.noted(cx.view.zset(cx.db(), key))? {
        let options = ScanOptions::parse(args, Scanned::SortedSet, cx.config.dialect())?;
        names_only = options.names_only;
        next = cx.scan_table(cursor, |position| {
            zset.scan(position, options.count, &mut |member, score| {
                if options.matches(member) {
                    members.push((member, score));
                }
            })
        })?;
    }
    cx.out.array(2);
    cx.out.bulk_display(next);
    cx.out.array(if names_only { 1 } else { 2 } * members.len());
    // All servers print the scores of a large sorted set as Redis 7.0 does.
    let form = match cx.view.find(cx.db(), key).map(|entry| entry.encoding()) {
        Some(Encoding::Skiplist) => DoubleForm::Long,
        _ => cx.config.dialect().double_form,
    };
    for (member, score) in members {
        cx.out.bulk(member);
        if !names_only {
            // The score is a string in both protocols.
            cx.out.bulk(form.text(score).as_bytes());
        }
    }
    Ok(Flow::Done)
}
