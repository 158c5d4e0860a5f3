//! The cursor over a command's arguments, with the numbers and errors of search.

use std::fmt::Display;
use std::str::FromStr;

use crate::Error;
use crate::text::shown;
use eagle_protocol::words::{Cursor, is};

pub(crate) fn invalid(problem: impl Display) -> Error {
    format!("SEARCH_PARSE_ARGS {problem}").into()
}

pub(crate) fn bad_arguments(option: &str, problem: impl Display) -> Error {
    invalid(format!("Bad arguments for {option}: {problem}"))
}

pub(crate) fn unknown(word: &[u8], place: &str) -> Error {
    format!(
        "SEARCH_ARG_UNRECOGNIZED Unknown argument `{}` in {place}",
        shown(word)
    )
    .into()
}

/// A word in upper case, to be compared with the names of options.
pub(crate) fn keyword(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(32)]).to_ascii_uppercase()
}

pub(crate) fn without_at(name: &[u8]) -> &[u8] {
    name.strip_prefix(b"@").unwrap_or(name)
}

const NO_ARGUMENT: &str = "Expected an argument, but none provided";

/// The words that have not been read. Each `option` below names the place in an error.
#[derive(Clone, Default)]
pub(crate) struct Arguments<'a>(Cursor<'a>);

impl<'a> Iterator for Arguments<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        self.0.word()
    }
}

impl<'a> Arguments<'a> {
    pub fn new(words: &'a [&'a [u8]]) -> Arguments<'a> {
        Arguments(Cursor { words, position: 0 })
    }

    pub fn rest(&self) -> &'a [&'a [u8]] {
        self.0.rest()
    }

    pub fn accept(&mut self, name: &str) -> bool {
        self.0.accept(name)
    }

    pub fn word(&mut self, option: &str) -> Result<&'a [u8], Error> {
        self.next()
            .ok_or_else(|| bad_arguments(option, NO_ARGUMENT))
    }

    /// The value of an option, if the option comes next.
    pub fn value_of(&mut self, option: &str) -> Result<Option<&'a [u8]>, Error> {
        self.accept(option).then(|| self.word(option)).transpose()
    }

    pub fn number<N: FromStr>(&mut self, option: &str) -> Result<N, Error> {
        let word = self.word(option)?;
        // Clients may send an integer as `10.0`.
        let number = str::from_utf8(word.strip_suffix(b".0").unwrap_or(word))
            .ok()
            .and_then(|text| text.parse().ok());
        number.ok_or_else(|| bad_arguments(option, "Could not convert argument to expected type"))
    }

    pub fn within<N: FromStr + PartialOrd>(
        &mut self,
        option: &str,
        range: impl std::ops::RangeBounds<N>,
    ) -> Result<N, Error> {
        let number = Some(self.number(option)?).filter(|number| range.contains(number));
        number.ok_or_else(|| bad_arguments(option, "Value is outside acceptable bounds"))
    }

    pub fn group(&mut self, count: usize, option: &str) -> Result<Arguments<'a>, Error> {
        let group = self.0.group(count).map(Arguments::new);
        group.ok_or_else(|| bad_arguments(option, NO_ARGUMENT))
    }

    /// A count, and that many words.
    pub fn counted(&mut self, option: &str) -> Result<Arguments<'a>, Error> {
        let count = self.number(option)?;
        self.group(count, option)
    }

    /// Whether a count comes next.
    pub fn has_count(&self) -> bool {
        self.clone().number::<usize>("").is_ok()
    }

    /// Reads ASC or DESC, if one comes next.
    pub fn is_descending(&mut self) -> bool {
        !self.accept("ASC") && self.accept("DESC")
    }

    pub fn end(&mut self, option: &str) -> Result<(), Error> {
        self.next()
            .map_or(Ok(()), |word| Err(unknown(word, option)))
    }

    /// Reads an option of a field. A word before `AS` begins the next field, even if it is spelled like an option.
    pub fn accept_option(&mut self, keyword: &str) -> bool {
        !matches!(self.rest(), [_, b"AS", ..]) && self.accept(keyword)
    }

    pub fn choice<T: Copy>(
        &mut self,
        option: &str,
        all: &[T],
        name: fn(T) -> &'static str,
    ) -> Result<T, Error> {
        let word = self.word(option)?;
        let found = all.iter().copied().find(|one| is(word, name(*one)));
        found.ok_or_else(|| bad_arguments(option, "Unknown argument"))
    }
}
