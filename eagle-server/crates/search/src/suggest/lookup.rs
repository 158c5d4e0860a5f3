//! FT.SUGGET: the best suggestions that begin with a prefix.
//!
//! Two walks take turns, and the lookup ends with the first that is complete. One visits the texts that match, and leaps over all
//! others: it is short for a long prefix. The other visits all texts from the highest score down, until no further one can be among
//! the best: it is short for a prefix that many texts have.

use super::{Dictionary, Suggestion, folded};
use crate::arguments::{Arguments, keyword};
use crate::text::shown;
use crate::{Error, Reply};
use eagle_core::text::c_string::c_string;
use eagle_core::text::double::parse_f64;
use std::collections::BTreeSet;

const PREFIX_BYTES_MAX: usize = 200;
const PREFIX_CHARACTERS_MAX: usize = 99;
/// The score of a text that is the prefix itself, whatever score it was given.
const EXACT_SCORE: f32 = i32::MAX as f32;
/// TRIM drops the results whose scores are less than the best one by this factor.
const TRIM_FACTOR: f64 = 10.0;

/// The arguments of FT.SUGGET after the key.
#[derive(Default)]
pub struct Lookup {
    /// Without case.
    prefix: Vec<char>,
    /// Redis compares this with the characters of a text.
    prefix_bytes: usize,
    pub(super) count: usize,
    /// The most typing errors: 1 with FUZZY.
    errors_max: u8,
    trims: bool,
    with_scores: bool,
    with_payloads: bool,
}

/// How a text without case compares with the prefix.
enum Fit {
    /// It matches with this many errors.
    Match(u8),
    /// It does not match, but a longer text may.
    Short,
    /// No text that begins with this many of its bytes matches.
    Dead(usize),
}

impl Lookup {
    pub fn parse(words: &[&[u8]]) -> Result<Lookup, Error> {
        let mut words = Arguments::new(words);
        let prefix = words.word("FT.SUGGET")?;
        if prefix.len() > PREFIX_BYTES_MAX {
            return Err("Invalid query length".into());
        }
        let mut lookup = Lookup {
            prefix: folded(c_string(prefix)).chars().collect(),
            prefix_bytes: prefix.len(),
            count: 5,
            ..Lookup::default()
        };
        while let Some(word) = words.next() {
            match keyword(word).as_str() {
                "FUZZY" => lookup.errors_max = 1,
                "MAX" => lookup.count = count(words.next())?,
                "TRIM" => lookup.trims = true,
                "WITHSCORES" => lookup.with_scores = true,
                "WITHPAYLOADS" => lookup.with_payloads = true,
                // Redis ignores it too.
                "OPTIMIZE" => {}
                _ => return Err(format!("Unrecognized argument: {}", shown(word)).into()),
            }
        }
        if lookup.prefix.len() > PREFIX_CHARACTERS_MAX {
            return Err("Invalid query".into());
        }
        Ok(lookup)
    }

    pub fn reply(&self, dictionary: Dictionary<'_>) -> Reply {
        let (mut items, mut highest) = (Vec::new(), 0f64);
        for (text, score) in self.best(dictionary) {
            let score = f64::from(score);
            if self.trims && highest > 0.0 && score < highest / TRIM_FACTOR {
                break;
            }
            highest = highest.max(score);
            items.push(Reply::bulk(text));
            items.extend(self.with_scores.then_some(Reply::Double(score)));
            if self.with_payloads {
                let payload = dictionary.find(text).map_or(&[][..], |found| found.payload);
                eagle_budget::need(payload.len());
                items.push(if payload.is_empty() {
                    Reply::Null
                } else {
                    Reply::bulk(payload)
                });
            }
        }
        Reply::Array(items)
    }

    /// The texts of the result with their scores, the best first.
    pub(super) fn best<'a>(&self, dictionary: Dictionary<'a>) -> Vec<(&'a [u8], f32)> {
        let mut best = Best {
            count: self.count,
            found: BTreeSet::new(),
        };
        // These may get more than their own score. All others get at most that, or less than zero.
        for step in self.matches(dictionary, self.prefix.len()).flatten() {
            best.offer(step);
        }
        let mut by_score = dictionary.by_score();
        for step in self.matches(dictionary, usize::MAX) {
            step.into_iter().for_each(|found| best.offer(found));
            let Some((text, score)) = by_score
                .next()
                .filter(|(_, score)| best.may_take(score.max(0.0)))
            else {
                break;
            };
            self.score(text, score)
                .into_iter()
                .for_each(|score| best.offer((text, score)));
        }
        let found = best.found.into_iter();
        found
            .map(|(rank, text)| (text, f32::from_bits(super::rank(rank))))
            .collect()
    }

    /// The walk by text, among texts of at most `length_max` characters. Each item is one record, with a result if it matches.
    fn matches<'a>(
        &self,
        dictionary: Dictionary<'a>,
        length_max: usize,
    ) -> impl Iterator<Item = Option<(&'a [u8], f32)>> {
        let mut records = dictionary.starting_at(b"");
        std::iter::from_fn(move || {
            let (name, Suggestion { text, score, .. }) = records.next()?;
            eagle_budget::spend(64 + name.len() * self.prefix.len());
            let plain = str::from_utf8(c_string(name)).ok()?;
            let beyond = plain.char_indices().nth(length_max).map(|(at, _)| at);
            let leap = match (self.fit(&plain[..beyond.unwrap_or(plain.len())]), beyond) {
                (Fit::Dead(end), _) => self.after(&plain[..end]),
                (_, Some(end)) => [&name[..end], &[u8::MAX]].concat(),
                (Fit::Short, None) => return Some(None),
                (Fit::Match(errors), None) => {
                    return Some(Some((text, self.weigh(text, score, errors))));
                }
            };
            records = dictionary.starting_at(&leap);
            Some(None)
        })
    }

    /// The next name that may match after a dead start. If its last character cannot follow, then only those of the prefix can.
    fn after(&self, dead: &str) -> Vec<u8> {
        let mut start = dead.to_owned();
        let last = start.pop();
        match self
            .prefix
            .iter()
            .filter(|letter| Some(**letter) > last)
            .min()
        {
            Some(next) => format!("{start}{next}").into_bytes(),
            None => [start.as_bytes(), &[u8::MAX]].concat(),
        }
    }

    /// Finds the least Levenshtein distance between the prefix and a start of the text. As in Redis, that start is not empty, and a
    /// match counts only if it is at most one character before the place where the text ends or strays too far.
    fn fit(&self, plain: &str) -> Fit {
        if self.prefix.is_empty() {
            return Fit::Match(self.errors_max);
        }
        // The distance between each start of the prefix, and the text so far.
        let mut row: Vec<usize> = (0..=self.prefix.len()).collect();
        let (limit, mut least) = (usize::from(self.errors_max), usize::MAX);
        // Whether the text matches without its last character, and with it.
        let (mut had_match, mut has_match) = (false, false);
        for (at, letter) in plain.char_indices() {
            let mut diagonal = row[0];
            row[0] += 1;
            for (column, own) in (1..).zip(&self.prefix) {
                let step = row[column].min(row[column - 1]) + 1;
                let distance = step.min(diagonal + usize::from(*own != letter));
                diagonal = std::mem::replace(&mut row[column], distance);
            }
            least = least.min(row[self.prefix.len()]);
            (had_match, has_match) = (has_match, row[self.prefix.len()] <= limit);
            if row.iter().all(|distance| *distance > limit) {
                if !had_match {
                    return Fit::Dead(at + letter.len_utf8());
                }
                break;
            }
        }
        if had_match || has_match {
            Fit::Match(least as u8)
        } else {
            Fit::Short
        }
    }

    /// The score of a text in the reply; `None` if it does not match.
    pub(super) fn score(&self, text: &[u8], score: f32) -> Option<f32> {
        match self.fit(&folded(text)) {
            Fit::Match(errors) => Some(self.weigh(text, score, errors)),
            Fit::Short | Fit::Dead(_) => None,
        }
    }

    /// Lowers a score for typing errors and for the length of the rest. It is rounded after each step, as in Redis.
    fn weigh(&self, text: &[u8], score: f32, errors: u8) -> f32 {
        let text = String::from_utf8_lossy(text);
        let length = text.chars().count();
        // Redis takes a text for the prefix itself if it has that length, and the same first half.
        let mut half = text.chars().zip(&self.prefix).take(length.div_ceil(2));
        let is_exact = length == self.prefix.len() && half.all(|(letter, own)| letter == *own);
        let score = if is_exact { EXACT_SCORE } else { score };
        let score = (f64::from(score) * (-2.0 * f64::from(errors)).exp()) as f32;
        let rest = length.abs_diff(self.prefix_bytes) as f64;
        (f64::from(score) / (1.0 + rest).sqrt()) as f32
    }
}

/// The value of MAX.
fn count(word: Option<&[u8]>) -> Result<usize, Error> {
    let word = word.ok_or("MAX: Expected an argument, but none provided")?;
    let count = parse_f64(word).ok_or("MAX: Could not convert argument to expected type")?;
    if !(1.0..=u32::MAX.into()).contains(&count) {
        return Err("MAX: Value is outside acceptable bounds".into());
    }
    Ok(count as usize)
}

/// The best texts so far, each once, by the rank of its score.
struct Best<'a> {
    count: usize,
    found: BTreeSet<(u32, &'a [u8])>,
}

impl<'a> Best<'a> {
    fn offer(&mut self, (text, score): (&'a [u8], f32)) {
        self.found.insert((super::rank(score.to_bits()), text));
        if self.found.len() > self.count {
            self.found.pop_last();
        }
    }

    /// Whether a text with this score could be among the best.
    fn may_take(&self, score: f32) -> bool {
        let last = self.found.last().filter(|_| self.found.len() == self.count);
        last.is_none_or(|(rank, _)| super::rank(score.to_bits()) <= *rank)
    }
}
