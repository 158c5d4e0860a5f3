//! HIGHLIGHT and SUMMARIZE. They read the returned text again, so the index needs no byte offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Request;
use super::plan::Origin;
use super::row::{Budget, Row};
use crate::Error;
use crate::document::{STEM_MARK, sound_of};
use crate::expression::Value;
use crate::query::{Node, Pattern};
use crate::schema::{FieldId, FieldKind, TextField};
use crate::text::{self, Language, chinese, is_word_byte};

/// Matches that are more words apart belong to different fragments.
const GAP_MAX: usize = 8;
/// The length that LEN assumes for a word.
const WORD_BYTES: usize = 6;

/// The text before a match, and that after it.
type Tags = [Vec<u8>; 2];

/// The options for each field. The key `None` stands for all other fields.
#[derive(Default)]
pub(super) struct Highlights {
    pub tags: BTreeMap<Option<FieldId>, Tags>,
    pub summaries: BTreeMap<Option<FieldId>, Summary>,
    pub language: Option<Language>,
}

#[derive(Clone)]
pub(super) struct Summary {
    pub fragments: usize,
    /// The words of context in a fragment.
    pub words: usize,
    pub separator: Vec<u8>,
}

/// A word that the query asks for.
struct Match {
    bytes: Range<usize>,
    position: usize,
    /// The number of the query's term.
    term: usize,
}

impl Highlights {
    pub fn is_empty(&self) -> bool {
        self.tags.is_empty() && self.summaries.is_empty()
    }

    /// Rewrites the text fields of a row.
    pub fn apply(
        &self,
        request: &Request,
        row: &mut Row,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        if self.is_empty() {
            return Ok(());
        }
        let columns = request
            .plan
            .columns
            .iter()
            .zip(&mut row.values)
            .filter_map(|column| match column {
                (Origin::Stored { source, .. }, Value::Text(text)) => Some((&source.text, text)),
                _ => None,
            });
        for (source, text) in
            columns.chain(row.fields.iter_mut().map(|(name, text)| (&*name, text)))
        {
            let field =
                request
                    .schema
                    .fields
                    .iter()
                    .enumerate()
                    .find_map(|(id, field)| match field.kind {
                        FieldKind::Text(kind) if field.source.text == *source => {
                            Some((Some(id), kind))
                        }
                        _ => None,
                    });
            let Some((id, kind)) = field else { continue };
            let tags = self.tags.get(&id).or(self.tags.get(&None));
            let summary = self.summaries.get(&id).or(self.summaries.get(&None));
            if tags.is_none() && summary.is_none() {
                continue;
            }
            let matches = self.matches(request, kind, text, budget)?;
            let marks = tags
                .into_iter()
                .flatten()
                .chain(summary.map(|summary| &summary.separator));
            budget.hold(matches.len() * marks.map(Vec::len).sum::<usize>())?;
            *text = match summary {
                Some(summary) if !matches.is_empty() => summary.fragments(text, &matches, tags),
                Some(summary) if tags.is_none() => summary.beginning(text),
                _ => tagged(text, 0..text.len(), &matches, tags),
            };
        }
        Ok(())
    }

    fn matches(
        &self,
        request: &Request,
        field: TextField,
        text: &[u8],
        budget: &mut Budget,
    ) -> Result<Vec<Match>, Error> {
        let patterns = leaves(&request.query.root).filter_map(|leaf| match leaf {
            Node::Text { fields, pattern } if fields >> field.number & 1 != 0 => Some(pattern),
            _ => None,
        });
        let patterns: Vec<_> = patterns.collect();
        let language = self.language.unwrap_or(request.schema.language);
        let may_be_chinese =
            request.schema.language.is_chinese() || request.schema.language_field.is_some();
        let (mut matches, mut word, mut at, mut position) = (Vec::new(), Vec::new(), 0, 0);
        while let Some(bytes) = text::next_word(text, at, &mut word) {
            at = bytes.end;
            budget.work(word.len() * patterns.len())?;
            budget.allow(size_of_val(&matches[..]))?;
            if !request.schema.stop_words.contains(&word) {
                position += 1;
                let stem = language.stem(&word).filter(|_| !field.no_stem);
                let stem = stem.map(|stem| [&[STEM_MARK], &stem[..]].concat());
                let sound = field.is_phonetic.then(|| sound_of(&word)).flatten();
                let forms = [stem, sound].map(|form| form.map(Pattern::Exact));
                let term = patterns.iter().position(|pattern| {
                    pattern.matches(&word) || forms.iter().flatten().any(|form| form == *pattern)
                });
                if may_be_chinese && term.is_none() && chinese::has_han(&word) {
                    chinese_matches(text, bytes, &patterns, &mut position, &mut matches, budget)?;
                } else {
                    matches.extend(term.map(|term| Match {
                        bytes,
                        position,
                        term,
                    }));
                }
            }
            word.clear();
        }
        Ok(matches)
    }
}

/// Adds the matches among the Chinese words in a range of a text, or among their parts.
fn chinese_matches(
    text: &[u8],
    within: Range<usize>,
    patterns: &[&Pattern],
    position: &mut usize,
    matches: &mut Vec<Match>,
    budget: &mut Budget,
) -> Result<(), Error> {
    chinese::words(&text[within.clone()], &mut |place, word| {
        *position += 1;
        budget.work(word.len() * patterns.len())?;
        let parts = chinese::parts(word).into_iter();
        let parts = parts.map(|part| {
            (
                place.start + part.start..place.start + part.end,
                &word[part],
            )
        });
        for (place, word) in [(place.clone(), word)].into_iter().chain(parts) {
            let bytes = within.start + place.start..within.start + place.end;
            if matches
                .last()
                .is_none_or(|last| last.bytes.end <= bytes.start)
                && let Some(term) = patterns.iter().position(|pattern| pattern.matches(word))
            {
                matches.push(Match {
                    bytes,
                    position: *position,
                    term,
                });
            }
        }
        budget.allow(size_of_val(&matches[..]))
    })
}

impl Summary {
    /// The runs of matches with the most different terms, in the order of the text, each with its context.
    fn fragments(&self, text: &[u8], matches: &[Match], tags: Option<&Tags>) -> Vec<u8> {
        let mut runs: Vec<_> = matches
            .chunk_by(|a, b| b.position - a.position <= GAP_MAX)
            .collect();
        runs.sort_by_cached_key(|run| {
            std::cmp::Reverse(
                run.iter()
                    .map(|found| found.term)
                    .collect::<BTreeSet<_>>()
                    .len(),
            )
        });
        runs.truncate(self.fragments);
        runs.sort_by_key(|run| run[0].position);
        let (mut summary, mut floor) = (Vec::new(), 0);
        for (at, run) in runs.iter().enumerate() {
            let (first, last) = (&run[0], &run[run.len() - 1]);
            let between = last.position + 1 - first.position - run.len();
            let context = self.words.saturating_sub(between) / 2 * WORD_BYTES;
            let ceiling = runs
                .get(at + 1)
                .map_or(text.len(), |next| next[0].bytes.start);
            let mut before =
                first.bytes.start.saturating_sub(context).max(floor)..first.bytes.start;
            let start = before
                .find(|at| is_word_byte(text[*at]) && (*at == 0 || !is_word_byte(text[at - 1])));
            let end = last_word_end(text, last.bytes.end..ceiling.min(last.bytes.end + context));
            summary.extend(squeezed(tagged(
                text,
                start.unwrap_or(first.bytes.start)..end,
                run,
                tags,
            )));
            summary.extend_from_slice(&self.separator);
            floor = last.bytes.end;
        }
        summary
    }

    /// The summary of a text without a match.
    fn beginning(&self, text: &[u8]) -> Vec<u8> {
        let length = text
            .len()
            .min((self.fragments * self.words + 1) * WORD_BYTES);
        squeezed(text[..last_word_end(text, 0..length)].to_vec())
    }
}

/// The conditions of a query that are not negated.
fn leaves(root: &Node) -> impl Iterator<Item = &Node> {
    let mut open = vec![root];
    std::iter::from_fn(move || {
        loop {
            match open.pop()? {
                Node::Not(_) => {}
                node if node.children().is_empty() => return Some(node),
                node => open.extend(node.children()),
            }
        }
    })
}

/// The last end of a word or of the text within a range, or else the range's start.
fn last_word_end(text: &[u8], within: Range<usize>) -> usize {
    let is_end = |at: &usize| {
        text.get(*at)
            .is_none_or(|next| !is_word_byte(*next) && is_word_byte(text[at - 1]))
    };
    (within.start + 1..=within.end)
        .rfind(is_end)
        .unwrap_or(within.start)
}

fn tagged(text: &[u8], mut rest: Range<usize>, matches: &[Match], tags: Option<&Tags>) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some([open, close]) = tags {
        for Match { bytes, .. } in matches {
            out.extend(
                [
                    &text[rest.start..bytes.start],
                    open,
                    &text[bytes.clone()],
                    close,
                ]
                .into_iter()
                .flatten(),
            );
            rest.start = bytes.end;
        }
    }
    out.extend_from_slice(&text[rest]);
    out
}

/// Replaces each run of white space with one blank.
fn squeezed(mut text: Vec<u8>) -> Vec<u8> {
    text.iter_mut()
        .filter(|byte| byte.is_ascii_whitespace())
        .for_each(|byte| *byte = b' ');
    text.dedup_by(|a, b| (*a, *b) == (b' ', b' '));
    text
}
