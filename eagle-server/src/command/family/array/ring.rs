//! The index at which an array inserts, and arrays as rings: ARINSERT, ARRING, ARNEXT, ARSEEK, ARLASTITEMS.

use super::read::write_places;
use super::{PLACES_MAX, READS, SINCE, TYPE, UPDATES, ascending, find, in_a_row, position};
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, Scope};
use eagle_core::store::{ArrayElement, ArrayRef, Ttl};

/// ARINSERT key value [value ...] -- stores values from the array's next index on. Returns the index of the last.
pub(super) const ARINSERT: Command = Command::new(
    "arinsert",
    -3,
    arinsert,
    Docs::new(
        "array",
        SINCE,
        "Write values at the cursor of an array, and advance it",
    )
    .complexity("O(log N) per value, for N elements")
    .syntax("key value [value ...]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::ARRAY)
.keys(UPDATES);

fn arinsert(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const OVERFLOW: CommandError = CommandError::new("ERR insert index overflow");
    let (key, db) = (args.word()?, cx.db());
    let first = cx
        .view
        .array(db, key)?
        .map_or(0, |array| array.next_index());
    let elements = in_a_row(first, args.rest()).ok_or(OVERFLOW)?;
    let next = first + elements.len() as u64;
    cx.view.array_set(db, key, &elements, Some(next))?;
    cx.notify(TYPE.events, "arinsert", key);
    cx.out.unsigned(next - 1);
    Ok(Flow::Done)
}

/// ARRING key size value [value ...] -- like ARINSERT, but begins again at index 0 when it reaches `size`.
pub(super) const ARRING: Command = Command::new(
    "arring",
    -4,
    arring,
    Docs::new(
        "array",
        SINCE,
        "Write values at the cursor of an array, which wraps around at a size",
    )
    .complexity("O(log N) per value, for N elements; O(N) if the ring changes its size")
    .syntax("key size:integer value [value ...]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::ARRAY)
.keys(UPDATES);

fn arring(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let size = match parse_integer(args.word()?) {
        Ok(size @ 1..) => size as u64,
        Ok(_) => return Err(CommandError::new("ERR size must be positive")),
        Err(_) => return Err(CommandError::new("ERR invalid size")),
    };
    let array = cx.view.array(db, key)?;
    let kept = array.and_then(|array| resized(&array, size));
    let is_resized = kept.is_some();
    let mut next = match &kept {
        Some(kept) => kept.len() as u64,
        None => array.map_or(0, |array| array.next_index()),
    };
    let mut elements = kept.unwrap_or_default();
    for value in args.rest() {
        elements.push((next % size, *value));
        next = next % size + 1;
    }
    let elements = ascending(elements);
    if is_resized {
        cx.view.set_array(db, key, &elements, next, Ttl::Keep)?;
    } else {
        cx.view.array_set(db, key, &elements, Some(next))?;
    }
    cx.notify(TYPE.events, "arring", key);
    cx.out.unsigned(next - 1);
    Ok(Flow::Done)
}

/// Returns the elements that a ring array keeps when it is resized to `size` places, or `None` if no element has to move. Elements move if
/// the ring shrinks, or if it grows after it has wrapped around. The ring keeps its newest elements, back to the first gap, and the oldest
/// of them gets index 0.
fn resized<'a>(array: &ArrayRef<'a>, size: u64) -> Option<Vec<ArrayElement<'a>>> {
    let (span, next) = (array.span(), array.next_index());
    if size == span || size > span && !(1..span).contains(&next) {
        return None;
    }
    let newest = next.checked_sub(1).map_or(span - 1, |last| last % span);
    let places = (0..=newest).rev().chain((newest + 1..span).rev());
    let elements = array
        .range_back(0..=newest)
        .chain(array.range_back(newest + 1..=span));
    let unbroken = elements
        .zip(places)
        .take_while(|(element, place)| element.0 == *place);
    let values: Vec<_> = unbroken
        .take(size as usize)
        .map(|(element, _)| element.1)
        .collect();
    Some((0..).zip(values.into_iter().rev()).collect())
}

/// ARNEXT key -- returns the index at which ARINSERT stores next; null if there is none left.
pub(super) const ARNEXT: Command = Command::new(
    "arnext",
    2,
    arnext,
    Docs::new(
        "array",
        SINCE,
        "Read the cursor at which an array takes its next value",
    )
    .complexity("O(1)")
    .syntax("key"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn arnext(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    match find(cx, args.word()?)?.map_or(0, |array| array.next_index()) {
        u64::MAX => cx.out.null(),
        next => cx.out.unsigned(next),
    }
    Ok(Flow::Done)
}

/// ARSEEK key index -- sets the index at which ARINSERT and ARRING store next. Returns whether the array exists.
pub(super) const ARSEEK: Command = Command::new(
    "arseek",
    3,
    arseek,
    Docs::new(
        "array",
        SINCE,
        "Move the cursor at which an array takes its next value",
    )
    .complexity("O(1)")
    .syntax("key index"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::ARRAY)
.keys(UPDATES);

fn arseek(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, next, db) = (args.word()?, position(args.word()?)?, cx.db());
    let exists = cx.view.array(db, key)?.is_some();
    if exists {
        cx.view.array_set(db, key, &[], Some(next))?;
        cx.notify(TYPE.events, "arseek", key);
    }
    cx.reply_bool(exists)
}

/// ARLASTITEMS key count [REV] -- returns what is at the places inserted at last, the oldest first unless REV is given.
pub(super) const ARLASTITEMS: Command = Command::new(
    "arlastitems",
    -3,
    arlastitems,
    Docs::new(
        "array",
        SINCE,
        "Read the values just before the cursor of an array",
    )
    .complexity("O(log N + M) for N elements, M of them in the reply")
    .syntax("key count [REV]"),
)
.flags(&[Flags::READONLY])
.scope(Scope::Keys)
.family(Categories::ARRAY)
.keys(READS);

fn arlastitems(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const TOO_MANY: CommandError = CommandError::new("ERR count exceeds maximum of 1000000 items");
    let key = args.word()?;
    let count = parse_integer(args.word()?).map_err(|_| CommandError::new("ERR invalid COUNT"))?;
    let is_reversed = args.len() == 1 && args.accept("rev");
    let array = match args.len() {
        _ if count <= 0 => None,
        0 => find(cx, key)?,
        1 => return Err(errors::SYNTAX),
        _ => return Err(errors::wrong_arity(&cx.entry.full_name)),
    };
    let Some(array) = array else {
        cx.out.array(0);
        return Ok(Flow::Done);
    };
    let span = array.span();
    let count = span.min(count as u64);
    if count > array.count().max(PLACES_MAX) {
        return Err(TOO_MANY);
    }
    let last = array.next_index().checked_sub(1);
    let newest = last.filter(|last| *last < span).unwrap_or(span - 1);
    // From the newest back to index 0, and then on from the end.
    let wrapped = count.saturating_sub(newest + 1);
    let mut runs = vec![(newest, newest + 1 - (count - wrapped))];
    runs.extend((wrapped > 0).then(|| (span - 1, span - wrapped)));
    if !is_reversed {
        runs = runs
            .into_iter()
            .rev()
            .map(|(new, old)| (old, new))
            .collect();
    }
    cx.out.array(count as usize);
    for (start, end) in runs {
        write_places(cx.out, Some(array), start, end);
    }
    Ok(Flow::Done)
}
