//! Reading lists: LLEN, LINDEX, LRANGE, LPOS.

use crate::command::request::args::Args;
use crate::command::request::args::parse_integer;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::lookup::write_text;
use crate::command::request::sample::COUNT_OUT_OF_RANGE;
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};

/// LLEN key -- number of elements.
pub(super) const LLEN: Command = Command::new(
    "llen",
    2,
    llen,
    Docs::new("list", "1.0.0", "Count the elements of a list")
        .complexity("O(1)")
        .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::LIST)
.keys(&[KeySpec::index(1, &[KeyFlags::RO])]);

fn llen(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let list = cx.noted(cx.view.list(cx.db(), args.word()?))?;
    let len = list.map_or(0, |list| list.len());
    cx.reply_integer(len as i64)
}

/// LINDEX key index -- the element at a position, which counts from the end if negative; or null.
pub(super) const LINDEX: Command = Command::new(
    "lindex",
    3,
    lindex,
    Docs::new("list", "1.0.0", "Read the element at a position of a list")
        .complexity("O(log N) for a list of N elements")
        .syntax("key index"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::LIST)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn lindex(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let Some(list) = cx.noted(cx.view.list(cx.db(), args.word()?))? else {
        return cx.reply_null();
    };
    let index = args.integer()?;
    cx.out.bulk_or_null(list.get(index));
    Ok(Flow::Done)
}

/// LRANGE key start stop -- the elements in a range of positions, both ends included.
pub(super) const LRANGE: Command = Command::new(
    "lrange",
    4,
    lrange,
    Docs::new(
        "list",
        "1.0.0",
        "Read the elements between two positions of a list",
    )
    .complexity("O(log N + M) for N elements, M of them in the reply")
    .syntax("key start stop:integer"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::LIST)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn lrange(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, start, stop) = (args.word()?, args.integer()?, args.integer()?);
    let Some(list) = cx.noted(cx.view.list(cx.db(), key))? else {
        cx.out.array(0);
        return Ok(Flow::Done);
    };
    let (start, count) = range(start, stop, list.len());
    cx.out.array(count as usize);
    (list.iter_from(start)).show_texts(count, |element| write_text(cx.out, element));
    Ok(Flow::Done)
}

/// The first position and the number of the elements from `start` to `stop`. Both are included, and count from the end
/// if negative.
pub(super) fn range(start: i64, stop: i64, len: u64) -> (u64, u64) {
    let len = len as i64;
    let from_end = |index: i64| {
        if index < 0 {
            len.saturating_add(index)
        } else {
            index
        }
    };
    let start = from_end(start).max(0);
    let stop = from_end(stop).min(len - 1);
    if start > stop || start >= len {
        return (0, 0);
    }
    (start as u64, (stop - start + 1) as u64)
}

/// LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len] -- the positions of an element.
pub(super) const LPOS: Command = Command::new(
    "lpos",
    -3,
    lpos,
    Docs::new(
        "list",
        "6.0.6",
        "Find the positions at which a list has a value",
    )
    .complexity("O(N) for N compared elements")
    .syntax("key element [RANK rank] [COUNT num-matches] [MAXLEN len]"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::LIST)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn lpos(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, element) = (args.word()?, args.word()?);
    let options = LposOptions::parse(args)?;
    let Some(list) = cx.noted(cx.view.list(cx.db(), key))? else {
        match options.count {
            None => cx.out.null(),
            Some(_) => cx.out.array(0),
        }
        return Ok(Flow::Done);
    };
    let len = list.len();
    let backwards = options.rank < 0;
    let elements = if backwards {
        list.iter_back_from(len - 1)
    } else {
        list.iter()
    };
    let or_all = |number: i64| if number == 0 { len } else { number as u64 };
    let (count_max, header) = (
        options.count.map_or(1, or_all),
        options.count.map(|_| cx.out.deferred()),
    );
    let (mut skipped, mut found) = (options.rank.unsigned_abs() - 1, 0);
    elements.search(element, or_all(options.maxlen), |passed| {
        if skipped > 0 {
            skipped -= 1;
            return true;
        }
        cx.out
            .integer(if backwards { len - 1 - passed } else { passed } as i64);
        found += 1;
        found < count_max
    });
    match header {
        Some(header) => cx.out.finish_array(header, found as usize),
        None if found == 0 => cx.out.null(),
        None => {}
    }
    Ok(Flow::Done)
}

struct LposOptions {
    rank: i64,
    count: Option<i64>,
    maxlen: i64,
}

impl LposOptions {
    fn parse(mut args: Args<'_>) -> Result<LposOptions, CommandError> {
        const ZERO_RANK: CommandError = CommandError::new(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to \
             start from the end of the list",
        );
        const NEGATIVE_COUNT: CommandError = CommandError::new("ERR COUNT can't be negative");
        const NEGATIVE_MAXLEN: CommandError = CommandError::new("ERR MAXLEN can't be negative");
        let mut options = LposOptions {
            rank: 1,
            count: None,
            maxlen: 0,
        };
        let natural = |word: &[u8], error: CommandError| match parse_integer(word) {
            Ok(value @ 0..) => Ok(value),
            _ => Err(error),
        };
        while !args.is_empty() {
            if args.len() < 2 {
                return Err(errors::SYNTAX);
            }
            if args.accept("RANK") {
                options.rank = args.integer_in(-i64::MAX..=i64::MAX, COUNT_OUT_OF_RANGE)?;
                if options.rank == 0 {
                    return Err(ZERO_RANK);
                }
            } else if args.accept("COUNT") {
                options.count = Some(natural(args.word()?, NEGATIVE_COUNT)?);
            } else if args.accept("MAXLEN") {
                options.maxlen = natural(args.word()?, NEGATIVE_MAXLEN)?;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use super::range;

    #[test]
    fn ranges_are_cut_to_the_list() {
        assert_eq!(range(0, -1, 5), (0, 5));
        assert_eq!(range(-100, 100, 5), (0, 5));
        assert_eq!(range(1, 1, 5), (1, 1));
        assert_eq!(range(-2, -1, 5), (3, 2));
        for (start, stop) in [
            (5, 9),
            (3, 2),
            (0, -6),
            (i64::MAX, i64::MAX),
            (-1, i64::MIN),
        ] {
            assert_eq!(range(start, stop, 5), (0, 0), "{start} {stop}");
        }
    }
}
