//! Whole values of [registered](super::module_type) module types.
//!
//! ```text
//! type byte 7 . module type ID . fields . 0
//! ```

use eagle_core::store::{ProducersImage, StoreError, StreamImage, Ttl, View};

use super::cursor::Cursor;
use super::module_fields::{Field, FieldWriter, LoadFault, Loader, Source, StorePiece};
use super::module_type::{Budget, ModuleType};
use super::value::{STREAM_4, STREAM_5, read_later_stream};
use super::{Compression, DecodeError, Value, keyspace, length, module};

/// A decoded value of any type.
#[derive(Debug)]
pub enum AnyValue<'a> {
    Redis(Value<'a>),
    /// A stream with idempotent producers, for which [`Value`] has no place.
    Produced(StreamImage, ProducersImage),
    Module(ModuleValue<'a>),
}

impl<'a> AnyValue<'a> {
    /// Like [`Value::read_as`], but a stream keeps its producers.
    pub(super) fn read_as(kind: u8, cursor: &mut Cursor<'a>) -> Result<AnyValue<'a>, DecodeError> {
        if !matches!(kind, STREAM_4 | STREAM_5) {
            return Value::read_as(kind, cursor).map(AnyValue::Redis);
        }
        Ok(match read_later_stream(kind, cursor)? {
            (image, Some(producers)) => AnyValue::Produced(image, producers),
            (image, None) => AnyValue::Redis(Value::Stream(image)),
        })
    }

    /// Stores the value at `key`, replacing whatever the key holds.
    pub fn store(
        &self,
        view: &mut View<'_>,
        db: u8,
        key: &[u8],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        match self {
            AnyValue::Redis(value) => keyspace::store_value(view, db, key, value, ttl),
            AnyValue::Produced(image, producers) => {
                view.set_stream_with_producers(db, key, image, producers, ttl)
            }
            AnyValue::Module(value) => value.store(view, db, key, ttl),
        }
    }
}

/// A module value that its type has checked. It is decoded again when it is stored.
#[derive(Debug)]
pub struct ModuleValue<'a> {
    pub of: &'static ModuleType,
    /// The size of its fields when they are decoded.
    pub bytes: u64,
    version: u16,
    fields: Cursor<'a>,
}

impl<'a> ModuleValue<'a> {
    /// Reads and checks a value after its type byte.
    pub(super) fn read(cursor: &mut Cursor<'a>) -> Result<ModuleValue<'a>, DecodeError> {
        let (of, version) = read_id(cursor)?;
        let (fields, mut is_empty) = (cursor.clone(), true);
        let mut source = InMemory {
            cursor,
            bytes: 0,
            store: &mut |_| {
                is_empty = false;
                Ok(())
            },
        };
        load(of, version, &mut source).map_err(decode_error)?;
        let bytes = source.bytes;
        match is_empty {
            true => Err(DecodeError::EmptyCollection),
            false => Ok(ModuleValue {
                of,
                bytes,
                version,
                fields,
            }),
        }
    }

    fn store(&self, view: &mut View<'_>, db: u8, key: &[u8], ttl: Ttl) -> Result<(), StoreError> {
        let ttl_at = match ttl {
            Ttl::At(at_ms) => Some(at_ms),
            Ttl::Keep => view.find(db, key).and_then(|entry| entry.ttl_at()),
            Ttl::Clear => None,
        };
        view.remove(db, key)?;
        let mut source = InMemory {
            cursor: &mut self.fields.clone(),
            bytes: 0,
            store: &mut |piece| piece(view, db, key),
        };
        match load(self.of, self.version, &mut source) {
            Ok(()) => view.set_ttl(db, key, ttl_at).map(drop),
            Err(LoadFault::Store(error)) => Err(error),
            Err(LoadFault::Decode(error)) => unreachable!("the value was checked: {error}"),
        }
    }
}

/// Reads a module type ID. Returns the type that reads the value after it, and the version of the value.
pub(super) fn read_id(cursor: &mut Cursor<'_>) -> Result<(&'static ModuleType, u16), DecodeError> {
    let id = length::read_number(cursor)?;
    let of = ModuleType::reading(id).ok_or(DecodeError::Module(id))?;
    Ok((of, module::version(id)))
}

/// Lets a type read all fields of a value.
pub(super) fn load(
    of: &ModuleType,
    version: u16,
    source: &mut dyn Source,
) -> Result<(), LoadFault> {
    let mut loader = Loader(source);
    (of.codec.load)(&mut loader, version)?;
    loader.end()
}

/// The error of a `load` function that has failed although its pieces were accepted.
pub(super) fn decode_error(fault: LoadFault) -> DecodeError {
    match fault {
        LoadFault::Decode(error) => error,
        LoadFault::Store(_) => DecodeError::Corrupt("module value that the pool cannot hold"),
    }
}

/// Appends the value at `key` with its type byte.
pub(super) fn write(
    out: &mut Vec<u8>,
    of: &ModuleType,
    view: &View<'_>,
    (db, key): (u8, &[u8]),
    compression: Compression,
) -> Result<(), StoreError> {
    out.push(module::VALUE);
    length::write(out, of.module_id());
    let (mut fields, mut save) = (FieldWriter::new(out, compression), (of.codec.save)());
    while !save(&mut fields, view, db, key, &mut Budget::unlimited())? {}
    fields.end();
    Ok(())
}

/// The fields of a value that is in memory as a whole.
struct InMemory<'s, 'a> {
    cursor: &'s mut Cursor<'a>,
    /// The decoded size of the fields so far.
    bytes: u64,
    store: &'s mut dyn FnMut(StorePiece<'_>) -> Result<(), StoreError>,
}

impl Source for InMemory<'_, '_> {
    fn field(&mut self) -> Result<Field<'_>, LoadFault> {
        let field = Field::read(self.cursor)?;
        self.bytes += match &field {
            Field::String(bytes) => bytes.len(),
            _ => size_of::<u64>(),
        } as u64;
        Ok(field)
    }

    fn store(&mut self, piece: StorePiece<'_>) -> Result<(), LoadFault> {
        Ok((self.store)(piece)?)
    }
}
