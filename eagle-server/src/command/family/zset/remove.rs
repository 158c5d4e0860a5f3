//! ZREM, ZREMRANGEBYRANK, ZREMRANGEBYSCORE, ZREMRANGEBYLEX.

use super::range::{lex_range, rank_range, score_range};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use eagle_base::config::special::EventClasses;
use eagle_core::store::{RemovedMembers, ZsetRef};
use std::ops::Range;

const O_REMOVED: &str = "At most O(M log N) for M members taken from a set of N";

/// ZREM key member [member ...] -- removes members. Returns how many there were.
pub(super) const ZREM: Command = Command::new(
    "zrem",
    -3,
    zrem,
    Docs::new(
        "sorted-set",
        "1.2.0",
        "Take the named members out of a sorted set",
    )
    .complexity("O(log N) per member, in a set of N")
    .syntax("key member [member ...]")
    .history(&[("2.4.0", "Takes several members.")]),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])]);

fn zrem(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let removed = cx.view.zset_remove(db, key, args.rest())?;
    note_removal(cx, key, &removed, "zrem");
    cx.reply_integer(removed.count as i64)
}

/// ZREMRANGEBYRANK key start stop -- removes the members in a range of ranks. Returns their number.
pub(super) const ZREMRANGEBYRANK: Command = Command::new(
    "zremrangebyrank",
    4,
    zremrangebyrank,
    Docs::new(
        "sorted-set",
        "2.0.0",
        "Delete the members between two ranks",
    )
    .complexity(O_REMOVED)
    .syntax("key start stop:integer"),
)
.flags(&[Flags::WRITE])
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])]);

fn zremrangebyrank(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let (start, stop) = (args.integer()?, args.integer()?);
    let removed = remove(cx, key, "zremrangebyrank", |zset| {
        rank_range(start, stop, zset.len())
    })?;
    cx.reply_integer(removed as i64)
}

/// ZREMRANGEBYSCORE key min max -- removes the members in a range of scores. Returns their number.
pub(super) const ZREMRANGEBYSCORE: Command = Command::new(
    "zremrangebyscore",
    4,
    zremrangebyscore,
    Docs::new(
        "sorted-set",
        "1.2.0",
        "Delete the members between two scores",
    )
    .complexity(O_REMOVED)
    .syntax("key min:double max:double"),
)
.flags(&[Flags::WRITE])
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])]);

fn zremrangebyscore(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let range = score_range(args.word()?, args.word()?)?;
    let removed = remove(cx, key, "zremrangebyscore", |zset| {
        zset.ranks_by_score(&range)
    })?;
    cx.reply_integer(removed as i64)
}

/// ZREMRANGEBYLEX key min max -- removes the members in a lexicographic range. All scores must be equal. Returns their
/// number.
pub(super) const ZREMRANGEBYLEX: Command = Command::new(
    "zremrangebylex",
    4,
    zremrangebylex,
    Docs::new(
        "sorted-set",
        "2.8.9",
        "Delete the members between two names, if all scores are equal",
    )
    .complexity(O_REMOVED)
    .syntax("key min max"),
)
.flags(&[Flags::WRITE])
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])]);

fn zremrangebylex(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let range = lex_range(args.word()?, args.word()?)?;
    let removed = remove(cx, key, "zremrangebylex", |zset| {
        zset.ranks_by_lex(&range, false)
    })?;
    cx.reply_integer(removed as i64)
}

/// Removes the members in the range that `ranks` returns. Returns their number.
fn remove(
    cx: &mut Context<'_>,
    key: &[u8],
    event: &'static str,
    ranks: impl FnOnce(&ZsetRef<'_, '_>) -> Range<u64>,
) -> Result<usize, CommandError> {
    let db = cx.db();
    let ranks = cx.view.zset(db, key)?.map_or(0..0, |zset| ranks(&zset));
    if ranks.is_empty() {
        return Ok(0);
    }
    let removed = cx.view.zset_remove_ranks(db, key, ranks)?;
    note_removal(cx, key, &removed, event);
    Ok(removed.count)
}

/// Sends the keyspace events for a removal.
pub(super) fn note_removal(
    cx: &mut Context<'_>,
    key: &[u8],
    removed: &RemovedMembers,
    event: &'static str,
) {
    if removed.count > 0 {
        cx.notify(EventClasses::ZSET, event, key);
    }
    if removed.key_gone {
        cx.notify(EventClasses::GENERIC, "del", key);
    }
}
