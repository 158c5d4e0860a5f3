//! Expiry of hash fields: HEXPIRE, HTTL, their variants, and HPERSIST. From Redis 7.4 and Valkey 9.0.

use super::arguments::{WRONG_COUNT, of_expire, only_fields};
use super::past::{left_expired, note_past, remove_expired};
use crate::command::family::expire::Condition;
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::deadline::Unit;
use crate::command::request::errors;
use crate::command::request::spec::{
    Categories, Command, Docs, Flags, Handler, KeyFlags, KeySpec, Scope,
};
use eagle_core::store::{FieldChange, FieldRule};
use itoa::Buffer;
use std::borrow::Cow;

const COMPLEXITY: &str =
    "O(1) per field to read its expiry; O(log N) to change it, if N fields expire";

/// The common part of the rows that set when fields expire.
const fn setting(name: &'static str, handler: Handler, docs: Docs) -> Command {
    Command::new(name, -6, handler, docs.complexity(COMPLEXITY))
        .flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
        .family(Categories::HASH)
        .keys(const { &[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])] })
}

/// The common part of the rows that report when fields expire.
const fn asking(name: &'static str, handler: Handler, summary: &'static str) -> Command {
    let docs = Docs::new("hash", "7.4.0", summary)
        .complexity(COMPLEXITY)
        .syntax("key FIELDS fields=<numfields:integer field [field ...]>");
    Command::new(name, -5, handler, docs)
        .flags(&[Flags::READONLY, Flags::FAST])
        .scope(Scope::Keys)
        .family(Categories::HASH)
        .keys(const { &[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])] })
}

/// HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...] -- sets the time to live of fields in
/// seconds.
pub(super) const HEXPIRE: Command = setting(
    "hexpire",
    hexpire,
    Docs::new("hash", "7.4.0", "Let fields of a hash expire after some seconds").syntax(
        "key seconds condition=[NX | XX | GT | LT] FIELDS fields=<numfields:integer field [field ...]>",
    ),
);

fn hexpire(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    expire(cx, args, Unit::Seconds)
}

/// HPEXPIRE key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...] -- HEXPIRE with milliseconds.
pub(super) const HPEXPIRE: Command = setting(
    "hpexpire",
    hpexpire,
    Docs::new("hash", "7.4.0", "Let fields of a hash expire after some milliseconds").syntax(
        "key milliseconds condition=[NX | XX | GT | LT] FIELDS fields=<numfields:integer field [field ...]>",
    ),
);

fn hpexpire(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    expire(cx, args, Unit::Millis)
}

/// HEXPIREAT key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...] -- sets when fields expire,
/// as a Unix time in seconds.
pub(super) const HEXPIREAT: Command = setting(
    "hexpireat",
    hexpireat,
    Docs::new("hash", "7.4.0", "Let fields of a hash expire at a Unix time in seconds").syntax(
        "key unix-time-seconds condition=[NX | XX | GT | LT] FIELDS fields=<numfields:integer field [field ...]>",
    ),
);

fn hexpireat(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    expire(cx, args, Unit::UnixSeconds)
}

/// HPEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...] -- HEXPIREAT with
/// milliseconds.
pub(super) const HPEXPIREAT: Command = setting(
    "hpexpireat",
    hpexpireat,
    Docs::new("hash", "7.4.0", "Let fields of a hash expire at a Unix time in milliseconds").syntax(
        "key unix-time-milliseconds condition=[NX | XX | GT | LT] FIELDS fields=<numfields:integer field [field ...]>",
    ),
);

fn hpexpireat(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    expire(cx, args, Unit::UnixMillis)
}

fn expire(cx: &mut Context<'_>, mut args: Args<'_>, unit: Unit) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let (at_ms, condition, fields) = of_expire(cx, key, args, unit)?;
    remove_expired(cx, key, fields)?;
    let (rule, word) = match condition {
        Condition { gt: true, .. } => (FieldRule::Later, Some("GT")),
        Condition { lt: true, .. } => (FieldRule::Earlier, Some("LT")),
        Condition { xx: true, .. } => (FieldRule::Present, Some("XX")),
        Condition { nx: true, .. } => (FieldRule::Absent, Some("NX")),
        _ => (FieldRule::Any, None),
    };
    // LT alone would also take the fields without an expiry.
    let (mut asked, mut refused) = (Cow::Borrowed(fields), Vec::new());
    if condition.xx
        && condition.lt
        && let Some(hash) = cx.view.hash(db, key)?
    {
        refused.extend(fields.iter().map(|field| hash.ttl_at(field) == Some(None)));
        let allowed = fields
            .iter()
            .zip(&refused)
            .filter(|(_, is_refused)| !**is_refused);
        asked = allowed.map(|(field, _)| *field).collect();
    }
    let changes = cx.view.hash_expire(db, key, &asked, Some(at_ms), rule)?;
    cx.out.array(fields.len());
    let mut answers = changes.iter();
    for index in 0..fields.len() {
        let change = match refused.get(index) {
            Some(true) => None,
            _ => answers.next(),
        };
        cx.out.integer(match change {
            Some(FieldChange::Absent) => -2,
            None | Some(FieldChange::Refused | FieldChange::NoTtl) => 0,
            Some(FieldChange::Done) => 1,
            Some(FieldChange::Deleted) => 2,
        });
    }
    note_changes(cx, key, (&asked, &changes), Some(at_ms), word);
    Ok(Flow::Done)
}

/// Tells replicas and listeners what a new expiry, or its removal, has done to fields. Replicas get the `condition` too.
pub(super) fn note_changes(
    cx: &mut Context<'_>,
    key: &[u8],
    (fields, changes): (&[&[u8]], &[FieldChange]),
    at_ms: Option<u64>,
    condition: Option<&str>,
) {
    let of = |change| {
        let pairs = fields.iter().zip(changes);
        let pairs = pairs.filter(move |(_, other)| **other == change);
        pairs.map(|(field, _)| *field).collect::<Vec<_>>()
    };
    if changes.contains(&FieldChange::Deleted) {
        return note_past(cx, key, &of(FieldChange::Deleted));
    }
    if !changes.contains(&FieldChange::Done) {
        return;
    }
    if cx.effects.are_wanted() {
        let changed = of(FieldChange::Done);
        let (mut at, mut count) = (Buffer::new(), Buffer::new());
        let mut words: Vec<&[u8]> = match at_ms {
            Some(at_ms) => vec![b"HPEXPIREAT", key, at.format(at_ms).as_bytes()],
            None => vec![b"HPERSIST", key],
        };
        words.extend(condition.map(str::as_bytes));
        words.extend([b"FIELDS", count.format(changed.len()).as_bytes()]);
        words.extend(changed.iter());
        cx.effects.instead(cx.session.db, &words);
    }
    let event = at_ms.map_or("hpersist", |_| "hexpire");
    cx.notify_fields(event, key, done(fields, changes));
}

/// The fields that have got their new expiry, or lost the old one.
fn done<'f>(fields: &[&'f [u8]], changes: &[FieldChange]) -> impl Iterator<Item = &'f [u8]> {
    let pairs = fields.iter().zip(changes);
    pairs.filter_map(|(field, change)| (*change == FieldChange::Done).then_some(*field))
}

/// HPERSIST key FIELDS numfields field [field ...] -- removes the expiry of fields.
pub(super) const HPERSIST: Command = Command::new(
    "hpersist",
    -5,
    hpersist,
    Docs::new("hash", "7.4.0", "Stop fields of a hash from expiring")
        .complexity(COMPLEXITY)
        .syntax("key FIELDS fields=<numfields:integer field [field ...]>"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::HASH)
.keys(&[KeySpec::index(1, &[KeyFlags::RW, KeyFlags::UPDATE])]);

fn hpersist(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, db) = (args.word()?, cx.db());
    let fields = only_fields(cx, key, args, WRONG_COUNT)?;
    remove_expired(cx, key, fields)?;
    let changes = cx.view.hash_expire(db, key, fields, None, FieldRule::Any)?;
    cx.out.array(changes.len());
    for change in &changes {
        cx.out.integer(match change {
            FieldChange::Done => 1,
            FieldChange::NoTtl => -1,
            _ => -2,
        });
    }
    if !left_expired(cx, key, fields.iter().copied())?.is_empty() {
        // Replicas would not know that some have expired.
        note_changes(cx, key, (fields, &changes), None, None);
    } else if changes.contains(&FieldChange::Done) {
        cx.notify_fields("hpersist", key, done(fields, &changes));
    }
    Ok(Flow::Done)
}

/// HTTL key FIELDS numfields field [field ...] -- the remaining seconds of fields, rounded; -1 for a field that
/// does not expire, -2 for one that does not exist.
pub(super) const HTTL: Command = asking(
    "httl",
    httl,
    "Tell how many seconds fields of a hash have left",
);

fn httl(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_expiries(cx, args, Unit::Seconds)
}

/// HPTTL key FIELDS numfields field [field ...] -- HTTL in milliseconds.
pub(super) const HPTTL: Command = asking(
    "hpttl",
    hpttl,
    "Tell how many milliseconds fields of a hash have left",
);

fn hpttl(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_expiries(cx, args, Unit::Millis)
}

/// HEXPIRETIME key FIELDS numfields field [field ...] -- the Unix time in seconds when fields expire; -1 and -2 as in
/// HTTL.
pub(super) const HEXPIRETIME: Command = asking(
    "hexpiretime",
    hexpiretime,
    "Tell when fields of a hash expire, in Unix seconds",
);

fn hexpiretime(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_expiries(cx, args, Unit::UnixSeconds)
}

/// HPEXPIRETIME key FIELDS numfields field [field ...] -- HEXPIRETIME in milliseconds.
pub(super) const HPEXPIRETIME: Command = asking(
    "hpexpiretime",
    hpexpiretime,
    "Tell when fields of a hash expire, in Unix milliseconds",
);

fn hpexpiretime(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    reply_expiries(cx, args, Unit::UnixMillis)
}

fn reply_expiries(cx: &mut Context<'_>, mut args: Args<'_>, unit: Unit) -> Outcome {
    let key = args.word()?;
    let fields = only_fields(cx, key, args, errors::SYNTAX)?;
    let hash = cx.noted(cx.view.hash(cx.db(), key))?;
    let rounding_ms = cx.config.dialect().field_time_rounding_ms;
    let base_ms = if unit.is_absolute() { 0 } else { cx.now_ms };
    cx.out.array(fields.len());
    let mut finder = hash.map(|hash| hash.finder());
    for field in fields {
        cx.out.integer(
            match finder.as_mut().and_then(|finder| finder.ttl_at(field)) {
                None => -2,
                Some(None) => -1,
                Some(Some(at_ms)) => {
                    let ms = at_ms.saturating_sub(base_ms);
                    let number = match unit {
                        Unit::Seconds | Unit::UnixSeconds => (ms + rounding_ms) / 1000,
                        Unit::Millis | Unit::UnixMillis => ms,
                    };
                    number as i64
                }
            },
        );
    }
    Ok(Flow::Done)
}
