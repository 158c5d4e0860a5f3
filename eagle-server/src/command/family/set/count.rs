//! The size of what sets have together: SINTERCARD, and SUNIONCARD and SDIFFCARD of Redis 8.10.

use super::algebra::{distinct_operands, operands};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{
    Categories, Command, Docs, Flags, Handler, KeyFlags, KeySpec, Scope,
};
use eagle_core::bits::hyperloglog::{self, REGISTERS};
use eagle_core::store::ReadScope;
use eagle_core::store::set_algebra::{Operand, difference, intersection, union};

/// The common part of the rows.
const fn counting(name: &'static str, handler: Handler, docs: Docs) -> Command {
    Command::new(name, -3, handler, docs)
        .flags(&[Flags::READONLY, Flags::MOVABLE_KEYS])
        .scope(Scope::Keys)
        .family(Categories::SET)
        .keys(const { &[KeySpec::key_num(1, &[KeyFlags::RO, KeyFlags::ACCESS])] })
}

/// SINTERCARD numkeys key [key ...] [LIMIT limit] -- returns how many members are in all sets. Stops counting at the
/// limit.
pub(super) const SINTERCARD: Command = counting(
    "sintercard",
    sintercard,
    Docs::new(
        "set",
        "7.0.0",
        "Count the members that all of the sets have",
    )
    .complexity("O(K * N) for K sets, of which the smallest has N members")
    .syntax("numkeys key [key ...] [LIMIT limit]"),
);

fn sintercard(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let query = Query::parse(args, false)?;
    let mut count = 0;
    let sets = distinct_operands(cx, query.keys)?;
    intersection(&sets, query.limit, &mut |_| count += 1);
    cx.reply_integer(count)
}

/// SUNIONCARD numkeys key [key ...] [APPROX] [LIMIT limit] -- returns how many members are in any of the sets, at most
/// the limit. With APPROX it is estimated, as PFCOUNT does, in memory that does not grow with the sets.
pub(super) const SUNIONCARD: Command = counting(
    "sunioncard",
    sunioncard,
    Docs::new(
        "set",
        "8.10.0",
        "Count the members that any of the sets has",
    )
    .complexity(ALL_MEMBERS)
    .syntax("numkeys key [key ...] [APPROX] [LIMIT limit]"),
);

fn sunioncard(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let query = Query::parse(args, true)?;
    let sets = operands(cx, query.keys)?;
    let count = if sets
        .iter()
        .flatten()
        .any(|set| set.size() >= query.limit as u64)
    {
        query.limit
    } else if query.estimates {
        estimate_union(&sets)
    } else {
        union(&sets, 0).len()
    };
    cx.reply_integer(count.min(query.limit) as i64)
}

fn estimate_union(sets: &[Option<Operand<'_, '_>>]) -> usize {
    let mut registers = Box::new([0; REGISTERS]);
    let mut buffer = itoa::Buffer::new();
    for set in sets.iter().flatten() {
        let _scope = ReadScope::begin();
        for member in set.open().iter() {
            let (register, value) = hyperloglog::register_of(member.as_bytes(&mut buffer));
            registers[register] = value.max(registers[register]);
        }
    }
    hyperloglog::count(&registers) as usize
}

/// SDIFFCARD numkeys key [key ...] [LIMIT limit] -- returns how many members of the first set are in none of the
/// others, at most the limit.
pub(super) const SDIFFCARD: Command = counting(
    "sdiffcard",
    sdiffcard,
    Docs::new(
        "set",
        "8.10.0",
        "Count the members that only the first of the sets has",
    )
    .complexity(ALL_MEMBERS)
    .syntax("numkeys key [key ...] [LIMIT limit]"),
);

fn sdiffcard(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let query = Query::parse(args, false)?;
    let count = difference(&operands(cx, query.keys)?, 0).len();
    cx.reply_integer(count.min(query.limit) as i64)
}

const ALL_MEMBERS: &str = "O(N) for N members of all sets together";

/// The parsed arguments.
struct Query<'a> {
    keys: &'a [&'a [u8]],
    /// The highest count to reply.
    limit: usize,
    /// `APPROX`
    estimates: bool,
}

impl<'a> Query<'a> {
    fn parse(mut args: Args<'a>, may_estimate: bool) -> Result<Query<'a>, CommandError> {
        const NO_KEYS: CommandError = CommandError::new("ERR numkeys should be greater than 0");
        const TOO_MANY_KEYS: CommandError =
            CommandError::new("ERR Number of keys can't be greater than number of args");
        const NEGATIVE_LIMIT: CommandError = CommandError::new("ERR LIMIT can't be negative");
        // Redis returns the same error if this is not a number.
        let numkeys = args.integer().map_err(|_| NO_KEYS)?;
        let numkeys = usize::try_from(numkeys).ok().filter(|keys| *keys > 0);
        let numkeys = numkeys.ok_or(NO_KEYS)?;
        let (keys, options) = args.rest().split_at_checked(numkeys).ok_or(TOO_MANY_KEYS)?;
        let mut args = Args::new(options, 0);
        let (mut limit, mut estimates) = (0, false);
        while !args.is_empty() {
            if may_estimate && args.accept("APPROX") {
                estimates = true;
            } else if args.len() >= 2 && args.accept("LIMIT") {
                let given = args.integer().map_err(|_| NEGATIVE_LIMIT)?;
                limit = usize::try_from(given).map_err(|_| NEGATIVE_LIMIT)?;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(Query {
            keys,
            limit: if limit == 0 { usize::MAX } else { limit },
            estimates,
        })
    }
}
