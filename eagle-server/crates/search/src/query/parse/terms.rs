//! Words, phrases and patterns.

use super::{Clause, Parser, combine};
use crate::Error;
use crate::document::{STEM_MARK, is_marked, sound_of};
use crate::query::lexer::{Kind, unescape};
use crate::query::{Node, Pattern};
use crate::schema::TextFields;
use crate::text::{Language, chinese, lowercase, next_word};
use std::collections::BTreeSet;

/// A shorter prefix, suffix or infix matches nothing.
const AFFIX_BYTES_MIN: usize = 2;
/// For wildcards and fuzzy terms, whose cost for each term grows with their length.
const PATTERN_BYTES_MAX: usize = 256;

pub(super) const NEEDS_INDEX_EMPTY: &str = "SEARCH_SYNTAX Use `INDEXEMPTY` in field creation in order to index and query for empty strings";

pub(super) fn normalize(text: &[u8], keeps_case: bool) -> Vec<u8> {
    let text = unescape(text);
    if keeps_case { text } else { lowercase(&text) }
}

fn bounded(pattern: Vec<u8>) -> Result<Vec<u8>, Error> {
    match pattern.len() > PATTERN_BYTES_MAX {
        true => Err(format!(
            "SEARCH_LIMIT_OVER A wildcard or fuzzy term is limited to {PATTERN_BYTES_MAX} bytes"
        )
        .into()),
        false => Ok(pattern),
    }
}

fn exact(fields: TextFields, term: Vec<u8>) -> Node {
    Node::Text {
        fields,
        pattern: Pattern::Exact(term),
    }
}

impl Parser<'_> {
    pub(super) fn text_clause(&mut self) -> Clause {
        let pattern = match self.kind() {
            Kind::Affix { .. } | Kind::Wildcard => self.pattern(false)?,
            Kind::Sign(b'%') => Some(self.fuzzy()?),
            Kind::Sign(b'"') if self.is_dialect_1() => return self.phrase(),
            Kind::Quoted if !self.lexer.token.text.is_empty() => return self.phrase(),
            _ if self.is_dialect_1() => return self.word_list(),
            _ => return self.word(),
        };
        let fields = self.fields;
        Ok(Some(pattern.map_or(Node::Nothing, |pattern| Node::Text {
            fields,
            pattern,
        })))
    }

    fn is_stop_word(&self, word: &[u8]) -> bool {
        !self.options.no_stop_words && self.schema.stop_words.contains(word)
    }

    fn language(&self) -> Language {
        self.options.language.unwrap_or(self.schema.language)
    }

    /// Whether one of the fields is PHONETIC.
    pub(super) fn has_sounds(&self, fields: TextFields) -> bool {
        let mut all = self.schema.text_fields();
        all.any(|(_, text)| text.is_phonetic && fields & text.bit() != 0)
    }

    fn chinese_words(&mut self, text: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
        let mut words = Vec::new();
        chinese::words(text, &mut |_, word| {
            words.push(word.to_vec());
            self.spend(1, 0)
        })?;
        Ok(words)
    }

    /// In dialect 1, adjacent words are one operand. A stop word ends the list, and so does a number after the second word.
    fn word_list(&mut self) -> Clause {
        let mut nodes = Vec::from_iter(self.word()?);
        while match self.kind() {
            Kind::Word => {
                !nodes.is_empty() && !self.is_stop_word(&normalize(self.lexer.token.text, false))
            }
            kind => kind == Kind::Number && nodes.len() == 1,
        } {
            self.spend(1, 0)?;
            nodes.extend(self.word()?);
        }
        Ok(combine(nodes, Node::And))
    }

    fn word(&mut self) -> Clause {
        let kind = self.kind();
        let word = normalize(self.value()?, false);
        let searched = self.fields;
        let fields = || {
            self.schema
                .text_fields()
                .filter(|(_, text)| searched & text.bit() != 0)
        };
        // An empty parameter may be a user's input, so it is no error.
        let names_empty = word.is_empty() && kind == Kind::Quoted && self.is_in_field;
        if names_empty && !fields().any(|(field, _)| field.indexes_empty) {
            return Err(NEEDS_INDEX_EMPTY.into());
        }
        if kind == Kind::Word && self.is_stop_word(&word) {
            return Ok(None);
        }
        if is_marked(&word) {
            return Ok(Some(Node::Nothing));
        }
        if self.options.verbatim || word.is_empty() {
            return Ok(Some(exact(searched, word)));
        }
        let stemmed = match searched {
            TextFields::MAX => searched,
            _ => fields()
                .filter(|(_, text)| !text.no_stem)
                .fold(0, |all, (_, text)| all | text.bit()),
        };
        let mut forms = vec![exact(searched, word.clone())];
        let expands = !self.options.no_stems;
        if expands && self.has_sounds(searched) {
            forms.extend(sound_of(&word).map(|sound| exact(searched, sound)));
        }
        if expands && self.language().is_chinese() {
            let mut words = self.chinese_words(&word)?;
            words.retain(|part| *part != word && !self.is_stop_word(part));
            let nodes = words.into_iter().map(|part| exact(searched, part));
            forms.extend(combine(nodes.collect(), Node::And));
        } else if expands && stemmed != 0 && kind != Kind::Number {
            let stem = self.language().stem(&word);
            forms.push(exact(
                stemmed,
                [&[STEM_MARK], &stem.as_ref().unwrap_or(&word)[..]].concat(),
            ));
            forms.extend(stem.map(|stem| exact(stemmed, stem)));
        }
        let mut synonyms = BTreeSet::new();
        for synonym in self.schema.synonyms.of(&word) {
            self.spend(1, synonym.len())?;
            if *synonym != word[..] && synonyms.insert(synonym) {
                forms.push(exact(searched, synonym.to_vec()));
            }
        }
        Ok(combine(forms, Node::Or))
    }

    /// Words in quotes. Stop words have no positions in documents, so they are left out here too.
    fn phrase(&mut self) -> Clause {
        let (token, mut words) = (self.lexer.advance(), Vec::new());
        if token.kind == Kind::Quoted {
            let (mut at, mut word) = (0, Vec::new());
            while let Some(range) = next_word(token.text, at, &mut word) {
                self.spend(1, 0)?;
                words.push(std::mem::take(&mut word));
                at = range.end;
            }
        } else {
            while words.is_empty() || !self.take_sign(b'"') {
                self.spend(1, 0)?;
                words.push(normalize(self.value()?, false));
            }
        }
        if self.language().is_chinese() && !self.options.verbatim {
            for word in std::mem::take(&mut words) {
                match word.is_ascii() {
                    true => words.push(word),
                    false => words.extend(self.chinese_words(&word)?),
                }
            }
        }
        words.retain(|word| !self.is_stop_word(word));
        let mut nodes: Vec<_> = words
            .into_iter()
            .map(|word| exact(self.fields, word))
            .collect();
        Ok(Some(match nodes.len() {
            0 | 1 => nodes.pop().unwrap_or(Node::Nothing),
            _ => self.near(nodes, Some(0), true),
        }))
    }

    fn fuzzy(&mut self) -> Result<Pattern, Error> {
        let mut distance = 0;
        while distance < 3 && self.take_sign(b'%') {
            distance += 1;
        }
        let word = bounded(normalize(self.value()?, false))?;
        (0..distance).try_for_each(|_| self.expect_sign(b'%'))?;
        Ok(Pattern::Fuzzy(word, distance))
    }

    /// An affix or a wildcard. `None`: it is too short to match.
    pub(super) fn pattern(&mut self, keeps_case: bool) -> Result<Option<Pattern>, Error> {
        let token = self.lexer.advance();
        let Kind::Affix {
            before,
            after,
            is_parameter,
        } = token.kind
        else {
            let text = match token.text {
                [b'$', name @ ..] => self.parameter(name)?,
                text => text,
            };
            let text = if keeps_case {
                text.to_vec()
            } else {
                lowercase(text)
            };
            return Ok(Some(Pattern::Wildcard(bounded(text)?)));
        };
        let text = if is_parameter {
            self.parameter(token.text)?
        } else {
            token.text
        };
        let text = normalize(text, keeps_case);
        Ok(match (before, after) {
            _ if text.len() < self.options.affix_bytes_min.unwrap_or(AFFIX_BYTES_MIN) => None,
            (true, true) => Some(Pattern::Infix(text)),
            (true, false) => Some(Pattern::Suffix(text)),
            (false, _) => Some(Pattern::Prefix(text)),
        })
    }
}
