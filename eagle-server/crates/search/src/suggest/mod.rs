//! Dictionaries of suggestions, for FT.SUGADD and FT.SUGGET.
//!
//! A dictionary lies in [`Records`] that are ordered by name. Each suggestion has two: one by its text without case, which finds a prefix,
//! and one by its score. `eagle-core/FORMAT.md` has their bytes.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod lookup;
#[cfg(test)]
mod tests;

pub use lookup::Lookup;

use crate::Error;
use crate::arguments::{Arguments, keyword};
use crate::text::shown;
use eagle_core::text::c_string::c_string;
use eagle_core::text::double::parse_f64;

/// As in Redis, a longer text is ignored.
const TEXT_BYTES_MAX: usize = 512;
const TEXT_CHARACTERS_MAX: usize = 255;

/// The first byte of the names by score. No UTF-8 text has it.
const RANKED: u8 = 0xff;

/// Names with values, in the order of the names.
pub trait Records {
    fn count(&self) -> u64;

    /// The records from `name` on.
    fn starting_at<'s>(
        &'s self,
        name: &[u8],
    ) -> Box<dyn Iterator<Item = (&'s [u8], &'s [u8])> + 's>;
}

/// The records to write one after another. One without a value is removed.
pub type Edits = Vec<(Vec<u8>, Option<Vec<u8>>)>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Suggestion<'a> {
    pub text: &'a [u8],
    pub score: f32,
    /// Empty if it has none.
    pub payload: &'a [u8],
}

/// A text without case. As in Redis, one character stands for each.
fn folded(text: &[u8]) -> String {
    let fold = |letter: char| {
        let upper = letter
            .to_uppercase()
            .next()
            .filter(|_| letter.len_utf16() == 1);
        upper
            .and_then(|upper| upper.to_lowercase().next())
            .unwrap_or(letter)
    };
    String::from_utf8_lossy(text).chars().map(fold).collect()
}

/// The name of the record of a text. [`Dictionary::starting_at`] goes by these names.
pub fn name_of(text: &[u8]) -> Vec<u8> {
    let text = c_string(text);
    [folded(text).as_bytes(), &[0], text].concat()
}

/// A number that falls as the score rises. It is its own inverse.
fn rank(bits: u32) -> u32 {
    if bits >> 31 == 0 {
        bits ^ (u32::MAX >> 1)
    } else {
        bits
    }
}

fn ranked_name(text: &[u8], score: f32) -> Vec<u8> {
    [&[RANKED][..], &rank(score.to_bits()).to_be_bytes(), text].concat()
}

fn is_storable(text: &[u8]) -> bool {
    (1..=TEXT_BYTES_MAX).contains(&text.len())
        && folded(text).chars().count() <= TEXT_CHARACTERS_MAX
}

/// A dictionary, or a missing one, which has no suggestions.
#[derive(Clone, Copy)]
pub struct Dictionary<'a>(pub Option<&'a dyn Records>);

impl<'a> Dictionary<'a> {
    pub fn count(self) -> u64 {
        self.0.map_or(0, |records| records.count() / 2)
    }

    fn records(self, name: &[u8]) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let records = self.0.map(|records| records.starting_at(name));
        records.into_iter().flatten()
    }

    /// The suggestions with their names, from `name` on.
    pub fn starting_at(
        self,
        name: &[u8],
    ) -> impl Iterator<Item = (&'a [u8], Suggestion<'a>)> + use<'a> {
        let by_text = self
            .records(name)
            .take_while(|(name, _)| name.first() != Some(&RANKED));
        by_text.map_while(|(name, value)| {
            let (score, payload) = value.split_first_chunk()?;
            let suggestion = Suggestion {
                text: name.get(c_string(name).len() + 1..)?,
                score: f32::from_le_bytes(*score),
                payload,
            };
            Some((name, suggestion))
        })
    }

    /// The texts with their scores, the highest first.
    fn by_score(self) -> impl Iterator<Item = (&'a [u8], f32)> {
        self.records(&[RANKED]).map_while(|(name, _)| {
            let (bits, text) = name[1..].split_first_chunk()?;
            Some((text, f32::from_bits(rank(u32::from_be_bytes(*bits)))))
        })
    }

    fn find(self, text: &[u8]) -> Option<Suggestion<'a>> {
        let wanted = name_of(Some(c_string(text)).filter(|text| is_storable(text))?);
        let (name, suggestion) = self.starting_at(&wanted).next()?;
        (name == wanted).then_some(suggestion)
    }

    /// The edits that store a suggestion. As in Redis, its text ends at a zero byte.
    pub fn store(self, new: Suggestion<'_>) -> Edits {
        let text = c_string(new.text);
        if !is_storable(text) {
            return Vec::new();
        }
        let score = if new.score.is_nan() {
            0.0
        } else {
            new.score + 0.0
        };
        let value = [&score.to_le_bytes(), new.payload].concat();
        let old = self
            .find(text)
            .map(|old| (ranked_name(text, old.score), None));
        let written = [
            (name_of(text), Some(value)),
            (ranked_name(text, score), Some(Vec::new())),
        ];
        old.into_iter().chain(written).collect()
    }

    /// The edits that remove a text; none if it is missing.
    pub fn remove(self, text: &[u8]) -> Edits {
        let names = self
            .find(text)
            .map(|old| [name_of(old.text), ranked_name(old.text, old.score)]);
        names
            .into_iter()
            .flatten()
            .map(|name| (name, None))
            .collect()
    }
}

/// The arguments of FT.SUGADD after the key.
pub struct Addition<'a> {
    given: Suggestion<'a>,
    increments: bool,
}

impl<'a> Addition<'a> {
    pub fn parse(words: &'a [&'a [u8]]) -> Result<Addition<'a>, Error> {
        let mut words = Arguments::new(words);
        let (text, score) = (words.word("FT.SUGADD")?, words.word("FT.SUGADD")?);
        let (mut payload, mut increments) = (&[][..], false);
        while let Some(word) = words.next() {
            match keyword(word).as_str() {
                "INCR" => increments = true,
                "PAYLOAD" => {
                    payload = words
                        .next()
                        .ok_or("Invalid payload: Expected an argument, but none provided")?;
                }
                _ => return Err(format!("Unknown argument `{}`", shown(word)).into()),
            }
        }
        let score = parse_f64(score).ok_or("ERR invalid score")? as f32;
        let given = Suggestion {
            text,
            score,
            payload,
        };
        Ok(Addition { given, increments })
    }

    /// As in Redis, a score of 0 changes nothing, and a suggestion keeps its payload unless it gets another.
    pub fn edits(&self, dictionary: Dictionary<'_>) -> Edits {
        let mut new = self.given;
        if new.score == 0.0 {
            return Vec::new();
        }
        if let Some(old) = dictionary.find(new.text) {
            if self.increments {
                new.score += old.score;
            }
            if new.payload.is_empty() {
                new.payload = old.payload;
            }
        }
        dictionary.store(new)
    }
}
