//! Writing whole strings, or reading and changing them at once: SET, SETNX, SETEX, PSETEX, GETSET, GETDEL, GETEX.

use super::compare::Comparison;
use super::set_options::{Condition, Lifetime, SetOptions, parse_getex};
use crate::command::request::args::Args;
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::deadline::{Unit, count_past_value};
use crate::command::request::errors::CommandError;
use crate::command::request::keys::KeyRef;
use crate::command::request::keys::KeyRefs;
use crate::command::request::spec::{
    Categories, Command, Docs, Flags, KeyFlags, KeySpec, POPPED_KEY, UPDATED_KEY,
};
use eagle_base::config::special::EventClasses;
use eagle_core::store::{StringForm, Ttl};
use smallvec::SmallVec;

/// SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] [EX seconds | PX milliseconds
/// | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] -- sets a string, whatever type the key had
/// before. `IFEQ` is in Valkey 8.1 and Redis 8.4, the other three conditions in Redis 8.4.
pub(super) const SET: Command = Command::new(
    "set",
    -3,
    set,
    Docs::new("string", "1.0.0", "Write a string, optionally with an expiry or under a condition")
        .complexity("O(1)")
        .syntax("key value condition=[NX | XX | IFEQ ifeq-value{8.1.0} | IFNE ifne-value{8.4.0} | IFDEQ ifdeq-digest{8.4.0} | IFDNE ifdne-digest{8.4.0}]{2.6.12} [GET]{6.2.0} expiration=[EX seconds{2.6.12} | PX milliseconds{2.6.12} | EXAT unix-time-seconds{6.2.0} | PXAT unix-time-milliseconds{6.2.0} | KEEPTTL{6.0.0}]")
        .history(&[
            ("2.6.12", "Takes `NX` or `XX`, and `EX` or `PX`."),
            ("6.0.0", "Takes `KEEPTTL`."),
            ("6.2.0", "Takes `EXAT`, `PXAT` and `GET`."),
            (
                "7.0.0",
                "Takes `GET` beside `NX`.",
            ),
            ("8.1.0", "Takes `IFEQ`."),
            ("8.4.0", "Takes `IFDEQ`, `IFDNE` and `IFNE`."),
        ]),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::STRING)
.keys(&[KeySpec::index(
    1,
    &[
        KeyFlags::RW,
        KeyFlags::ACCESS,
        KeyFlags::UPDATE,
        KeyFlags::VARIABLE_FLAGS,
    ],
)
.notes("With `GET` it also reads the old value")])
.find_keys(set_keys);

/// Finds the key. The old value is read only with `GET` or a comparison, as ACL rules may allow a user only to write.
fn set_keys(argv: &[&[u8]]) -> KeyRefs {
    let mut options = argv.iter().skip(3);
    let reads = |word: &[u8]| word.eq_ignore_ascii_case(b"GET") || Comparison::is_keyword(word);
    let flags = if options.any(|word| reads(word)) {
        KeyFlags::all(&[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::UPDATE])
    } else {
        KeyFlags::all(&[KeyFlags::OW, KeyFlags::UPDATE])
    };
    (1..argv.len().min(2))
        .map(|position| KeyRef { position, flags })
        .collect()
}

fn set(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, value) = (args.word()?, args.word()?);
    let options = match SetOptions::parse(args) {
        Err(_) if cx.origin().has_run_before() => SetOptions::parse_without_conditions(args, false),
        Ok(options) if options.has_lost_operand(cx, key) => {
            SetOptions::parse_without_conditions(args, true)
        }
        parsed => parsed,
    }?;
    let ttl = options.ttl(cx)?;
    if options.get {
        // Reply before the value is replaced, so that a long string can be written straight from its chunks. If a
        // later step fails, the error replaces this reply.
        cx.reply_string(key)?;
    }
    let written = options.condition.holds(cx, key)?;
    let has_expired = |at_ms| cx.is_past(at_ms) && cx.node.dialect().set_removes_past_key;
    if written && matches!(ttl, Ttl::At(at_ms) if has_expired(at_ms)) {
        cx.remove_past(key)?;
        count_past_value(cx.node);
    } else if written {
        cx.view
            .set_string(cx.session.db, key, value, StringForm::Auto, ttl)?;
        cx.notify(EventClasses::STRING, "set", key);
        if let Ttl::At(at_ms) = ttl {
            cx.notify(EventClasses::GENERIC, "expire", key);
            let is_kept = matches!(options.lifetime, Lifetime::Until(Unit::UnixMillis, _))
                && args.len() == 2
                && cx.config.dialect().set_with_unix_time_is_kept;
            if !is_kept {
                set_until(cx, key, value, at_ms);
            }
        } else if let Condition::If(_) = options.condition {
            // The condition was true here, so replicate a plain SET, which every version knows.
            let plain: &[&[u8]] = &[b"SET", key, value, b"KEEPTTL"];
            let words = plain.len() - usize::from(ttl != Ttl::Keep);
            cx.effects.instead(cx.session.db, &plain[..words]);
        } else if options.get {
            // Replicate it without `GET`: replicas do not need the old value.
            let mut words: SmallVec<&[u8], 6> = SmallVec::from(args.argv());
            let mut position = 0;
            words.retain(|word| {
                position += 1;
                position <= 3 || !word.eq_ignore_ascii_case(b"GET")
            });
            cx.effects.instead(cx.session.db, &words);
        }
    }
    match (options.get, written) {
        (true, _) => Ok(Flow::Done),
        (false, true) => cx.reply_ok(),
        (false, false) => cx.reply_null(),
    }
}

/// SETNX key value -- sets a string if the key does not exist.
pub(super) const SETNX: Command = Command::new(
    "setnx",
    3,
    setnx,
    Docs::new(
        "string",
        "1.0.0",
        "Write a string, unless the key is present",
    )
    .complexity("O(1)")
    .syntax("key value"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::STRING)
.keys(&[KeySpec::index(1, &[KeyFlags::OW, KeyFlags::INSERT])]);

fn setnx(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, value) = (args.word()?, args.word()?);
    let written = Condition::IfAbsent.holds(cx, key)?;
    if written {
        cx.view
            .set_string(cx.session.db, key, value, StringForm::Auto, Ttl::Clear)?;
        cx.notify(EventClasses::STRING, "set", key);
    }
    cx.reply_bool(written)
}

/// SETEX key seconds value -- sets a string that expires after this many seconds.
pub(super) const SETEX: Command = Command::new(
    "setex",
    4,
    setex,
    Docs::new(
        "string",
        "2.0.0",
        "Write a string that expires after some seconds",
    )
    .complexity("O(1)")
    .syntax("key seconds value"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::STRING)
.keys(&[KeySpec::index(1, &[KeyFlags::OW, KeyFlags::UPDATE])]);

fn setex(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    set_expiring(cx, args, Unit::Seconds)
}

/// PSETEX key milliseconds value -- sets a string that expires after this many milliseconds.
pub(super) const PSETEX: Command = Command::new(
    "psetex",
    4,
    psetex,
    Docs::new(
        "string",
        "2.6.0",
        "Write a string that expires after some milliseconds",
    )
    .complexity("O(1)")
    .syntax("key milliseconds value"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM])
.family(Categories::STRING)
.keys(&[KeySpec::index(1, &[KeyFlags::OW, KeyFlags::UPDATE])]);

fn psetex(cx: &mut Context<'_>, args: Args<'_>) -> Outcome {
    set_expiring(cx, args, Unit::Millis)
}

fn set_expiring(cx: &mut Context<'_>, mut args: Args<'_>, unit: Unit) -> Outcome {
    let (key, lifetime, value) = (args.word()?, args.word()?, args.word()?);
    let at_ms = unit.positive_instant(lifetime, cx.now_ms, &cx.entry.full_name)?;
    cx.view
        .set_string(cx.session.db, key, value, StringForm::Auto, Ttl::At(at_ms))?;
    cx.notify(EventClasses::STRING, "set", key);
    cx.notify(EventClasses::GENERIC, "expire", key);
    set_until(cx, key, value, at_ms);
    cx.reply_ok()
}

/// Replicates a string with an expiry, as SET with `PXAT`.
fn set_until(cx: &mut Context<'_>, key: &[u8], value: &[u8], at_ms: u64) {
    let mut digits = itoa::Buffer::new();
    let words = [b"SET", key, value, b"PXAT", digits.format(at_ms).as_bytes()];
    cx.effects.instead(cx.session.db, &words);
}

/// GETSET key value -- sets a string and returns the old one.
pub(super) const GETSET: Command = Command::new(
    "getset",
    3,
    getset,
    Docs::new(
        "string",
        "1.0.0",
        "Replace a string, and reply with the old one",
    )
    .complexity("O(1)")
    .syntax("key value")
    .deprecated("6.2.0", "`SET key value GET`"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::STRING)
.keys(UPDATED_KEY)
.replies_first();

fn getset(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let (key, value) = (args.word()?, args.word()?);
    cx.reply_string(key)?;
    cx.view
        .set_string(cx.session.db, key, value, StringForm::Auto, Ttl::Clear)?;
    cx.effects.instead(cx.session.db, &[b"SET", key, value]);
    cx.notify(EventClasses::STRING, "set", key);
    Ok(Flow::Done)
}

/// GETDEL key -- deletes a string and returns it.
pub(super) const GETDEL: Command = Command::new(
    "getdel",
    2,
    getdel,
    Docs::new("string", "6.2.0", "Remove a string, and reply with it")
        .complexity("O(1)")
        .syntax("key"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::STRING)
.keys(POPPED_KEY)
.replies_first();

fn getdel(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    if cx.reply_string(key)? {
        cx.view.remove(cx.session.db, key)?;
        cx.notify(EventClasses::GENERIC, "del", key);
        let is_lazy =
            cx.config.memory.lazyfree_lazy_user_del && cx.config.dialect().getdel_may_unlink;
        cx.effects.removal_instead(cx.session.db, key, is_lazy);
    }
    Ok(Flow::Done)
}

/// GETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] --
/// returns a string and changes its expiry.
pub(super) const GETEX: Command = Command::new(
    "getex",
    -2,
    getex,
    Docs::new(
        "string",
        "6.2.0",
        "Read a string, and change when it expires",
    )
    .complexity("O(1)")
    .syntax("key expiration=[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]"),
)
.flags(&[Flags::WRITE, Flags::FAST])
.family(Categories::STRING)
.keys(&[
    KeySpec::index(1, &[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::UPDATE])
        .notes("It is a write, since its options change the expiry"),
]).replies_first();

fn getex(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let lifetime = parse_getex(args)?;
    if cx.config.dialect().getex_checks_time_first {
        lifetime.instant(cx)?;
    }
    if cx.reply_string(key)? {
        change_lifetime(cx, key, lifetime)?;
    }
    Ok(Flow::Done)
}

/// Changes the expiry as GETEX asks. A time in the past deletes the key at once. This happens only with `EXAT` and
/// `PXAT`, as the other options must be positive.
fn change_lifetime(
    cx: &mut Context<'_>,
    key: &[u8],
    lifetime: Lifetime<'_>,
) -> Result<(), CommandError> {
    let db = cx.db();
    match lifetime.instant(cx)? {
        Some(at_ms) if cx.is_past(at_ms) => cx.remove_past(key)?,
        Some(at_ms) => {
            cx.view.set_ttl(db, key, Some(at_ms))?;
            cx.notify(EventClasses::GENERIC, "expire", key);
            let mut digits = itoa::Buffer::new();
            let words = [b"PEXPIREAT", key, digits.format(at_ms).as_bytes()];
            cx.effects.instead(db, &words);
        }
        None if lifetime == Lifetime::Forever
            && cx
                .view
                .find(db, key)
                .is_some_and(|entry| entry.ttl_at().is_some()) =>
        {
            cx.view.set_ttl(db, key, None)?;
            cx.notify(EventClasses::GENERIC, "persist", key);
            cx.effects.instead(db, &[b"PERSIST", key]);
        }
        None => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_reads_its_key_only_with_get() {
        let flags = |argv: &[&[u8]]| set_keys(argv).first().map(|key| key.flags);
        let reads = KeyFlags::all(&[KeyFlags::RW, KeyFlags::ACCESS, KeyFlags::UPDATE]);
        let writes = KeyFlags::all(&[KeyFlags::OW, KeyFlags::UPDATE]);
        assert_eq!(flags(&[b"SET", b"get", b"get"]), Some(writes));
        assert_eq!(flags(&[b"SET", b"k", b"v", b"NX", b"get"]), Some(reads));
        assert_eq!(flags(&[b"SET", b"k", b"v", b"ifDeq", b"1"]), Some(reads));
        assert_eq!(flags(&[b"SET"]), None);
    }
}
