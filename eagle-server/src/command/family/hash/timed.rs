//! Reading or writing fields together with their expiry: HGETEX, HSETEX; and HGETDEL. From Redis 8.0.

use super::arguments::{Expiry, Options, WRONG_COUNT, only_fields};
use super::expiry::note_changes;
use super::past::{
    delete_at_once_instead, delete_instead, left_expired, note_expired, note_past, notify_if_gone,
    remove_expired,
};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{
    Categories, Command, Docs, Flags, KeyFlags, KeySpec, POPPED_KEY,
};
use eagle_core::store::{FieldChange, FieldRule, FieldTtl};
use itoa::Buffer;
use std::collections::HashSet;

/// HGETDEL key FIELDS numfields field [field ...] -- returns the values of fields, and deletes the fields.
pub(super) const HGETDEL: Command = Command::new(
    "hgetdel",
    -5,
    hgetdel,
    Docs::new(
        "hash",
        "8.0.0",
        "Take fields out of a hash, and reply with their values",
    )
    .complexity("O(N) for N named fields")
    .syntax("key FIELDS fields=<numfields:integer field [field ...]>"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::HASH)
.keys(POPPED_KEY);

fn hgetdel(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let fields = only_fields(cx, key, args, WRONG_COUNT)?;
    let values = live_values(cx, key, fields)?;
    let (mut named, mut removed) = (HashSet::new(), Vec::new());
    cx.out.array(fields.len());
    for (field, value) in fields.iter().zip(values) {
        // If a field is named twice, it is gone the second time.
        let value = value.filter(|_| named.insert(field));
        removed.extend(value.map(|_| *field));
        cx.out.bulk_or_null(value);
    }
    if cx.view.hash_remove(db, key, &removed)? > 0 {
        // Replicas must keep the expired fields that are kept here.
        let keeps_expired = cx.config.dialect().leaves_expired_fields;
        delete_at_once_instead(cx, key, if keeps_expired { &removed[..] } else { fields });
        cx.notify_fields("hdel", key, removed);
        notify_if_gone(cx, key);
    }
    Ok(Flow::Done)
}

/// HGETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] FIELDS
/// numfields field [field ...] -- returns the values of fields, and sets or removes their expiry.
pub(super) const HGETEX: Command = Command::new(
    "hgetex",
    -5,
    hgetex,
    Docs::new("hash", "8.0.0", "Read fields of a hash, and change when they expire")
        .complexity("O(1) per field; O(log N) if its expiry changes, and N fields expire")
        .syntax("key expiration=[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] FIELDS fields=<numfields:integer field [field ...]>"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(
    1,
    &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::UPDATE],
)
.notes("It is a write, since its options change the expiry")]);

fn hgetex(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let Options { expiry, fields, .. } = Options::of_get(cx, key, args)?;
    // The change to the expiry: set it, remove it, or none.
    let ttl_at = match expiry {
        Expiry::At(at_ms) => Some(Some(at_ms)),
        Expiry::Forever => Some(None),
        Expiry::Unsaid | Expiry::Keep => None,
    };
    let values = live_values(cx, key, fields)?;
    let mut changes = match ttl_at {
        Some(ttl_at) => cx
            .view
            .hash_expire(db, key, fields, ttl_at, FieldRule::Any)?,
        None => vec![FieldChange::NoTtl; fields.len()],
    };
    cx.out.array(fields.len());
    for (value, change) in values.iter().zip(&changes) {
        // If a field is named twice, it may be gone the second time.
        let value = value.filter(|_| *change != FieldChange::Absent);
        cx.out.bulk_or_null(value);
    }
    if changes.contains(&FieldChange::Done) && !cx.config.dialect().leaves_expired_fields {
        // Replicas get all names, unless expired fields may be among them.
        changes.fill(FieldChange::Done);
    }
    note_changes(cx, key, (fields, &changes), ttl_at.flatten(), None);
    Ok(Flow::Done)
}

/// The values of fields. Expired ones have none.
fn live_values<'a>(
    cx: &mut Context<'a>,
    key: &[u8],
    fields: &[&[u8]],
) -> Result<Vec<Option<&'a [u8]>>, CommandError> {
    let db = cx.db();
    remove_expired(cx, key, fields)?;
    let mut finder = cx.view.hash(db, key)?.map(|hash| hash.finder());
    let values = fields.iter().map(|field| finder.as_mut()?.get(field));
    Ok(values.collect())
}

/// HSETEX key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds |
/// KEEPTTL] FIELDS numfields field value [field value ...] -- sets fields and their expiry. FNX: only if none of them
/// exists; FXX: only if all do. NX and XX (Valkey) say the same of the key.
pub(super) const HSETEX: Command = Command::new(
    "hsetex",
    -6,
    hsetex,
    Docs::new("hash", "8.0.0", "Write fields of a hash together with their expiry")
        .complexity("O(1) per field; O(log N) if its expiry changes, and N fields expire")
        .syntax("key key-condition=[NX | XX]{9.1.0} condition=[FNX | FXX] expiration=[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] FIELDS fields=<numfields:integer data=<field value> [data=<field value> ...]>"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])]);

fn hsetex(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let options = Options::of_set(cx, key, args)?;
    let pairs = options.fields.as_chunks::<2>().0.iter();
    let pairs: Vec<(&[u8], &[u8])> = pairs.map(|[name, value]| (*name, *value)).collect();
    let names: Vec<&[u8]> = pairs.iter().map(|(name, _)| *name).collect();
    let (holds, met) = check(cx, key, &options, &names)?;
    if !holds {
        remove_expired(cx, key, &met)?;
        return cx.reply_integer(0);
    }
    let mut expired = left_expired(cx, key, names.iter().copied())?;
    if expired.is_empty() {
        expired = met;
    }
    let ttl = match options.expiry {
        Expiry::At(at_ms) if cx.is_past(at_ms) => return set_past(cx, key, &pairs, &expired),
        Expiry::At(at_ms) => FieldTtl::At(at_ms),
        Expiry::Keep => FieldTtl::Keep,
        Expiry::Unsaid | Expiry::Forever => FieldTtl::Clear,
    };
    // Replicas do not expire fields themselves. So they are told of expired ones, or get the write without its condition.
    let leaves_expired = cx.config.dialect().leaves_expired_fields;
    if !leaves_expired {
        delete_instead(cx, key, &expired);
    }
    if ttl == FieldTtl::Keep && !expired.is_empty() {
        // An expired field has no expiry to keep.
        let renewed: Vec<(&[u8], &[u8])> = expired.iter().map(|name| (*name, &b""[..])).collect();
        cx.view.hash_set_many(db, key, &renewed)?;
        if leaves_expired {
            let words = renewed.iter().flat_map(|(name, value)| [*name, *value]);
            let words: Vec<&[u8]> = [&b"HSET"[..], key].into_iter().chain(words).collect();
            cx.effects.instead(db, &words);
        }
    }
    cx.view.hash_set_timed(db, key, &pairs, ttl)?;
    let fields_exist = options.fields_exist.filter(|_| !leaves_expired);
    set_instead(cx, key, fields_exist, ttl, options.fields);
    cx.out.integer(1);
    note_expired(cx, key, &expired);
    let names = pairs.iter().map(|(name, _)| *name);
    cx.notify_fields("hset", key, names.clone());
    if let FieldTtl::At(_) = ttl {
        cx.notify_fields("hexpire", key, names);
    }
    Ok(Flow::Done)
}

/// Whether the conditions of HSETEX hold, and the expired fields that were met in finding that out.
fn check<'f>(
    cx: &Context<'_>,
    key: &[u8],
    options: &Options<'_>,
    names: &[&'f [u8]],
) -> Result<(bool, Vec<&'f [u8]>), CommandError> {
    let hash = cx.view.hash(cx.db(), key)?;
    let mut met = Vec::new();
    let holds = options.key_exists != Some(hash.is_none())
        && options.fields_exist.is_none_or(|wanted| {
            names.iter().all(|name| {
                if hash.is_some_and(|hash| hash.has_expired(name)) {
                    met.push(*name);
                }
                hash.is_some_and(|hash| hash.contains(name)) == wanted
            })
        });
    Ok((holds, met))
}

/// Sets fields with a time in the past: they are removed at once.
fn set_past(
    cx: &mut Context<'_>,
    key: &[u8],
    pairs: &[(&[u8], &[u8])],
    expired: &[&[u8]],
) -> Outcome {
    let db = cx.db();
    let names: Vec<&[u8]> = pairs.iter().map(|(name, _)| *name).collect();
    let expires = cx.config.dialect().past_time_expires;
    // Where fields are not set first, only a missing hash is made, for its events.
    if !expires || cx.view.hash(db, key)?.is_none() {
        cx.view.hash_set_many(db, key, pairs)?;
    }
    cx.view.hash_remove(db, key, &names)?;
    cx.out.integer(1);
    if !expires {
        delete_instead(cx, key, expired);
        note_expired(cx, key, expired);
    }
    cx.notify_fields("hset", key, names.iter().copied());
    if expires {
        cx.notify_fields("hexpire", key, names.iter().copied());
    }
    note_past(cx, key, &names);
    Ok(Flow::Done)
}

/// Replicates HSETEX without NX and XX, and with a Unix time: both families read that.
fn set_instead(
    cx: &mut Context<'_>,
    key: &[u8],
    fields_exist: Option<bool>,
    ttl: FieldTtl,
    pairs: &[&[u8]],
) {
    if !cx.effects.are_wanted() {
        return;
    }
    let (mut at, mut count) = (Buffer::new(), Buffer::new());
    let mut words: Vec<&[u8]> = vec![b"HSETEX", key];
    words.extend(fields_exist.map(|exist| if exist { &b"FXX"[..] } else { &b"FNX"[..] }));
    match ttl {
        FieldTtl::Clear => {}
        FieldTtl::Keep => words.push(b"KEEPTTL"),
        FieldTtl::At(at_ms) => words.extend([b"PXAT", at.format(at_ms).as_bytes()]),
    }
    words.extend([b"FIELDS", count.format(pairs.len() / 2).as_bytes()]);
    words.extend(pairs);
    cx.effects.instead(cx.session.db, &words);
}
