//! The stems of Tagalog, for which Snowball has no rules.
//!
//! A word is a root with prefixes, an infix after its first consonant, a repeated first syllable, and a suffix: `sumusulat`,
//! `isinulat` and `sulatan` are forms of `sulat`. Roots have two syllables or more, so no part is removed that would leave fewer.

/// Longer prefixes are made of these two kinds, as `nakapag` is. Before a vowel, a closed one is written with a hyphen.
const CLOSED_PREFIXES: [&str; 6] = ["mang", "nang", "pang", "mag", "nag", "pag"];
const OPEN_PREFIXES: [&str; 8] = ["taga", "ma", "na", "pa", "ka", "ki", "ni", "i"];
const INFIXES: [&str; 2] = ["um", "in"];
const SUFFIXES: [&str; 4] = ["han", "hin", "an", "in"];
const VOWELS: [char; 5] = ['a', 'e', 'i', 'o', 'u'];

pub(super) fn stem(word: &str) -> String {
    if !word.is_ascii() {
        return word.into();
    }
    // Many roots begin like an open prefix, so the suffix goes first.
    let mut stem = without_front(word.into(), &[]);
    let mut shorter = SUFFIXES
        .iter()
        .filter_map(|suffix| stem.strip_suffix(suffix));
    if let Some(root) = shorter.find(|rest| may_be_root(rest)) {
        stem = as_without_suffix(root);
    }
    without_front(stem, &OPEN_PREFIXES)
}

/// Removes inflections, closed prefixes and these open ones.
fn without_front(mut stem: String, open: &[&str]) -> String {
    loop {
        let strip = |prefix: &&str| stem.strip_prefix(prefix);
        let closed = CLOSED_PREFIXES
            .iter()
            .filter_map(strip)
            .filter(|rest| !rest.starts_with(VOWELS));
        let without_prefix = closed
            .chain(open.iter().filter_map(strip))
            .find(|rest| may_be_root(rest));
        match without_inflection(&stem).or(without_prefix.map(str::to_owned)) {
            Some(shorter) => stem = shorter,
            None => return stem,
        }
    }
}

/// Whether a text has two syllables, and does not begin with two consonants.
fn may_be_root(text: &str) -> bool {
    text.matches(VOWELS).count() >= 2 && text[..2].contains(VOWELS)
}

/// Removes an infix, or else a repeated first syllable.
fn without_inflection(word: &str) -> Option<String> {
    let vowel = word.find(VOWELS)?;
    let ((onset, rest), (syllable, after)) = (word.split_at(vowel), word.split_at(vowel + 1));
    let infixed = INFIXES.iter().find_map(|infix| rest.strip_prefix(infix));
    let shorter = match infixed.filter(|rest| rest.starts_with(VOWELS)) {
        Some(rest) => [onset, rest].concat(),
        None => after.starts_with(syllable).then(|| after.to_owned())?,
    };
    may_be_root(&shorter).then_some(shorter)
}

/// A suffix turns the last `o` of a root into `u`, and a final `d` into `r`.
fn as_without_suffix(root: &str) -> String {
    let (front, last) = root.split_at(root.rfind(VOWELS).unwrap_or(0));
    front.to_owned() + &last.replace('u', "o").replace('r', "d")
}
