//! The syntax of a request in an append-only file: where it ends, or what is wrong with it.
//!
//! As in Redis, the lines with counts and lengths may end in LF alone, and the two bytes after an argument need not be
//! CR LF. The scanner remembers such a deviation: if the next line is invalid, the deviation explains why.

use encoding_rs::{Encoding, UTF_8};
use std::fmt;
use std::ops::Range;

/// The longest line with a count or a length.
const LINE_BYTES_MAX: usize = 64;

/// What is wrong with a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flaw {
    /// A line begins with `found` instead of `expected`.
    Start {
        expected: u8,
        found: u8,
    },
    Count,
    Length,
    /// An argument is longer or shorter than its length says.
    OtherLength,
    /// An argument's declared length exceeds the rest of the file, but more requests follow.
    LengthBeyondOthers,
    LineFeedAlone,
    ReturnTwice,
    ByteOrderMark,
    Utf16,
    PlainText,
}

impl Flaw {
    /// What is wrong with a text that does not begin with a request. `is_first`: it is the start of the file.
    pub fn of_start(text: &[u8], is_first: bool) -> Flaw {
        match Encoding::for_bom(text).filter(|_| is_first) {
            Some((encoding, _)) if encoding == UTF_8 => Flaw::ByteOrderMark,
            Some(_) => Flaw::Utf16,
            None if text.first().is_some_and(u8::is_ascii_alphabetic) => Flaw::PlainText,
            None => Flaw::Start {
                expected: b'*',
                found: text.first().copied().unwrap_or_default(),
            },
        }
    }

    /// What is wrong if an argument is followed by `rest` instead of CR LF.
    fn of_separator(rest: &[u8]) -> Flaw {
        match rest {
            [b'\n', ..] => Flaw::LineFeedAlone,
            [b'\r', b'\r', ..] => Flaw::ReturnTwice,
            _ => Flaw::OtherLength,
        }
    }

    /// Whether the flaw suggests that a text tool has converted the whole file (its line endings or encoding).
    pub fn is_conversion(self) -> bool {
        matches!(
            self,
            Flaw::LineFeedAlone | Flaw::ReturnTwice | Flaw::ByteOrderMark | Flaw::Utf16
        )
    }
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Flaw::Start { expected, found } => {
                let (expected, found) = (char::from(*expected), found.escape_ascii());
                return write!(f, "expected '{expected}', got '{found}'");
            }
            Flaw::Count => "invalid number of arguments",
            Flaw::Length => "invalid length of an argument",
            Flaw::OtherLength => "an argument does not end where its length says",
            Flaw::LengthBeyondOthers => {
                "an argument is longer than the rest of the file, but other requests follow"
            }
            Flaw::LineFeedAlone => "a line ends in LF instead of CR LF",
            Flaw::ReturnTwice => "a line ends in CR CR LF instead of CR LF",
            Flaw::ByteOrderMark => "the file begins with a byte order mark",
            Flaw::Utf16 => "the file is UTF-16 text",
            Flaw::PlainText => "a command in plain text instead of a request",
        })
    }
}

/// The result of scanning the start of a text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scan {
    /// A complete request of this length.
    Whole(usize),
    /// An incomplete request, which will be at least this long.
    Part(usize),
    /// Not a request: see [`Scanner::broken`].
    Broken,
}

/// Finds the arguments of one request at a time.
#[derive(Debug, Default)]
pub struct Scanner {
    words: Vec<Range<usize>>,
    broken: Option<(usize, Flaw)>,
}

impl Scanner {
    /// Looks at the start of `text`.
    pub fn scan(&mut self, text: &[u8]) -> Scan {
        self.words.clear();
        self.broken = None;
        let mut at = 0;
        match self.request(text, &mut at) {
            Ok(true) => Scan::Whole(at),
            Ok(false) => Scan::Part(at.max(text.len() + 1)),
            Err(flaw) => {
                self.broken.get_or_insert((at, flaw));
                Scan::Broken
            }
        }
    }

    /// The arguments of a whole request.
    pub fn words(&self) -> &[Range<usize>] {
        &self.words
    }

    /// The offset and kind of the first deviation from the form that Redis writes. A whole request may have one, too.
    pub fn broken(&self) -> Option<(usize, Flaw)> {
        self.broken
    }

    /// Moves `at` to the end of the request; false if the request does not end in `text`. On an error, `at` is the
    /// offset of the error.
    fn request(&mut self, text: &[u8], at: &mut usize) -> Result<bool, Flaw> {
        let Some(count) = number(text, at, b'*', Flaw::Count)? else {
            return Ok(false);
        };
        if count == 0 {
            return Err(Flaw::Count);
        }
        for _ in 0..count {
            let Some(len) = number(text, at, b'$', Flaw::Length)? else {
                return Ok(false);
            };
            let begin = *at;
            let end = begin.saturating_add(len);
            *at = end.saturating_add(2);
            let rest = text.get(end..).unwrap_or_default();
            let wrong = rest.iter().zip(b"\r\n").position(|(is, must)| is != must);
            if let Some(wrong) = wrong {
                let flaw = Flaw::of_separator(rest);
                self.broken.get_or_insert((end + wrong, flaw));
            }
            if rest.len() < 2 {
                return Ok(false);
            }
            self.words.push(begin..end);
        }
        Ok(true)
    }
}

/// Parses the number in the line at `at`, and moves `at` past the line. `None` if the line does not end in `text`.
fn number(text: &[u8], at: &mut usize, sign: u8, flaw: Flaw) -> Result<Option<usize>, Flaw> {
    let line = &text[*at..];
    let line = &line[..line.len().min(LINE_BYTES_MAX)];
    let Some((first, digits)) = line.split_first() else {
        return Ok(None);
    };
    if *first != sign {
        return Err(Flaw::Start {
            expected: sign,
            found: *first,
        });
    }
    let (mut value, mut is_over) = (0_usize, false);
    for (index, byte) in digits.iter().enumerate() {
        match byte {
            b'0'..=b'9' if !is_over => {
                value = value.saturating_mul(10);
                value = value.saturating_add(usize::from(byte - b'0'));
            }
            b'\r' if index > 0 => is_over = true,
            b'\n' if index > 0 => {
                *at += index + 2;
                return Ok(Some(value));
            }
            _ => {
                *at += index + 1;
                let is_wide = matches!(digits, [0, b'0'..=b'9', 0, ..]);
                return Err(if is_wide { Flaw::Utf16 } else { flaw });
            }
        }
    }
    if line.len() == LINE_BYTES_MAX {
        return Err(flaw);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flaw_is_found_where_it_is() {
        let whole = Scan::Whole;
        for (text, scan, broken) in [
            (&b"*1\r\n$4\r\nPING\r\n*1"[..], whole(14), None),
            (b"*1\n$4\nPING\r\n", whole(12), None),
            (b"*1\r\r\n$04\r\nPING\r\n", whole(16), None),
            (
                b"*1\r\n$4\r\nPINGxx",
                whole(14),
                Some((12, Flaw::OtherLength)),
            ),
            (
                b"*1\r\n$4\r\nPING\n*",
                whole(14),
                Some((12, Flaw::LineFeedAlone)),
            ),
            (
                b"*1\r\n$4\r\nPING\r\r\n",
                whole(14),
                Some((13, Flaw::ReturnTwice)),
            ),
            (b"*1\r\n$4\r\nPING\r", Scan::Part(14), None),
            (b"*1\r\n$4", Scan::Part(7), None),
            (b"*1\r\n$9999\r\nPING", Scan::Part(10_012), None),
            (b"*0\r\n", Scan::Broken, Some((4, Flaw::Count))),
            (b"*\r\n", Scan::Broken, Some((1, Flaw::Count))),
            (b"*1\r2\n", Scan::Broken, Some((3, Flaw::Count))),
            (b"*\x001\0", Scan::Broken, Some((1, Flaw::Utf16))),
            (b"*1\r\n$-1\r\n", Scan::Broken, Some((5, Flaw::Length))),
            (&[b'*'; 1], Scan::Part(2), None),
            (
                &[b'0'; 1],
                Scan::Broken,
                Some((
                    0,
                    Flaw::Start {
                        expected: b'*',
                        found: b'0',
                    },
                )),
            ),
        ] {
            let mut scanner = Scanner::default();
            let found = (scanner.scan(text), scanner.broken());
            assert_eq!(found, (scan, broken), "{}", text.escape_ascii());
        }
    }
}
