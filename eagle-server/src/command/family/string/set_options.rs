//! Options of SET, MSETEX and GETEX: the condition for the write, and the expiry of the key.

use super::compare::Comparison;
use crate::command::request::args::Args;
use crate::command::request::context::Context;
use crate::command::request::deadline::Unit;
use crate::command::request::errors::{self, CommandError};
use eagle_core::store::Ttl;

/// The condition under which SET writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition<'a> {
    Always,
    /// `NX`
    IfAbsent,
    /// `XX`
    IfPresent,
    /// `IFEQ`, `IFNE`, `IFDEQ` or `IFDNE`
    If(Comparison<'a>),
}

impl Condition<'_> {
    /// Returns whether `key` may be written.
    pub fn holds(self, cx: &Context<'_>, key: &[u8]) -> Result<bool, CommandError> {
        let present = || cx.view.find(cx.db(), key).is_some();
        Ok(match self {
            Condition::Always => true,
            Condition::IfAbsent => !present(),
            Condition::IfPresent => present(),
            Condition::If(comparison) => comparison.holds_at(cx, key)?,
        })
    }
}

/// The option for the expiry of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lifetime<'a> {
    Unsaid,
    /// `KEEPTTL`
    Keep,
    /// `PERSIST`
    Forever,
    Until(Unit, &'a [u8]),
}

impl<'a> Lifetime<'a> {
    /// Returns the time at which the key expires, if the options give one.
    pub fn instant(self, cx: &Context<'_>) -> Result<Option<u64>, CommandError> {
        match self {
            Lifetime::Until(unit, word) => unit
                .positive_instant(word, cx.now_ms, &cx.entry.full_name)
                .map(Some),
            Lifetime::Unsaid | Lifetime::Keep | Lifetime::Forever => Ok(None),
        }
    }

    /// Parses `EX`, `PX`, `EXAT` or `PXAT` with its number, if that comes next.
    fn accept_until(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        let Some(unit) = Unit::accept(args) else {
            return Ok(false);
        };
        let word = args.word()?;
        let repeated = matches!(*self, Lifetime::Until(before, _) if before == unit);
        if !repeated {
            self.be_first()?;
        }
        *self = Lifetime::Until(unit, word);
        Ok(true)
    }

    /// Parses `keyword`, which stands for `lifetime`, if it comes next.
    fn accept_word(
        &mut self,
        args: &mut Args<'a>,
        keyword: &str,
        lifetime: Lifetime<'a>,
    ) -> Result<bool, CommandError> {
        let accepted = args.accept(keyword);
        if accepted && *self != lifetime {
            self.be_first()?;
            *self = lifetime;
        }
        Ok(accepted)
    }

    /// Only one expiry option is allowed, but it may be repeated.
    fn be_first(&self) -> Result<(), CommandError> {
        if *self == Lifetime::Unsaid {
            Ok(())
        } else {
            Err(errors::SYNTAX)
        }
    }
}

/// Whether `word` may follow a condition in a SET that Redis 8.8 replicates.
fn is_option(word: &[u8]) -> bool {
    let is_word = |option: &&str| word.eq_ignore_ascii_case(option.as_bytes());
    ["KEEPTTL", "NX", "XX"].iter().any(is_word) || Comparison::is_keyword(word)
}

/// The options of SET and MSETEX.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SetOptions<'a> {
    pub condition: Condition<'a>,
    /// Return the old value.
    pub get: bool,
    pub lifetime: Lifetime<'a>,
}

impl Default for SetOptions<'_> {
    fn default() -> Self {
        SetOptions {
            condition: Condition::Always,
            get: false,
            lifetime: Lifetime::Unsaid,
        }
    }
}

impl<'a> SetOptions<'a> {
    /// Parses the options of SET.
    #[inline]
    pub fn parse(mut args: Args<'a>) -> Result<SetOptions<'a>, CommandError> {
        let mut options = SetOptions::default();
        // An expiry is the most common option.
        if !args.is_empty() {
            options.lifetime.accept_until(&mut args)?;
        }
        while !args.is_empty() {
            if args.accept("GET") {
                options.get = true;
            } else if let Some(comparison) = Comparison::accept(&mut args)? {
                options.require(Condition::If(comparison))?;
            } else if !options.accept_common(&mut args)? {
                return Err(errors::SYNTAX);
            }
        }
        Ok(options)
    }

    /// Parses the options of a SET that another server has run, so its conditions have held. Redis 8.8 replicates SET with several
    /// conditions. It also removes each word `GET`, even if that word is the operand of a condition.
    ///
    /// `KEEPTTL` after a condition counts as its operand, unless `has_lost_operand`. An expiry time that is kept wrongly would delete the key.
    #[cold]
    pub fn parse_without_conditions(
        mut args: Args<'a>,
        mut has_lost_operand: bool,
    ) -> Result<SetOptions<'a>, CommandError> {
        let mut options = SetOptions::default();
        while !args.is_empty() {
            if Comparison::is_keyword(args.rest()[0]) {
                args.word()?;
                let is_next_option = |word: &[u8]| {
                    Comparison::is_keyword(word) || has_lost_operand && is_option(word)
                };
                if (args.rest().first()).is_some_and(|word| !is_next_option(word)) {
                    args.word()?;
                }
                // Only the first condition is known to have failed.
                has_lost_operand = false;
            } else if !options.accept_common(&mut args)? {
                return Err(errors::SYNTAX);
            }
            options.condition = Condition::Always;
        }
        Ok(options)
    }

    /// Whether a SET that another server has run has lost the operand of its condition, so that the next option was taken for it.
    /// The condition has held at that server, so a failure here shows the loss.
    #[inline]
    pub fn has_lost_operand(&self, cx: &Context<'_>, key: &[u8]) -> bool {
        matches!(self.condition, Condition::If(comparison)
            if cx.origin().has_run_before()
                && is_option(comparison.operand())
                && comparison.holds_at(cx, key).is_ok_and(|holds| !holds))
    }

    /// Parses the options of MSETEX.
    pub fn parse_many(mut args: Args<'a>) -> Result<SetOptions<'a>, CommandError> {
        let mut options = SetOptions::default();
        while !args.is_empty() {
            if !options.accept_common(&mut args)? {
                return Err(errors::SYNTAX);
            }
        }
        Ok(options)
    }

    /// Parses an option that both SET and MSETEX have, if one comes next.
    fn accept_common(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        if args.accept("NX") {
            self.require(Condition::IfAbsent)?;
        } else if args.accept("XX") {
            self.require(Condition::IfPresent)?;
        } else if !self.lifetime.accept_word(args, "KEEPTTL", Lifetime::Keep)? {
            return self.lifetime.accept_until(args);
        }
        Ok(true)
    }

    /// Returns how the write changes the key's expiry.
    pub fn ttl(&self, cx: &Context<'_>) -> Result<Ttl, CommandError> {
        let instant = self.lifetime.instant(cx)?;
        Ok(match self.lifetime {
            Lifetime::Keep => Ttl::Keep,
            _ => instant.map_or(Ttl::Clear, Ttl::At),
        })
    }

    /// Only one condition is allowed. `NX` and `XX` may be repeated.
    fn require(&mut self, condition: Condition<'a>) -> Result<(), CommandError> {
        let repeats = self.condition == condition && !matches!(condition, Condition::If(_));
        if self.condition != Condition::Always && !repeats {
            return Err(errors::SYNTAX);
        }
        self.condition = condition;
        Ok(())
    }
}

/// Parses the options of GETEX.
pub(super) fn parse_getex(mut args: Args<'_>) -> Result<Lifetime<'_>, CommandError> {
    let mut lifetime = Lifetime::Unsaid;
    while !args.is_empty() {
        if !lifetime.accept_word(&mut args, "PERSIST", Lifetime::Forever)?
            && !lifetime.accept_until(&mut args)?
        {
            return Err(errors::SYNTAX);
        }
    }
    Ok(lifetime)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<&[u8]> {
        line.split_whitespace().map(str::as_bytes).collect()
    }

    #[test]
    fn set_reads_options_in_any_order_and_case() {
        let line = words("keepttl GET xx");
        let options = SetOptions::parse(Args::new(&line, 0)).unwrap();
        let expected = SetOptions {
            condition: Condition::IfPresent,
            get: true,
            lifetime: Lifetime::Keep,
        };
        assert_eq!(options, expected);
    }

    #[test]
    fn the_same_option_may_be_repeated_and_the_last_value_counts() {
        let line = words("EX 5 NX NX EX 6");
        let options = SetOptions::parse(Args::new(&line, 0)).unwrap();
        assert_eq!(options.lifetime, Lifetime::Until(Unit::Seconds, b"6"));
        assert_eq!(options.condition, Condition::IfAbsent);
    }

    #[test]
    fn options_that_contradict_one_another_are_refused() {
        for line in [
            "NX XX",
            "XX NX",
            "EX 1 PX 1",
            "EX 1 EXAT 1",
            "PXAT 1 KEEPTTL",
            "KEEPTTL EX 1",
            "EX",
            "PERSIST",
            "EX 1 2",
            "IFEQ",
            "IFEQ a NX",
            "XX IFDNE a",
            "IFEQ a IFEQ a",
        ] {
            let refused = SetOptions::parse(Args::new(&words(line), 0)).map(|_| ());
            assert_eq!(refused, Err(errors::SYNTAX), "{line}");
        }
    }

    #[test]
    fn getex_takes_one_lifetime() {
        assert_eq!(parse_getex(Args::new(&[], 0)), Ok(Lifetime::Unsaid));
        assert_eq!(
            parse_getex(Args::new(&words("persist PERSIST"), 0)),
            Ok(Lifetime::Forever)
        );
        let until = Lifetime::Until(Unit::UnixMillis, b"7");
        assert_eq!(parse_getex(Args::new(&words("pxat 7"), 0)), Ok(until));
        for line in ["PERSIST EX 1", "EX 1 PERSIST", "KEEPTTL", "NX", "GET", "EX"] {
            assert_eq!(
                parse_getex(Args::new(&words(line), 0)),
                Err(errors::SYNTAX),
                "{line}"
            );
        }
    }
}
