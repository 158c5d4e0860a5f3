//! Whole values of [registered](super::module_type) module types.
//!
//! ```text
//! type byte 7 . module type ID . fields . 0
//! ```

use eagle_core::store::{StoreError, Ttl, View};

use super::cursor::Cursor;
use super::module_fields::{Field, FieldWriter, LoadFault, Loader, ReadPart, Source, StorePiece};
use super::module_type::{Budget, ModuleType};
use super::{Compression, DecodeError, length, module};

/// A module value that its type has checked. It is decoded again when it is stored.
#[derive(Clone, Debug)]
pub struct ModuleValue<'a> {
    pub of: &'static ModuleType,
    /// The size of its fields when they are decoded.
    pub bytes: u64,
    version: u16,
    fields: Cursor<'a>,
    links: Vec<Link>,
}

impl PartialEq for ModuleValue<'_> {
    fn eq(&self, other: &Self) -> bool {
        (self.of.id, self.version, &self.fields) == (other.of.id, other.version, &other.fields)
    }
}

/// The number of a field that names another key, counted from 1, and that name.
type Link = (usize, Vec<u8>);

impl<'a> ModuleValue<'a> {
    /// Reads and checks a value after its type byte.
    pub(super) fn read(cursor: &mut Cursor<'a>) -> Result<ModuleValue<'a>, DecodeError> {
        let (of, version) = read_id(cursor)?;
        let (fields, mut is_empty) = (cursor.clone(), true);
        let mut source = InMemory {
            cursor,
            bytes: 0,
            fields: 0,
            links: Vec::new(),
            store: &mut |_| {
                is_empty = false;
                Ok(())
            },
        };
        load(of, version, &mut source).map_err(decode_error)?;
        let InMemory { bytes, links, .. } = source;
        match is_empty {
            true => Err(DecodeError::EmptyCollection),
            false => Ok(ModuleValue {
                of,
                bytes,
                version,
                fields,
                links,
            }),
        }
    }

    /// The first release of the module that reads the value, as in MODULE LIST; 0 if all do.
    pub fn first_reader(&self) -> u32 {
        let older = self.of.codec.older.as_ref();
        older.map_or(0, |older| (older.first_reader)(self.version))
    }

    /// The other keys that the value names.
    pub fn linked_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.links.iter().map(|(_, name)| &name[..])
    }

    /// Calls `visit` for each field of the value, with the field's decoded bytes and with a flag that is true if the field is a string.
    pub fn visit_fields(&self, mut visit: impl FnMut(&[u8], bool)) {
        let mut cursor = self.fields.clone();
        loop {
            match Field::read(&mut cursor).expect("the value was checked") {
                Field::Number(number) => visit(&number.to_le_bytes(), false),
                Field::Float(number) => visit(&number.to_le_bytes(), false),
                Field::Double(number) => visit(&number.to_le_bytes(), false),
                Field::String(bytes) => visit(&bytes, true),
                Field::End => return,
            }
        }
    }

    /// The value with its type byte, and with `prefix` before the name of each linked key.
    pub fn with_linked_prefix(&self, prefix: &[u8]) -> Vec<u8> {
        let mut value = self.of.codec.value_head_in(self.version);
        let mut out = FieldWriter::new(&mut value, Compression::Lzf);
        let mut cursor = self.fields.clone();
        let mut links = self.links.iter().peekable();
        for position in 1.. {
            let is_link = links.next_if(|link| link.0 == position).is_some();
            match Field::read(&mut cursor).expect("the value was checked") {
                Field::Number(number) => out.number(number),
                Field::Float(number) => out.float(number),
                Field::Double(number) => out.double(number),
                Field::String(name) if is_link => out.string(&[prefix, &name].concat()),
                Field::String(bytes) => out.string(&bytes),
                Field::End => break,
            }
        }
        out.end();
        value
    }

    pub(super) fn store(
        &self,
        view: &mut View<'_>,
        db: u8,
        key: &[u8],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        let ttl_at = match ttl {
            Ttl::At(at_ms) => Some(at_ms),
            Ttl::Keep => view.find(db, key).and_then(|entry| entry.ttl_at()),
            Ttl::Clear => None,
        };
        view.remove(db, key)?;
        let mut source = InMemory {
            cursor: &mut self.fields.clone(),
            bytes: 0,
            fields: 0,
            links: Vec::new(),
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
    length::write(out, of.module_id(view, db, key)?);
    let (mut fields, mut save) = (FieldWriter::new(out, compression), (of.codec.save)());
    while !save(&mut fields, view, db, key, &mut Budget::unlimited())? {}
    fields.end();
    Ok(())
}

/// The value at `key` with its type byte, uncompressed; `None` if it has more than `bytes_max` bytes.
pub fn encode_within(
    of: &ModuleType,
    view: &View<'_>,
    (db, key): (u8, &[u8]),
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, StoreError> {
    let mut value = of.codec.value_head_in(of.codec.version_of(view, db, key)?);
    let mut save = (of.codec.save)();
    while value.len() <= bytes_max {
        let mut fields = FieldWriter::new(&mut value, Compression::Off);
        if save(&mut fields, view, db, key, &mut Budget::piece(false))? {
            fields.end();
            return Ok(Some(value));
        }
    }
    Ok(None)
}

/// The fields of a value that is in memory as a whole.
struct InMemory<'s, 'a> {
    cursor: &'s mut Cursor<'a>,
    /// The decoded size of the fields so far.
    bytes: u64,
    fields: usize,
    links: Vec<Link>,
    store: &'s mut dyn FnMut(StorePiece<'_>) -> Result<(), StoreError>,
}

impl Source for InMemory<'_, '_> {
    fn field(&mut self) -> Result<Field<'_>, LoadFault> {
        let field = Field::read(self.cursor)?;
        self.bytes += match &field {
            Field::String(bytes) => bytes.len(),
            _ => size_of::<u64>(),
        } as u64;
        self.fields += 1;
        Ok(field)
    }

    fn note_link(&mut self, name: &[u8]) {
        self.links.push((self.fields, name.to_vec()));
    }

    fn part(&mut self, read: ReadPart<'_>) -> Result<Vec<u8>, LoadFault> {
        let part = read(self.cursor)?;
        self.bytes += part.len() as u64;
        Ok(part)
    }

    fn store(&mut self, piece: StorePiece<'_>) -> Result<(), LoadFault> {
        Ok((self.store)(piece)?)
    }
}
