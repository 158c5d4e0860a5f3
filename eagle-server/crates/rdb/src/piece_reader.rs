//! Reading a large value of a file piece by piece. Memory is needed for a piece, or for one element if that is larger.
//!
//! Each piece is checked by itself. Only the caller, which stores the pieces, can detect an element that occurs in two
//! of them.

use std::borrow::Cow;
use std::io::Read;

use super::array::{self, ARRAY, ArrayImage};
use super::cursor::Cursor;
use super::length;
use super::list::{self, LIST, LIST_QUICKLIST, LIST_QUICKLIST_2};
use super::long_string::{LongString, PIECE_BYTES};
use super::module_fields::{Field, LoadFault, ReadPart, Source, StorePiece};
use super::read_error::ReadError;
use super::reader::Reader;
use super::stream_reader::{self, StreamPiece};
use super::timed_hash::{self, HASH_TIMED, HASH_TIMED_VALKEY};
use super::value::{
    self, HASH, SET, STREAM, STREAM_2, STREAM_3, STREAM_4, STREAM_5, STRING, ZSET, ZSET_TEXT,
};
use super::{DecodeError, Value, double, module, module_value, string, zset};

/// The size of the first piece of a collection. That piece is stored in one step, which is faster than adding to an
/// existing value.
const FIRST_PIECE_BYTES: usize = 4 << 20;

/// The memory that a decoded string takes besides its bytes.
pub(super) const OVERHEAD_BYTES: usize = 48;

/// A piece of a value.
pub enum Piece<'p> {
    /// The next bytes of a string.
    Bytes(&'p [u8]),
    /// The next elements of a list, set, hash, sorted set or array.
    Elements(Value<'p>),
    Stream(StreamPiece<'p>),
    /// The function that stores the next piece of a module value.
    Module(StorePiece<'p>),
}

/// A value of this type is read in pieces if it is longer than this, in the file or decompressed. `None` if it is always
/// read whole: a packed collection is one string.
pub(super) fn whole_bytes_max(kind: u8) -> Option<usize> {
    match kind {
        // A string that is read whole is stored in one block, which is faster to read.
        STRING => Some(2 << 20),
        LIST | LIST_QUICKLIST | LIST_QUICKLIST_2 | SET | ZSET | ZSET_TEXT | HASH | HASH_TIMED
        | HASH_TIMED_VALKEY | ARRAY | STREAM | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5 => {
            Some(PIECE_BYTES)
        }
        _ => None,
    }
}

/// Reads the value of a [`LargeKey`](super::reader::LargeKey) with the type byte `kind`. `take` gets each piece, and
/// the position after it in the file. An empty collection has no piece.
pub fn read<R: Read, E: From<ReadError>>(
    reader: &mut Reader<R>,
    kind: u8,
    take: &mut dyn FnMut(Piece<'_>, u64) -> Result<(), E>,
) -> Result<(), E> {
    let mut pieces = Pieces {
        reader,
        take,
        piece_bytes: PIECE_BYTES,
    };
    match kind {
        STRING => pieces.string(),
        module::VALUE => pieces.module_value(),
        STREAM | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5 => {
            stream_reader::read(&mut pieces, kind)
        }
        _ => {
            pieces.piece_bytes = FIRST_PIECE_BYTES;
            pieces.collection(kind)
        }
    }
}

/// A value that is being read.
pub(super) struct Pieces<'r, R, E> {
    pub reader: &'r mut Reader<R>,
    take: &'r mut dyn FnMut(Piece<'_>, u64) -> Result<(), E>,
    /// The size of the next piece.
    piece_bytes: usize,
}

/// Copies a string out of the reader's window, and adds the memory that it takes to `bytes`.
fn own(string: Cow<'_, [u8]>, bytes: &mut usize) -> Cow<'static, [u8]> {
    *bytes += string.len() + OVERHEAD_BYTES;
    Cow::Owned(string.into_owned())
}

impl<R: Read, E: From<ReadError>> Pieces<'_, R, E> {
    /// Passes a piece to the `take` callback.
    pub fn give(&mut self, piece: Piece<'_>) -> Result<(), E> {
        (self.take)(piece, self.reader.position())
    }

    /// Reads a count of the items that follow. It is not validated: a wrong count shows as a file that ends too early.
    pub fn count(&mut self) -> Result<u64, ReadError> {
        self.reader.part(length::read_plain)
    }

    /// Reads `count` parts, and passes them on in pieces. `read` appends the items of one part, and adds their memory
    /// use to its last argument; if the input is incomplete, it must have no effect. `wrap` checks the items and makes
    /// a piece of them.
    pub fn parts<'p, T>(
        &mut self,
        mut count: u64,
        mut read: impl FnMut(&mut Cursor<'_>, &mut Vec<T>, &mut usize) -> Result<(), DecodeError>,
        wrap: impl Fn(Vec<T>) -> Result<Piece<'p>, DecodeError>,
    ) -> Result<(), E> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        while count > 0 {
            let bytes_max = self.piece_bytes;
            // Read as many parts as the reader's window holds.
            self.reader.part(|cursor| {
                let count_before = count;
                while count > 0 && bytes < bytes_max {
                    let mut next = cursor.clone();
                    match read(&mut next, &mut items, &mut bytes) {
                        Ok(()) => (*cursor, count) = (next, count - 1),
                        Err(DecodeError::Incomplete) if count < count_before => break,
                        Err(error) => return Err(error),
                    }
                }
                Ok(())
            })?;
            if !items.is_empty() && (count == 0 || bytes >= bytes_max) {
                let piece =
                    wrap(std::mem::take(&mut items)).map_err(|error| self.reader.damaged(error))?;
                self.give(piece)?;
                (bytes, self.piece_bytes) = (0, PIECE_BYTES);
            }
        }
        Ok(())
    }

    fn collection(&mut self, kind: u8) -> Result<(), E> {
        let first_expiry = match kind {
            HASH_TIMED => u64::from_le_bytes(self.reader.part(|cursor| cursor.array())?),
            _ => 0,
        };
        let count = self.count()?;
        match kind {
            SET => self.parts(
                count,
                |cursor, members, bytes| {
                    members.push(own(string::read(cursor)?, bytes));
                    Ok(())
                },
                |members| value::set_of(members).map(Piece::Elements),
            ),
            HASH => self.parts(
                count,
                |cursor, pairs, bytes| {
                    let (name, value) = (string::read(cursor)?, string::read(cursor)?);
                    pairs.push((own(name, bytes), own(value, bytes)));
                    Ok(())
                },
                |pairs| value::hash_of(pairs).map(Value::Hash).map(Piece::Elements),
            ),
            HASH_TIMED | HASH_TIMED_VALKEY => self.parts(
                count,
                |cursor, fields, bytes| {
                    let (name, value, at) = match kind {
                        HASH_TIMED => timed_hash::read_field(cursor, first_expiry)?,
                        _ => timed_hash::read_valkey_field(cursor)?,
                    };
                    fields.push((own(name, bytes), own(value, bytes), at));
                    Ok(())
                },
                |fields| {
                    timed_hash::checked(fields)
                        .map(Value::TimedHash)
                        .map(Piece::Elements)
                },
            ),
            ZSET | ZSET_TEXT => self.parts(
                count,
                |cursor, members, bytes| {
                    let member = string::read(cursor)?;
                    let score = match kind {
                        ZSET => double::read_binary(cursor)?,
                        _ => double::read_text(cursor)?,
                    };
                    members.push((own(member, bytes), score));
                    Ok(())
                },
                |members| zset::checked(members).map(Value::Zset).map(Piece::Elements),
            ),
            ARRAY => self.array(count),
            _ => self.parts(
                count,
                |cursor, elements, bytes| {
                    let mut node = Vec::new();
                    list::read_node(kind, cursor, &mut node)?;
                    elements.extend(node.into_iter().map(|element| own(element, bytes)));
                    Ok(())
                },
                |elements| Ok(Piece::Elements(Value::List(elements))),
            ),
        }
    }

    fn array(&mut self, count: u64) -> Result<(), E> {
        let next_index = self.reader.part(array::read_next_index)?;
        let mut before = None;
        self.parts(
            count,
            |cursor, elements, bytes| {
                let (index, value) = array::read_element(cursor, before)?;
                before = Some(index);
                elements.push((index, own(value, bytes)));
                Ok(())
            },
            |elements| {
                let image = ArrayImage {
                    elements,
                    next_index,
                };
                Ok(Piece::Elements(Value::Array(image)))
            },
        )
    }

    fn module_value(&mut self) -> Result<(), E> {
        let (of, version) = self.reader.part(module_value::read_id)?;
        let mut source = InFile {
            pieces: self,
            error: None,
        };
        let loaded = module_value::load(of, version, &mut source);
        match source.error {
            Some(error) => Err(error),
            None => loaded.map_err(|fault| {
                self.reader
                    .damaged(module_value::decode_error(fault))
                    .into()
            }),
        }
    }

    fn string(&mut self) -> Result<(), E> {
        let mut string = self.reader.part(LongString::begin)?;
        loop {
            let piece = self.reader.part(|cursor| string.piece(cursor))?;
            if piece.is_empty() {
                return Ok(());
            }
            self.give(Piece::Bytes(&piece))?;
        }
    }
}

/// The fields of a module value in a file.
struct InFile<'p, 'r, R, E> {
    pieces: &'p mut Pieces<'r, R, E>,
    /// The error that has stopped the loading. The type's `load` function only gets a placeholder for it.
    error: Option<E>,
}

impl<R, E> InFile<'_, '_, R, E> {
    fn stop(&mut self, error: E) -> LoadFault {
        self.error = Some(error);
        LoadFault::Decode(DecodeError::Incomplete)
    }
}

impl<R: Read, E: From<ReadError>> Source for InFile<'_, '_, R, E> {
    fn field(&mut self) -> Result<Field<'_>, LoadFault> {
        let read = |cursor: &mut Cursor<'_>| Field::read(cursor).map(Field::into_owned);
        let field = self.pieces.reader.part(read);
        field.map_err(|error| self.stop(error.into()))
    }

    fn part(&mut self, read: ReadPart<'_>) -> Result<Vec<u8>, LoadFault> {
        let part = self.pieces.reader.part(read);
        part.map_err(|error| self.stop(error.into()))
    }

    fn store(&mut self, piece: StorePiece<'_>) -> Result<(), LoadFault> {
        let given = self.pieces.give(Piece::Module(piece));
        given.map_err(|error| self.stop(error))
    }
}
