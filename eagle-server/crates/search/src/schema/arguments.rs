//! A cursor over the arguments of a definition.

use crate::Error;
use crate::text::parse_number;
use std::ops::RangeInclusive;

const NOT_PROVIDED: &str = "Expected an argument, but none provided";
const WRONG_TYPE: &str = "Could not convert argument to expected type";
const OUT_OF_BOUNDS: &str = "Value is outside acceptable bounds";

/// Its methods take the name of the option, for their errors.
pub(super) struct Arguments<'a>(pub &'a [&'a [u8]]);

pub(super) fn bad(option: &str, reason: &str) -> Error {
    format!("SEARCH_PARSE_ARGS Bad arguments for {option}: {reason}").into()
}

impl<'a> Arguments<'a> {
    pub fn next(&mut self) -> Option<&'a [u8]> {
        self.0.split_off_first().copied()
    }

    /// Takes the next argument if it is this keyword.
    pub fn take(&mut self, keyword: &str) -> bool {
        self.0
            .first()
            .is_some_and(|word| word.eq_ignore_ascii_case(keyword.as_bytes()))
            && self.next().is_some()
    }

    /// Takes an option of a field. A word before `AS` begins the next field, even if it is spelled like an option.
    pub fn take_option(&mut self, keyword: &str) -> bool {
        !matches!(self.0, [_, b"AS", ..]) && self.take(keyword)
    }

    pub fn text(&mut self, option: &str) -> Result<&'a [u8], Error> {
        self.next().ok_or_else(|| bad(option, NOT_PROVIDED))
    }

    /// A finite number that is not negative.
    pub fn number(&mut self, option: &str) -> Result<f64, Error> {
        match parse_number(self.text(option)?) {
            Some(number) if number >= 0.0 && number.is_finite() => Ok(number),
            Some(_) => Err(bad(option, OUT_OF_BOUNDS)),
            None => Err(bad(option, WRONG_TYPE)),
        }
    }

    pub fn count(&mut self, option: &str, bounds: RangeInclusive<usize>) -> Result<usize, Error> {
        match self.number(option)? {
            number if number.fract() != 0.0 => Err(bad(option, WRONG_TYPE)),
            number if bounds.contains(&(number as usize)) => Ok(number as usize),
            _ => Err(bad(option, OUT_OF_BOUNDS)),
        }
    }

    /// A count, and so many arguments.
    pub fn list(&mut self, option: &str) -> Result<&'a [&'a [u8]], Error> {
        let count = self.count(option, 0..=usize::MAX)?;
        self.0
            .split_off(..count)
            .ok_or_else(|| bad(option, NOT_PROVIDED))
    }

    pub fn choice<T: Copy>(
        &mut self,
        option: &str,
        all: &[T],
        name: fn(T) -> &'static str,
    ) -> Result<T, Error> {
        let word = self.text(option)?;
        let found = all
            .iter()
            .find(|one| word.eq_ignore_ascii_case(name(**one).as_bytes()));
        found
            .copied()
            .ok_or_else(|| bad(option, "Unknown argument"))
    }
}
