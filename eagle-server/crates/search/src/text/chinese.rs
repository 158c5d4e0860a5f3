//! The words of Chinese, which writes no blanks between them.

use super::next_word;
use crate::Error;
use jieba_rs::Jieba;
use std::ops::Range;
use std::sync::LazyLock;

/// It is unpacked at its first use.
static DICTIONARY: LazyLock<Jieba> = LazyLock::new(Jieba::new);

/// A longer run of characters is cut, which bounds the memory for finding its words.
const RUN_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Han,
    Punctuation,
    Other,
}

fn class_of(character: char) -> Class {
    match character {
        '\u{3400}'..='\u{9fff}' | '\u{f900}'..='\u{faff}' | '\u{20000}'..='\u{3ffff}' => Class::Han,
        '\u{a0}'..='\u{bf}'
        | '\u{2000}'..='\u{303f}'
        | '\u{fe10}'..='\u{fe6f}'
        | '\u{ff00}'..='\u{ffef}'
            if !character.is_alphanumeric() =>
        {
            Class::Punctuation
        }
        _ => Class::Other,
    }
}

pub(crate) fn has_han(text: &[u8]) -> bool {
    let mut characters = text.utf8_chunks().flat_map(|chunk| chunk.valid().chars());
    characters.any(|character| class_of(character) == Class::Han)
}

/// Takes the place of a word in the text, and its indexed form.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(Range<usize>, &[u8]) -> Result<(), Error>;

/// Visits the words of a text, stop words too. Other scripts are split as in any language.
pub(crate) fn words(text: &[u8], visit: Visit<'_>) -> Result<(), Error> {
    let mut base = 0;
    for chunk in text.utf8_chunks() {
        let mut rest = chunk.valid();
        while let Some(class) = rest.chars().next().map(class_of) {
            let end = rest.char_indices().find(|(at, character)| {
                class_of(*character) != class || class == Class::Han && *at >= RUN_BYTES_MAX
            });
            let (run, after) = rest.split_at(end.map_or(rest.len(), |(at, _)| at));
            words_of_run(run, class, &mut |place, word| {
                visit(base + place.start..base + place.end, word)
            })?;
            (base, rest) = (base + run.len(), after);
        }
        base += chunk.invalid().len();
    }
    Ok(())
}

fn words_of_run(run: &str, class: Class, visit: Visit<'_>) -> Result<(), Error> {
    match class {
        Class::Punctuation => {}
        // A guess at unknown words would depend on their neighbours, and so differ between a text and a query.
        Class::Han => {
            for token in DICTIONARY.cut(run, false) {
                visit(token.byte_start..token.byte_end, token.word.as_bytes())?;
            }
        }
        Class::Other => {
            let (mut word, mut at) = (Vec::new(), 0);
            while let Some(place) = next_word(run.as_bytes(), at, &mut word) {
                at = place.end;
                if !word.is_ascii() {
                    word = String::from_iter(String::from_utf8_lossy(&word).chars().map(narrow))
                        .into_bytes();
                }
                visit(place, &word)?;
                word.clear();
            }
        }
    }
    Ok(())
}

/// The ASCII form of a full-width letter or digit.
fn narrow(character: char) -> char {
    match character {
        '\u{ff01}'..='\u{ff5e}' => char::from((u32::from(character) - 0xfee0) as u8),
        _ => character,
    }
}

/// The places of the shorter words in a compound, by their start. Single characters are left out.
pub(crate) fn parts(word: &[u8]) -> Vec<Range<usize>> {
    let Some(word) = str::from_utf8(word).ok().filter(|_| has_han(word)) else {
        return Vec::new();
    };
    let bounds = Vec::from_iter(word.char_indices().map(|(at, _)| at).chain([word.len()]));
    let places = (0..bounds.len()).flat_map(|first| {
        let start = bounds[first];
        bounds.iter().skip(first + 2).map(move |end| start..*end)
    });
    places
        .filter(|place| place.len() < word.len() && DICTIONARY.has_word(&word[place.clone()]))
        .collect()
}
