//! Strings: one blob, replaced whole; or, when they are long and parts of them change, chunks.
//!
//! A string that is a canonical integer is stored as its eight bytes (`int`); others as they are, called
//! `embstr` up to 44 bytes and `raw` above, or `raw` when they have been modified in place. [`large`] has the form in
//! which SETBIT, SETRANGE and APPEND cost what they touch.

mod check;
pub(in crate::store) mod chunks;
mod combine;
mod compressed;
pub(in crate::store) mod edit;
pub(super) mod entry;
pub(in crate::store) mod large;
#[cfg(test)]
pub(super) mod laws;
pub(in crate::store) mod lent;
pub(in crate::store) mod read;
pub(in crate::store) mod view;

use crate::store::blocks::{Blob, Reader};
use crate::store::change::{Change, Place};
use crate::store::dash::WordsMut;
use crate::store::encoding::compressed::{Compressed, PLAIN_BYTES_MAX};
use crate::store::entry::{Encoding, StringForm, Text, Ttl, TypeCode};
use crate::store::error::StoreError;
use crate::store::keyspace::Keyspace;
use crate::store::keyspace::compression::AtOnce;
use crate::text::integer::parse_i64;
use large::Large;

/// The longest text an integer has: `-9223372036854775808`.
const INT_TEXT_MAX: usize = 20;

/// The longest string that is called `embstr`.
const EMBSTR_MAX: usize = 44;

/// A stored string in any of its forms: in one piece, in chunks (`Large`), or compressed.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) enum StringShape<'a> {
    Text(Text<'a>),
    Large(Large),
    Compressed(Compressed<'a>),
}

impl<'a> StringShape<'a> {
    /// A missing string, for commands that change parts.
    pub(in crate::store) const EMPTY: StringShape<'static> = StringShape::Text(Text::Bytes(b""));

    /// The text, to be read as a number. A string in chunks is too long for a number and reads as empty.
    #[inline]
    pub(in crate::store) fn number_text(
        self,
        keyspace: &Keyspace,
        reader: &Reader<'a>,
    ) -> Text<'a> {
        match self {
            StringShape::Text(text) => text,
            StringShape::Large(_) => Text::Bytes(b""),
            StringShape::Compressed(string) => compressed::number_text(keyspace, reader, string),
        }
    }

    /// The string in an entry's blob.
    #[inline(always)]
    pub(in crate::store) fn read(
        reader: &Reader<'a>,
        blob: &Blob,
    ) -> Result<StringShape<'a>, StoreError> {
        match blob.encoding() {
            _ if blob.code() != TypeCode::String => Err(StoreError::WrongType),
            Encoding::Int => Ok(StringShape::Text(Text::Int(blob.int(reader)))),
            Encoding::Chunked => Ok(StringShape::Large(Large::read(reader, blob))),
            Encoding::COMPRESSED_RAW | Encoding::COMPRESSED_EMBSTR => {
                Ok(StringShape::Compressed(Compressed(blob.value(reader))))
            }
            _ => Ok(StringShape::Text(Text::Bytes(blob.value(reader)))),
        }
    }
}

impl Change<'_, '_> {
    /// Puts a string at a place.
    pub(in crate::store) fn put_string(
        &mut self,
        place: &Place<'_>,
        value: &[u8],
        form: StringForm,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        let encoding = match form {
            StringForm::Auto if value.len() <= INT_TEXT_MAX => match parse_i64(value) {
                Some(number) => return self.put_int(place, number, ttl),
                None => Encoding::Embstr,
            },
            StringForm::Auto | StringForm::Plain if value.len() <= EMBSTR_MAX => Encoding::Embstr,
            StringForm::Auto | StringForm::Plain | StringForm::Raw => Encoding::Raw,
        };
        if value.len() > PLAIN_BYTES_MAX && self.put_in_compressed_chunks(place, value, ttl)? {
            return Ok(());
        }
        let stored;
        let (encoding, value) = if (self.compresses
            || !self.keyspace.compression.is(AtOnce::Nothing))
            && let Some(compressed) = self.compressed_at_once(value, form)
        {
            stored = compressed;
            (encoding.compressed(), &stored[..])
        } else {
            (encoding, value)
        };
        self.put_value(place, (TypeCode::String, encoding), value, ttl)
    }

    /// Puts an integer at a place. If an integer with the same expiry is there, only its word is stored.
    pub(in crate::store) fn put_int(
        &mut self,
        place: &Place<'_>,
        value: i64,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        if let Some(here) = place.live()
            && (here.blob.code(), here.blob.encoding()) == (TypeCode::String, Encoding::Int)
            && let Some(at) = here.blob.int_word()
            && place.ttl_after(ttl) == here.ttl_at
        {
            here.blob.set_clock(&self.writer.reader(), place.clock());
            self.writer.publish(at, value as u64)?;
            self.note_change(place.db, place.key);
            return Ok(());
        }
        self.put_value(
            place,
            (TypeCode::String, Encoding::Int),
            &value.to_le_bytes(),
            ttl,
        )
    }
}
