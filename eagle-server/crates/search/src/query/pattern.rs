//! Matching terms against patterns.

use super::Pattern;
use smallvec::SmallVec;

impl Pattern {
    pub fn matches(&self, term: &[u8]) -> bool {
        match self {
            Pattern::Exact(text) => term == text,
            Pattern::Prefix(text) => term.starts_with(text),
            Pattern::Suffix(text) => term.ends_with(text),
            Pattern::Infix(text) => {
                term.len() >= text.len() && memchr::memmem::find(term, text).is_some()
            }
            Pattern::Wildcard(text) => wildcard(text, term),
            Pattern::Fuzzy(text, distance) => fuzzy(text, *distance, term) == Ok(true),
            Pattern::UpTo(pattern, last) => term <= &last[..] && pattern.matches(term),
        }
    }

    /// All terms that match begin with these bytes.
    pub fn prefix(&self) -> &[u8] {
        match self {
            Pattern::Exact(text) | Pattern::Prefix(text) => text,
            Pattern::Wildcard(text) => text
                .split(|byte| b"*?\\".contains(byte))
                .next()
                .unwrap_or_default(),
            Pattern::UpTo(pattern, _) => pattern.prefix(),
            _ => b"",
        }
    }

    /// For a fuzzy pattern, a length `n` such that no term that begins with `term[..n]` matches.
    pub fn dead_prefix(&self, term: &[u8]) -> Option<usize> {
        match self {
            Pattern::Fuzzy(text, distance) => fuzzy(text, *distance, term).err(),
            _ => None,
        }
    }
}

/// The length of a character by its first byte. It does not depend on later bytes, even if they are not UTF-8.
fn width(first: u8) -> usize {
    (first.leading_ones() as usize).clamp(1, 4)
}

/// The bytes of each character as a number, and the offset of its end, which is beyond a text that is cut short.
fn characters(text: &[u8]) -> impl Iterator<Item = (u32, usize)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = end;
        end += width(*text.get(start)?);
        let bytes = text[start..end.min(text.len())].iter();
        Some((
            bytes.fold(0, |code, byte| code << 8 | u32::from(*byte)),
            end,
        ))
    })
}

/// Whether the Levenshtein distance is at most `limit`. The error is the length of a prefix that is too far already.
fn fuzzy(word: &[u8], limit: u8, term: &[u8]) -> Result<bool, usize> {
    // Each character of the word, with the distance between the word up to it and the term so far.
    let mut row: SmallVec<(u32, u32), 32> =
        characters(word).map(|(code, _)| code).zip(1..).collect();
    let mut last = row.len() as u32;
    for ((code, end), count) in characters(term).zip(1..) {
        let (mut diagonal, mut best) = (count - 1, count);
        last = count;
        for (own, distance) in &mut row {
            last = (diagonal + u32::from(*own != code)).min(last.min(*distance) + 1);
            diagonal = std::mem::replace(distance, last);
            best = best.min(last);
        }
        if best > limit.into() && end <= term.len() {
            return Err(end);
        }
    }
    Ok(last <= limit.into())
}

fn wildcard(mut pattern: &[u8], mut term: &[u8]) -> bool {
    fn skip(term: &[u8]) -> &[u8] {
        term.get(width(term[0])..).unwrap_or_default()
    }
    // The rest of the pattern after the last star, and the rest of the term that the star has not taken.
    let mut retry: Option<(&[u8], &[u8])> = None;
    while let Some(byte) = term.first() {
        match pattern {
            [b'*'] => return true,
            [b'*', rest @ ..] => (pattern, retry) = (rest, Some((rest, term))),
            [b'?', rest @ ..] => (pattern, term) = (rest, skip(term)),
            _ => {
                let literal = if let [b'\\', _, ..] = pattern {
                    &pattern[1..]
                } else {
                    pattern
                };
                if literal.first() == Some(byte) {
                    (pattern, term) = (&literal[1..], &term[1..]);
                } else if let Some((rest, untaken)) = retry {
                    (pattern, term) = (rest, skip(untaken));
                    retry = Some((pattern, term));
                } else {
                    return false;
                }
            }
        }
    }
    pattern.iter().all(|byte| *byte == b'*')
}
