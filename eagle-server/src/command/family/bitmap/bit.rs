//! Single bits: SETBIT, GETBIT; and functions that all bit commands share.

use crate::command::request::args::Args;
use crate::command::request::context::{Context, Outcome};
use crate::command::request::errors::CommandError;
use crate::command::request::spec::{
    Categories, Command, Docs, Flags, KeyFlags, KeySpec, UPDATED_KEY,
};
use eagle_base::config::special::EventClasses;
use eagle_core::bits::bitmap;
use eagle_core::store::StringForm;
use eagle_core::text::integer::parse_i64;

/// SETBIT key offset value -- sets or clears a bit of the string at `key`, which is created or extended with zero
/// bytes if necessary. Returns the previous bit.
pub(super) const SETBIT: Command = Command::new(
    "setbit",
    4,
    setbit,
    Docs::new(
        "bitmap",
        "2.2.0",
        "Write one bit of a string, and reply with the old bit",
    )
    .complexity("O(1)")
    .syntax("key offset value:integer"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::BITMAP)
.keys(UPDATED_KEY);

fn setbit(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    const BAD_BIT: CommandError = CommandError::new("ERR bit is not an integer or out of range");
    let (key, offset) = (args.word()?, parse_offset(cx, args.word()?)?);
    let on = match parse_i64(args.word()?) {
        Some(0) => false,
        Some(1) => true,
        _ => return Err(BAD_BIT),
    };
    let (db, at) = (cx.db(), offset >> 3);
    let window = cx.view.string_window(db, key, at)?;
    let before = bitmap::get(&window.bytes, offset & 7);
    let changes = at >= window.len || before != on;
    if changes {
        let mut byte = [window.bytes[0]];
        bitmap::set(&mut byte, offset & 7, on);
        cx.view.write_string(db, key, at, &byte)?;
    } else if !window.is_raw {
        make_raw(cx, key)?;
    }
    tell(cx, key, changes);
    cx.reply_bool(before)
}

/// GETBIT key offset -- a bit of the string at `key`; 0 beyond its end.
pub(super) const GETBIT: Command = Command::new(
    "getbit",
    3,
    getbit,
    Docs::new("bitmap", "2.2.0", "Read one bit of a string")
        .complexity("O(1)")
        .syntax("key offset"),
)
.flags(&[Flags::READONLY, Flags::FAST])
.family(Categories::BITMAP)
.keys(&[KeySpec::index(1, &[KeyFlags::RO, KeyFlags::ACCESS])]);

fn getbit(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, offset) = (args.word()?, parse_offset(cx, args.word()?)?);
    let byte = cx.view.string_byte(cx.db(), key, offset >> 3);
    let byte = cx.noted(byte)?.unwrap_or(0);
    cx.reply_bool(bitmap::get(&[byte], offset & 7))
}

pub(super) const BAD_OFFSET: CommandError =
    CommandError::new("ERR bit offset is not an integer or out of range");

/// Parses a bit position, and checks that a string can have it.
pub(super) fn parse_offset(cx: &Context<'_>, word: &[u8]) -> Result<u64, CommandError> {
    parse_i64(word)
        .ok_or(BAD_OFFSET)
        .and_then(|offset| check_offset(cx, offset))
}

/// Refuses positions beyond the longest string that a client may write. A primary may have a higher limit.
pub(super) fn check_offset(cx: &Context<'_>, offset: i64) -> Result<u64, CommandError> {
    u64::try_from(offset)
        .ok()
        .filter(|offset| {
            cx.origin().has_run_before() || offset >> 3 < cx.config.clients.proto_max_bulk_len
        })
        .ok_or(BAD_OFFSET)
}

/// Gives a short string the `raw` encoding, as Redis does even if the command changed no bit. This is not reported as
/// a change.
pub(super) fn make_raw(cx: &mut Context<'_>, key: &[u8]) -> Result<(), CommandError> {
    let db = cx.session.db;
    if let Some(value) = cx.view.string(db, key)? {
        let bytes = value.into_vec();
        cx.view.recode_string(db, key, &bytes, StringForm::Raw)?;
    }
    Ok(())
}

/// Reports that a string was changed. If nothing has changed, there is no event and no effect.
pub(super) fn tell(cx: &mut Context<'_>, key: &[u8], changes: bool) {
    if changes {
        cx.notify(EventClasses::STRING, "setbit", key);
    } else {
        cx.effects.none();
    }
}
