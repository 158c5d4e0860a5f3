//! The leaves of a query that read postings.

use super::budget::Budget;
use super::score::{Scores, Scoring};
use crate::Error;
use crate::document::{SOUND_MARK, STEM_MARK};
use crate::index::bits::{Bits, WINDOW, place};
use crate::index::marks::Marked;
use crate::index::segment::coding::{gallop, partition};
use crate::index::segment::postings::{Cursor, END, Posting, SHARED_FIELD};
use crate::index::segment::{Dictionary, Group};
use crate::query::Pattern;
use crate::schema::TextFields;
use smallvec::SmallVec;

/// Adds the positions in the dictionary of all terms of a group that match.
pub fn expand(
    dictionary: &Dictionary,
    group: Group,
    pattern: &Pattern,
    budget: &Budget,
    found: &mut Vec<u32>,
) -> Result<(), Error> {
    let Dictionary { count, terms, .. } = *dictionary;
    let mut prefix = SmallVec::<u8, 64>::from(&group.0);
    prefix.extend_from_slice_copy(pattern.prefix());
    let mut at = partition(0..count, |at| terms.get(at) < &prefix[..]);
    let cost = match pattern {
        Pattern::Exact(_) => {
            found.extend((at < count && terms.get(at) == &prefix[..]).then_some(at));
            return budget.spend(64);
        }
        Pattern::Fuzzy(text, _) | Pattern::Wildcard(text) => 1 + text.len(),
        _ => 1,
    };
    let after = |at, prefix: &[u8]| gallop(at..count, |at| terms.get(at).starts_with(prefix));
    let end = after(at, &prefix);
    while at < end {
        let term = terms.get(at);
        let text = &term[2..];
        budget.spend(cost * term.len())?;
        at = match text {
            [] if group == Group::TEXT => at + 1,
            [STEM_MARK | SOUND_MARK, ..] if group == Group::TEXT => after(at + 1, &term[..3]),
            _ if let (Pattern::Fuzzy(word, _), Some(length)) =
                (pattern, pattern.dead_prefix(text)) =>
            {
                let (last, before) = (term[1 + length], &term[..1 + length]);
                // If one character cannot follow, then only those of the word can.
                let next = match text[..length].is_ascii() {
                    true => word.iter().copied().filter(|byte| *byte > last).min(),
                    false => last.checked_add(1),
                };
                gallop(at + 1..end, |at| {
                    let rest = terms.get(at).strip_prefix(before);
                    rest.is_some_and(|rest| next.is_none_or(|next| rest.first() < Some(&next)))
                })
            }
            _ => {
                if pattern.matches(text) {
                    budget.allocate(size_of::<u32>())?;
                    found.push(at);
                }
                at + 1
            }
        };
    }
    Ok(())
}

pub struct Term<'a> {
    /// With its group.
    pub text: &'a [u8],
    pub cursor: Cursor<'a>,
    pub idf: f64,
}

impl Term<'_> {
    /// The number of living documents with the term. The cursor must not have moved.
    pub fn living(&self, marked: &Marked, budget: &Budget) -> Result<u64, Error> {
        if marked.deleted() == 0 {
            return Ok(self.cursor.count.into());
        }
        budget.spend(self.cursor.count as usize)?;
        let (mut cursor, mut count, mut from) = (self.cursor.clone(), self.cursor.count, 0);
        while cursor.seek(from) != END {
            let rest = &cursor.documents[cursor.at..];
            count -= rest
                .iter()
                .filter(|document| !marked.is_living(**document))
                .count() as u32;
            from = marked.next_deleted(rest[rest.len() - 1] + 1);
        }
        Ok(count.into())
    }
}

/// The data of postings that the nodes above a leaf read.
#[derive(Clone, Copy, Default)]
pub struct Needs {
    pub scores: bool,
    pub positions: bool,
}

/// A posting in the current window.
#[derive(Clone, Copy)]
struct Found {
    document: u32,
    frequency: u32,
}

/// The documents with any of some terms.
pub struct Terms<'a> {
    pub terms: Vec<Term<'a>>,
    pub needs: Needs,
    /// `None` stands for all fields.
    fields: Option<TextFields>,
    /// Whether only the best term of a document counts for its score.
    pub takes_best: bool,
    /// For scores: the postings of the window, and for each term among them its number and the end of its postings.
    found: Vec<Found>,
    ends: Vec<(usize, usize)>,
    /// For positions: the postings of the window by document, and the first that has not been read.
    located: Vec<Posting<'a>>,
    unread: usize,
}

impl<'a> Terms<'a> {
    pub fn new(
        terms: Vec<Term<'a>>,
        fields: Option<TextFields>,
        takes_best: bool,
        needs: Needs,
    ) -> Self {
        Terms {
            terms,
            needs,
            fields,
            takes_best,
            found: Vec::new(),
            ends: Vec::new(),
            located: Vec::new(),
            unread: 0,
        }
    }

    pub fn next(&mut self, base: u32) -> u32 {
        let mut first = END;
        for term in &mut self.terms {
            first = first.min(term.cursor.seek(base));
            if first < base + WINDOW {
                break;
            }
        }
        first
    }

    fn buffer_bytes(&self) -> usize {
        self.found.capacity() * size_of::<Found>() + self.located.capacity() * size_of::<Posting>()
    }

    /// Adds the candidates with one of the terms to `matched`.
    pub fn filter(
        &mut self,
        base: u32,
        candidates: &Bits,
        matched: &mut Bits,
        budget: &Budget,
    ) -> Result<(), Error> {
        self.found.clear();
        self.ends.clear();
        self.located.clear();
        self.unread = 0;
        let (mut chosen, density) = ([0; 256], candidates.count());
        for term in 0..self.terms.len() {
            let (mut from, start, bytes) = (0, self.found.len(), self.buffer_bytes());
            while let Some(target) = candidates.next(from) {
                let cursor = &mut self.terms[term].cursor;
                if cursor.seek(base + target) >= base + WINDOW {
                    break;
                }
                let count = choose(cursor, base, candidates, density, &mut chosen);
                from = cursor.documents[cursor.at - 1] - base + 1;
                if count > 0 {
                    self.record(term, &mut chosen[..count], matched);
                }
                budget.spend(128)?;
            }
            if self.found.len() > start {
                self.ends.push((term, self.found.len()));
            }
            if self.buffer_bytes() > bytes {
                budget.allocate(self.buffer_bytes() - bytes)?;
            }
        }
        if self.terms.len() > 1 {
            self.located.sort_by_key(|posting| posting.document);
        }
        budget.spend(self.terms.len())
    }

    /// Takes those of the chosen postings of a term's current block that are in the wanted fields.
    #[inline]
    fn record(&mut self, term: usize, mut chosen: &mut [u8], matched: &mut Bits) {
        let cursor = &mut self.terms[term].cursor;
        let with_positions = self.needs.positions
            || self
                .fields
                .is_some_and(|fields| fields >> SHARED_FIELD != 0);
        if let Some(fields) = self.fields {
            let (block, mut kept) = (cursor.block(with_positions), 0);
            for at in 0..chosen.len() {
                let posting = block.posting(chosen[at].into());
                let mut is_wanted = posting.fields & fields as u32 & !(1 << SHARED_FIELD) != 0;
                if posting.fields >> SHARED_FIELD != 0 {
                    posting.read_positions(fields, |_| is_wanted = true);
                }
                chosen[kept] = chosen[at];
                kept += usize::from(is_wanted);
            }
            chosen = &mut chosen[..kept];
        }
        let chosen = chosen.iter().map(|at| usize::from(*at));
        chosen
            .clone()
            .for_each(|at| matched.insert(cursor.documents[at]));
        if self.needs.scores {
            let block = cursor.block(with_positions);
            self.found.extend(chosen.clone().map(|at| Found {
                document: block.documents[at],
                frequency: block.frequency(at),
            }));
        }
        if self.needs.positions {
            let block = cursor.block(true);
            self.located.extend(chosen.map(|at| block.posting(at)));
        }
    }

    /// Appends the positions of each term in a document of the window.
    #[inline]
    pub fn positions(&mut self, document: u32, out: &mut Vec<u32>) {
        if self.located[..self.unread]
            .last()
            .is_some_and(|last| last.document >= document)
        {
            self.unread = self
                .located
                .partition_point(|posting| posting.document < document);
        }
        while let Some(posting) = self
            .located
            .get(self.unread)
            .filter(|posting| posting.document <= document)
        {
            if posting.document == document {
                posting.read_positions(self.fields.unwrap_or(!0), |position| out.push(position));
            }
            self.unread += 1;
        }
    }

    /// The text, the IDF and the frequency of each term in a document of the window.
    pub fn found_in(&self, document: u32) -> impl Iterator<Item = (&'a [u8], f64, u32)> {
        let mut start = 0;
        self.ends.iter().filter_map(move |&(term, end)| {
            let (term, found) = (&self.terms[term], &self.found[start..end]);
            start = end;
            let at = found.binary_search_by_key(&document, |found| found.document);
            Some((term.text, term.idf, found[at.ok()?].frequency))
        })
    }

    pub fn score(&self, wanted: &Bits, weight: f64, scoring: &Scoring, scores: &mut Scores) {
        if self.takes_best && self.ends.len() > 1 {
            let mut best = scoring.borrow_scores();
            self.each_score(wanted, weight, scoring, |at, score| {
                best[at] = score.max(best[at])
            });
            for at in wanted.documents(0).map(place) {
                scores[at] += std::mem::take(&mut best[at]);
            }
            scoring.return_scores(best);
        } else {
            self.each_score(wanted, weight, scoring, |at, score| scores[at] += score);
        }
    }

    #[inline]
    fn each_score(
        &self,
        wanted: &Bits,
        weight: f64,
        scoring: &Scoring,
        mut visit: impl FnMut(usize, f64),
    ) {
        let (mut start, curve) = (0, scoring.curve);
        for &(term, end) in &self.ends {
            let idf = self.terms[term].idf;
            for found in self.found[start..end]
                .iter()
                .filter(|found| wanted.contains(found.document))
            {
                visit(
                    place(found.document),
                    weight * idf * curve.at(found.document, found.frequency),
                );
            }
            start = end;
        }
    }
}

/// Passes the rest of the cursor's block within the window. Notes the places of the candidates, and returns their number.
/// `density` is the number of candidates in the window.
#[inline]
fn choose(
    cursor: &mut Cursor,
    base: u32,
    candidates: &Bits,
    density: usize,
    chosen: &mut [u8; 256],
) -> usize {
    let start = cursor.at;
    cursor.at += cursor.documents[start..].partition_point(|document| *document < base + WINDOW);
    let (documents, mut count) = (&cursor.documents[start..cursor.at], 0u8);
    let (mut from, last) = (documents[0] - base, documents[documents.len() - 1] - base);
    if density == WINDOW as usize {
        chosen
            .iter_mut()
            .zip(start..cursor.at)
            .for_each(|(chosen, at)| *chosen = at as u8);
        return documents.len();
    }
    let expected = density * (last - from) as usize / WINDOW as usize;
    if 12 * (expected + 1) < documents.len() {
        while let Some(candidate) = candidates.next(from).filter(|candidate| *candidate <= last) {
            let at = documents.partition_point(|document| *document < base + candidate);
            chosen[usize::from(count)] = (start + at) as u8;
            count += u8::from(documents[at] == base + candidate);
            from = candidate + 1;
        }
    } else {
        for (document, at) in documents.iter().zip(start..) {
            chosen[usize::from(count)] = at as u8;
            count += u8::from(candidates.contains(*document));
        }
    }
    count.into()
}
