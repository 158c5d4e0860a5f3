//! Words: splitting a text, lower case, stop words, stems and sounds.

pub(crate) mod chinese;
mod language;
mod sound;
mod tables;
mod tagalog;
#[cfg(test)]
mod tests;

pub(crate) use language::Stems;
pub use language::{Language, is_stemming};
pub(crate) use sound::push_sound;
pub(crate) use tables::tables;

use std::ops::Range;

/// Whether a byte belongs to a word without an escape.
#[inline]
pub(crate) fn is_word_byte(byte: u8) -> bool {
    const TABLE: [bool; 256] = {
        let (mut table, mut byte) = ([true; 256], 0u8);
        while byte < 128 {
            table[byte as usize] = byte.is_ascii_alphanumeric() || byte == b'_';
            byte += 1;
        }
        table
    };
    TABLE[usize::from(byte)]
}

/// Finds the next word from `at` on, and appends it to `out` in lower case, without escapes. It has no control character.
#[inline]
pub(crate) fn next_word(text: &[u8], mut at: usize, out: &mut Vec<u8>) -> Option<Range<usize>> {
    let (base, mut start, mut bits) = (out.len(), at, 0);
    while let Some(&(mut byte)) = text.get(at) {
        if !is_word_byte(byte) {
            match text.get(at + 1) {
                Some(&next) if byte == b'\\' && !next.is_ascii_control() => {
                    (byte, at) = (next, at + 1)
                }
                _ if out.len() > base => break,
                _ => {
                    at += 1;
                    start = at;
                    continue;
                }
            }
        }
        out.push(byte.to_ascii_lowercase());
        bits |= byte;
        at += 1;
    }
    if !bits.is_ascii() {
        let word = smallvec::SmallVec::<u8, 64>::from(&out[base..]);
        out.truncate(base);
        push_lowercase(&word, out);
    }
    (out.len() > base).then_some(start..at)
}

/// Appends the text with each character in lower case. Bytes that are not UTF-8 stay as they are.
pub(crate) fn push_lowercase(text: &[u8], out: &mut Vec<u8>) {
    if text.is_ascii() {
        return out.extend(text.iter().map(u8::to_ascii_lowercase));
    }
    for chunk in text.utf8_chunks() {
        for lower in chunk.valid().chars().flat_map(char::to_lowercase) {
            out.extend_from_slice(lower.encode_utf8(&mut [0; 4]).as_bytes());
        }
        out.extend_from_slice(chunk.invalid());
    }
}

pub fn lowercase(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    push_lowercase(text, &mut out);
    out
}

/// A decimal number or an infinity. It is never NaN or a negative zero.
pub(crate) fn parse_number(text: &[u8]) -> Option<f64> {
    let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
    (!number.is_nan()).then_some(number + 0.0)
}

/// A user's text for an error message: one short line.
pub(crate) fn shown(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(128)]).replace(char::is_control, " ")
}

/// The words that are not indexed. By default they are Redis's English ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StopWords(Option<Vec<Vec<u8>>>);

impl StopWords {
    pub(crate) fn new(words: &[&[u8]]) -> StopWords {
        let mut words: Vec<_> = words.iter().map(|word| lowercase(word)).collect();
        words.sort_unstable();
        words.dedup();
        StopWords(Some(words))
    }

    /// The words, unless they are the default ones.
    pub fn custom(&self) -> Option<&[Vec<u8>]> {
        self.0.as_deref()
    }

    /// `word` is in lower case.
    #[inline]
    #[rustfmt::skip]
    pub fn contains(&self, word: &[u8]) -> bool {
        match &self.0 {
            Some(words) => words.binary_search_by(|own| own[..].cmp(word)).is_ok(),
            None => matches!(word,
                b"a" | b"an" | b"and" | b"are" | b"as" | b"at" | b"be" | b"but" | b"by" | b"for" | b"if" | b"in"
                | b"into" | b"is" | b"it" | b"no" | b"not" | b"of" | b"on" | b"or" | b"such" | b"that" | b"the"
                | b"their" | b"then" | b"there" | b"these" | b"they" | b"this" | b"to" | b"was" | b"will" | b"with"),
        }
    }
}
