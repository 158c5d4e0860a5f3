//! The arguments of the commands on expiring fields, which the two families read differently.
//!
//! Redis and Valkey accept nearly the same requests, but return different errors. Redis expects each option at a fixed place, and mostly
//! checks the key's type first. Valkey searches for `FIELDS`, parses the arguments before it like the options of SET or EXPIRE, and looks
//! at the key last. Redis 8.8 treats `FIELDS` and its list as one more option.
//!
//! Requests of a primary or an append-only file are read in one way in all dialects, which takes the forms of both
//! families. That includes options after the fields, which Redis 8.8 accepts and propagates.

use crate::command::family::expire::Condition;
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::Context;
use crate::command::request::deadline::Unit;
use crate::command::request::errors::{self, CommandError};
use std::borrow::Cow;

/// The words of a request's options, wherever they stood.
type OptionWords<'a> = Cow<'a, [&'a [u8]]>;

/// Names of fields, or names and values in turn.
pub(super) type Fields<'a> = &'a [&'a [u8]];

const NOT_POSITIVE: CommandError =
    CommandError::new("ERR Number of fields must be a positive integer");
/// The one error about the number of fields, where `FIELDS` is searched for.
pub(super) const WRONG_COUNT: CommandError = CommandError::new(
    "ERR numfields should be greater than 0 and match the provided number of fields",
);

const TWO_LISTS: CommandError = CommandError::new("ERR FIELDS keyword specified multiple times");
const NO_LIST: CommandError = CommandError::new("ERR missing FIELDS argument");
const NO_FIELDS: CommandError =
    CommandError::new("ERR Parameter `numFields` should be greater than 0");

/// What becomes of the expiry of fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    Unsaid,
    /// `KEEPTTL`
    Keep,
    /// `PERSIST`
    Forever,
    /// Unix milliseconds.
    At(u64),
}

/// The options of HSETEX and HGETEX, and the fields.
pub(super) struct Options<'a> {
    /// `XX` and `NX`: whether the key must exist, or must not.
    pub(super) key_exists: Option<bool>,
    /// `FXX` and `FNX`: whether all of the fields must exist, or none may.
    pub(super) fields_exist: Option<bool>,
    pub(super) expiry: Expiry,
    pub(super) fields: Fields<'a>,
}

impl<'a> Options<'a> {
    const NONE: Options<'a> = Options {
        key_exists: None,
        fields_exist: None,
        expiry: Expiry::Unsaid,
        fields: &[],
    };

    /// Reads what follows the key of HGETEX.
    pub(super) fn of_get(
        cx: &Context<'_>,
        key: &[u8],
        mut args: Args<'a>,
    ) -> Result<Options<'a>, CommandError> {
        if searches(cx) {
            return Options::search(cx, key, args, false);
        }
        cx.view.hash(cx.db(), key)?;
        if cx.node.dialect().orders_field_arguments_freely {
            return Options::in_order_given(cx, args, false);
        }
        let expiry = match Unit::accept(&mut args) {
            Some(unit) => Expiry::At(deadline(args.word()?, unit, cx)?),
            None if args.accept("PERSIST") => Expiry::Forever,
            None => Expiry::Unsaid,
        };
        if args.len() < 2 {
            return Err(errors::wrong_arity(&cx.entry.full_name));
        }
        Ok(Options {
            expiry,
            fields: placed_fields(args, NOT_POSITIVE)?,
            ..Options::NONE
        })
    }

    /// Reads what follows the key of HSETEX.
    pub(super) fn of_set(
        cx: &Context<'_>,
        key: &[u8],
        args: Args<'a>,
    ) -> Result<Options<'a>, CommandError> {
        match searches(cx) {
            true => Options::search(cx, key, args, true),
            false => Options::in_order_given(cx, args, true),
        }
    }

    /// Parses the arguments of HSETEX (if `sets` is true) or of HGETEX from left to right. In dialects before Redis 8.8, the fields must
    /// come last.
    fn in_order_given(
        cx: &Context<'_>,
        mut args: Args<'a>,
        sets: bool,
    ) -> Result<Options<'a>, CommandError> {
        const TWO_CONDITIONS: CommandError =
            CommandError::new("ERR Only one of FXX or FNX arguments can be specified");
        const NO_TIME: CommandError = CommandError::new("ERR missing expire time");
        const NO_COUNT: CommandError = CommandError::new("ERR invalid number of fields");
        let is_free = cx.node.dialect().orders_field_arguments_freely;
        let (word, meaning, field_words) = match sets {
            true => ("KEEPTTL", Expiry::Keep, 2),
            false => ("PERSIST", Expiry::Forever, 1),
        };
        let arity = || errors::wrong_arity(&cx.entry.full_name);
        let mut options = Options::NONE;
        while let Some(next) = args.peek() {
            let unit = Unit::accept(&mut args);
            if unit.is_some() || args.accept(word) {
                if options.expiry != Expiry::Unsaid {
                    return Err(CommandError::owned(format!(
                        "ERR Only one of EX, PX, EXAT, PXAT or {word} arguments can be specified"
                    )));
                }
                options.expiry = match unit {
                    Some(unit) => {
                        Expiry::At(deadline(args.word().map_err(|_| NO_TIME)?, unit, cx)?)
                    }
                    None => meaning,
                };
            } else if args.accept("FIELDS") {
                if !options.fields.is_empty() {
                    return Err(TWO_LISTS);
                } else if args.len() < if is_free { 1 } else { 3 } {
                    return Err(arity());
                }
                let words = field_words * field_count(&mut args, NO_COUNT)?;
                if !is_free && words != args.len() {
                    return Err(arity());
                }
                options.fields = take_words(&mut args, words)?;
            } else if sets && let Some(exist) = accept_either(&mut args, "FXX", "FNX") {
                if options.fields_exist.replace(exist).is_some() {
                    return Err(TWO_CONDITIONS);
                }
            } else if sets && let Some(exists) = accept_either(&mut args, "XX", "NX") {
                require(&mut options.key_exists, exists)?;
            } else {
                return Err(unknown_argument(next));
            }
        }
        match options.fields {
            [] if is_free => Err(NO_LIST),
            [] => Err(arity()),
            _ => Ok(options),
        }
    }

    /// Reads the arguments of HSETEX, if it `sets`, or of HGETEX, where `FIELDS` is searched for.
    fn search(
        cx: &Context<'_>,
        key: &[u8],
        args: Args<'a>,
        sets: bool,
    ) -> Result<Options<'a>, CommandError> {
        let field_words = 1 + usize::from(sets);
        let (words, counted) = options_and_fields(cx, args, field_words)?;
        let (mut args, mut options) = (Args::new(&words, 0), Options::NONE);
        let (word, meaning) = match sets {
            true => ("KEEPTTL", Expiry::Keep),
            false => ("PERSIST", Expiry::Forever),
        };
        let mut time: Option<(Unit, &[u8])> = None;
        while !args.is_empty() {
            if time.is_none() && args.accept(word) {
                options.expiry = meaning;
            } else if let Some(unit) = Unit::accept(&mut args) {
                if options.expiry == meaning || time.is_some_and(|(other, _)| other != unit) {
                    return Err(errors::SYNTAX);
                }
                time = Some((unit, args.word()?));
            } else if sets && let Some(exist) = accept_either(&mut args, "FXX", "FNX") {
                require(&mut options.fields_exist, exist)?;
            } else if sets && let Some(exists) = accept_either(&mut args, "XX", "NX") {
                require(&mut options.key_exists, exists)?;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        options.fields = counted_fields(counted, field_words, WRONG_COUNT)?;
        let exists = cx.view.hash(cx.db(), key)?.is_some();
        // The time of a request that the key's existence refuses is not looked at.
        if let Some((unit, word)) = time
            && options.key_exists != Some(!exists)
        {
            options.expiry = Expiry::At(deadline(word, unit, cx)?);
        }
        Ok(options)
    }
}

/// Whether `FIELDS` is searched for in this request, instead of being expected at one place.
fn searches(cx: &Context<'_>) -> bool {
    cx.config.dialect().searches_for_fields || cx.origin().has_run_before()
}

/// Separates the options from `numfields` and the fields, each of which has `field_words` words. Only a primary may put
/// options after the fields.
fn options_and_fields<'a>(
    cx: &Context<'_>,
    args: Args<'a>,
    field_words: usize,
) -> Result<(OptionWords<'a>, Args<'a>), CommandError> {
    let (before, counted) = split_at_fields(args)?;
    let words = counted.rest();
    let count = counted.peek().and_then(|count| parse_integer(count).ok());
    let len = count.and_then(|count| usize::try_from(count).ok()?.checked_mul(field_words));
    match len {
        Some(len) if cx.origin().has_run_before() && len < words.len() - 1 => {
            let (fields, after) = words.split_at(1 + len);
            Ok((Cow::Owned([before, after].concat()), Args::new(fields, 0)))
        }
        _ => Ok((Cow::Borrowed(before), counted)),
    }
}

/// Takes one of two keywords, if it comes next. Returns whether it is the first one.
fn accept_either(args: &mut Args<'_>, yes: &str, no: &str) -> Option<bool> {
    let is_yes = args.accept(yes);
    (is_yes || args.accept(no)).then_some(is_yes)
}

/// Sets a condition, which may be repeated but not contradicted.
fn require(condition: &mut Option<bool>, wanted: bool) -> Result<(), CommandError> {
    match condition.replace(wanted) {
        Some(before) if before != wanted => Err(errors::SYNTAX),
        _ => Ok(()),
    }
}

/// Reads what follows the key of HEXPIRE and its variants: the time in Unix milliseconds, the condition, the fields.
pub(super) fn of_expire<'a>(
    cx: &Context<'_>,
    key: &[u8],
    mut args: Args<'a>,
    unit: Unit,
) -> Result<(u64, Condition, Fields<'a>), CommandError> {
    let time = args.word()?;
    if searches(cx) {
        let (words, counted) = options_and_fields(cx, args, 1)?;
        let condition = Condition::parse(&words)?;
        let fields = counted_fields(counted, 1, WRONG_COUNT)?;
        return Ok((deadline(time, unit, cx)?, condition, fields));
    }
    cx.view.hash(cx.db(), key)?;
    let at_ms = deadline(time, unit, cx)?;
    if cx.node.dialect().orders_field_arguments_freely {
        let (condition, fields) = condition_and_fields(args)?;
        return Ok((at_ms, condition, fields));
    }
    let rest = args.rest();
    let has_condition = ["NX", "XX", "GT", "LT"]
        .iter()
        .any(|word| args.accept(word));
    let condition = Condition::parse(&rest[..usize::from(has_condition)])?;
    Ok((at_ms, condition, placed_fields(args, NO_FIELDS)?))
}

/// Parses the condition (NX, XX, GT or LT) and the FIELDS list, which may come in any order. The same condition may be given more than
/// once.
fn condition_and_fields(mut args: Args<'_>) -> Result<(Condition, Fields<'_>), CommandError> {
    const TWO_CONDITIONS: CommandError =
        CommandError::new("ERR Multiple condition flags specified");
    const TOO_SHORT: CommandError =
        CommandError::new("ERR FIELDS requires at least numfields and one field argument");
    let (mut conditions, mut fields) = (Vec::new(), None);
    while let Some(next) = args.peek() {
        if ["NX", "XX", "GT", "LT"]
            .iter()
            .any(|word| args.accept(word))
        {
            conditions.push(next);
        } else if !args.accept("FIELDS") {
            return Err(unknown_argument(next));
        } else if fields.is_some() {
            return Err(TWO_LISTS);
        } else if args.len() < 2 {
            return Err(TOO_SHORT);
        } else {
            let count = field_count(&mut args, NO_FIELDS)?;
            fields = Some(take_words(&mut args, count)?);
        }
    }
    let fields = fields.ok_or(NO_LIST)?;
    match conditions
        .iter()
        .all(|word| word.eq_ignore_ascii_case(conditions[0]))
    {
        true => Ok((Condition::parse(&conditions)?, fields)),
        false => Err(TWO_CONDITIONS),
    }
}

fn field_count(args: &mut Args<'_>, error: CommandError) -> Result<usize, CommandError> {
    let count = args.integer().ok();
    let count = count.filter(|count| (1..=i64::from(i32::MAX)).contains(count));
    Ok(count.ok_or(error)? as usize)
}

fn take_words<'a>(args: &mut Args<'a>, count: usize) -> Result<Fields<'a>, CommandError> {
    let words = args.rest().get(..count);
    let words = words.ok_or(CommandError::new("ERR wrong number of arguments"))?;
    *args = Args::new(args.argv(), args.position() + count);
    Ok(words)
}

fn unknown_argument(word: &[u8]) -> CommandError {
    CommandError::quoting(&[b"ERR unknown argument: ", word])
}

/// Reads what follows the key of a command without options. `wrong_count` is its error where `FIELDS` is searched for.
pub(super) fn only_fields<'a>(
    cx: &Context<'_>,
    key: &[u8],
    mut args: Args<'a>,
    wrong_count: CommandError,
) -> Result<Fields<'a>, CommandError> {
    if !cx.config.dialect().searches_for_fields {
        cx.view.hash(cx.db(), key)?;
        return placed_fields(args, NOT_POSITIVE);
    }
    if !args.accept("FIELDS") {
        return Err(errors::SYNTAX);
    }
    counted_fields(args, 1, wrong_count)
}

/// Reads `FIELDS numfields field [field ...]`, which must come next and end the arguments.
fn placed_fields(
    mut args: Args<'_>,
    not_positive: CommandError,
) -> Result<Fields<'_>, CommandError> {
    const MISPLACED: CommandError =
        CommandError::new("ERR Mandatory argument FIELDS is missing or not at the right position");
    const MISCOUNTED: CommandError =
        CommandError::new("ERR The `numfields` parameter must match the number of arguments");
    if !args.accept("FIELDS") {
        return Err(MISPLACED);
    }
    let Some(count) = args.integer().ok().filter(|count| *count > 0) else {
        return Err(not_positive);
    };
    if usize::try_from(count) != Ok(args.len()) {
        return Err(MISCOUNTED);
    }
    Ok(args.rest())
}

/// The words before the first `FIELDS` that is not the last word, and those after it.
fn split_at_fields(args: Args<'_>) -> Result<(Fields<'_>, Args<'_>), CommandError> {
    let words = args.rest();
    let at = words
        .windows(2)
        .position(|pair| pair[0].eq_ignore_ascii_case(b"FIELDS"));
    let at = at.ok_or(WRONG_COUNT)?;
    Ok((&words[..at], Args::new(words, at + 1)))
}

/// Reads a number, and so many fields of `words` words each, which must end the arguments.
fn counted_fields(
    mut args: Args<'_>,
    words: usize,
    wrong_count: CommandError,
) -> Result<Fields<'_>, CommandError> {
    let count = usize::try_from(args.integer()?).unwrap_or(0);
    if count == 0 || count.checked_mul(words) != Some(args.len()) {
        return Err(wrong_count);
    }
    Ok(args.rest())
}

/// When fields will expire, in Unix milliseconds.
fn deadline(word: &[u8], unit: Unit, cx: &Context<'_>) -> Result<u64, CommandError> {
    const NEGATIVE: CommandError = CommandError::new("ERR invalid expire time, must be >= 0");
    let (dialect, name) = (cx.config.dialect(), &cx.entry.full_name);
    if parse_integer(word)? < 0 {
        return Err(match dialect.searches_for_fields {
            true => errors::invalid_expire(name),
            false => NEGATIVE,
        });
    }
    let at_ms = unit.instant(word, cx.now_ms, name)? as u64;
    // What a primary has accepted is not refused.
    if at_ms > dialect.field_time_ms_max && !cx.origin().has_run_before() {
        return Err(errors::invalid_expire(name));
    }
    // To the pool, zero means no expiry.
    Ok(at_ms.max(1))
}
