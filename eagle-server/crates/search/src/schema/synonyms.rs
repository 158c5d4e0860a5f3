//! Groups of terms that stand for each other. Queries expand them, so a change needs no indexing.

use crate::text::lowercase;
use crate::{Error, Reply};
use std::collections::{BTreeMap, BTreeSet};

const BYTES_MAX: usize = 4 << 20;

type Names = BTreeSet<Vec<u8>>;

/// The synonyms of an index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Synonyms {
    terms_of: BTreeMap<Vec<u8>, Names>,
    groups_of: BTreeMap<Vec<u8>, Names>,
    /// Their size in the stored form.
    bytes: usize,
}

impl Synonyms {
    /// FT.SYNUPDATE. After an error, some of the terms may have been added.
    pub fn add(&mut self, group: &[u8], terms: &[&[u8]]) -> Result<(), Error> {
        for term in terms {
            let term = lowercase(term);
            if self
                .groups_of
                .get(&term)
                .is_some_and(|groups| groups.contains(group))
            {
                continue;
            }
            let bytes = self.bytes + 8 + group.len() + term.len();
            if bytes > BYTES_MAX {
                return Err(
                    format!("SEARCH_LIMIT_OVER Synonyms are limited to {BYTES_MAX} bytes").into(),
                );
            }
            self.bytes = bytes;
            self.terms_of
                .entry(group.to_vec())
                .or_default()
                .insert(term.clone());
            self.groups_of
                .entry(term)
                .or_default()
                .insert(group.to_vec());
        }
        Ok(())
    }

    /// Each group with its terms.
    pub fn groups(&self) -> impl Iterator<Item = (&Vec<u8>, &Names)> {
        self.terms_of.iter()
    }

    /// The terms of all groups that have this term. They may repeat.
    pub(crate) fn of(&self, term: &[u8]) -> impl Iterator<Item = &Vec<u8>> + use<'_> {
        self.groups_of
            .get(term)
            .into_iter()
            .flatten()
            .flat_map(|group| &self.terms_of[group])
    }

    /// FT.SYNDUMP
    pub fn reply(&self) -> Reply {
        let entry = |(term, groups): (_, &Names)| {
            (
                Reply::bulk(term),
                Reply::Array(groups.iter().map(Reply::bulk).collect()),
            )
        };
        Reply::Map(self.groups_of.iter().map(entry).collect())
    }
}
