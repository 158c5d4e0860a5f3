//! The dictionaries of FT.SPELLCHECK.
//!
//! A dictionary is kept as a definition without fields, so that it is stored, replicated and spread like an index. Its name there
//! has a suffix, since an index may have the same name. The stored form is [`FORM`], and then that name and each term in ascending
//! order, all after a length of 32 bits, little-endian.

use super::Schema;
use crate::Error;
use bytes::Bytes;
use std::collections::BTreeSet;

/// The first byte of the stored form. That of an index is its version.
pub(super) const FORM: u8 = b'D';
const SUFFIX: &[u8] = b"\0dictionary";
/// Each change copies and stores all terms.
const BYTES_MAX: usize = 16 << 20;
const NAME_BYTES_MAX: usize = 1024;

/// A set of terms. A clone takes constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dictionary(Bytes);

fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, after) = rest.split_first_chunk()?;
    let (text, after) = after.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    *rest = after;
    Some(text)
}

fn put(out: &mut Vec<u8>, text: &[u8]) {
    out.extend_from_slice(&(text.len() as u32).to_le_bytes());
    out.extend_from_slice(text);
}

impl Dictionary {
    /// In ascending order.
    pub fn terms(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || take(&mut rest))
    }

    /// The terms that `other` lacks.
    pub fn beyond<'a>(&'a self, other: &Dictionary) -> Vec<&'a [u8]> {
        let mut known = other.terms().peekable();
        let is_new = |term: &&[u8]| {
            while known.next_if(|known| known < term).is_some() {}
            known.peek() != Some(term)
        };
        self.terms().filter(is_new).collect()
    }

    /// FT.DICTADD. An empty term is left out.
    pub fn with(&self, terms: &[&[u8]]) -> Result<Dictionary, Error> {
        let mut all = Vec::from_iter(self.terms().chain(terms.iter().copied()));
        all.sort();
        all.dedup();
        all.retain(|term| !term.is_empty());
        match all.iter().map(|term| 4 + term.len()).sum() {
            ..=BYTES_MAX => Ok(Dictionary::of(all.into_iter())),
            _ => Err(
                format!("SEARCH_LIMIT_OVER A dictionary is limited to {BYTES_MAX} bytes").into(),
            ),
        }
    }

    /// FT.DICTDEL
    pub fn without(&self, terms: &[&[u8]]) -> Dictionary {
        let gone = BTreeSet::from_iter(terms.iter().copied());
        Dictionary::of(self.terms().filter(|term| !gone.contains(term)))
    }

    fn of<'a>(terms: impl Iterator<Item = &'a [u8]>) -> Dictionary {
        let mut out = Vec::new();
        terms.for_each(|term| put(&mut out, term));
        Dictionary(out.into())
    }

    /// The name of the definition for the dictionary with this name.
    pub fn definition_name(name: &[u8]) -> Vec<u8> {
        [name, SUFFIX].concat()
    }

    /// The definition that keeps this dictionary under a name. Its prefix only places it in a namespace: it covers no key.
    pub fn into_definition(self, name: &[u8]) -> Result<Schema, Error> {
        if name.len() > NAME_BYTES_MAX {
            return Err(format!(
                "SEARCH_LIMIT_OVER The name of a dictionary is limited to {NAME_BYTES_MAX} bytes"
            )
            .into());
        }
        let name = Dictionary::definition_name(name);
        Ok(Schema {
            prefixes: vec![name.clone()],
            dictionary: Some(self),
            ..Schema::named(&name)
        })
    }

    pub(super) fn encode(&self, name: &[u8]) -> Vec<u8> {
        let mut out = vec![FORM];
        put(&mut out, name);
        out.extend_from_slice(&self.0);
        out
    }

    /// Reads the stored form after its first byte.
    pub(super) fn decode(mut rest: &[u8]) -> Option<Schema> {
        let name = take(&mut rest)?.strip_suffix(SUFFIX)?;
        let dictionary = Dictionary(Bytes::copy_from_slice(rest));
        let bytes: usize = dictionary.terms().map(|term| 4 + term.len()).sum();
        let is_whole = bytes == rest.len() && dictionary.terms().is_sorted_by(|a, b| a < b);
        dictionary.into_definition(name).ok().filter(|_| is_whole)
    }
}

impl Schema {
    /// The name that clients know, and the terms, if this definition is a dictionary.
    pub fn as_dictionary(&self) -> Option<(&[u8], &Dictionary)> {
        self.name.strip_suffix(SUFFIX).zip(self.dictionary.as_ref())
    }
}

/// The requests that make the dictionary `new` of `old`. They can be applied twice. `None` if neither is a dictionary.
pub fn dictionary_requests<'a>(
    old: Option<&'a Schema>,
    new: Option<&'a Schema>,
) -> Option<Vec<Vec<&'a [u8]>>> {
    let [old, new] = [old, new].map(|schema| schema?.as_dictionary());
    let ((name, _), empty) = (new.or(old)?, Dictionary::default());
    let request = |command: &'a [u8], own: Option<(_, &'a Dictionary)>, other: Option<(_, _)>| {
        let terms = own?.1.beyond(other.map_or(&empty, |(_, terms)| terms));
        (!terms.is_empty()).then(|| [&[command, name], &terms[..]].concat())
    };
    let requests = [
        request(b"FT.DICTDEL", old, new),
        request(b"FT.DICTADD", new, old),
    ];
    Some(requests.into_iter().flatten().collect())
}
