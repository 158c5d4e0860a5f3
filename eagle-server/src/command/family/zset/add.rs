//! ZADD and ZINCRBY.

use super::reply::reply_score;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{
    Categories, Command, Docs, Flags, KeyFlags, KeySpec, UPDATED_KEY,
};
use eagle_base::config::special::EventClasses;
use eagle_core::store::{AddRule, Added};
use smallvec::SmallVec;

pub(in crate::command::family) const NX_WITH_XX: CommandError =
    CommandError::new("ERR XX and NX options at the same time are not compatible");
const CONTRADICTION: CommandError =
    CommandError::new("ERR GT, LT, and/or NX options at the same time are not compatible");
const ONE_INCREMENT: CommandError =
    CommandError::new("ERR INCR option supports a single increment-element pair");
const NOT_A_NUMBER: CommandError = CommandError::new("ERR resulting score is not a number (NaN)");

/// ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...] -- adds members or updates their scores.
/// Returns how many are new, with CH how many are new or changed, and with INCR the new score.
pub(super) const ZADD: Command = Command::new(
    "zadd",
    -4,
    zadd,
    Docs::new(
        "sorted-set",
        "1.2.0",
        "Write members and their scores to a sorted set",
    )
    .complexity("O(log N) per member, in a set of N")
    .syntax(
        "key condition=[NX | XX]{3.0.2} comparison=[GT | LT]{6.2.0} [change=CH]{3.0.2} \
         [increment=INCR]{3.0.2} score_member=<score member ...>",
    )
    .history(&[
        ("2.4.0", "Takes several members."),
        ("3.0.2", "Takes `NX` or `XX`, `INCR` and `CH`."),
        ("6.2.0", "Takes `LT` or `GT`."),
    ]),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])])
.replies_first();

fn zadd(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    add(cx, args, AddRule::default())
}

/// ZINCRBY key increment member -- adds to the score of a member. Returns the new score.
pub(super) const ZINCRBY: Command = Command::new(
    "zincrby",
    4,
    zincrby,
    Docs::new("sorted-set", "1.2.0", "Add a number to one member's score")
        .complexity("O(log N) for a set of N members")
        .syntax("key increment member"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::SORTEDSET)
.keys(UPDATED_KEY)
.replies_first();

fn zincrby(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let rule = AddRule {
        increment: true,
        ..AddRule::default()
    };
    add(cx, args, rule)
}

fn add(cx: &mut Context<'_>, mut args: Args<'_>, mut rule: AddRule) -> Outcome {
    let key = args.word()?;
    let mut count_changed = false;
    // An option starts with a letter. Most scores start with a digit, so the loop usually ends at once.
    while args
        .peek()
        .is_some_and(|word| word.first().is_some_and(u8::is_ascii_alphabetic))
    {
        if args.accept("NX") {
            rule.absent = true;
        } else if args.accept("XX") {
            rule.present = true;
        } else if args.accept("CH") {
            count_changed = true;
        } else if args.accept("INCR") {
            rule.increment = true;
        } else if args.accept("GT") {
            rule.greater = true;
        } else if args.accept("LT") {
            rule.less = true;
        } else {
            break;
        }
    }
    let (pairs, []) = args.rest().as_chunks::<2>() else {
        return Err(errors::SYNTAX);
    };
    if pairs.is_empty() {
        return Err(errors::SYNTAX);
    }
    if rule.absent && rule.present {
        return Err(NX_WITH_XX);
    }
    if rule.absent && (rule.greater || rule.less) || rule.greater && rule.less {
        return Err(CONTRADICTION);
    }
    if rule.increment && pairs.len() > 1 {
        return Err(ONE_INCREMENT);
    }
    // Faster than `with_capacity`, which builds the vector elsewhere and then moves it here.
    let mut members: SmallVec<(&[u8], f64), 8> = SmallVec::new();
    members.reserve(pairs.len());
    while !args.is_empty() {
        let score = args.double()?;
        members.push((args.word()?, score));
    }
    let done = add_members(cx, key, &members, rule)?;
    if !rule.increment {
        let changed = if count_changed { done.updated } else { 0 };
        return cx.reply_integer((done.added + changed) as i64);
    }
    match done.score {
        Some(score) => {
            reply_score(cx.out, &cx.config, Some(score));
            Ok(crate::command::request::context::Flow::Done)
        }
        None => cx.reply_null(),
    }
}

/// Adds members and sends the keyspace event.
pub(in crate::command::family) fn add_members(
    cx: &mut Context<'_>,
    key: &[u8],
    members: &[(&[u8], f64)],
    rule: AddRule,
) -> Result<Added, CommandError> {
    let done = cx.view.zset_add(cx.session.db, key, members, rule)?;
    if done.not_a_number {
        return Err(NOT_A_NUMBER);
    }
    if done.changed() {
        let event = if rule.increment { "zincr" } else { "zadd" };
        cx.notify(EventClasses::ZSET, event, key);
    }
    Ok(done)
}
