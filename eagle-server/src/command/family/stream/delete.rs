//! XDELEX and XACKDEL: deleting entries with regard to the groups that refer to them.

use super::effect::Group;
use super::id;
use super::references::{References, Removal, is_needed};
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec};
use eagle_base::config::special::EventClasses;

const COUNT_RANGE: CommandError = CommandError::new("ERR Number of IDs must be a positive integer");
const COUNT_WRONG: CommandError =
    CommandError::new("ERR The `numids` parameter must match the number of arguments");
const NO_IDS: CommandError = CommandError::new("ERR IDS option is required");

/// What is replied for an ID.
const MISSING: i64 = -1;
const DELETED: i64 = 1;
const STILL_NEEDED: i64 = 2;

/// XDELEX key [KEEPREF|DELREF|ACKED] IDS numids id [id ...] -- deletes entries. Returns what became of each.
pub(super) const XDELEX: Command = Command::new(
    "xdelex",
    -5,
    xdelex,
    Docs::new(
        "stream",
        "8.2.0",
        "Delete entries of a stream, with a rule for the groups that refer to them",
    )
    .complexity("O(log N) per ID and group, for a stream of N entries")
    .syntax("key condition=[KEEPREF | DELREF | ACKED] IDS ids=<numids:integer id [id ...]>"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::STREAM)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])]);

fn xdelex(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let is_there = cx.view.stream(cx.db(), key)?.is_some();
    delete(cx, key, None, args, is_there)
}

/// XACKDEL key group [KEEPREF|DELREF|ACKED] IDS numids id [id ...] -- acknowledges pending entries and deletes them.
/// Returns what became of each.
pub(super) const XACKDEL: Command = Command::new(
    "xackdel",
    -6,
    xackdel,
    Docs::new(
        "stream",
        "8.2.0",
        "Confirm entries for a group, and delete them from the stream",
    )
    .complexity("O(log N) per ID and group, for a stream of N entries")
    .syntax("key group condition=[KEEPREF | DELREF | ACKED] IDS ids=<numids:integer id [id ...]>"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::STREAM)
.keys(&[KeySpec::index(
    1,
    &[KeyFlags::RW, KeyFlags::UPDATE, KeyFlags::DELETE],
)]);

fn xackdel(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, group) = (args.word()?, args.word()?);
    let stream = cx.noted(cx.view.stream(cx.db(), key))?;
    let is_there = stream.is_some_and(|stream| stream.group(group).is_some());
    delete(cx, key, Some(group), args, is_there)
}

/// Parses the options, in any order: how groups are treated, and the words of the IDs.
fn parse<'k>(mut args: Args<'k>) -> Result<(References, &'k [&'k [u8]]), CommandError> {
    let (mut references, mut ids) = (None, None);
    while !args.is_empty() {
        if references.is_none()
            && let Some(given) = References::accept(&mut args)
        {
            references = Some(given);
        } else if args.len() > 1 && args.accept("ids") {
            let Ok(count @ 1..) = parse_integer(args.word()?) else {
                return Err(COUNT_RANGE);
            };
            ids = Some(id::take(&mut args, count).ok_or(COUNT_WRONG)?);
        } else {
            return Err(errors::SYNTAX);
        }
    }
    Ok((references.unwrap_or(References::Keep), ids.ok_or(NO_IDS)?))
}

/// Deletes the entries; with a group, only those that are pending there. `is_there`: the stream and the group exist.
fn delete(
    cx: &mut Context<'_>,
    key: &[u8],
    group: Option<&[u8]>,
    args: Args<'_>,
    is_there: bool,
) -> Outcome {
    let ((references, words), db) = (parse(args)?, cx.db());
    if !is_there {
        cx.out.array(words.len());
        words.iter().for_each(|_| cx.out.integer(MISSING));
        return Ok(Flow::Done);
    }
    let ids = id::all(words)?;
    let removal = Removal {
        db,
        key,
        references,
    };
    let (out, effects) = (&mut *cx.out, &mut *cx.effects);
    effects.none();
    out.array(ids.len());
    let mut deleted = Vec::new();
    cx.view.edit_stream(db, key, false, |stream| {
        let own = group.and_then(|name| stream.stream().group(name));
        let groups = match references {
            References::Keep => Vec::new(),
            _ => stream.stream().groups(),
        };
        let (mut acknowledged, mut taken) = (Vec::new(), Vec::new());
        for id in ids {
            if let Some(own) = &own {
                let Some(pending) = own.pending(id) else {
                    out.integer(MISSING);
                    continue;
                };
                stream.remove_pending(own, &pending)?;
                acknowledged.push(id);
            }
            if references == References::Acked && is_needed(&groups, id) {
                out.integer(STILL_NEEDED);
                continue;
            }
            let was_there = stream.delete(&[id])? > 0;
            deleted.extend(was_there.then_some(id));
            taken.push(id);
            out.integer(if was_there || own.is_some() {
                DELETED
            } else {
                MISSING
            });
        }
        if let Some(name) = group {
            Group { db, key, name }.acknowledged(effects, &acknowledged);
            stream.note(acknowledged.len() as u64);
        }
        if references == References::Delete {
            for group in &groups {
                removal.acknowledge(stream, group, &taken, effects)?;
            }
        }
        Ok(())
    })?;
    removal.deleted(cx.effects, &deleted);
    if !deleted.is_empty() {
        cx.notify(EventClasses::STREAM, "xdel", key);
    }
    Ok(Flow::Done)
}
