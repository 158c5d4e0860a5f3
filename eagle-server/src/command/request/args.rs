//! The cursor over a command's arguments, with the numbers and errors of Redis.

use super::errors::{self, CommandError};
use eagle_core::text::{double, integer};
use eagle_protocol::words::Cursor;

/// The arguments of one command, name included, with a reading position after the name (and after
/// the subcommand's word).
#[derive(Clone, Copy)]
pub struct Args<'a>(Cursor<'a>);

impl<'a> Args<'a> {
    /// `skip` words name the command: 1, or 2 for a subcommand.
    pub fn new(argv: &'a [&'a [u8]], skip: usize) -> Args<'a> {
        Args(Cursor {
            words: argv,
            position: skip.min(argv.len()),
        })
    }

    /// Every word, the command's name included.
    pub fn argv(&self) -> &'a [&'a [u8]] {
        self.0.words
    }

    /// The length of the whole request as an array of the protocol.
    pub fn request_bytes(&self) -> usize {
        let head = |number: usize| number.checked_ilog10().unwrap_or(0) as usize + "*0\r\n".len();
        let bulk = |word: &&[u8]| head(word.len()) + word.len() + "\r\n".len();
        head(self.0.words.len()) + self.0.words.iter().map(bulk).sum::<usize>()
    }

    /// Words not read yet.
    pub fn rest(&self) -> &'a [&'a [u8]] {
        self.0.rest()
    }

    pub fn len(&self) -> usize {
        self.0.words.len() - self.0.position
    }

    /// The position of the next word.
    pub fn position(&self) -> usize {
        self.0.position
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The next word without taking it.
    pub fn peek(&self) -> Option<&'a [u8]> {
        self.0.peek()
    }

    /// The next word; a syntax error when there is none (arity has been checked before).
    pub fn word(&mut self) -> Result<&'a [u8], CommandError> {
        self.0.word().ok_or(errors::SYNTAX)
    }

    /// Takes the next word when it is `keyword`, in any case.
    #[inline(always)]
    pub fn accept(&mut self, keyword: &str) -> bool {
        self.0.accept(keyword)
    }

    /// The next word as a signed 64-bit integer in its one canonical form.
    pub fn integer(&mut self) -> Result<i64, CommandError> {
        parse_integer(self.word()?)
    }

    /// A database number: any C `int`, whether the database exists or not.
    pub fn db_number(&mut self) -> Result<i32, CommandError> {
        const RANGE: std::ops::RangeInclusive<i64> = i32::MIN as i64..=i32::MAX as i64;
        let index = self.integer_in(RANGE, errors::OUT_OF_INT_RANGE)?;
        Ok(index as i32)
    }

    /// The next word as an integer within `range`, else `error`.
    pub fn integer_in(
        &mut self,
        range: std::ops::RangeInclusive<i64>,
        error: CommandError,
    ) -> Result<i64, CommandError> {
        let value = self.integer()?;
        if range.contains(&value) {
            Ok(value)
        } else {
            Err(error)
        }
    }

    /// The next word as a double, as Redis reads scores and increments.
    pub fn double(&mut self) -> Result<f64, CommandError> {
        double::parse_f64(self.word()?).ok_or(errors::NOT_FLOAT)
    }

    /// Returns an error if there are words left.
    pub fn finish(self) -> Result<(), CommandError> {
        if self.is_empty() {
            Ok(())
        } else {
            Err(errors::SYNTAX)
        }
    }
}

/// A word as a signed 64-bit integer, or the error Redis gives for it.
pub fn parse_integer(word: &[u8]) -> Result<i64, CommandError> {
    integer::parse_i64(word).ok_or(errors::NOT_INTEGER)
}
