//! Reading an array: ARGET, ARMGET, ARGETRANGE, ARSCAN, ARLEN, ARCOUNT.

use super::{LIMIT_RANGE, PLACES_MAX, READS, SINCE, between, find, index};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, Scope};
use eagle_core::resp::Writer;
use eagle_core::store::ArrayRef;

/// ARGET key index -- returns the value at an index, or null.
pub(super) const ARGET: Command = Command::new(
    "arget",
    3,
    arget,
    Docs::new("array", SINCE, "Read one element of an array")
        .complexity("O(log N) for N elements")
        .syntax("key index"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn arget(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let array = find(cx, args.word()?)?;
    let index = index(args.word()?)?;
    cx.out
        .bulk_or_null(array.and_then(|array| array.get(index)));
    Ok(Flow::Done)
}

/// ARMGET key index [index ...] -- returns the values at these indexes.
pub(super) const ARMGET: Command = Command::new(
    "armget",
    -3,
    armget,
    Docs::new(
        "array",
        SINCE,
        "Read the elements of an array at several indexes",
    )
    .complexity("O(log N) per index, for N elements")
    .syntax("key index [index ...]"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn armget(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let array = find(cx, args.word()?)?;
    cx.out.array(args.len());
    for word in args.rest() {
        let index = index(word)?;
        cx.out
            .bulk_or_null(array.and_then(|array| array.get(index)));
    }
    Ok(Flow::Done)
}

/// ARGETRANGE key start end -- returns the value at each index from start to end, or null.
pub(super) const ARGETRANGE: Command = Command::new(
    "argetrange",
    4,
    argetrange,
    Docs::new(
        "array",
        SINCE,
        "Read each index in a range of an array, with null for the empty ones",
    )
    .complexity("O(log N + M) for N elements and a range of M indexes")
    .syntax("key start end"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn argetrange(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const TOO_LONG: CommandError = CommandError::new("ERR range exceeds maximum of 1000000 items");
    let (key, start, end) = (args.word()?, index(args.word()?)?, index(args.word()?)?);
    let array = find(cx, key)?;
    let places = start.abs_diff(end) + 1;
    if places > PLACES_MAX {
        return Err(TOO_LONG);
    }
    cx.out.array(places as usize);
    write_places(cx.out, array, start, end);
    Ok(Flow::Done)
}

/// Writes the value at each index from `start` to `end`, in that direction, or null.
pub(super) fn write_places(out: &mut Writer, array: Option<ArrayRef<'_>>, start: u64, end: u64) {
    let mut elements = between(array, start, end).peekable();
    for distance in 0..=start.abs_diff(end) {
        let here = elements.next_if(|element| element.0.abs_diff(start) == distance);
        out.bulk_or_null(here.map(|element| element.1));
    }
}

/// ARSCAN key start end [LIMIT count] -- returns the elements that exist from start to end, with their indexes.
pub(super) const ARSCAN: Command = Command::new(
    "arscan",
    -4,
    arscan,
    Docs::new(
        "array",
        SINCE,
        "List the used indexes in a range of an array, with their values",
    )
    .complexity("O(log N + M) for N elements, M of them in the reply")
    .syntax("key start end [LIMIT limit]"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn arscan(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, start, end) = (args.word()?, index(args.word()?)?, index(args.word()?)?);
    let limit = match args.len() {
        0 => usize::MAX,
        2 if args.accept("limit") => args.integer_in(1..=i64::MAX, LIMIT_RANGE)? as usize,
        2 => return Err(errors::SYNTAX),
        _ => return Err(errors::wrong_arity(&cx.entry.full_name)),
    };
    let array = find(cx, key)?;
    let (header, mut count) = (cx.out.deferred(), 0);
    for (index, value) in between(array, start, end).take(limit) {
        cx.out.array(2);
        cx.out.unsigned(index);
        cx.out.bulk(value);
        count += 1;
    }
    cx.out.finish_array(header, count);
    Ok(Flow::Done)
}

/// ARLEN key -- returns the highest index that has an element, plus one.
pub(super) const ARLEN: Command = Command::new(
    "arlen",
    2,
    arlen,
    Docs::new(
        "array",
        SINCE,
        "Give the index after the last element of an array",
    )
    .complexity("O(log N) for N elements")
    .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn arlen(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let array = find(cx, args.word()?)?;
    cx.out.unsigned(array.map_or(0, |array| array.span()));
    Ok(Flow::Done)
}

/// ARCOUNT key -- returns the number of elements that exist.
pub(super) const ARCOUNT: Command = Command::new(
    "arcount",
    2,
    arcount,
    Docs::new("array", SINCE, "Count the used indexes of an array")
        .complexity("O(1)")
        .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn arcount(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let array = find(cx, args.word()?)?;
    cx.out.unsigned(array.map_or(0, |array| array.count()));
    Ok(Flow::Done)
}
