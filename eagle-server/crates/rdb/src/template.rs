//! Hashes whose field names are in a *template*, as Redis 8.10 writes them. They are read as ordinary hashes.
//!
//! ```text
//!  29  names, packed values            in payloads
//!  31  names, a string for each name   in payloads
//!  30  packed values                   in files, after the record 242 with their ID
//!  32  ID, a string for each name      in files, likewise
//! 242  ID, count, a string for each name
//!
//! names          0 and a string with a listpack; or 1, a count, and a string for each name
//! packed values  a string with a listpack: the ID, and a value for each name
//! ```

use std::borrow::Cow;
use std::collections::HashMap;

use super::cursor::Cursor;
use super::value::{FieldValue, hash_of, listpack_strings, read_members, unpack};
use super::{DecodeError, length, string};

pub(super) const PACKED: u8 = 29;
pub(super) const PACKED_BY_ID: u8 = 30;
pub(super) const PLAIN: u8 = 31;
pub(super) const PLAIN_BY_ID: u8 = 32;
/// The record of a template.
pub(super) const OPCODE: u8 = 242;

type Strings<'a> = Vec<Cow<'a, [u8]>>;

/// The templates that a file has defined so far, by their IDs.
#[derive(Default)]
pub(super) struct Templates(HashMap<u64, Vec<Vec<u8>>>);

/// The ID and the field names of a template.
pub(super) struct Template(u64, Vec<Vec<u8>>);

impl Template {
    /// Reads the record after its opcode.
    pub fn read(cursor: &mut Cursor<'_>) -> Result<Template, DecodeError> {
        let id = length::read_plain(cursor)?;
        let names = read_members(cursor)?;
        if names.is_empty() {
            return Err(DecodeError::Corrupt("hash template without fields"));
        }
        Ok(Template(
            id,
            names.into_iter().map(Cow::into_owned).collect(),
        ))
    }
}

impl Templates {
    pub fn add(&mut self, Template(id, names): Template) -> Result<(), DecodeError> {
        match self.0.insert(id, names) {
            None => Ok(()),
            Some(_) => Err(DecodeError::Corrupt("two hash templates with one ID")),
        }
    }

    /// Reads a hash with any of the four type bytes.
    pub fn read_hash<'a>(
        &'a self,
        kind: u8,
        cursor: &mut Cursor<'a>,
    ) -> Result<Vec<FieldValue<'a>>, DecodeError> {
        match kind {
            PACKED_BY_ID => {
                let (id, values) = packed_values(cursor)?;
                let id = std::str::from_utf8(&id).ok().and_then(|id| id.parse().ok());
                joined(self.names(id)?, values)
            }
            PLAIN_BY_ID => {
                let names = self.names(Some(length::read_plain(cursor)?))?;
                let values = plain_values(cursor, names.len())?;
                joined(names, values)
            }
            _ => read_with_names(kind, cursor),
        }
    }

    fn names(&self, id: Option<u64>) -> Result<Strings<'_>, DecodeError> {
        let names = id.and_then(|id| self.0.get(&id));
        let names = names.ok_or(DecodeError::Corrupt("hash with an unknown template"))?;
        Ok(names.iter().map(|name| Cow::from(&name[..])).collect())
    }
}

/// Reads a hash with the type byte [`PACKED`] or [`PLAIN`].
pub(super) fn read_with_names<'a>(
    kind: u8,
    cursor: &mut Cursor<'a>,
) -> Result<Vec<FieldValue<'a>>, DecodeError> {
    let names = match length::read_plain(cursor)? {
        0 => unpack(string::read(cursor)?, listpack_strings)?,
        1 => read_members(cursor)?,
        _ => return Err(DecodeError::Corrupt("unknown form of a hash template")),
    };
    let values = match kind {
        PACKED => packed_values(cursor)?.1,
        _ => plain_values(cursor, names.len())?,
    };
    joined(names, values)
}

/// The template's ID as text, and the values.
fn packed_values<'a>(cursor: &mut Cursor<'a>) -> Result<(Cow<'a, [u8]>, Strings<'a>), DecodeError> {
    let mut strings = unpack(string::read(cursor)?, listpack_strings)?;
    if strings.is_empty() {
        return Err(DecodeError::Corrupt("hash without the ID of its template"));
    }
    Ok((strings.remove(0), strings))
}

fn plain_values<'a>(cursor: &mut Cursor<'a>, count: usize) -> Result<Strings<'a>, DecodeError> {
    (0..count).map(|_| string::read(cursor)).collect()
}

fn joined<'a>(names: Strings<'a>, values: Strings<'a>) -> Result<Vec<FieldValue<'a>>, DecodeError> {
    if names.len() != values.len() {
        return Err(DecodeError::Corrupt("hash that does not fit its template"));
    }
    hash_of(names.into_iter().zip(values).collect())
}
