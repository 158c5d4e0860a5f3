//! FT.SPELLCHECK: the words of a query that the index lacks, each with similar words.
//!
//! A shard's part has a row for each word that it has found: that word as the key, the number of the query's word as the order,
//! and as values the number of documents, and whether the word is in the wanted fields.

use super::row::{Budget, Row};
use super::{Command, MISMATCH, Partial, Request, Shard};
use crate::arguments::{Arguments, invalid, keyword, unknown};
use crate::expression::Value;
use crate::query::{self, Node, Pattern, Query};
use crate::schema::{Dictionary, Schema, TextFields};
use crate::text::{push_lowercase, shown};
use crate::{Error, Reply};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A longer word gets no suggestions: the cost of each comparison grows with its length.
const WORD_BYTES_MAX: usize = 256;
const DICTIONARIES_MAX: usize = 64;

pub(super) struct Spellcheck {
    /// The words of the query in their order, each with the fields that it is searched in.
    words: Vec<(Vec<u8>, TextFields)>,
    distance: u8,
    /// The names of dictionaries, each with whether it is included.
    dictionaries: Vec<(Vec<u8>, bool)>,
}

/// For each similar word, the number of its documents and whether it is in the wanted fields.
type Similar = BTreeMap<Vec<u8>, (u64, bool)>;

/// A word, and the number of its documents.
type Suggestion = (Vec<u8>, u64);

fn list_words(node: &Node, words: &mut Vec<(Vec<u8>, TextFields)>) {
    if let Node::Text {
        fields,
        pattern: Pattern::Exact(word),
    } = node
    {
        words.push((word.clone(), *fields));
    }
    for child in node.children() {
        list_words(child, words);
    }
}

impl Spellcheck {
    /// Reads `query [DISTANCE n] [TERMS INCLUDE|EXCLUDE dictionary] ... [DIALECT n]`.
    pub fn parse(
        args: &mut Arguments<'_>,
        schema: &Schema,
        dialect: u8,
    ) -> Result<(Spellcheck, Query), Error> {
        let text = args.word("FT.SPELLCHECK")?;
        let (mut distance, mut dictionaries) = (1, Vec::new());
        let mut options = query::Options {
            dialect,
            verbatim: true,
            no_stop_words: true,
            ..Default::default()
        };
        while let Some(word) = args.next() {
            match keyword(word).as_str() {
                "DISTANCE" => distance = args.within("DISTANCE", 1..=4)?,
                "DIALECT" => options.dialect = args.within("DIALECT", 1..=4)?,
                "TERMS" if dictionaries.len() == DICTIONARIES_MAX => {
                    return Err(invalid(format!(
                        "TERMS may be given {DICTIONARIES_MAX} times at most"
                    )));
                }
                "TERMS" => {
                    let way = args.choice("TERMS", &["INCLUDE", "EXCLUDE"], |way| way)?;
                    dictionaries.push((args.word("TERMS")?.to_vec(), way == "INCLUDE"));
                }
                _ => return Err(unknown(word, "FT.SPELLCHECK")),
            }
        }
        let (query, mut words) = (Query::parse(text, schema, &options)?, Vec::new());
        list_words(&query.root, &mut words);
        let check = Spellcheck {
            words,
            distance,
            dictionaries,
        };
        Ok((check, query))
    }

    fn similar_to(&self, word: &[u8]) -> Pattern {
        match word.len() {
            ..=WORD_BYTES_MAX => Pattern::Fuzzy(word.to_vec(), self.distance),
            _ => Pattern::Exact(word.to_vec()),
        }
    }

    pub fn run(&self, shard: &Shard, budget: &mut Budget) -> Result<Partial, Error> {
        let speller = shard.index.speller(shard.scope)?;
        let mut part = Partial {
            total: speller.documents(),
            ..Partial::default()
        };
        for ((word, fields), order) in self.words.iter().zip(0..) {
            let mut found = speller.find(&Pattern::Exact(word.clone()), TextFields::MAX)?;
            if found.is_empty() {
                found = speller.find(&self.similar_to(word), *fields)?;
            }
            for spelling in found {
                let row = Row {
                    key: spelling.word.to_vec(),
                    order,
                    values: vec![
                        Value::Number(spelling.documents as f64),
                        spelling.is_in_fields.into(),
                    ],
                    ..Row::default()
                };
                budget.hold(row.bytes())?;
                part.rows.push(row);
            }
        }
        Ok(part)
    }

    /// The suggestions for a word, the best first. `None`: the word is spelled well.
    fn suggest(
        &self,
        word: &[u8],
        mut similar: Similar,
        dictionaries: &[Dictionary],
        budget: &mut Budget,
    ) -> Result<Option<Vec<Suggestion>>, Error> {
        if similar.contains_key(word) {
            return Ok(None);
        }
        let (pattern, mut lower) = (self.similar_to(word), Vec::new());
        for ((_, is_included), dictionary) in self.dictionaries.iter().zip(dictionaries) {
            for term in dictionary.terms() {
                budget.work(1 + term.len() * word.len().min(WORD_BYTES_MAX))?;
                lower.clear();
                push_lowercase(term, &mut lower);
                if !is_included && lower == word {
                    return Ok(None);
                }
                if *is_included && pattern.matches(&lower) {
                    budget.hold(size_of::<Row>() + term.len())?;
                    similar.entry(term.to_vec()).or_insert((0, true));
                }
            }
        }
        let wanted = similar.into_iter().filter(|(_, (_, is_wanted))| *is_wanted);
        let mut best = Vec::from_iter(wanted.map(|(term, (documents, _))| (term, documents)));
        best.sort_by_key(|(_, documents)| Reverse(*documents));
        Ok(Some(best))
    }

    pub fn reply(
        &self,
        request: &Request,
        parts: Vec<Partial>,
        dictionaries: &[Dictionary],
        budget: &mut Budget,
    ) -> Result<Reply, Error> {
        let total: f64 = parts.iter().map(|part| part.total as f64).sum();
        let mut similar = vec![Similar::new(); self.words.len()];
        for row in parts.into_iter().flat_map(|part| part.rows) {
            budget.hold(row.bytes())?;
            let (Some(own), [_, is_in_fields]) =
                (similar.get_mut(row.order as usize), &row.values[..])
            else {
                return Err(MISMATCH.into());
            };
            let (documents, is_in_fields) = (row.number(0) as u64, is_in_fields.is_true());
            let sum = own.entry(row.key).or_default();
            *sum = (sum.0.saturating_add(documents), sum.1 || is_in_fields);
        }
        let (resp3, mut entries) = (request.settings.resp3, Vec::new());
        let suggestion = |(term, documents): (Vec<u8>, u64)| {
            let score = Reply::Double(documents as f64 / total.max(1.0));
            match resp3 {
                true => Reply::Map(vec![(Reply::Bulk(term), score)]),
                false => Reply::Array(vec![score, Reply::Bulk(term)]),
            }
        };
        for ((word, _), similar) in self.words.iter().zip(similar) {
            if let Some(best) = self.suggest(word, similar, dictionaries, budget)? {
                let best = Reply::Array(best.into_iter().map(suggestion).collect());
                entries.push((Reply::bulk(word), best));
            }
        }
        let listed = |(word, best)| Reply::Array(vec![Reply::Simple("TERM"), word, best]);
        Ok(match resp3 {
            true => Reply::map([("results", Reply::Map(entries))]),
            false => Reply::Array(entries.into_iter().map(listed).collect()),
        })
    }
}

impl Request {
    /// Gets the dictionaries that the request names, for [`Request::finish_with`].
    pub fn dictionaries(
        &self,
        find: impl Fn(&[u8]) -> Option<Dictionary>,
    ) -> Result<Vec<Dictionary>, Error> {
        let Command::Spellcheck(check) = &self.command else {
            return Ok(Vec::new());
        };
        let known = |(name, _): &(Vec<u8>, bool)| {
            find(name).ok_or_else(|| format!("Dict does not exist: {}", shown(name)).into())
        };
        check.dictionaries.iter().map(known).collect()
    }
}
