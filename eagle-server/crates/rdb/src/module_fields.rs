//! The fields of a module value: numbers and strings, each after a tag.
//!
//! ```text
//! 1 or 2, number      3, four bytes      4, eight bytes      5, string      0: the end of the value
//! ```

use std::borrow::Cow;

use eagle_core::store::{StoreError, View};

use super::cursor::Cursor;
pub use super::long_string::LongString;
use super::{Compression, DecodeError, double, length, lzf, string};

const END: u64 = 0;
const SIGNED: u64 = 1;
const UNSIGNED: u64 = 2;
const FLOAT: u64 = 3;
const DOUBLE: u64 = 4;
const STRING: u64 = 5;

#[derive(Debug, PartialEq)]
pub(super) enum Field<'a> {
    Number(u64),
    Float(f32),
    Double(f64),
    String(Cow<'a, [u8]>),
    End,
}

impl<'a> Field<'a> {
    pub fn read(cursor: &mut Cursor<'a>) -> Result<Field<'a>, DecodeError> {
        Ok(match length::read_plain(cursor)? {
            END => Field::End,
            SIGNED | UNSIGNED => Field::Number(length::read_number(cursor)?),
            FLOAT => Field::Float(f32::from_le_bytes(cursor.array()?)),
            DOUBLE => Field::Double(f64::from_le_bytes(cursor.array()?)),
            STRING => Field::String(string::read(cursor)?),
            _ => return Err(DecodeError::Corrupt("value of a module without a tag")),
        })
    }

    pub fn into_owned(self) -> Field<'static> {
        match self {
            Field::Number(number) => Field::Number(number),
            Field::Float(number) => Field::Float(number),
            Field::Double(number) => Field::Double(number),
            Field::String(bytes) => Field::String(bytes.into_owned().into()),
            Field::End => Field::End,
        }
    }
}

/// Appends fields to a buffer.
pub struct FieldWriter<'o> {
    out: &'o mut Vec<u8>,
    compression: Compression,
}

impl FieldWriter<'_> {
    pub fn new(out: &mut Vec<u8>, compression: Compression) -> FieldWriter<'_> {
        FieldWriter { out, compression }
    }

    /// Appends an integer. As in Redis, a negative one is written as its two's complement.
    pub fn number(&mut self, number: u64) {
        length::write(self.out, UNSIGNED);
        length::write(self.out, number);
    }

    pub fn float(&mut self, number: f32) {
        length::write(self.out, FLOAT);
        self.out.extend_from_slice(&number.to_le_bytes());
    }

    pub fn double(&mut self, number: f64) {
        length::write(self.out, DOUBLE);
        double::write_binary(self.out, number);
    }

    pub fn string(&mut self, bytes: &[u8]) {
        length::write(self.out, STRING);
        string::write(self.out, bytes, self.compression);
    }

    /// Begins a string that is too long for one piece. Exactly `len` bytes must follow by [`Self::continue_string`].
    pub fn begin_string(&mut self, len: u64) {
        length::write(self.out, STRING);
        length::write(self.out, len);
    }

    /// Whether long strings should be compressed.
    pub fn compresses(&self) -> bool {
        self.compression == Compression::Lzf
    }

    /// Like [`Self::begin_string`] for a string whose parts are [compressed](compressed_part) to `packed_len` bytes.
    pub fn begin_compressed_string(&mut self, packed_len: u64, len: u64) {
        length::write(self.out, STRING);
        self.out.push(string::special(string::LZF));
        length::write(self.out, packed_len);
        length::write(self.out, len);
    }

    pub fn continue_string(&mut self, bytes: &[u8]) {
        /// A longer buffer grows by an eighth, since its capacity counts against the budget of DUMP.
        const DOUBLED_BYTES_MAX: usize = 16 << 20;
        let len = self.out.len();
        if len > DOUBLED_BYTES_MAX && self.out.capacity() - len < bytes.len() {
            self.out.reserve_exact(bytes.len() + len / 8);
        }
        self.out.extend_from_slice(bytes);
    }

    pub(super) fn end(&mut self) {
        length::write(self.out, END);
    }
}

/// A part of a string in compressed form. Equal parts give equal results.
pub fn compressed_part(part: &[u8]) -> Vec<u8> {
    let mut packed = Vec::new();
    lzf::compress_piece(&mut packed, part);
    packed
}

/// Why a module value was not loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadFault {
    Decode(DecodeError),
    Store(StoreError),
}

impl From<DecodeError> for LoadFault {
    fn from(error: DecodeError) -> LoadFault {
        LoadFault::Decode(error)
    }
}

impl From<StoreError> for LoadFault {
    fn from(error: StoreError) -> LoadFault {
        LoadFault::Store(error)
    }
}

/// Adds a piece to the value at a database and key. The key does not exist before the first piece.
pub type StorePiece<'p> = &'p dyn Fn(&mut View<'_>, u8, &[u8]) -> Result<(), StoreError>;

/// Reads a part of a field, and returns the bytes that it has decoded.
pub(super) type ReadPart<'p> = &'p mut dyn FnMut(&mut Cursor<'_>) -> Result<Vec<u8>, DecodeError>;

/// The origin of the fields of a value, and the destination of its pieces.
pub(super) trait Source {
    fn field(&mut self) -> Result<Field<'_>, LoadFault>;
    /// The last field was the name of another key.
    fn note_link(&mut self, _name: &[u8]) {}
    fn part(&mut self, read: ReadPart<'_>) -> Result<Vec<u8>, LoadFault>;
    fn store(&mut self, piece: StorePiece<'_>) -> Result<(), LoadFault>;
}

/// What a type's `load` function works with: it reads the fields in order, checks them, and stores the value in pieces.
pub struct Loader<'s>(pub(super) &'s mut dyn Source);

const OTHER_FIELD: LoadFault = LoadFault::Decode(DecodeError::Corrupt(
    "module value with a field of the wrong type",
));

impl Loader<'_> {
    pub fn number(&mut self) -> Result<u64, LoadFault> {
        match self.0.field()? {
            Field::Number(number) => Ok(number),
            _ => Err(OTHER_FIELD),
        }
    }

    pub fn double(&mut self) -> Result<f64, LoadFault> {
        match self.0.field()? {
            Field::Double(number) => Ok(number),
            _ => Err(OTHER_FIELD),
        }
    }

    pub fn string(&mut self) -> Result<Vec<u8>, LoadFault> {
        match self.0.field()? {
            Field::String(bytes) => Ok(bytes.into_owned()),
            _ => Err(OTHER_FIELD),
        }
    }

    /// Reads a string that names another key. A restore into a namespace changes such names.
    pub fn key_name(&mut self) -> Result<Vec<u8>, LoadFault> {
        self.string().inspect(|name| self.0.note_link(name))
    }

    /// Begins a string that may be too long to be read whole. All its [pieces](Self::string_piece) must be read before the next field.
    pub fn begin_string(&mut self) -> Result<LongString, LoadFault> {
        let mut string = None;
        self.0.part(&mut |cursor| {
            if length::read_plain(cursor)? == STRING {
                string = Some(LongString::begin(cursor)?);
            }
            Ok(Vec::new())
        })?;
        string.ok_or(OTHER_FIELD)
    }

    /// The next piece of a string, which is empty at its end. Only the last piece has less than 64 KiB.
    pub fn string_piece(&mut self, string: &mut LongString) -> Result<Vec<u8>, LoadFault> {
        self.0.part(&mut |cursor| string.piece(cursor))
    }

    /// Stores a piece; when a file is loaded, in a transaction of its own. If the value is only checked or skipped,
    /// `piece` is not called. So all checks of the fields belong outside it.
    pub fn store(&mut self, piece: StorePiece<'_>) -> Result<(), LoadFault> {
        self.0.store(piece)
    }

    /// Fails unless all fields were read.
    pub(super) fn end(&mut self) -> Result<(), LoadFault> {
        match self.0.field()? {
            Field::End => Ok(()),
            _ => Err(DecodeError::Corrupt("module value with too many fields").into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_have_the_tags_of_redis() {
        let mut out = Vec::new();
        let mut fields = FieldWriter::new(&mut out, Compression::Off);
        fields.number(300);
        fields.float(1.0);
        fields.double(-2.0);
        fields.string(b"ab");
        fields.begin_string(3);
        fields.continue_string(b"c");
        fields.continue_string(b"de");
        fields.end();
        assert_eq!(
            out,
            b"\x02\x41\x2c\x03\0\0\x80\x3f\x04\0\0\0\0\0\0\0\xc0\x05\x02ab\x05\x03cde\0"
        );
        let mut cursor = Cursor::new(&out);
        for field in [
            Field::Number(300),
            Field::Float(1.0),
            Field::Double(-2.0),
            Field::String(b"ab"[..].into()),
            Field::String(b"cde"[..].into()),
            Field::End,
        ] {
            assert_eq!(Field::read(&mut cursor), Ok(field));
        }
        assert!(Field::read(&mut Cursor::new(b"\x06\x00")).is_err());
    }
}
