//! Access to named hash fields: HGET, HSET and similar commands.

use super::past::{delete_at_once_instead, left_expired, make_way, note_expired};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, KeyFlags, KeySpec, Scope};
use eagle_base::config::special::EventClasses;
use hashbrown::HashSet;
use smallvec::SmallVec;

/// HGET key field -- the value of a field, or null.
pub(super) const HGET: Command = Command::new(
    "hget",
    3,
    hget,
    Docs::new("hash", "2.0.0", "Read one field of a hash")
        .complexity("O(1)")
        .syntax("key field"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn hget(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let value = field(cx, args)?;
    cx.out.bulk_or_null(value);
    Ok(Flow::Done)
}

/// HSTRLEN key field -- the length of a field's value in bytes; 0 if there is none.
pub(super) const HSTRLEN: Command = Command::new(
    "hstrlen",
    3,
    hstrlen,
    Docs::new("hash", "3.2.0", "Count the bytes in a field's value")
        .complexity("O(1)")
        .syntax("key field"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO])]);

fn hstrlen(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let value = field(cx, args)?;
    cx.reply_integer(value.map_or(0, |value| value.len() as i64))
}

/// HEXISTS key field -- whether a field exists.
pub(super) const HEXISTS: Command = Command::new(
    "hexists",
    3,
    hexists,
    Docs::new("hash", "2.0.0", "Test whether a hash has a field")
        .complexity("O(1)")
        .syntax("key field"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO])]);

fn hexists(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let value = field(cx, args)?;
    cx.reply_bool(value.is_some())
}

/// The value of a field, given as `key field`.
fn field<'a>(cx: &Context<'a>, mut args: Args<'_>) -> Result<Option<&'a [u8]>, CommandError> {
    let (key, field) = (args.word()?, args.word()?);
    let hash = cx.noted(cx.view.hash(cx.db(), key))?;
    Ok(hash.and_then(|hash| hash.get(field)))
}

/// HMGET key field [field ...] -- the values of the fields; null for a missing field.
pub(super) const HMGET: Command = Command::new(
    "hmget",
    -3,
    hmget,
    Docs::new("hash", "2.0.0", "Read several fields of a hash")
        .complexity("O(N) for N named fields")
        .syntax("key field [field ...]"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.scope(Scope::Keys)
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn hmget(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let hash = cx.noted(cx.view.hash(cx.db(), key))?;
    cx.out.array(args.len());
    let mut finder = hash.map(|hash| hash.finder());
    for field in args.rest() {
        cx.out
            .bulk_or_null(finder.as_mut().and_then(|finder| finder.get(field)));
    }
    Ok(Flow::Done)
}

/// HSET key field value [field value ...] -- sets fields of a hash, which is created if necessary. Returns the number
/// of new fields.
pub(super) const HSET: Command = Command::new(
    "hset",
    -4,
    hset,
    Docs::new(
        "hash",
        "2.0.0",
        "Write fields of a hash, and count the new ones",
    )
    .complexity("O(N) for N named fields")
    .syntax("key field value [field value ...]")
    .history(&[("4.0.0", "Takes several fields.")]),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])])
.replies_first();

fn hset(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let words = args.rest();
    let added = set_fields(cx, args)?;
    cx.out.integer(added as i64);
    notify_set(cx, words);
    Ok(Flow::Done)
}

/// HMSET key field value [field value ...] -- the older form of HSET for several fields.
pub(super) const HMSET: Command = Command::new(
    "hmset",
    -4,
    hmset,
    Docs::new("hash", "2.0.0", "Write fields of a hash, and reply OK")
        .complexity("O(N) for N named fields")
        .syntax("key field value [field value ...]")
        .deprecated("4.0.0", "`HSET`"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])])
.replies_first();

fn hmset(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    let words = args.rest();
    set_fields(cx, args)?;
    cx.out.ok();
    notify_set(cx, words);
    Ok(Flow::Done)
}

/// Raises the event of HSET, whose arguments are `words`.
#[inline]
pub(in crate::command::family) fn notify_set(cx: &mut Context<'_>, words: &[&[u8]]) {
    cx.notify_fields("hset", words[0], words[1..].iter().step_by(2).copied());
}

pub(in crate::command::family) fn set_fields(
    cx: &mut Context<'_>,
    mut args: Args<'_>,
) -> Result<usize, CommandError> {
    let (key, db) = (args.word()?, cx.db());
    let (pairs, []) = args.rest().as_chunks::<2>() else {
        return Err(errors::wrong_arity(&cx.entry.full_name));
    };
    let expired = left_expired(cx, key, pairs.iter().map(|[field, _]| *field))?;
    let added = match pairs {
        [[field, value]] => usize::from(cx.view.hash_set(db, key, field, value)?),
        _ => {
            let pairs: SmallVec<(&[u8], &[u8]), 8> = pairs
                .iter()
                .map(|[field, value]| (*field, *value))
                .collect();
            cx.view.hash_set_many(db, key, &pairs)?
        }
    };
    note_expired(cx, key, &expired);
    Ok(added + expired.len())
}

/// HSETNX key field value -- sets a field if it does not exist.
pub(super) const HSETNX: Command = Command::new(
    "hsetnx",
    4,
    hsetnx,
    Docs::new(
        "hash",
        "2.0.0",
        "Write a field, unless the hash already has it",
    )
    .complexity("O(1)")
    .syntax("key field value"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::INSERT])])
.replies_first();

fn hsetnx(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, field, value) = (args.word()?, args.word()?, args.word()?);
    let db = cx.db();
    let absent = cx
        .view
        .hash(db, key)?
        .is_none_or(|hash| !hash.contains(field));
    if absent {
        let is_left = make_way(cx, key, field)?;
        cx.view.hash_set(db, key, field, value)?;
        if is_left {
            cx.effects.instead(db, &[b"HSET", key, field, value]);
            note_expired(cx, key, &[field]);
        }
    }
    cx.out.integer(i64::from(absent));
    if absent {
        cx.notify_fields("hset", key, [field]);
    }
    Ok(Flow::Done)
}

/// HDEL key field [field ...] -- deletes fields. Returns their number.
pub(super) const HDEL: Command = Command::new(
    "hdel",
    -3,
    hdel,
    Docs::new(
        "hash",
        "2.0.0",
        "Remove fields from a hash, and the key with the last one",
    )
    .complexity("O(N) for N named fields")
    .syntax("key field [field ...]")
    .history(&[("2.4.0", "Takes several fields.")]),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::DELETE])]);

fn hdel(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let expired = left_expired(cx, key, args.rest().iter().copied())?;
    let mut present = Vec::new();
    if cx.config.monitoring.notify_keyspace_events.publish_fields()
        && let Some(hash) = cx.view.hash(db, key)?
    {
        let mut named = HashSet::new();
        let fields = args.rest().iter().copied();
        present.extend(fields.filter(|field| hash.contains(field) && named.insert(*field)));
    }
    let removed = if expired.is_empty() {
        cx.view.hash_remove(db, key, args.rest())?
    } else {
        let mut live = args.rest().to_vec();
        live.retain(|field| expired.binary_search(field).is_err());
        cx.effects.none();
        delete_at_once_instead(cx, key, &live);
        cx.view.hash_remove(db, key, &live)?
    };
    if removed > 0 {
        cx.notify_fields("hdel", key, present);
        if cx.view.find(db, key).is_none() {
            cx.notify(EventClasses::GENERIC, "del", key);
        }
    }
    cx.reply_integer(removed as i64)
}
