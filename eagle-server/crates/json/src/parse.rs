//! Parses JSON text into one flat packed value. The errors have the texts and positions that RedisJSON gives.

use crate::number::{self, Width, write_float};
use crate::value::{
    self, ARRAY, DECIMAL, FALSE, Items, Kind, NULL, OBJECT, TEXT, TRUE, UNSIGNED, Value,
};
use crate::{DEPTH_MAX, Error, Family, Rules};
use std::collections::HashMap;

/// A value that is not yet divided into pieces.
pub struct Parsed {
    pub(crate) bytes: Vec<u8>,
    /// The deepest nesting of containers.
    pub(crate) depth: usize,
}

impl Parsed {
    /// Parses the text of a stored document. Every number keeps its text.
    pub fn stored(text: &[u8]) -> Result<Parsed, Error> {
        parse(
            text,
            Rules {
                family: Family::Valkey,
                is_trusted: true,
            },
            None,
        )
    }

    pub(crate) fn value(&self) -> Value<'_> {
        Value::of(&self.bytes)
    }
}

const TOO_DEEP: &str = "recursion limit exceeded";
const NO_VALUE: &str = "EOF while parsing a value";
const NO_QUOTE: &str = "EOF while parsing a string";

pub(crate) fn parse(text: &[u8], rules: Rules, width: Option<Width>) -> Result<Parsed, Error> {
    rules.check_text(text)?;
    eagle_budget::need(text.len());
    let out = Vec::with_capacity(text.len() + 8);
    let mut parser = Parser {
        text,
        at: 0,
        out,
        depth: 0,
        rules,
        width,
    };
    let cause = match parser.value(0) {
        Ok(()) if parser.token().is_none() => {
            return Ok(Parsed {
                bytes: parser.out,
                depth: parser.depth,
            });
        }
        Ok(()) => "trailing characters",
        Err(cause) => cause,
    };
    let before = &text[..parser.at.min(text.len())];
    let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
    let column = before
        .iter()
        .rev()
        .take_while(|byte| **byte != b'\n')
        .count();
    Err(match cause {
        _ if rules.errors_have_position() => {
            format!("{cause} at line {line} column {column}").into()
        }
        TOO_DEEP => rules.too_deep().into(),
        _ => "SYNTAXERR Failed to parse JSON string due to syntax error".into(),
    })
}

struct Parser<'t> {
    text: &'t [u8],
    /// After an error: just behind the byte that caused it.
    at: usize,
    out: Vec<u8>,
    depth: usize,
    rules: Rules,
    width: Option<Width>,
}

type Step<T = ()> = Result<T, &'static str>;

impl Parser<'_> {
    #[inline]
    fn next(&mut self) -> Option<u8> {
        self.at += 1;
        self.text.get(self.at - 1).copied()
    }

    /// Takes the next byte that is not white space.
    #[inline]
    fn token(&mut self) -> Option<u8> {
        loop {
            match self.next()? {
                b' ' | b'\n' | b'\t' | b'\r' => {}
                byte => return Some(byte),
            }
        }
    }

    fn accept(&mut self, one_of: &[u8]) -> bool {
        let is_next = self
            .text
            .get(self.at)
            .is_some_and(|byte| one_of.contains(byte));
        self.at += usize::from(is_next);
        is_next
    }

    fn value(&mut self, depth: usize) -> Step {
        let first = self.token().ok_or(NO_VALUE)?;
        self.value_from(first, depth)
    }

    fn value_from(&mut self, first: u8, depth: usize) -> Step {
        let (rest, tag) = match first {
            b'"' => return self.string(),
            b'-' | b'0'..=b'9' => return self.number(first),
            b'[' => return self.container(ARRAY, depth + 1),
            b'{' => return self.container(OBJECT, depth + 1),
            b'n' => ("ull", NULL),
            b't' => ("rue", TRUE),
            b'f' => ("alse", FALSE),
            _ => return Err("expected value"),
        };
        for byte in rest.bytes() {
            if self.next().ok_or(NO_VALUE)? != byte {
                return Err("expected ident");
            }
        }
        self.out.push(tag);
        Ok(())
    }

    fn container(&mut self, tag: u8, depth: usize) -> Step {
        if depth > self.rules.depth_max().min(DEPTH_MAX) {
            return Err(TOO_DEEP);
        }
        self.depth = self.depth.max(depth);
        let (close, unclosed, unexpected) = match tag {
            ARRAY => (b']', "EOF while parsing a list", "expected `,` or `]`"),
            _ => (b'}', "EOF while parsing an object", "expected `,` or `}`"),
        };
        let (start, mut count) = (begin(&mut self.out), 0);
        let mut byte = self.token().ok_or(unclosed)?;
        while byte != close {
            if count > 0 {
                if byte != b',' {
                    return Err(unexpected);
                }
                byte = self.token().ok_or(NO_VALUE)?;
                if byte == close {
                    return Err("trailing comma");
                }
            }
            if tag == OBJECT {
                if byte != b'"' {
                    return Err("key must be a string");
                }
                self.string()?;
                if self.token().ok_or(unclosed)? != b':' {
                    return Err("expected `:`");
                }
                byte = self.token().ok_or(NO_VALUE)?;
            }
            self.value_from(byte, depth)?;
            count += 1;
            byte = self.token().ok_or(unclosed)?;
        }
        if let Some(width) = self.width.filter(|_| tag == ARRAY) {
            self.round(start, width)?;
        }
        end(&mut self.out, start, tag, count);
        Ok(())
    }

    /// Rounds the elements of an array, if all are numbers.
    fn round(&mut self, start: usize, width: Width) -> Step {
        if Items::of(&self.out[start..]).all(|value| value.kind() == Kind::Number) {
            for value in Items::of(&self.out.split_off(start)) {
                let rounded = width.round(value.float()).ok_or(match width {
                    Width::Half => "value out of range for F16",
                    Width::Brain => "value out of range for BF16",
                    _ => "value out of range for F32",
                })?;
                write_float(&mut self.out, rounded);
            }
        }
        Ok(())
    }

    fn string(&mut self) -> Step {
        let mut unescaped = Vec::new();
        loop {
            let rest = &self.text[self.at..];
            let run = &rest[..plain_len(rest)];
            self.at += run.len();
            match self.next().ok_or(NO_QUOTE)? {
                b'"' if unescaped.is_empty() => value::plain(run).write(&mut self.out),
                b'"' => {
                    unescaped.extend_from_slice(run);
                    value::string(&unescaped).write(&mut self.out);
                }
                b'\\' => {
                    unescaped.extend_from_slice(run);
                    unescaped.extend_from_slice(self.escape()?.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
                _ => {
                    return Err("control character (\\u0000-\\u001F) found while parsing a string");
                }
            }
            return Ok(());
        }
    }

    fn escape(&mut self) -> Step<char> {
        const LONE: &str = "lone leading surrogate in hex escape";
        let code = match self.next().ok_or(NO_QUOTE)? {
            byte @ (b'"' | b'\\' | b'/') => byte.into(),
            b'b' => 8,
            b'f' => 12,
            b'n' => 10,
            b'r' => 13,
            b't' => 9,
            b'u' => self.hex()?,
            _ => return Err("invalid escape"),
        };
        if !(0xd800..0xdc00).contains(&code) {
            return char::from_u32(code).ok_or(LONE);
        }
        if self.next().ok_or(NO_QUOTE)? != b'\\' || self.next().ok_or(NO_QUOTE)? != b'u' {
            return Err("unexpected end of hex escape");
        }
        let low = self
            .hex()?
            .checked_sub(0xdc00)
            .filter(|low| *low < 0x400)
            .ok_or(LONE)?;
        char::from_u32(0x10000 + ((code - 0xd800) << 10) + low).ok_or(LONE)
    }

    fn hex(&mut self) -> Step<u32> {
        (0..4).try_fold(0, |code, _| {
            let digit = char::from(self.next().ok_or(NO_QUOTE)?).to_digit(16);
            Ok(code << 4 | digit.ok_or("invalid escape")?)
        })
    }

    /// Takes one digit or more, and appends them to `number`, which saturates. Returns how many there were.
    #[inline(always)]
    fn digits(&mut self, number: &mut u64) -> Step<usize> {
        let start = self.at;
        while *number < 10u64.pow(11)
            && let Some(eight) = self.text[self.at..].first_chunk().and_then(eight_digits)
        {
            (*number, self.at) = (*number * 10u64.pow(8) + eight, self.at + 8);
        }
        while let Some(byte @ b'0'..=b'9') = self.text.get(self.at) {
            *number = number
                .saturating_mul(10)
                .saturating_add(u64::from(byte - b'0'));
            self.at += 1;
        }
        match self.at - start {
            0 => Err(self.next().map_or(NO_VALUE, |_| "invalid number")),
            count => Ok(count),
        }
    }

    fn number(&mut self, first: u8) -> Step {
        let (start, is_negative, mut digits) = (self.at - 1, first == b'-', 0);
        let keeps_text = self.rules.keeps_text_of_numbers();
        self.at = start + usize::from(is_negative);
        let whole_at = self.at;
        if self.digits(&mut digits)? > 1 && self.text[whole_at] == b'0' {
            self.at = whole_at + 2;
            return Err("invalid number");
        }
        let mut scale = if self.accept(b".") {
            self.digits(&mut digits)?
        } else {
            0
        };
        let has_exponent = self.accept(b"eE");
        if has_exponent {
            self.accept(b"+-");
            self.digits(&mut 0)?;
        }
        let (text, out) = (&self.text[start..self.at], &mut self.out);
        if !has_exponent && scale == 0 && (keeps_text || text != b"-0") {
            let signed = if is_negative {
                -i128::from(digits)
            } else {
                digits.into()
            };
            if let Ok(number) = i64::try_from(signed) {
                value::write_integer(out, number);
                return Ok(());
            } else if digits < u64::MAX && !is_negative || text == b"18446744073709551615" {
                Value {
                    tag: UNSIGNED,
                    body: &digits.to_le_bytes(),
                }
                .write(out);
                return Ok(());
            }
        }
        // Fifteen digits are the shortest text of their double. Below 0.00001 that text has an exponent.
        let is_short = digits < 10u64.pow(15) && (1..=16).contains(&scale);
        if !has_exponent && is_short && digits >= 10u64.pow(scale.saturating_sub(5) as u32) {
            while !keeps_text && scale > 1 && digits.is_multiple_of(10) {
                (digits, scale) = (digits / 10, scale - 1);
            }
            out.push(DECIMAL + scale as u8 - 1);
            eagle_varint::push(out, digits << 1 | u64::from(is_negative));
            return Ok(());
        }
        let number = match number::exact_single(digits, scale).filter(|_| !has_exponent) {
            Some(size) => f64::from(if is_negative { -size } else { size }),
            None => number::parse(text),
        };
        let at = out.len();
        if !number.is_finite() {
            return Err("number out of range");
        }
        if keeps_text {
            number::print_float(out, number);
        }
        let differs = keeps_text && out[at..] != *text;
        out.truncate(at);
        match differs {
            true => Value {
                tag: TEXT,
                body: text,
            }
            .write(out),
            false => write_float(out, number),
        }
        Ok(())
    }
}

/// The value of eight bytes, if all are digits. Neighbours are joined in three steps: to two digits, to four, and to eight.
#[inline]
fn eight_digits(bytes: &[u8; 8]) -> Option<u64> {
    const ONES: u64 = u64::MAX / 255;
    let digits = u64::from_le_bytes(*bytes) ^ (ONES * 0x30);
    if (digits | digits.wrapping_add(ONES * 6)) & (ONES * 0xf0) != 0 {
        return None;
    }
    let pairs = (digits * 10 + (digits >> 8)) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs * 100 + (pairs >> 16)) & 0x0000_ffff_0000_ffff;
    Some((fours & 0xffff) * 10_000 + (fours >> 32))
}

/// The number of bytes before the first one that needs an escape.
#[inline]
pub(crate) fn plain_len(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES << 7);
    let (words, rest) = bytes.as_chunks::<8>();
    for (at, word) in words
        .iter()
        .map(|word| u64::from_le_bytes(*word))
        .enumerate()
    {
        let found =
            below(word, 0x20) | below(word ^ (ONES * 0x22), 1) | below(word ^ (ONES * 0x5c), 1);
        if found != 0 {
            return 8 * at + found.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len()
        + rest
            .iter()
            .take_while(|byte| !value::needs_escape(**byte))
            .count()
}

/// The head of most containers has this length.
const HEAD_BYTES: usize = 3;

/// Begins a container. Returns the position of its items.
pub(crate) fn begin(out: &mut Vec<u8>) -> usize {
    out.extend_from_slice(&[0; HEAD_BYTES]);
    out.len()
}

/// Ends the container whose items begin at `start`.
pub(crate) fn end(out: &mut Vec<u8>, start: usize, tag: u8, count: usize) {
    let (head, bytes) = (start - HEAD_BYTES, out.len() - start);
    eagle_budget::spend_bytes(bytes);
    let other = match tag {
        ARRAY => number::floats(count, &out[start..]),
        _ => without_repeats(count, &out[start..]),
    };
    if let Some(other) = other {
        out.truncate(head);
        out.extend_from_slice(&other);
    } else if bytes < 0x7f {
        out[head..start].copy_from_slice(&[tag, bytes as u8 + 1, count as u8]);
    } else {
        let mut long = Vec::new();
        value::write_head(&mut long, tag, count, bytes);
        out.splice(head..start, long);
    }
}

/// The object, if it has a name twice. Such a member has its first place and its last value.
fn without_repeats(count: usize, items: &[u8]) -> Option<Vec<u8>> {
    const FEW: usize = 32;
    let mut items = Items::of(items);
    if count <= FEW {
        let mut names: [&[u8]; FEW] = [&[]; FEW];
        let (mut rest, mut at) = (items.clone(), 0);
        // The end of the members means that no name is repeated.
        loop {
            let name = rest.member()?.0.body;
            if names[..at]
                .iter()
                .any(|seen| seen.last() == name.last() && *seen == name)
            {
                break;
            }
            (names[at], at) = (name, at + 1);
        }
    }
    eagle_budget::need(count * size_of::<(&[u8], usize, [Value<'_>; 2])>());
    let (mut places, mut members) = (HashMap::with_capacity(count), Vec::with_capacity(count));
    while let Some(member) = items.member() {
        match *places.entry(member.0.body).or_insert(members.len()) {
            place if place < members.len() => members[place] = member,
            _ => members.push(member),
        }
    }
    (members.len() < count).then(|| {
        let mut out = Vec::new();
        members
            .iter()
            .flat_map(|(name, value)| [name, value])
            .for_each(|item| item.write(&mut out));
        value::container(OBJECT, members.len(), &out)
    })
}
