//! Converts JSON to Lua values.
//!
//! As tolerant as Redis's `cjson`: numbers are whatever `strtod` accepts, unless the settings forbid that, and the text
//! ends at its first zero byte.

use super::super::raise;
use super::super::stack::{Error, Held, Result, Stack};
use super::cjson::Settings;
use super::filling::{Array, Map};
use super::numbers;

/// Deeper nesting is refused whatever the settings say, to protect the C stack.
const NESTING_MAX: i32 = 3500;

/// Pushes the value of a JSON text.
pub(super) fn decode(stack: &mut Stack<'_>, settings: &Settings, text: &[u8]) -> Result<()> {
    if text.len() >= 2 && (text[0] == 0 || text[1] == 0) {
        let text = "JSON parser does not support UTF-16 or UTF-32";
        return Err(raise::text(stack, text));
    }
    stack.state().with_buffer(|unescaped| {
        let mut decoder = Decoder {
            settings,
            text,
            at: 0,
            token_at: 0,
            depth: 0,
            unescaped,
        };
        decoder.value(stack)?;
        match decoder.next() {
            Token::End => Ok(()),
            token => Err(decoder.unexpected(stack, "the end", token)),
        }
    })
}

#[derive(Clone, Copy)]
enum Token<'t> {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    /// A string without escape sequences.
    String(&'t [u8]),
    /// Another string. Its bytes are in the decoder's buffer, until the next token is read.
    Unescaped,
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Error(&'static str),
}

impl Token<'_> {
    /// Its name in error messages.
    fn name(self) -> &'static str {
        match self {
            Token::ObjectBegin => "T_OBJ_BEGIN",
            Token::ObjectEnd => "T_OBJ_END",
            Token::ArrayBegin => "T_ARR_BEGIN",
            Token::ArrayEnd => "T_ARR_END",
            Token::String(_) | Token::Unescaped => "T_STRING",
            Token::Number(_) => "T_NUMBER",
            Token::Boolean(_) => "T_BOOLEAN",
            Token::Null => "T_NULL",
            Token::Colon => "T_COLON",
            Token::Comma => "T_COMMA",
            Token::End => "T_END",
            Token::Error(why) => why,
        }
    }
}

struct Decoder<'t> {
    settings: &'t Settings,
    text: &'t [u8],
    at: usize,
    /// Where the last token began.
    token_at: usize,
    depth: i32,
    unescaped: &'t mut Vec<u8>,
}

impl<'t> Decoder<'t> {
    /// The byte at a distance of `ahead` from the position; zero after the end, as in a C string.
    fn peek(&self, ahead: usize) -> u8 {
        self.text.get(self.at + ahead).copied().unwrap_or(0)
    }

    /// The error for the last token.
    #[cold]
    fn unexpected(&self, stack: &Stack<'_>, expected: &str, token: Token<'_>) -> Error {
        // An error inside a token is reported at the present position.
        let at = match token {
            Token::Error(_) => self.at,
            _ => self.token_at,
        };
        let found = token.name();
        let text = format!(
            "Expected {expected} but found {found} at character {}",
            at + 1
        );
        raise::text(stack, text)
    }

    /// Skips white space, and returns the first byte of the next token.
    #[inline]
    fn start(&mut self) -> u8 {
        loop {
            match self.peek(0) {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                byte => return byte,
            }
        }
    }

    /// Skips the next token if it is this byte.
    #[inline]
    fn skip(&mut self, mark: u8) -> bool {
        let is_next = self.start() == mark;
        self.at += usize::from(is_next);
        is_next
    }

    /// Skips the next token, which must be this byte.
    #[inline]
    fn expect(&mut self, stack: &Stack<'_>, mark: u8, expected: &str) -> Result<()> {
        if self.skip(mark) {
            return Ok(());
        }
        let token = self.next();
        Err(self.unexpected(stack, expected, token))
    }

    fn single(&mut self, token: Token<'t>) -> Token<'t> {
        self.at += 1;
        token
    }

    fn next(&mut self) -> Token<'t> {
        let first = self.start();
        self.token_at = self.at;
        match first {
            b'{' => self.single(Token::ObjectBegin),
            b'}' => self.single(Token::ObjectEnd),
            b'[' => self.single(Token::ArrayBegin),
            b']' => self.single(Token::ArrayEnd),
            b':' => self.single(Token::Colon),
            b',' => self.single(Token::Comma),
            0 => Token::End,
            b'"' => self.string(),
            b'-' | b'0'..=b'9' => {
                if !self.settings.decode_invalid_numbers && self.is_invalid_number() {
                    Token::Error("invalid number")
                } else {
                    self.number()
                }
            }
            _ if self.accept(b"true") => Token::Boolean(true),
            _ if self.accept(b"false") => Token::Boolean(false),
            _ if self.accept(b"null") => Token::Null,
            b'+' | b'i' | b'I' | b'n' | b'N'
                if self.settings.decode_invalid_numbers && self.is_invalid_number() =>
            {
                self.number()
            }
            _ => Token::Error("invalid token"),
        }
    }

    fn accept(&mut self, word: &[u8]) -> bool {
        let found = self.text[self.at..].starts_with(word);
        self.at += if found { word.len() } else { 0 };
        found
    }

    /// Whether `strtod` accepts this number and JSON does not.
    fn is_invalid_number(&self) -> bool {
        if self.peek(0) == b'+' {
            return true;
        }
        let skip = usize::from(self.peek(0) == b'-');
        let (first, second) = (self.peek(skip), self.peek(skip + 1));
        if first == b'0' {
            return second | 0x20 == b'x' || second.is_ascii_digit();
        }
        if first <= b'9' {
            return false;
        }
        let rest = &self.text[self.at + skip..];
        rest.len() >= 3
            && (rest[..3].eq_ignore_ascii_case(b"inf") || rest[..3].eq_ignore_ascii_case(b"nan"))
    }

    fn number(&mut self) -> Token<'t> {
        if let Some((number, len)) = numbers::parse_plain(&self.text[self.at..])
            && !matches!(self.peek(len) | 0x20, b'e' | b'x')
        {
            self.at += len;
            return Token::Number(number);
        }
        match strtod(&self.text[self.at..]) {
            Some((number, len)) => {
                self.at += len;
                Token::Number(number)
            }
            None => Token::Error("invalid number"),
        }
    }

    /// The bytes up to the next quote, backslash or end.
    #[inline]
    fn plain(&mut self) -> &'t [u8] {
        let rest = &self.text[self.at..];
        let is_end = |byte: &u8| matches!(byte, b'"' | b'\\' | 0);
        // Most strings end before a search with vectors would pay.
        let (head, tail) = rest.split_at(rest.len().min(12));
        let len = head.iter().position(is_end).unwrap_or_else(|| {
            head.len() + memchr::memchr3(b'"', b'\\', 0, tail).unwrap_or(tail.len())
        });
        self.at += len;
        &rest[..len]
    }

    #[inline]
    fn string(&mut self) -> Token<'t> {
        self.at += 1;
        let plain = self.plain();
        match self.peek(0) {
            b'"' => self.single(Token::String(plain)),
            _ => self.escaped_string(plain),
        }
    }

    /// The rest of a string that begins with `plain`.
    #[inline(never)]
    fn escaped_string(&mut self, plain: &[u8]) -> Token<'t> {
        self.unescaped.clear();
        self.unescaped.extend_from_slice(plain);
        loop {
            match self.peek(0) {
                b'"' => return self.single(Token::Unescaped),
                0 => return Token::Error("unexpected end of string"),
                b'\\' => {
                    let plain = match self.peek(1) {
                        byte @ (b'"' | b'\\' | b'/') => byte,
                        b'b' => 8,
                        b't' => 9,
                        b'n' => 10,
                        b'f' => 12,
                        b'r' => 13,
                        b'u' => {
                            if !self.unicode() {
                                return Token::Error("invalid unicode escape code");
                            }
                            continue;
                        }
                        _ => return Token::Error("invalid escape code"),
                    };
                    self.unescaped.push(plain);
                    self.at += 2;
                }
                _ => {
                    let plain = self.plain();
                    self.unescaped.extend_from_slice(plain);
                }
            }
        }
    }

    /// Parses `\uXXXX`; two of them if the first is half of a surrogate pair.
    fn unicode(&mut self) -> bool {
        let Some(mut code) = self.hex4(2) else {
            return false;
        };
        let mut len = 6;
        if code & 0xf800 == 0xd800 {
            if code & 0x400 != 0 || self.peek(6) != b'\\' || self.peek(7) != b'u' {
                return false;
            }
            let Some(low) = self.hex4(8).filter(|low| low & 0xfc00 == 0xdc00) else {
                return false;
            };
            code = ((code & 0x3ff) << 10 | low & 0x3ff) + 0x1_0000;
            len = 12;
        }
        let Some(character) = char::from_u32(code) else {
            return false;
        };
        self.unescaped
            .extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        self.at += len;
        true
    }

    fn hex4(&self, ahead: usize) -> Option<u32> {
        (ahead..ahead + 4).try_fold(0, |code, ahead| {
            let digit = char::from(self.peek(ahead)).to_digit(16)?;
            Some(code << 4 | digit)
        })
    }

    /// Pushes the next value.
    fn value(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        match self.next() {
            Token::String(bytes) => stack.push_string(bytes),
            Token::Unescaped => stack.push_string(self.unescaped),
            Token::Number(number) => stack.push_number(number),
            Token::Boolean(value) => stack.push_boolean(value),
            Token::Null => stack.push_null(),
            Token::ObjectBegin => self.object(stack),
            Token::ArrayBegin => self.array(stack),
            token => Err(self.unexpected(stack, "value", token)),
        }
    }

    fn descend(&mut self, stack: &Stack<'_>) -> Result<()> {
        self.depth += 1;
        if self.depth <= self.settings.decode_depth_max.min(NESTING_MAX) {
            return Ok(());
        }
        let text = format!(
            "Found too many nested data structures ({}) at character {}",
            self.depth, self.at
        );
        Err(raise::text(stack, text))
    }

    #[inline(never)]
    fn object(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        self.descend(stack)?;
        let mut map = Map::new(stack);
        if !self.skip(b'}') {
            loop {
                match self.next() {
                    Token::String(key) => stack.push_string(key)?,
                    Token::Unescaped => stack.push_string(self.unescaped)?,
                    token => return Err(self.unexpected(stack, "object key string", token)),
                }
                self.expect(stack, b':', "colon")?;
                self.value(stack)?;
                map.add(stack)?;
                if !self.skip(b',') {
                    break;
                }
            }
            self.expect(stack, b'}', "comma or object end")?;
        }
        self.depth -= 1;
        map.finish(stack)
    }

    #[inline(never)]
    fn array(&mut self, stack: &mut Stack<'_>) -> Result<()> {
        self.descend(stack)?;
        let mut array = Array::new(stack);
        if !self.skip(b']') {
            loop {
                self.value(stack)?;
                array.add(stack)?;
                if !self.skip(b',') {
                    break;
                }
            }
            self.expect(stack, b']', "comma or array end")?;
        }
        self.depth -= 1;
        array.finish(stack)?;
        if self.settings.marks_arrays {
            stack.push_held(Held::ArrayMeta)?;
            stack.set_metatable(stack.top() - 1);
        }
        Ok(())
    }
}

/// Parses the number at the start of a text like `strtod`. Returns it and its length.
fn strtod(text: &[u8]) -> Option<(f64, usize)> {
    let negative = text.first() == Some(&b'-');
    let sign_len = usize::from(matches!(text.first(), Some(b'-' | b'+')));
    let rest = &text[sign_len..];
    let starts =
        |word: &[u8]| rest.len() >= word.len() && rest[..word.len()].eq_ignore_ascii_case(word);
    let (value, len) = if starts(b"infinity") {
        (f64::INFINITY, 8)
    } else if starts(b"inf") {
        (f64::INFINITY, 3)
    } else if starts(b"nan") {
        (f64::NAN, 3)
    } else if starts(b"0x")
        && let Some(found) = hexadecimal(&rest[2..])
    {
        (found.0, found.1 + 2)
    } else {
        decimal(rest)?
    };
    Some((if negative { -value } else { value }, sign_len + len))
}

fn decimal(text: &[u8]) -> Option<(f64, usize)> {
    let digits = |from: usize| {
        text[from..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count()
    };
    let whole = digits(0);
    let mut len = whole;
    if text.get(len) == Some(&b'.') {
        let fraction = digits(len + 1);
        if whole + fraction == 0 {
            return None;
        }
        len += 1 + fraction;
    }
    if len == 0 {
        return None;
    }
    if matches!(text.get(len), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(text.get(len + 1), Some(b'-' | b'+')));
        let from = (len + 1 + sign).min(text.len());
        let exponent = digits(from);
        if exponent > 0 {
            len = from + exponent;
        }
    }
    let number = std::str::from_utf8(&text[..len]).ok()?.parse().ok()?;
    Some((number, len))
}

/// Parses at least one hexadecimal digit after `0x`, and a fraction and binary exponent if present.
fn hexadecimal(text: &[u8]) -> Option<(f64, usize)> {
    let (mut value, mut scale, mut any, mut at) = (0.0f64, 0i32, false, 0);
    let mut is_fraction = false;
    while let Some(byte) = text.get(at) {
        if let Some(digit) = char::from(*byte).to_digit(16) {
            value = value * 16.0 + f64::from(digit);
            scale -= if is_fraction { 4 } else { 0 };
            any = true;
        } else if *byte == b'.' && !is_fraction {
            is_fraction = true;
        } else {
            break;
        }
        at += 1;
    }
    if !any {
        return None;
    }
    if matches!(text.get(at), Some(b'p' | b'P')) {
        let sign = usize::from(matches!(text.get(at + 1), Some(b'-' | b'+')));
        let from = (at + 1 + sign).min(text.len());
        let count = text[from..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        if count > 0 {
            let exponent = std::str::from_utf8(&text[from..from + count]).ok()?;
            let exponent = exponent.parse().unwrap_or(100_000i32).min(100_000);
            let negative = text[at + 1] == b'-';
            scale = scale.saturating_add(if negative { -exponent } else { exponent });
            at = from + count;
        }
    }
    Some((value * 2f64.powi(scale), at))
}

#[cfg(test)]
mod tests {
    use super::strtod;

    #[test]
    fn numbers_are_read_as_c_does() {
        for (text, number, len) in [
            ("0", 0.0, 1),
            ("-12.5e2x", -1250.0, 7),
            ("1e", 1.0, 1),
            ("1.", 1.0, 2),
            ("0x1F,", 31.0, 4),
            ("0x", 0.0, 1),
            ("0x.8p1", 1.0, 6),
            ("-Infinity", f64::NEG_INFINITY, 9),
            ("inf]", f64::INFINITY, 3),
        ] {
            assert_eq!(strtod(text.as_bytes()), Some((number, len)), "{text}");
        }
        assert!(strtod(b"nan").is_some_and(|(number, len)| number.is_nan() && len == 3));
        assert_eq!(strtod(b"-"), None);
        assert_eq!(strtod(b"-."), None);
    }
}
