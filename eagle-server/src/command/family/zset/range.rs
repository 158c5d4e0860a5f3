//! Ranges by rank, score or member: ZRANGE, the older commands that it replaces, ZRANGESTORE, ZCOUNT, ZLEXCOUNT.
//!
//! Every range is first converted to a range of ranks, which takes two searches in the tree. So LIMIT need not skip
//! members one by one, and the length of the reply is known before it is written.

use super::reply::ScoredWriter;
use super::store::store;
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::budget;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};
use eagle_core::store::ReadScope;
use eagle_core::store::{LexBound, LexRange, ScoreRange, ZsetRef};
use eagle_core::text::c_string::c_string;
use eagle_core::text::double;
use std::ops::Range;

const O_RETURNED: &str = "O(log N + M) for N members, M of them in the reply";

const O_LIMITED: &str =
    "O(log N + M) for N members, M of them in the reply, whatever the offset of LIMIT";

const NOT_A_SCORE: CommandError = CommandError::new("ERR min or max is not a float");
const NOT_A_BOUND: CommandError = CommandError::new("ERR min or max not valid string range item");
const LIMIT_BY_RANK: CommandError = CommandError::new(
    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
);
const SCORES_BY_LEX: CommandError =
    CommandError::new("ERR syntax error, WITHSCORES not supported in combination with BYLEX");

/// ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES] -- returns the members in a range.
pub(super) const ZRANGE: Command = Command::new(
    "zrange",
    -4,
    zrange,
    Docs::new(
        "sorted-set",
        "1.2.0",
        "Read the members between two ranks, scores or names",
    )
    .complexity(O_RETURNED)
    .syntax(
        "key start:string stop sortby=[BYSCORE | BYLEX]{6.2.0} [REV]{6.2.0} [LIMIT \
         offset_count=<offset count>]{6.2.0} [WITHSCORES]",
    )
    .history(&[("6.2.0", "Takes `BYLEX` or `BYSCORE`, `LIMIT` and `REV`.")]),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zrange(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_range(cx, args, Form::ANY)
}

/// ZREVRANGE key start stop [WITHSCORES] -- returns the members in a range of ranks, counted from the highest score.
pub(super) const ZREVRANGE: Command = Command::new(
    "zrevrange",
    -4,
    zrevrange,
    Docs::new(
        "sorted-set",
        "1.2.0",
        "Read the members between two ranks, highest first",
    )
    .complexity(O_RETURNED)
    .syntax("key start stop:integer [WITHSCORES]")
    .deprecated("6.2.0", "`ZRANGE ... REV`"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zrevrange(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_range(cx, args, Form::fixed(Measure::Rank, true))
}

/// ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count] -- returns the members in a range of scores.
pub(super) const ZRANGEBYSCORE: Command = Command::new(
    "zrangebyscore",
    -4,
    zrangebyscore,
    Docs::new(
        "sorted-set",
        "1.0.5",
        "Read the members between two scores, lowest first",
    )
    .complexity(O_LIMITED)
    .syntax("key min:double max:double [WITHSCORES]{2.0.0} [LIMIT offset_count=<offset count>]")
    .history(&[("2.0.0", "Takes `WITHSCORES`.")])
    .deprecated("6.2.0", "`ZRANGE ... BYSCORE`"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zrangebyscore(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_range(cx, args, Form::fixed(Measure::Score, false))
}

/// ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count] -- like ZRANGEBYSCORE, but in reverse order.
pub(super) const ZREVRANGEBYSCORE: Command = Command::new(
    "zrevrangebyscore",
    -4,
    zrevrangebyscore,
    Docs::new(
        "sorted-set",
        "2.2.0",
        "Read the members between two scores, highest first",
    )
    .complexity(O_LIMITED)
    .syntax("key max:double min:double [WITHSCORES] [LIMIT offset_count=<offset count>]")
    .history(&[("2.1.6", "Takes `(` before a score to leave that score out.")])
    .deprecated("6.2.0", "`ZRANGE ... BYSCORE REV`"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zrevrangebyscore(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_range(cx, args, Form::fixed(Measure::Score, true))
}

/// ZRANGEBYLEX key min max [LIMIT offset count] -- returns the members in a lexicographic range. All scores must be
/// equal.
pub(super) const ZRANGEBYLEX: Command = Command::new(
    "zrangebylex",
    -4,
    zrangebylex,
    Docs::new(
        "sorted-set",
        "2.8.9",
        "Read the members between two names, if all scores are equal",
    )
    .complexity(O_LIMITED)
    .syntax("key min max [LIMIT offset_count=<offset count>]")
    .deprecated("6.2.0", "`ZRANGE ... BYLEX`"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zrangebylex(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_range(cx, args, Form::fixed(Measure::Lex, false))
}

/// ZREVRANGEBYLEX key max min [LIMIT offset count] -- like ZRANGEBYLEX, but in reverse order.
pub(super) const ZREVRANGEBYLEX: Command = Command::new(
    "zrevrangebylex",
    -4,
    zrevrangebylex,
    Docs::new(
        "sorted-set",
        "2.8.9",
        "Read the members between two names backwards, if all scores are equal",
    )
    .complexity(O_LIMITED)
    .syntax("key max min [LIMIT offset_count=<offset count>]")
    .deprecated("6.2.0", "`ZRANGE ... BYLEX REV`"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zrevrangebylex(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_range(cx, args, Form::fixed(Measure::Lex, true))
}

/// ZRANGESTORE dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count] -- stores the members in a range. Returns
/// their number.
pub(super) const ZRANGESTORE: Command = Command::new(
    "zrangestore",
    -5,
    zrangestore,
    Docs::new(
        "sorted-set",
        "6.2.0",
        "Save the members between two ranks, scores or names under a key",
    )
    .complexity("O(log N + M log M) for N members, M of them saved")
    .syntax("dst src min max sortby=[BYSCORE | BYLEX] [REV] [LIMIT offset_count=<offset count>]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::SORTEDSET)
.keys(&[
    KeySpec::index(1, &[KeyFlags::OW, KeyFlags::UPDATE]),
    KeySpec::index(2, &[KeyFlags::RO, KeyFlags::ACCESS]),
]);

fn zrangestore(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (to, from) = (args.word()?, args.word()?);
    let query = Query::parse(args, Form::STORE)?;
    let zset = cx.noted(cx.view.zset(cx.db(), from))?;
    let Some(zset) = zset else {
        return store(cx, to, &[], "zrangestore");
    };
    let members = zset.range(query.ranks(&zset), query.reverse);
    if !budget::may_gather(cx, zset.expanded_bytes(members.len() as u64)) {
        return Err(budget::abort_for_memory(cx));
    }
    let members = Vec::from_iter(members);
    store(cx, to, &members, "zrangestore")
}

/// ZCOUNT key min max -- returns how many members are in a range of scores.
pub(super) const ZCOUNT: Command = Command::new(
    "zcount",
    4,
    zcount,
    Docs::new(
        "sorted-set",
        "2.0.0",
        "Tell how many members lie between two scores",
    )
    .complexity("O(log N) for a set of N members")
    .syntax("key min:double max:double"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zcount(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let range = score_range(args.word()?, args.word()?)?;
    let zset = cx.noted(cx.view.zset(cx.db(), key))?;
    let ranks = zset.map_or(0..0, |zset| zset.ranks_by_score(&range));
    cx.reply_integer((ranks.end - ranks.start) as i64)
}

/// ZLEXCOUNT key min max -- returns how many members are in a lexicographic range. All scores must be equal.
pub(super) const ZLEXCOUNT: Command = Command::new(
    "zlexcount",
    4,
    zlexcount,
    Docs::new(
        "sorted-set",
        "2.8.9",
        "Tell how many members lie between two names, if all scores are equal",
    )
    .complexity("O(log N) for a set of N members")
    .syntax("key min max"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::SORTEDSET)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn zlexcount(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let range = lex_range(args.word()?, args.word()?)?;
    let zset = cx.noted(cx.view.zset(cx.db(), key))?;
    let ranks = zset.map_or(0..0, |zset| zset.ranks_by_lex(&range, false));
    cx.reply_integer((ranks.end - ranks.start) as i64)
}

/// What the range is measured by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Measure {
    Rank,
    Score,
    Lex,
}

/// What the command's name determines. `None` if an option decides.
#[derive(Clone, Copy, Debug)]
struct Form {
    measure: Option<Measure>,
    reverse: Option<bool>,
    stores: bool,
}

impl Form {
    const ANY: Form = Form {
        measure: None,
        reverse: None,
        stores: false,
    };
    const STORE: Form = Form {
        stores: true,
        ..Form::ANY
    };

    const fn fixed(measure: Measure, reverse: bool) -> Form {
        Form {
            measure: Some(measure),
            reverse: Some(reverse),
            stores: false,
        }
    }
}

/// The two ends of the range.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Ends<'a> {
    Rank(i64, i64),
    Score(ScoreRange),
    Lex(LexRange<'a>),
}

/// The parsed arguments of a range command.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Query<'a> {
    ends: Ends<'a>,
    reverse: bool,
    with_scores: bool,
    /// How many members to skip. A negative number skips all.
    offset: i64,
    /// The maximum number of members. A negative number means no maximum.
    limit: i64,
}

impl<'a> Query<'a> {
    /// Parses the arguments after the key.
    fn parse(mut args: Args<'a>, form: Form) -> Result<Query<'a>, CommandError> {
        let (first, second) = (args.word()?, args.word()?);
        let (mut measure, mut reverse) = (form.measure, form.reverse);
        let mut with_scores = false;
        let (mut offset, mut limit) = (0, -1);
        while !args.is_empty() {
            if !form.stores && args.accept("WITHSCORES") {
                with_scores = true;
            } else if args.len() > 2 && args.accept("LIMIT") {
                (offset, limit) = (args.integer()?, args.integer()?);
            } else if reverse.is_none() && args.accept("REV") {
                reverse = Some(true);
            } else if measure.is_none() && args.accept("BYLEX") {
                measure = Some(Measure::Lex);
            } else if measure.is_none() && args.accept("BYSCORE") {
                measure = Some(Measure::Score);
            } else {
                return Err(errors::SYNTAX);
            }
        }
        let measure = measure.unwrap_or(Measure::Rank);
        let reverse = reverse.unwrap_or(false);
        if limit != -1 && measure == Measure::Rank {
            return Err(LIMIT_BY_RANK);
        }
        if with_scores && measure == Measure::Lex {
            return Err(SCORES_BY_LEX);
        }
        let (min, max) = if reverse {
            (second, first)
        } else {
            (first, second)
        };
        let ends = match measure {
            Measure::Rank => Ends::Rank(parse_integer(first)?, parse_integer(second)?),
            Measure::Score => Ends::Score(score_range(min, max)?),
            Measure::Lex => Ends::Lex(lex_range(min, max)?),
        };
        Ok(Query {
            ends,
            reverse,
            with_scores,
            offset,
            limit,
        })
    }

    /// Returns the range of ranks to which the query refers.
    fn ranks(&self, zset: &ZsetRef<'_, '_>) -> Range<u64> {
        let ranks = match self.ends {
            Ends::Rank(start, stop) => {
                let len = zset.len();
                let ranks = rank_range(start, stop, len);
                return match self.reverse {
                    true => len - ranks.end..len - ranks.start,
                    false => ranks,
                };
            }
            Ends::Score(range) => zset.ranks_by_score(&range),
            Ends::Lex(range) => zset.ranks_by_lex(&range, self.reverse),
        };
        let len = ranks.end - ranks.start;
        let skipped = u64::try_from(self.offset).map_or(len, |offset| offset.min(len));
        let taken = u64::try_from(self.limit).map_or(len, |limit| limit.min(len));
        let taken = taken.min(len - skipped);
        match self.reverse {
            true => ranks.end - skipped - taken..ranks.end - skipped,
            false => ranks.start + skipped..ranks.start + skipped + taken,
        }
    }
}

/// Converts `start` and `stop`, both inclusive, to a range of ranks. Negative ones count from the end.
pub(super) fn rank_range(start: i64, stop: i64, len: u64) -> Range<u64> {
    let len = len as i64;
    let from_end = |rank: i64| {
        if rank < 0 {
            len.saturating_add(rank)
        } else {
            rank
        }
    };
    let (start, stop) = (from_end(start).max(0), from_end(stop).min(len - 1));
    if start > stop {
        return 0..0;
    }
    start as u64..stop as u64 + 1
}

fn reply_range(cx: &mut Context<'_>, mut args: Args<'_>, form: Form) -> Outcome {
    let key = args.word()?;
    let query = Query::parse(args, form)?;
    let Some(zset) = cx.noted(cx.view.zset(cx.db(), key))? else {
        cx.out.array(0);
        return Ok(Flow::Done);
    };
    let members = zset.range(query.ranks(&zset), query.reverse);
    let mut reply = ScoredWriter::new(cx.out, &cx.config, query.with_scores);
    reply.begin(members.len());
    ReadScope::per_item(members).for_each(|member| reply.push(member));
    Ok(Flow::Done)
}

/// Parses a range of scores. A `(` before an end excludes it.
pub(super) fn score_range(min: &[u8], max: &[u8]) -> Result<ScoreRange, CommandError> {
    let (min, min_open) = score_end(min)?;
    let (max, max_open) = score_end(max)?;
    Ok(ScoreRange {
        min,
        min_open,
        max,
        max_open,
    })
}

fn score_end(word: &[u8]) -> Result<(f64, bool), CommandError> {
    // Parse it as a C string, so ignore everything after a zero byte.
    let word = c_string(word);
    let (text, open) = match word {
        [b'(', text @ ..] => (text, true),
        text => (text, false),
    };
    let score = double::parse_range_end(text).ok_or(NOT_A_SCORE)?;
    Ok((score, open))
}

/// Parses a lexicographic range. Each end is `-`, `+`, `[included` or `(excluded`.
pub(super) fn lex_range<'a>(min: &'a [u8], max: &'a [u8]) -> Result<LexRange<'a>, CommandError> {
    Ok(LexRange {
        min: lex_end(min)?,
        max: lex_end(max)?,
    })
}

fn lex_end(word: &[u8]) -> Result<LexBound<'_>, CommandError> {
    match word {
        [b'-'] | [b'-', 0, ..] => Ok(LexBound::Lowest),
        [b'+'] | [b'+', 0, ..] => Ok(LexBound::Highest),
        [b'(', member @ ..] => Ok(LexBound::Excluded(member)),
        [b'[', member @ ..] => Ok(LexBound::Included(member)),
        _ => Err(NOT_A_BOUND),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_are_counted_from_either_end() {
        assert_eq!(rank_range(0, -1, 5), 0..5);
        assert_eq!(rank_range(-3, -2, 5), 2..4);
        assert_eq!(rank_range(-100, 100, 5), 0..5);
        for (start, stop) in [(3, 1), (5, 9), (0, -6), (i64::MAX, i64::MIN)] {
            assert!(rank_range(start, stop, 5).is_empty(), "{start} {stop}");
        }
        assert!(rank_range(0, -1, 0).is_empty());
    }

    #[test]
    fn options_come_in_any_order_and_only_where_they_make_sense() {
        let parse = |line: &'static str, form: Form| {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            Query::parse(Args::new(words.leak(), 0), form)
        };
        let query = parse("(1 inf limit 2 3 withscores byscore", Form::ANY).unwrap();
        assert_eq!((query.offset, query.limit, query.with_scores), (2, 3, true));
        let range = ScoreRange {
            min: 1.0,
            min_open: true,
            ..ScoreRange::ALL
        };
        assert_eq!(query.ends, Ends::Score(range));
        let query = parse("[b [a rev bylex", Form::ANY).unwrap();
        assert_eq!(
            query.ends,
            Ends::Lex(LexRange {
                min: LexBound::Included(b"a"),
                max: LexBound::Included(b"b"),
            })
        );
        assert!(query.reverse);
        assert_eq!(parse("0 1 limit 0 1", Form::ANY), Err(LIMIT_BY_RANK));
        assert!(parse("0 1 limit 5 -1", Form::ANY).is_ok());
        assert_eq!(parse("- + bylex withscores", Form::ANY), Err(SCORES_BY_LEX));
        assert_eq!(parse("0 1 withscores", Form::STORE), Err(errors::SYNTAX));
        assert_eq!(parse("0 1 byscore bylex", Form::ANY), Err(errors::SYNTAX));
        assert_eq!(parse("0 1 limit 1", Form::ANY), Err(errors::SYNTAX));
        assert_eq!(parse("a b bylex", Form::ANY), Err(NOT_A_BOUND));
        let by_score = Form::fixed(Measure::Score, false);
        assert_eq!(parse("0 1 rev", by_score), Err(errors::SYNTAX));
        assert_eq!(parse("0 x", by_score), Err(NOT_A_SCORE));
    }
}
