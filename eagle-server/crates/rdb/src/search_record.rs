//! The records in which the search modules of Redis and Valkey keep their indexes and dictionaries.
//!
//! Valkey's record has whole graphs, so the reader never holds such a record. It yields a note for each value in it.

use super::cursor::Cursor;
use super::module_fields::Field;
use super::{DecodeError, length, module};
use std::borrow::Cow;

const REDIS: &[u8] = b"search-of-redis";
const DICTIONARIES: &[u8] = b"search-dictionaries";
const VALKEY: &[u8] = b"search-of-valkey";
const NUMBER: &[u8] = b"search-number";
const DOUBLE: &[u8] = b"search-double";
const STRING: &[u8] = b"search-string";
const END: &[u8] = b"search-end";

/// The name and the value of a note.
pub(super) type Note<'a> = (&'static [u8], Cow<'a, [u8]>);

/// The beginning of a record, a value in it, or its end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Part<'a> {
    Redis { version: u16 },
    Dictionaries { version: u16 },
    Valkey,
    Number(u64),
    Double(f64),
    String(&'a [u8]),
    End,
}

impl<'a> Part<'a> {
    /// `None` for any other note.
    pub fn of_note(name: &[u8], value: &'a [u8]) -> Option<Part<'a>> {
        let number = || value.try_into().ok().map(u64::from_le_bytes);
        Some(match name {
            REDIS => Part::Redis {
                version: module::version(number()?),
            },
            DICTIONARIES => Part::Dictionaries {
                version: module::version(number()?),
            },
            VALKEY => Part::Valkey,
            NUMBER => Part::Number(number()?),
            DOUBLE => Part::Double(f64::from_bits(number()?)),
            STRING => Part::String(value),
            END => Part::End,
            _ => return None,
        })
    }
}

fn numeric(name: &'static [u8], number: u64) -> Note<'static> {
    (name, number.to_le_bytes().to_vec().into())
}

/// Reads the head of a record after [`module::AUX`]. Fails if the record belongs to another module.
pub(super) fn begin(cursor: &mut Cursor<'_>) -> Result<Note<'static>, DecodeError> {
    let id = length::read_plain(cursor)?;
    let name = match (module::name(id).as_str(), module::version(id)) {
        ("ft_index0", _) => REDIS,
        ("scdtype00", _) => DICTIONARIES,
        ("Vk-Search", 1) => VALKEY,
        _ => return Err(DecodeError::Module(id)),
    };
    // Whether the record stands before or after the keys.
    Field::read(cursor)?;
    Ok(numeric(name, id))
}

pub(super) fn next<'a>(cursor: &mut Cursor<'a>) -> Result<Note<'a>, DecodeError> {
    Ok(match Field::read(cursor)? {
        Field::Number(number) => numeric(NUMBER, number),
        Field::Float(number) => numeric(DOUBLE, f64::from(number).to_bits()),
        Field::Double(number) => numeric(DOUBLE, number.to_bits()),
        Field::String(bytes) => (STRING, bytes),
        Field::End => (END, Cow::default()),
    })
}

/// Whether more values of the record follow this note.
pub(super) fn goes_on(name: &[u8]) -> bool {
    name != END
}
