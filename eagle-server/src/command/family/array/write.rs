//! Changing an array by index: ARSET, ARMSET, ARDEL, ARDELRANGE.

use super::{SINCE, TYPE, UPDATES, ascending, in_a_row, index};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use eagle_base::config::special::EventClasses;
use std::ops::RangeInclusive;

const DELETES: &[KeySpec] = &[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])];

/// ARSET key index value [value ...] -- stores values from an index on. Returns how many of the places were empty.
pub(super) const ARSET: Command = Command::new(
    "arset",
    -4,
    arset,
    Docs::new(
        "array",
        SINCE,
        "Write values to an array, from an index upwards",
    )
    .complexity("O(log N) per value, for N elements")
    .syntax("key index value [value ...]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::ARRAY)
.keys(UPDATES);

fn arset(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const OVERFLOW: CommandError = CommandError::new("ERR array index overflow");
    let (key, first, db) = (args.word()?, index(args.word()?)?, cx.db());
    let elements = in_a_row(first, args.rest()).ok_or(OVERFLOW)?;
    let added = cx.view.array_set(db, key, &elements, None)?;
    cx.notify(TYPE.events, "arset", key);
    cx.reply_integer(added as i64)
}

/// ARMSET key index value [index value ...] -- stores values at indexes. Returns how many of the places were empty.
pub(super) const ARMSET: Command = Command::new(
    "armset",
    -4,
    armset,
    Docs::new("array", SINCE, "Write pairs of index and value to an array")
        .complexity("O(log N) per value, for N elements")
        .syntax("key index value [index value ...]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::ARRAY)
.keys(UPDATES);

fn armset(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let mut elements = Vec::with_capacity(args.len() / 2);
    for [at, value] in pairs(cx, &args)? {
        elements.push((index(at)?, *value));
    }
    let added = cx.view.array_set(db, key, &ascending(elements), None)?;
    cx.notify(TYPE.events, "armset", key);
    cx.reply_integer(added as i64)
}

/// The remaining arguments, two by two.
fn pairs<'k>(cx: &Context<'_>, args: &Args<'k>) -> Result<&'k [[&'k [u8]; 2]], CommandError> {
    match args.rest().as_chunks() {
        (pairs, []) => Ok(pairs),
        _ => Err(errors::wrong_arity(&cx.entry.full_name)),
    }
}

/// ARDEL key index [index ...] -- removes elements. Returns their number.
pub(super) const ARDEL: Command = Command::new(
    "ardel",
    -3,
    ardel,
    Docs::new("array", SINCE, "Empty single indexes of an array")
        .complexity("O(log N) per index, for N elements")
        .syntax("key index [index ...]"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::ARRAY)
.keys(DELETES);

fn ardel(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let ranges = args.rest().iter().map(|word| index(word).map(|at| at..=at));
    let ranges: Vec<_> = ranges.collect::<Result<_, _>>()?;
    delete(cx, key, &ranges, "ardel")
}

/// ARDELRANGE key start end [start end ...] -- removes the elements in ranges. Returns their number.
pub(super) const ARDELRANGE: Command = Command::new(
    "ardelrange",
    -4,
    ardelrange,
    Docs::new("array", SINCE, "Empty ranges of an array")
        .complexity("O(log N) per range and per removed element, for N elements")
        .syntax("key start end [start end ...]"),
)
.flags(&[Flags::WRITE])
.family(Categories::ARRAY)
.keys(DELETES);

fn ardelrange(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let mut ranges = Vec::with_capacity(args.len() / 2);
    for [start, end] in pairs(cx, &args)? {
        let (start, end) = (index(start)?, index(end)?);
        ranges.push(start.min(end)..=start.max(end));
    }
    delete(cx, key, &ranges, "ardelrange")
}

fn delete(
    cx: &mut Context<'_>,
    key: &[u8],
    ranges: &[RangeInclusive<u64>],
    event: &'static str,
) -> Outcome {
    let db = cx.db();
    let deleted = cx.view.array_delete(db, key, ranges)?;
    if deleted.count > 0 {
        cx.notify(TYPE.events, event, key);
    }
    if deleted.key_gone {
        cx.notify(EventClasses::GENERIC, "del", key);
    }
    cx.reply_integer(deleted.count as i64)
}
