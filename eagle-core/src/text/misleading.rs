//! Characters that cannot be seen, or that look like ASCII's space, quotes and hyphen. They get into files that were
//! copied from a web page or written in a word processor, and make a line wrong that looks right.

use encoding_rs::WINDOWS_1252;
use std::fmt;

/// Such a character, and where it stands in its line. `Display` says both, and what to type instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Misleading {
    /// Counted in characters, from 1.
    column: usize,
    character: char,
    look: Look,
}

/// What a character is taken for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Look {
    NoBreakSpace,
    Space,
    Nothing,
    /// Every other byte of ASCII text in UTF-16 is zero.
    Zero,
    DoubleQuote,
    SingleQuote,
    Dash,
}

impl Misleading {
    /// The first one in `line`. Bytes that are not UTF-8 are read as Windows-1252.
    pub fn first_in(line: &[u8]) -> Option<Misleading> {
        let mut text = String::new();
        for chunk in line.utf8_chunks() {
            text += chunk.valid();
            text += &WINDOWS_1252.decode_without_bom_handling(chunk.invalid()).0;
        }
        (1..).zip(text.chars()).find_map(|(column, character)| {
            Look::of(character).map(|look| Misleading {
                column,
                character,
                look,
            })
        })
    }
}

impl fmt::Display for Misleading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, advice) = match self.look {
            Look::NoBreakSpace => ("a no-break space", "type a plain space instead"),
            Look::Space => ("a typographic space", "type a plain space instead"),
            Look::Nothing => ("a character of zero width", "delete it"),
            Look::Zero => ("a zero byte", "if the file is UTF-16, save it as UTF-8"),
            Look::DoubleQuote => ("a typographic quote", "type \" instead"),
            Look::SingleQuote => ("a typographic quote", "type ' instead"),
            Look::Dash => ("a typographic dash", "type - or -- instead"),
        };
        let (column, code) = (self.column, u32::from(self.character));
        write!(f, "character {column} is U+{code:04X}, {name}: {advice}")
    }
}

impl Look {
    fn of(character: char) -> Option<Look> {
        Some(match character {
            '\0' => Look::Zero,
            '\u{a0}' | '\u{2007}' | '\u{202f}' => Look::NoBreakSpace,
            _ if character.is_ascii() => return None,
            _ if character.is_whitespace() => Look::Space,
            // The soft hyphen, joiners, marks of the writing direction, and the byte order mark.
            '\u{ad}'
            | '\u{180e}'
            | '\u{200b}'..='\u{200f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{2069}'
            | '\u{feff}' => Look::Nothing,
            '\u{201c}'..='\u{201f}' | '\u{ab}' | '\u{bb}' | '\u{2033}' | '\u{ff02}' => {
                Look::DoubleQuote
            }
            '\u{2018}'..='\u{201b}' | '\u{2032}' | '\u{ff07}' => Look::SingleQuote,
            '\u{2010}'..='\u{2015}' | '\u{2212}' => Look::Dash,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(line: &[u8]) -> String {
        Misleading::first_in(line).map_or_else(String::new, |found| found.to_string())
    }

    #[test]
    fn the_first_one_is_named_with_its_place() {
        for (line, wanted) in [
            ("port\u{a0}1", "character 5 is U+00A0, a no-break space"),
            (
                "port\u{2003}1",
                "character 5 is U+2003, a typographic space",
            ),
            (
                "dir Füße\u{200b}",
                "character 9 is U+200B, a character of zero",
            ),
            (
                "save “”",
                "character 6 is U+201C, a typographic quote: type \"",
            ),
            (
                "save ‘’",
                "character 6 is U+2018, a typographic quote: type '",
            ),
            ("–port", "character 1 is U+2013, a typographic dash"),
            ("p\0o\0", "character 2 is U+0000, a zero byte"),
        ] {
            assert!(told(line.as_bytes()).starts_with(wanted), "{line}");
        }
    }

    #[test]
    fn bytes_of_windows_are_named_too() {
        assert!(told(b"dir \xe9 \x93a\x94").starts_with("character 7 is U+201C"));
        assert!(told(b"port\xa01").starts_with("character 5 is U+00A0"));
    }

    #[test]
    fn letters_of_any_language_are_plain() {
        // The second byte of 'à' is that of a no-break space in Latin-1.
        for line in ["dir /voilà\t\"a b\" 'c'", "dir 数据", ""] {
            assert_eq!(told(line.as_bytes()), "");
        }
        assert_eq!(told(b"dir caf\xe9\x85"), "");
    }
}
