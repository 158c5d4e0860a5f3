//! The piece with the labels of a series, and the filters that select series by them.

use crate::wire::{put_text, take_text};
use crate::{Result, Words, refusal};

/// The most bytes of the piece.
pub const LABEL_BYTES_MAX: usize = 1 << 20;
const MATCHERS_MAX: usize = 1024;

/// A label as the store indexes it.
fn tag(name: &[u8], value: &[u8]) -> Vec<u8> {
    eagle_budget::spend(1);
    let mut tag = Vec::new();
    put_text(&mut tag, name);
    tag.extend_from_slice(value);
    tag
}

pub fn put_label(piece: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    put_text(piece, &tag(name, value));
}

/// The names and values in a piece.
pub fn labels(mut piece: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
    std::iter::from_fn(move || {
        let mut tag = take_text(&mut piece)?;
        Some((take_text(&mut tag)?, tag))
    })
}

/// The piece for the words after LABELS. As in Redis, an odd last word is ignored.
pub fn parse_labels(words: Words<'_>) -> Result<Vec<u8>> {
    let mut piece = Vec::new();
    for [name, value] in words.as_chunks().0 {
        if piece.len() + 8 + name.len() + value.len() > LABEL_BYTES_MAX {
            return Err(refusal!("the labels of a series may take at most 1 MiB"));
        } else if name.is_empty()
            || value.is_empty()
            || value.iter().any(|byte| b"(),".contains(byte))
        {
            return Err(refusal!("Couldn't parse LABELS"));
        }
        put_label(&mut piece, name, value);
    }
    Ok(piece)
}

struct Matcher {
    name: Vec<u8>,
    /// Sorted; `None` stands for any value.
    values: Option<Vec<Vec<u8>>>,
    /// Whether a series must have such a label, or must not.
    is_wanted: bool,
}

impl Matcher {
    fn parse(word: &[u8]) -> Option<Matcher> {
        let (left, right) = word.split_at(word.iter().position(|byte| *byte == b'=')?);
        let name = left.strip_suffix(b"!").unwrap_or(left);
        let mut values = match &right[1..] {
            [] => None,
            b"()" => Some(Vec::new()),
            [b'(', list @ ..] => Some(
                list.strip_suffix(b")")?
                    .split(|byte| *byte == b',')
                    .inspect(|_| eagle_budget::spend(1))
                    .map(<[u8]>::to_vec)
                    .collect(),
            ),
            value => Some(vec![value.to_vec()]),
        };
        values.iter_mut().for_each(|values| values.sort_unstable());
        let is_valid = !name.is_empty() && !values.iter().flatten().any(Vec::is_empty);
        is_valid.then(|| Matcher {
            name: name.to_vec(),
            is_wanted: (name == left) == values.is_some(),
            values,
        })
    }

    fn holds(&self, piece: &[u8]) -> bool {
        eagle_budget::spend_bytes(piece.len());
        let is_listed = |value: &[u8]| {
            self.values.as_ref().is_none_or(|values| {
                values
                    .binary_search_by(|listed| listed[..].cmp(value))
                    .is_ok()
            })
        };
        labels(piece).any(|(name, value)| name == self.name && is_listed(value)) == self.is_wanted
    }

    fn required_values(&self) -> Option<&Vec<Vec<u8>>> {
        self.values.as_ref().filter(|_| self.is_wanted)
    }
}

/// The default one lets every series pass.
#[derive(Default)]
pub struct Filter(Vec<Matcher>);

impl Filter {
    pub fn parse(words: Words<'_>) -> Result<Filter> {
        if words.len() > MATCHERS_MAX
            || words.iter().map(|word| word.len()).sum::<usize>() > 16 << 20
        {
            return Err(refusal!(
                "a filter may have at most 1024 matchers and 16 MiB"
            ));
        }
        let matchers: Option<Vec<_>> = words.iter().map(|word| Matcher::parse(word)).collect();
        let matchers = matchers.ok_or(refusal!("failed parsing labels"))?;
        // Each value of a list makes a tag, which repeats the name.
        let repeated = matchers
            .iter()
            .filter_map(|one| Some(one.name.len() * one.required_values()?.len()));
        match repeated.reduce(|sum, bytes| sum + bytes) {
            None => Err(refusal!("please provide at least one matcher")),
            Some(bytes) if bytes > 16 << 20 => Err(refusal!(
                "a filter may have at most 1024 matchers and 16 MiB"
            )),
            Some(_) => Ok(Filter(matchers)),
        }
    }

    pub fn holds(&self, piece: &[u8]) -> bool {
        self.0.iter().all(|matcher| matcher.holds(piece))
    }

    /// Whether the labels have one of each list of [`Filter::tags`].
    pub fn has_tags(&self, piece: &[u8]) -> bool {
        self.0
            .iter()
            .all(|matcher| matcher.required_values().is_none() || matcher.holds(piece))
    }

    /// A series that passes has a tag of each of these lists.
    pub fn tags(&self) -> Vec<Vec<Vec<u8>>> {
        let tags = |matcher: &Matcher| {
            Some(
                matcher
                    .required_values()?
                    .iter()
                    .map(|value| tag(&matcher.name, value))
                    .collect(),
            )
        };
        self.0.iter().filter_map(tags).collect()
    }
}
