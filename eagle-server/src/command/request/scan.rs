//! Arguments common to the SCAN commands.

use super::args::Args;
use super::errors::{self, CommandError};
use super::table::TYPES;
use eagle_base::config::Differences;
use eagle_core::store::{KeyInfo, View, key_slot};
use eagle_core::text::glob::{self, Case};
use eagle_core::text::integer;

/// The complexity of HSCAN, SSCAN and ZSCAN.
pub(crate) const O_SCAN: &str = "O(COUNT) per call, so O(N) to visit N elements";

/// Reads a cursor like C's `strtoul`: a sign is allowed, a negative number wraps around, and an empty word is 0. White
/// space is not allowed.
pub fn parse_cursor(word: &[u8]) -> Result<u64, CommandError> {
    let (negative, digits) = match word {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    if digits.is_empty() && !word.is_empty() {
        return Err(errors::INVALID_CURSOR);
    }
    let mut cursor = 0u64;
    for byte in digits {
        let digit = byte.is_ascii_digit().then(|| u64::from(byte - b'0'));
        cursor = digit
            .and_then(|digit| cursor.checked_mul(10)?.checked_add(digit))
            .ok_or(errors::INVALID_CURSOR)?;
    }
    Ok(if negative {
        cursor.wrapping_neg()
    } else {
        cursor
    })
}

/// Reads a cursor as the dialect does.
pub fn read_cursor(word: &[u8], dialect: &Differences) -> Result<u64, CommandError> {
    if dialect.takes_any_cursor {
        return parse_cursor(word);
    }
    let digits = word.trim_ascii_start();
    if digits.is_empty() || integer::parse_i64(word).is_some_and(|cursor| cursor < 0) {
        return Err(errors::INVALID_CURSOR);
    }
    parse_cursor(digits)
}

/// The slot of all keys that match `pattern`, if there is only one: the pattern has a hash tag before any wildcard, or
/// no wildcard.
pub fn slot_of_pattern(pattern: &[u8]) -> Option<u16> {
    let is_special = |byte: &u8| matches!(byte, b'*' | b'?' | b'[' | b'\\');
    let Some(special) = pattern.iter().position(is_special) else {
        return Some(key_slot(pattern));
    };
    let literal = &pattern[..special];
    let open = literal.iter().position(|byte| *byte == b'{')?;
    let close = literal[open..].iter().position(|byte| *byte == b'}')?;
    (close > 1).then(|| key_slot(literal))
}

/// What a scan goes through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scanned {
    Keys,
    Hash,
    Set,
    SortedSet,
}

/// The options that leave out what belongs to a name, each with the scan that has it, and its command.
const NAMES_ONLY: [(&str, Scanned, &str); 2] = [
    ("NOVALUES", Scanned::Hash, "HSCAN"),
    ("NOSCORES", Scanned::SortedSet, "ZSCAN"),
];

/// The options of a scan: which elements to return, and how many to visit in one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanOptions<'a> {
    /// `None` matches everything.
    pub pattern: Option<&'a [u8]>,
    /// How many elements to visit at least; never 0.
    pub count: usize,
    /// Only return keys of the type with this name.
    pub kind: Option<&'a [u8]>,
    /// Expired keys of other types are not removed.
    pub spares_other_kinds: bool,
    /// Return fields without their values, or members without their scores.
    pub names_only: bool,
}

impl<'a> ScanOptions<'a> {
    /// Reads `[MATCH pattern] [COUNT count]`, and `[TYPE type]`, `[NOVALUES]` or `[NOSCORES]` where they belong. The
    /// last of each counts.
    pub fn parse(
        mut args: Args<'a>,
        scanned: Scanned,
        dialect: &Differences,
    ) -> Result<ScanOptions<'a>, CommandError> {
        let mut options = ScanOptions {
            pattern: None,
            count: 10,
            kind: None,
            spares_other_kinds: dialect.scan_checks_type_first,
            names_only: false,
        };
        while !args.is_empty() {
            if args.accept("COUNT") {
                let count = args.integer_in(1..=i64::MAX, errors::SYNTAX)?;
                options.count = usize::try_from(count).unwrap_or(usize::MAX);
            } else if args.accept("MATCH") {
                // Every name matches `*`, so it need not be checked.
                options.pattern = Some(args.word()?).filter(|pattern| *pattern != b"*");
            } else if scanned == Scanned::Keys && args.accept("TYPE") {
                let kind = args.word()?;
                if dialect.scan_checks_type_first {
                    check_kind(kind)?;
                }
                options.kind = Some(kind);
            } else if let Some((name, owner, command)) =
                NAMES_ONLY.into_iter().find(|(name, ..)| args.accept(name))
            {
                if owner != scanned {
                    return Err(match dialect.misplaced_scan_options.contains(&name) {
                        true => CommandError::owned(format!(
                            "ERR {name} option can only be used in {command}"
                        )),
                        false => errors::SYNTAX,
                    });
                }
                options.names_only = true;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(options)
    }

    /// Adds a visited key to `found`, if it matches and `is_live`. A matching key that has expired is deleted after
    /// the command.
    pub fn take<'e>(
        &self,
        (view, db): (&View<'e>, u8),
        entry: &KeyInfo<'e>,
        is_live: bool,
        found: &mut Vec<&'e [u8]>,
    ) {
        if !self.matches(entry.key()) {
            return;
        }
        let kind = entry.value_type().name().as_bytes();
        let is_wanted = self
            .kind
            .is_none_or(|wanted| kind.eq_ignore_ascii_case(wanted));
        if is_live && is_wanted {
            found.push(entry.key());
        } else if !is_live && (is_wanted || !self.spares_other_kinds) {
            view.note_met_key(db, entry.key());
        }
    }

    /// Whether an element with this name matches.
    pub fn matches(&self, name: &[u8]) -> bool {
        self.pattern
            .is_none_or(|pattern| glob::matches(pattern, name, Case::Sensitive))
    }
}

/// Refuses a name that is not that of a type.
pub fn check_kind(kind: &[u8]) -> Result<(), CommandError> {
    if TYPES
        .iter()
        .any(|known| kind.eq_ignore_ascii_case(known.id.name().as_bytes()))
    {
        return Ok(());
    }
    Err(CommandError::quoting(&[
        b"ERR unknown type name '",
        kind,
        b"'",
    ]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_unsigned_64_bit() {
        assert_eq!(parse_cursor(b"0"), Ok(0));
        assert_eq!(parse_cursor(b""), Ok(0));
        assert_eq!(parse_cursor(b"18446744073709551615"), Ok(u64::MAX));
        assert_eq!(parse_cursor(b"-1"), Ok(u64::MAX));
        assert_eq!(parse_cursor(b"+007"), Ok(7));
        for word in [
            &b"18446744073709551616"[..],
            b" 1",
            b"1 ",
            b"-",
            b"x",
            b"1.0",
            b"--1",
        ] {
            assert_eq!(
                parse_cursor(word),
                Err(errors::INVALID_CURSOR),
                "{}",
                word.escape_ascii()
            );
        }
    }

    #[test]
    fn options_are_read_in_any_order() {
        let parse = |words: &[&[u8]]| {
            let dialect = eagle_base::config::Dialect::Redis70.differences();
            let options = ScanOptions::parse(Args::new(words, 0), Scanned::Set, dialect);
            options.map(|options| (options.pattern.map(<[u8]>::to_vec), options.count))
        };
        assert_eq!(parse(&[]), Ok((None, 10)));
        assert_eq!(
            parse(&[b"count", b"5", b"match", b"a*"]),
            Ok((Some(b"a*".to_vec()), 5))
        );
        assert_eq!(parse(&[b"match", b"a", b"match", b"*"]), Ok((None, 10)));
        assert_eq!(parse(&[b"count", b"0"]), Err(errors::SYNTAX));
        assert_eq!(parse(&[b"count", b"x"]), Err(errors::NOT_INTEGER));
        assert_eq!(parse(&[b"match"]), Err(errors::SYNTAX));
        assert_eq!(parse(&[b"type", b"hash"]), Err(errors::SYNTAX));
    }
}
