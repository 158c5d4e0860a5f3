//! The regular expressions of ARGREP: POSIX extended ones over bytes, with the common escapes.
//!
//! They are rewritten for the crate `regex`, whose matching takes time in proportion to the text. The two notations
//! differ in brackets, where POSIX knows no escapes, and in what counts as an ordinary character.

use crate::command::request::errors::CommandError;
use eagle_core::text::glob::Case;
use regex::bytes::{Regex, RegexBuilder};

const EMPTY: CommandError = CommandError::new("ERR regular expression is empty");
const BACK_REFERENCE: CommandError =
    CommandError::new("ERR regular expression backreferences are not supported");

/// The most memory for a compiled expression, and again for what matching it keeps.
const COMPILED_BYTES_MAX: usize = 1 << 20;
const REPEATS_MAX: u32 = 255;

const CLASSES: [&str; 12] = [
    "alnum", "alpha", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "xdigit",
];

/// Compiles an expression.
pub(super) fn compile(text: &[u8], case: Case) -> Result<Regex, CommandError> {
    if text.is_empty() {
        return Err(EMPTY);
    }
    let mut rewriter = Rewriter {
        rest: text,
        out: String::new(),
    };
    rewriter.expression()?;
    RegexBuilder::new(&rewriter.out)
        .unicode(false)
        .dot_matches_new_line(true)
        .case_insensitive(case == Case::Insensitive)
        .size_limit(COMPILED_BYTES_MAX)
        .dfa_size_limit(COMPILED_BYTES_MAX)
        .build()
        .map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => invalid("Out of memory"),
            _ => invalid("Invalid regexp"),
        })
}

fn invalid(why: &str) -> CommandError {
    CommandError::owned(format!("ERR invalid regular expression: {why}"))
}

/// What is left of an expression, and what the part before has become.
struct Rewriter<'t> {
    rest: &'t [u8],
    out: String,
}

impl<'t> Rewriter<'t> {
    fn next(&mut self) -> Option<u8> {
        self.rest.split_off_first().copied()
    }

    /// Takes these bytes if they come next.
    fn accept(&mut self, bytes: &[u8]) -> bool {
        let rest = self.rest.strip_prefix(bytes);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Takes the bytes that come next and are of a kind, `len_max` at most.
    fn take_while(&mut self, len_max: usize, is_of_kind: impl Fn(&u8) -> bool) -> &'t str {
        let of_kind = |byte: &&u8| byte.is_ascii() && is_of_kind(byte);
        let len = self.rest.iter().take(len_max).take_while(of_kind).count();
        let taken;
        (taken, self.rest) = self.rest.split_at(len);
        str::from_utf8(taken).unwrap_or_default()
    }

    fn literal(&mut self, byte: u8) {
        self.out += &format!("\\x{byte:02x}");
    }

    fn expression(&mut self) -> Result<(), CommandError> {
        let (mut depth, mut has_operand) = (0, false);
        while let Some(byte) = self.next() {
            match byte {
                b'*' | b'+' | b'?' | b'{' => {
                    if !has_operand {
                        self.out += "(?:)";
                    }
                    self.repetition(byte)?;
                }
                b'(' => depth += usize::from(self.group()?),
                b')' if depth > 0 => {
                    depth -= 1;
                    self.out.push(')');
                }
                b'[' => self.bracket()?,
                b'\\' => self.escape()?,
                b'.' | b'^' | b'$' | b'|' => self.out.push(byte.into()),
                byte => self.literal(byte),
            }
            has_operand = !matches!(byte, b'(' | b'|');
        }
        match depth {
            0 => Ok(()),
            _ => Err(invalid("Missing ')'")),
        }
    }

    /// What follows `(`; whether a group has begun, and not only `(?i)` or the like has stood there.
    fn group(&mut self) -> Result<bool, CommandError> {
        if !self.accept(b"?") {
            self.out += "(?:";
            return Ok(true);
        }
        let flags = self.take_while(usize::MAX, |byte| b"i-U".contains(byte));
        let end = self.next().filter(|end| b":)".contains(end));
        let end = end.ok_or_else(|| invalid("Invalid regexp"))?;
        self.out += &format!("(?{flags}{}", char::from(end));
        Ok(end == b':')
    }

    fn repetition(&mut self, sign: u8) -> Result<(), CommandError> {
        match sign {
            b'{' => self.bounds()?,
            sign => self.out.push(sign.into()),
        }
        // Whether as few as possible are taken does not change whether a text matches.
        if !self.accept(b"?") && matches!(self.rest.first(), Some(b'*' | b'+')) {
            return Err(invalid("Invalid use of repetition operators"));
        }
        Ok(())
    }

    /// What follows `{`.
    fn bounds(&mut self) -> Result<(), CommandError> {
        if self.rest.is_empty() {
            return Err(invalid("Missing '}'"));
        }
        let least = self.number();
        let has_comma = self.accept(b",");
        let most = if has_comma { self.number() } else { least };
        if most.is_some() && most < least || !has_comma && least.is_none() || !self.accept(b"}") {
            return Err(invalid("Invalid contents of {}"));
        }
        if least.max(most) > Some(REPEATS_MAX) {
            return Err(invalid("Maximum repetition in {} larger than 255"));
        }
        let most = most.map(|most| most.to_string()).unwrap_or_default();
        self.out += &format!("{{{},{most}}}", least.unwrap_or(0));
        Ok(())
    }

    fn number(&mut self) -> Option<u32> {
        let digits = self.take_while(usize::MAX, u8::is_ascii_digit);
        (!digits.is_empty()).then(|| digits.parse().unwrap_or(u32::MAX))
    }

    /// What follows a backslash.
    fn escape(&mut self) -> Result<(), CommandError> {
        match self.next().ok_or_else(|| invalid("Trailing backslash"))? {
            b'0'..=b'9' => return Err(BACK_REFERENCE),
            byte if b"dDwWsSbB<>tnrfa".contains(&byte) => self.out.extend(['\\', byte.into()]),
            b'e' => self.literal(0x1b),
            b'x' => {
                let has_braces = self.accept(b"{");
                let digits = self.take_while(if has_braces { 8 } else { 2 }, u8::is_ascii_hexdigit);
                let byte = u8::from_str_radix(&format!("0{digits}"), 16).ok();
                let byte = byte.filter(|_| !has_braces || self.accept(b"}"));
                self.literal(byte.ok_or_else(|| invalid("Missing '}'"))?);
            }
            b'Q' => {
                while !self.accept(b"\\E")
                    && let Some(byte) = self.next()
                {
                    self.literal(byte);
                }
            }
            byte => self.literal(byte),
        }
        Ok(())
    }

    /// What follows `[`.
    fn bracket(&mut self) -> Result<(), CommandError> {
        let opening = if self.accept(b"^") { "[^" } else { "[" };
        self.out += opening;
        // At the start, `]` is an ordinary character.
        let mut is_first = true;
        while std::mem::take(&mut is_first) || !self.accept(b"]") {
            match *self.rest {
                [] => return Err(invalid("Missing ']'")),
                [low, b'-', high, ..] if high != b']' => {
                    if low > high {
                        return Err(invalid("Invalid character range"));
                    }
                    self.literal(low);
                    self.out.push('-');
                    self.literal(high);
                    self.rest = &self.rest[3..];
                }
                [b'[', b'.' | b'=', ..] => return Err(invalid("Unknown collating element")),
                [b'[', b':', ..] => {
                    self.rest = &self.rest[2..];
                    let name = self.take_while(usize::MAX, u8::is_ascii_alphabetic);
                    if !CLASSES.contains(&name) || !self.accept(b":]") {
                        return Err(invalid("Unknown character class name"));
                    }
                    self.out += &format!("[:{name}:]");
                }
                [byte, ..] => {
                    self.literal(byte);
                    self.rest = &self.rest[1..];
                }
            }
        }
        self.out.push(']');
        Ok(())
    }
}
