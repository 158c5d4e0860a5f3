//! Numbers in hash fields: HINCRBY, HINCRBYFLOAT.

use super::past::{make_way, note_expired};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, UPDATED_KEY};
use eagle_core::store::FieldTtl;
use eagle_core::text::integer;
use eagle_core::text::long_double::LongDouble;

/// HINCRBY key field increment -- adds an integer to a field.
pub(super) const HINCRBY: Command = Command::new(
    "hincrby",
    4,
    hincrby,
    Docs::new("hash", "2.0.0", "Add an integer to the number in a field")
        .complexity("O(1)")
        .syntax("key field increment"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::HASH)
.keys(UPDATED_KEY)
.replies_first();

fn hincrby(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const NOT_INTEGER: CommandError = CommandError::new("ERR hash value is not an integer");
    let (key, field, increment) = (args.word()?, args.word()?, args.integer()?);
    let (old, is_replaced) = value(cx, key, field)?;
    let old = match old {
        Some(text) => integer::parse_i64(text).ok_or(NOT_INTEGER)?,
        None => 0,
    };
    let new = old
        .checked_add(increment)
        .ok_or(errors::INCREMENT_OVERFLOWS)?;
    let mut digits = itoa::Buffer::new();
    let text = digits.format(new).as_bytes();
    set_value(cx, key, field, text)?;
    if is_replaced {
        cx.effects
            .instead(cx.session.db, &[b"HSET", key, field, text]);
    }
    cx.out.integer(new);
    cx.notify_fields("hincrby", key, [field]);
    Ok(Flow::Done)
}

/// HINCRBYFLOAT key field increment -- adds a floating point number to a field.
pub(super) const HINCRBYFLOAT: Command = Command::new(
    "hincrbyfloat",
    4,
    hincrbyfloat,
    Docs::new(
        "hash",
        "2.6.0",
        "Add a decimal number to the number in a field",
    )
    .complexity("O(1)")
    .syntax("key field increment:double"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::HASH)
.keys(UPDATED_KEY)
.replies_first();

fn hincrbyfloat(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const NOT_FLOAT: CommandError = CommandError::new("ERR hash value is not a float");
    const NOT_FINITE: CommandError = CommandError::new("ERR value is NaN or Infinity");
    let (key, field, increment) = (args.word()?, args.word()?, args.word()?);
    let increment = LongDouble::parse(increment).ok_or(errors::NOT_FLOAT)?;
    if !increment.is_finite() {
        return Err(NOT_FINITE);
    }
    let old = match value(cx, key, field)?.0 {
        Some(text) => LongDouble::parse(text).ok_or(NOT_FLOAT)?,
        None => LongDouble::ZERO,
    };
    let new = old + increment;
    if !new.is_finite() {
        return Err(errors::INCREMENT_NOT_FINITE);
    }
    let text = new.print();
    let hash = cx.view.hash(cx.db(), key)?;
    let expires = hash.is_some_and(|hash| hash.ttl_at(field).flatten().is_some());
    set_value(cx, key, field, &text)?;
    let db = cx.db();
    if expires {
        cx.effects.instead(
            db,
            &[b"HSETEX", key, b"KEEPTTL", b"FIELDS", b"1", field, &text],
        );
    } else {
        cx.effects.instead(db, &[b"HSET", key, field, &text]);
    }
    cx.out.bulk(&text);
    cx.notify_fields("hincrbyfloat", key, [field]);
    Ok(Flow::Done)
}

/// The value of a field. An expired field is deleted first, or replaced by one without an expiry; the second
/// result says that it was replaced.
fn value<'a>(
    cx: &mut Context<'a>,
    key: &[u8],
    field: &[u8],
) -> Result<(Option<&'a [u8]>, bool), CommandError> {
    let db = cx.db();
    let value = cx.view.hash(db, key)?.and_then(|hash| hash.get(field));
    if value.is_none() && make_way(cx, key, field)? {
        cx.view.hash_set(db, key, field, b"0")?;
        note_expired(cx, key, &[field]);
        return Ok((None, true));
    }
    Ok((value, false))
}

/// Sets the value of a field, and keeps its expiry.
fn set_value(
    cx: &mut Context<'_>,
    key: &[u8],
    field: &[u8],
    value: &[u8],
) -> Result<(), CommandError> {
    cx.view
        .hash_set_timed(cx.session.db, key, &[(field, value)], FieldTtl::Keep)?;
    Ok(())
}
