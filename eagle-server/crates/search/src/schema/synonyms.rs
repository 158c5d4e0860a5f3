//! Groups of terms that stand for each other. Queries expand them, so a change needs no indexing.
//!
//! Each FT.SYNUPDATE copies and stores all synonyms of its index. So they are a few flat lists, and not many small allocations.

use crate::text::lowercase;
use crate::{Error, Reply};
use std::sync::{Arc, OnceLock};

const BYTES_MAX: usize = 4 << 20;

/// Where a group begins in [`Synonyms::text`], where its term begins, and where that ends.
type Place = [u32; 3];

/// A group and one of its terms.
type Pair<'a> = (&'a [u8], &'a [u8]);

/// The synonyms of an index.
#[derive(Clone, Debug, Default)]
pub struct Synonyms {
    text: Arc<Vec<u8>>,
    /// Sorted by group, and then by term.
    by_group: Arc<Vec<Place>>,
    /// Sorted by term, and then by group, once a query has needed that.
    by_term: Arc<OnceLock<Vec<Place>>>,
}

impl PartialEq for Synonyms {
    fn eq(&self, other: &Synonyms) -> bool {
        Arc::ptr_eq(&self.by_group, &other.by_group) || self.pairs().eq(other.pairs())
    }
}

impl Synonyms {
    fn pair(&self, place: &Place) -> Pair<'_> {
        let (group, term, end) = (place[0] as usize, place[1] as usize, place[2] as usize);
        (&self.text[group..term], &self.text[term..end])
    }

    /// Each group with each of its terms, in ascending order.
    pub(super) fn pairs(&self) -> impl ExactSizeIterator<Item = Pair<'_>> {
        self.by_group.iter().map(|place| self.pair(place))
    }

    /// The synonyms with these [`Synonyms::pairs`]; `None` unless they ascend, and are within the limit.
    pub(super) fn from_pairs(pairs: &[[&[u8]; 2]]) -> Option<Synonyms> {
        let mut text = Vec::new();
        let by_group = pairs
            .iter()
            .map(|[group, term]| append(&mut text, (group, term)));
        let synonyms = Synonyms {
            by_group: Arc::new(by_group.collect()),
            text: Arc::new(text),
            by_term: Arc::default(),
        };
        (pairs.is_sorted_by(|one, next| one < next) && synonyms.bytes() <= BYTES_MAX)
            .then_some(synonyms)
    }

    /// Their size in the stored form.
    fn bytes(&self) -> usize {
        self.text.len() + 8 * self.by_group.len()
    }

    /// FT.SYNUPDATE
    pub fn add(&mut self, group: &[u8], terms: &[&[u8]]) -> Result<(), Error> {
        self.add_pairs(terms.iter().map(|term| (group, *term)))
    }

    /// Adds each term to its group. After an error, none is added.
    pub(crate) fn add_pairs<'p>(
        &mut self,
        pairs: impl Iterator<Item = Pair<'p>>,
    ) -> Result<(), Error> {
        let mut new = Vec::from_iter(pairs.map(|(group, term)| (group, lowercase(term))));
        new.sort_unstable();
        new.dedup();
        let (mut added, mut bytes) = (Vec::new(), self.bytes());
        for (group, term) in &new {
            let pair = (*group, &term[..]);
            if let Err(at) = self
                .by_group
                .binary_search_by(|place| self.pair(place).cmp(&pair))
            {
                bytes += 8 + group.len() + term.len();
                added.push((at, pair));
            }
        }
        if bytes > BYTES_MAX {
            return Err(
                format!("SEARCH_LIMIT_OVER Synonyms are limited to {BYTES_MAX} bytes").into(),
            );
        }
        let (mut places, mut copied) = (Vec::with_capacity(self.by_group.len() + added.len()), 0);
        for (at, pair) in added {
            places.extend_from_slice(&self.by_group[std::mem::replace(&mut copied, at)..at]);
            places.push(append(Arc::make_mut(&mut self.text), pair));
        }
        places.extend_from_slice(&self.by_group[copied..]);
        (self.by_group, self.by_term) = (Arc::new(places), Arc::default());
        Ok(())
    }

    /// The synonyms that `other` lacks. Each list has a group, followed by terms.
    pub fn lists_beyond(&self, other: &Synonyms) -> Vec<Vec<&[u8]>> {
        let (mut known, mut lists) = (other.pairs().peekable(), Vec::<Vec<_>>::new());
        for pair in self.pairs() {
            while known.next_if(|known| *known < pair).is_some() {}
            if known.next_if_eq(&pair).is_some() {
                continue;
            }
            match lists.last_mut() {
                Some(list) if list[0] == pair.0 => list.push(pair.1),
                _ => lists.push(vec![pair.0, pair.1]),
            }
        }
        lists
    }

    /// All synonyms. Each list has a group, followed by its terms.
    pub fn lists(&self) -> Vec<Vec<&[u8]>> {
        self.lists_beyond(&Synonyms::default())
    }

    fn by_term(&self) -> &[Place] {
        self.by_term.get_or_init(|| {
            let mut places = self.by_group.to_vec();
            places.sort_by_key(|place| self.pair(place).1);
            places
        })
    }

    /// The pairs of the sorted `places` whose `part` is `wanted`.
    fn having<'s>(
        &'s self,
        places: &'s [Place],
        part: fn(Pair<'s>) -> &'s [u8],
        wanted: &[u8],
    ) -> impl Iterator<Item = Pair<'s>> + use<'s> {
        let start = places.partition_point(|place| part(self.pair(place)) < wanted);
        let end = places.partition_point(|place| part(self.pair(place)) <= wanted);
        places[start..end].iter().map(|place| self.pair(place))
    }

    /// The terms of all groups that have this term. They may repeat.
    pub(crate) fn of(&self, term: &[u8]) -> impl Iterator<Item = &[u8]> + use<'_> {
        self.having(self.by_term(), |(_, term)| term, term)
            .flat_map(|(group, _)| self.having(&self.by_group, |(group, _)| group, group))
            .map(|(_, term)| term)
    }

    /// FT.SYNDUMP
    pub fn reply(&self) -> Reply {
        let entry = |places: &[Place]| {
            let groups = places.iter().map(|place| Reply::bulk(self.pair(place).0));
            (
                Reply::bulk(self.pair(&places[0]).1),
                Reply::Array(groups.collect()),
            )
        };
        let of_terms = self
            .by_term()
            .chunk_by(|one, other| self.pair(one).1 == self.pair(other).1);
        Reply::Map(of_terms.map(entry).collect())
    }
}

fn append(text: &mut Vec<u8>, (group, term): Pair<'_>) -> Place {
    let start = text.len();
    text.extend_from_slice(group);
    text.extend_from_slice(term);
    [
        start as u32,
        (start + group.len()) as u32,
        text.len() as u32,
    ]
}
