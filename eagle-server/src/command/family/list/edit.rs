//! Changing lists in the middle: LSET, LINSERT, LREM, LTRIM.

use super::pop::note_if_gone;
use super::read::range;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors;
use crate::command::request::sample::COUNT_OUT_OF_RANGE;
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use eagle_base::config::special::EventClasses;
use eagle_core::store::End;

/// LSET key index element -- replaces the element at a position.
pub(super) const LSET: Command = Command::new(
    "lset",
    4,
    lset,
    Docs::new(
        "list",
        "1.0.0",
        "Overwrite the element at a position of a list",
    )
    .complexity("O(log N) for a list of N elements")
    .syntax("key index element"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::LIST)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])])
.replies_first();

fn lset(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let Some(list) = cx.view.list(db, key)? else {
        return Err(errors::NO_SUCH_KEY);
    };
    let len = list.len() as i64;
    let mut index = args.integer()?;
    if cx.origin().has_run_before() && !(-len..len).contains(&index) {
        // Redis 8 and Valkey cut the index to 32 bits, and propagate it as it was written.
        index = i64::from(index as i32);
    }
    let index = if index < 0 {
        len.saturating_add(index)
    } else {
        index
    };
    if !(0..len).contains(&index) {
        return Err(errors::INDEX_OUT_OF_RANGE);
    }
    cx.view.list_set(db, key, index as u64, args.word()?)?;
    cx.notify(EventClasses::LIST, "lset", key);
    cx.reply_ok()
}

/// LINSERT key <BEFORE | AFTER> pivot element -- inserts an element next to the first one that equals the pivot.
/// Returns the new length, or -1.
pub(super) const LINSERT: Command = Command::new(
    "linsert",
    5,
    linsert,
    Docs::new(
        "list",
        "2.2.0",
        "Put an element next to the first one that equals a pivot",
    )
    .complexity("O(N) for N elements before the pivot")
    .syntax("key where=<BEFORE | AFTER> pivot element"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::LIST)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::INSERT])]);

fn linsert(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let behind = if args.accept("AFTER") {
        true
    } else if args.accept("BEFORE") {
        false
    } else {
        return Err(errors::SYNTAX);
    };
    let (pivot, element) = (args.word()?, args.word()?);
    let Some(list) = cx.view.list(db, key)? else {
        return cx.reply_integer(0);
    };
    let len = list.len();
    let mut found = None;
    list.iter().search(pivot, len, |index| {
        found = Some(index);
        false
    });
    let Some(found) = found else {
        return cx.reply_integer(-1);
    };
    let index = found + u64::from(behind);
    if index == len {
        cx.view.list_push(db, key, &[element], End::Tail)?;
    } else {
        cx.view.list_insert(db, key, index, element)?;
    }
    cx.note_grown(key);
    cx.notify(EventClasses::LIST, "linsert", key);
    cx.reply_integer(len as i64 + 1)
}

/// LREM key count element -- removes elements equal to this one: `count` from the head, from the tail if it is
/// negative, or all if it is zero.
pub(super) const LREM: Command = Command::new(
    "lrem",
    4,
    lrem,
    Docs::new(
        "list",
        "1.0.0",
        "Delete the elements of a list that equal a value",
    )
    .complexity("O(N) for N compared elements")
    .syntax("key count element"),
)
.flags(&[Flags::WRITE])
.family(Categories::LIST)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])]);

fn lrem(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, count, element) = (args.word()?, args.integer()?, args.word()?);
    if count == i64::MIN
        && cx.config.dialect().lrem_refuses_lowest_count
        && !cx.origin().has_run_before()
    {
        return Err(COUNT_OUT_OF_RANGE);
    }
    let db = cx.db();
    if cx.view.list(db, key)?.is_none() {
        return cx.reply_integer(0);
    }
    let from = if count < 0 { End::Tail } else { End::Head };
    let count_max = match count.unsigned_abs() {
        0 => u64::MAX,
        count => count,
    };
    let removed = cx.view.list_remove(db, key, element, count_max, from)?;
    if removed > 0 {
        cx.notify(EventClasses::LIST, "lrem", key);
        note_if_gone(cx, key);
    }
    cx.reply_integer(removed as i64)
}

/// LTRIM key start stop -- removes all elements outside a range of positions.
pub(super) const LTRIM: Command = Command::new(
    "ltrim",
    4,
    ltrim,
    Docs::new(
        "list",
        "1.0.0",
        "Keep one range of a list, and delete the rest",
    )
    .complexity("O(log N) per removed chunk, for a list of N elements")
    .syntax("key start stop:integer"),
)
.flags(&[Flags::WRITE])
.family(Categories::LIST)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])]);

fn ltrim(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, start, stop) = (args.word()?, args.integer()?, args.integer()?);
    let db = cx.db();
    let Some(list) = cx.view.list(db, key)? else {
        return cx.reply_ok();
    };
    let (start, kept) = range(start, stop, list.len());
    if cx.view.list_trim(db, key, start, kept)? == 0 {
        // For WATCH and client-side caching, it still counts as a change.
        cx.view.note_touched(db, key);
    }
    cx.notify(EventClasses::LIST, "ltrim", key);
    note_if_gone(cx, key);
    cx.reply_ok()
}
