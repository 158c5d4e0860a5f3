//! INCREX: a counter with bounds and an expiry, in one step. From Redis 8.8.

use super::set_options::Lifetime;
use crate::command::request::args::{Args, parse_integer};
use crate::command::request::context::{Context, Flow, Outcome};
use crate::command::request::deadline::Unit;
use crate::command::request::deadline::count_past_value;
use crate::command::request::errors::{self, CommandError};
use crate::command::request::spec::{Categories, Command, Docs, Flags, UPDATED_KEY};
use eagle_base::config::special::EventClasses;
use eagle_core::store::{StringForm, Text, Ttl};
use eagle_core::text::integer;
use eagle_core::text::long_double::LongDouble;

/// INCREX key [BYFLOAT float | BYINT integer] [SATURATE] [LBOUND bound] [UBOUND bound] [EX seconds | PX milliseconds |
/// EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX] -- adds to a number, and returns the result
/// and what was added. A result out of bounds changes nothing; with SATURATE it becomes the bound.
pub(super) const INCREX: Command = Command::new(
    "increx",
    -2,
    increx,
    Docs::new("string", "8.8.0", "Add to a counter within bounds, and set its expiry in the same step")
        .complexity("O(1)")
        .syntax("key increment=[BYFLOAT float:double | BYINT integer:integer] [SATURATE] [LBOUND lowerbound] [UBOUND upperbound] expiration=[EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]"),
)
.flags(&[Flags::WRITE, Flags::DENYOOM, Flags::FAST])
.family(Categories::STRING)
.keys(UPDATED_KEY);

fn increx(cx: &mut Context<'_>, mut args: Args<'_>) -> Outcome {
    let key = args.word()?;
    let options = Options::parse(args)?;
    match options.increment.unwrap_or(Increment::Integer(1)) {
        Increment::Integer(increment) => add_integer(cx, key, increment, &options),
        Increment::Float(increment) => add_float(cx, key, increment, &options),
    }
}

fn add_integer(cx: &mut Context<'_>, key: &[u8], increment: i64, options: &Options<'_>) -> Outcome {
    const TOO_FAR: CommandError = CommandError::new("ERR applied increment would overflow");
    let widest = [i64::MIN, i64::MAX];
    let [lower, upper] = options.bounds(widest, integer::parse_i64, NOT_INTEGER)?;
    let at_ms = options.instant(cx)?;
    let old = match cx.view.number_text(cx.db(), key)? {
        None => 0,
        Some(Text::Int(value)) => value,
        Some(Text::Bytes(bytes)) => parse_integer(bytes)?,
    };
    let bounded = old.saturating_add(increment).clamp(lower, upper);
    let is_applied = options.saturates || old.checked_add(increment) == Some(bounded);
    let new = if is_applied { bounded } else { old };
    let added = new.checked_sub(old).ok_or(TOO_FAR)?;
    if is_applied {
        let mut digits = itoa::Buffer::new();
        let value = (digits.format(new).as_bytes(), StringForm::Auto);
        store(cx, key, value, at_ms, options)?;
    }
    cx.out.array(2);
    cx.out.integer(new);
    cx.reply_integer(added)
}

fn add_float(
    cx: &mut Context<'_>,
    key: &[u8],
    increment: LongDouble,
    options: &Options<'_>,
) -> Outcome {
    const INFINITE: CommandError = CommandError::new("ERR value cannot be Infinity");
    const TOO_FAR: CommandError = CommandError::new("ERR applied increment would be Infinity");
    let widest = [-LongDouble::largest(), LongDouble::largest()];
    let [lower, upper] = options.bounds(widest, LongDouble::parse, NOT_FLOAT)?;
    let at_ms = options.instant(cx)?;
    let old = match cx.view.number_text(cx.db(), key)? {
        None => LongDouble::ZERO,
        Some(Text::Int(value)) => LongDouble::from(value),
        Some(Text::Bytes(bytes)) => LongDouble::parse(bytes).ok_or(errors::NOT_FLOAT)?,
    };
    if !old.is_finite() {
        return Err(INFINITE);
    }
    let sum = old + increment;
    let new = if sum.is_finite() && (lower..=upper).contains(&sum) {
        Some(sum)
    } else {
        let bound = if sum < lower { lower } else { upper };
        options.saturates.then_some(bound)
    };
    let added = new.map_or(LongDouble::ZERO, |new| new + -old);
    if !added.is_finite() {
        return Err(TOO_FAR);
    }
    let text = new.unwrap_or(old).print();
    if new.is_some() {
        store(cx, key, (&text[..], StringForm::Plain), at_ms, options)?;
    }
    cx.out.array(2);
    cx.out.double_text(&text);
    cx.out.double_text(&added.print());
    Ok(Flow::Done)
}

/// Stores the result with its expiry. Replicas get a SET, which every version knows.
fn store(
    cx: &mut Context<'_>,
    key: &[u8],
    (value, form): (&[u8], StringForm),
    at_ms: Option<u64>,
    options: &Options<'_>,
) -> Result<(), CommandError> {
    let db = cx.db();
    let expires = cx
        .view
        .find(db, key)
        .is_some_and(|entry| entry.ttl_at().is_some());
    let ttl = match at_ms.filter(|_| !(expires && options.keeps_expiry)) {
        Some(at_ms) if cx.is_past(at_ms) => {
            count_past_value(cx.node);
            return cx.remove_past(key);
        }
        Some(at_ms) => Ttl::At(at_ms),
        None if expires && options.lifetime != Lifetime::Forever => Ttl::Keep,
        None => Ttl::Clear,
    };
    cx.view.set_string(db, key, value, form, ttl)?;
    let event = match options.increment {
        Some(Increment::Float(_)) => "incrbyfloat",
        _ => "incrby",
    };
    cx.notify(EventClasses::STRING, event, key);
    match ttl {
        Ttl::At(at_ms) => {
            cx.notify(EventClasses::GENERIC, "expire", key);
            let mut digits = itoa::Buffer::new();
            let words = [b"SET", key, value, b"PXAT", digits.format(at_ms).as_bytes()];
            cx.effects.instead(db, &words);
        }
        Ttl::Keep => cx.effects.instead(db, &[b"SET", key, value, b"KEEPTTL"]),
        Ttl::Clear => {
            if expires {
                cx.notify(EventClasses::GENERIC, "persist", key);
            }
            cx.effects.instead(db, &[b"SET", key, value]);
        }
    }
    Ok(())
}

const NOT_INTEGER: &str = "is not an integer or out of range";
const NOT_FLOAT: &str = "is not a valid float";

fn invalid(what: &str, why: &str) -> CommandError {
    CommandError::owned(format!("ERR {what} {why}"))
}

#[derive(Clone, Copy, Debug)]
enum Increment {
    Integer(i64),
    Float(LongDouble),
}

/// The arguments after the key. Each option may be given once.
struct Options<'a> {
    increment: Option<Increment>,
    /// The bounds as given: their type is that of the increment, which may come later.
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturates: bool,
    lifetime: Lifetime<'a>,
    /// `ENX`: a key that has an expiry keeps it.
    keeps_expiry: bool,
}

impl<'a> Options<'a> {
    fn parse(mut args: Args<'a>) -> Result<Options<'a>, CommandError> {
        let mut options = Options {
            increment: None,
            lower: None,
            upper: None,
            saturates: false,
            lifetime: Lifetime::Unsaid,
            keeps_expiry: false,
        };
        while !args.is_empty() {
            let may_persist = options.lifetime == Lifetime::Unsaid && !options.keeps_expiry;
            let may_keep = options.lifetime != Lifetime::Forever && !options.keeps_expiry;
            if options.increment.is_none() && args.accept("BYINT") {
                let increment = integer::parse_i64(args.word()?);
                let increment = increment.ok_or_else(|| invalid("Increment", NOT_INTEGER))?;
                options.increment = Some(Increment::Integer(increment));
            } else if options.increment.is_none() && args.accept("BYFLOAT") {
                let increment = LongDouble::parse(args.word()?);
                let increment = increment.ok_or_else(|| invalid("Increment", NOT_FLOAT))?;
                if !increment.is_finite() {
                    return Err(invalid("BYFLOAT increment", "cannot be Infinity"));
                }
                options.increment = Some(Increment::Float(increment));
            } else if options.lower.is_none() && args.accept("LBOUND") {
                options.lower = Some(args.word()?);
            } else if options.upper.is_none() && args.accept("UBOUND") {
                options.upper = Some(args.word()?);
            } else if !options.saturates && args.accept("SATURATE") {
                options.saturates = true;
            } else if may_keep && args.accept("ENX") {
                options.keeps_expiry = true;
            } else if may_persist && args.accept("PERSIST") {
                options.lifetime = Lifetime::Forever;
            } else if options.lifetime == Lifetime::Unsaid
                && let Some(unit) = Unit::accept(&mut args)
            {
                options.lifetime = Lifetime::Until(unit, args.word()?);
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(options)
    }

    /// The lower and the upper bound; the `widest` where none is given.
    fn bounds<T: Copy + PartialOrd>(
        &self,
        widest: [T; 2],
        parse: fn(&[u8]) -> Option<T>,
        why_not: &str,
    ) -> Result<[T; 2], CommandError> {
        let bound = |name: &str, word: Option<&[u8]>, widest: T| {
            let bound = word.map_or(Some(widest), parse);
            bound.ok_or_else(|| invalid(name, why_not))
        };
        let lower = bound("LBOUND", self.lower, widest[0])?;
        let upper = bound("UBOUND", self.upper, widest[1])?;
        if lower > upper {
            return Err(invalid("LBOUND", "can't be greater than UBOUND"));
        }
        Ok([lower, upper])
    }

    /// The time at which the key is to expire, if the options give one.
    fn instant(&self, cx: &Context<'_>) -> Result<Option<u64>, CommandError> {
        if self.keeps_expiry && self.lifetime == Lifetime::Unsaid {
            return Err(invalid("ENX flag", "requires an expiration"));
        }
        self.lifetime.instant(cx)
    }
}
