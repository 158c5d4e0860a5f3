//! The tokens of a query. The longest token wins, and punctuation without a meaning counts as a blank.

use crate::text::is_word_byte;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Word,
    Number,
    /// `$name`
    Parameter,
    /// Text in quotes, from dialect 2 on.
    Quoted,
    /// `w'text'`
    Wildcard,
    /// A word, a number, a parameter or quoted text, with a star on either side or both.
    Affix {
        before: bool,
        after: bool,
        is_parameter: bool,
    },
    /// `@name`
    Field,
    /// The operator after a field.
    Comparison,
    /// `=>`
    Arrow,
    Sign(u8),
    End,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub kind: Kind,
    /// With its escapes, but without its marks. A sign keeps the text of the token before it, which errors show.
    pub text: &'a [u8],
    pub offset: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Lexer<'a> {
    pub token: Token<'a>,
    /// The token after it. Every open operator may look at it, so it is read only once.
    next: Token<'a>,
    query: &'a [u8],
    at: usize,
    is_dialect_1: bool,
}

/// The kind, the text and the length of a token.
type Scanned<'a> = (Kind, &'a [u8], usize);

impl<'a> Lexer<'a> {
    pub fn new(query: &'a [u8], is_dialect_1: bool) -> Lexer<'a> {
        let token = Token {
            kind: Kind::End,
            text: b"",
            offset: 0,
        };
        let mut lexer = Lexer {
            token,
            next: token,
            query,
            at: 0,
            is_dialect_1,
        };
        lexer.next = lexer.read();
        lexer.advance();
        lexer
    }

    /// Returns the current token, and reads the next one.
    pub fn advance(&mut self) -> Token<'a> {
        let current = std::mem::replace(&mut self.token, self.next);
        self.next = self.read();
        current
    }

    /// The kind of the token after the current one.
    pub fn peek(&self) -> Kind {
        self.next.kind
    }

    fn read(&mut self) -> Token<'a> {
        while self.at < self.query.len() {
            let offset = self.at;
            if let Some((kind, text, len)) = self.scan(&self.query[offset..]) {
                self.at += len;
                return Token { kind, text, offset };
            }
            self.at += 1;
        }
        Token {
            kind: Kind::End,
            ..self.token
        }
    }

    fn scan(&self, rest: &'a [u8]) -> Option<Scanned<'a>> {
        let is_modern = !self.is_dialect_1;
        if is_modern
            && rest[0] == b'w'
            && let Some(text) = quoted(&rest[1..]).filter(|text| !text.is_empty())
        {
            return Some((Kind::Wildcard, text, text.len() + 3));
        }
        let before = rest[0] == b'*';
        if let Some((kind, text, len)) = self.operand(&rest[usize::from(before)..]) {
            let len = len + usize::from(before);
            let (after, is_parameter) = (rest.get(len) == Some(&b'*'), kind == Kind::Parameter);
            let affix = Kind::Affix {
                before,
                after,
                is_parameter,
            };
            return Some((
                if before || after { affix } else { kind },
                text,
                len + usize::from(after),
            ));
        }
        let compares = is_modern && self.token.kind == Kind::Field;
        match rest {
            [b'@', name @ ..] => word(name).map(|name| (Kind::Field, name, name.len() + 1)),
            [b'=', b'>', ..] => Some((Kind::Arrow, &rest[1..rest.len().min(3)], 2)),
            [b'=' | b'!' | b'<' | b'>', b'=', ..] if compares => {
                Some((Kind::Comparison, &rest[..2], 2))
            }
            [b'<' | b'>', ..] if compares => Some((Kind::Comparison, &rest[..1], 1)),
            [sign, ..] if b"\"|(){}[]:;-~*%".contains(sign) => {
                Some((Kind::Sign(*sign), self.token.text, 1))
            }
            _ => None,
        }
    }

    fn operand(&self, rest: &'a [u8]) -> Option<Scanned<'a>> {
        match rest.first()? {
            b'$' => word(&rest[1..]).map(|name| (Kind::Parameter, name, name.len() + 1)),
            b'"' | b'\'' if !self.is_dialect_1 => {
                quoted(rest).map(|text| (Kind::Quoted, text, text.len() + 2))
            }
            _ => match (word(rest), self.number_len(rest)) {
                (Some(word), len) if word.len() > len => Some((Kind::Word, word, word.len())),
                (_, len) => (len > 0).then(|| (Kind::Number, &rest[..len], len)),
            },
        }
    }

    fn number_len(&self, rest: &[u8]) -> usize {
        let digits = |at: usize| {
            rest[at..]
                .iter()
                .take_while(|byte| byte.is_ascii_digit())
                .count()
        };
        let sign = |at: usize| usize::from(matches!(rest.get(at), Some(b'+' | b'-')));
        let start = sign(0);
        if word(&rest[start..]).is_some_and(|word| word.eq_ignore_ascii_case(b"inf")) {
            return start + 3;
        }
        let whole = digits(start);
        let mut end = start + whole;
        if rest.get(end) == Some(&b'.') {
            let fraction = digits(end + 1);
            if whole.min(fraction) > 0 || !self.is_dialect_1 && whole + fraction > 0 {
                end += 1 + fraction;
            }
        }
        if end == start || self.is_dialect_1 && rest[0] == b'+' {
            return 0;
        }
        if matches!(rest.get(end), Some(b'e' | b'E')) {
            let exponent = end + 1 + sign(end + 1);
            if digits(exponent) > 0 {
                end = exponent + digits(exponent);
            }
        }
        end
    }
}

fn is_escape(rest: &[u8]) -> bool {
    matches!(rest, [b'\\', next, ..] if next.is_ascii_punctuation() || next.is_ascii_whitespace())
}

fn word(rest: &[u8]) -> Option<&[u8]> {
    let mut len = 0;
    loop {
        len += match rest.get(len) {
            Some(byte) if is_word_byte(*byte) => 1,
            _ if is_escape(&rest[len..]) => 2,
            _ => return (len > 0).then(|| &rest[..len]),
        };
    }
}

/// The text between the quote at the start and its partner.
fn quoted(rest: &[u8]) -> Option<&[u8]> {
    let quote = rest.first().filter(|byte| matches!(byte, b'"' | b'\''))?;
    let mut end = 1;
    while rest.get(end)? != quote {
        end += 1 + usize::from(rest[end] == b'\\');
    }
    Some(&rest[1..end])
}

pub(super) fn unescape(text: &[u8]) -> Vec<u8> {
    let (mut out, mut at) = (Vec::with_capacity(text.len()), 0);
    while at < text.len() {
        at += usize::from(is_escape(&text[at..]));
        out.push(text[at]);
        at += 1;
    }
    out
}
