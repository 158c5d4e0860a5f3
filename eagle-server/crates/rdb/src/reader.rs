//! Reading an RDB file record by record, keeping only the largest record in memory.

use std::borrow::Cow;
use std::io::Read;

use super::cursor::{Cursor, TOO_LARGE};
use super::module_type::ModuleType;
use super::module_value::ModuleValue;
use super::read_error::{self, FileAuthor, ReadError};
use super::template::{self, Template, Templates};
use super::timed_hash::HASH_TIMED_VALKEY;
use super::value::{self, HashForm, Value};
use super::writer::{AUX, END, EXPIRES_MS, EXPIRES_S, FREQUENCY, IDLE, RESIZE_DB, SELECT_DB, Use};
use super::{
    Compression, DecodeError, VERSION_VALKEY, Versions, crc64, format, function, length, module,
    piece_reader, search_record, stream, string,
};

/// Valkey has its own signature for its own version numbers.
const MAGIC: &[u8] = b"REDIS";
const MAGIC_OF_VALKEY: &[u8] = b"VALKEY";
/// The first version with a checksum.
const VERSION_CHECKED: u32 = 5;
/// Information about a hash slot, in later versions.
const SLOT_INFO: u8 = 244;
/// In Valkey's versions: slots that the node was importing. Redis has another record with this number.
const SLOT_IMPORT: u8 = 243;

/// The fewest bytes to read at once.
const WINDOW_BYTES: usize = 256 << 10;

/// The records of a file, in order.
#[derive(Debug, PartialEq)]
pub enum Record<'a> {
    /// A note on the whole file (AUX field).
    Note(Cow<'a, [u8]>, Cow<'a, [u8]>),
    /// The code of a function library.
    Function(Cow<'a, [u8]>),
    Key(Key<'a>),
    /// A key with an empty collection, as some old versions wrote them.
    Empty {
        db: u64,
        key: Cow<'a, [u8]>,
    },
}

/// A key in a file.
#[derive(Debug, PartialEq)]
pub struct Key<'a> {
    pub db: u64,
    pub key: Cow<'a, [u8]>,
    /// Unix milliseconds.
    pub expires_at_ms: Option<u64>,
    pub last_use: Use,
    pub value: Value<'a>,
    /// The type byte of the value.
    pub kind: u8,
    /// The value as it is in the file. After its type byte, that is the body of a DUMP payload. A hash with a template has
    /// the type byte and the encoding of an ordinary hash.
    pub encoded: &'a [u8],
}

/// Which values the reader decodes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// All values, also those of registered module types.
    Whole,
    /// Small values of Redis's own types. The reader stops before large values and those of registered module types.
    Small,
}

/// A key whose value is read in pieces: a large value, or a module value. The value comes next in the file.
pub struct LargeKey {
    pub db: u64,
    pub key: Vec<u8>,
    /// Unix milliseconds.
    pub expires_at_ms: Option<u64>,
    pub last_use: Use,
    /// The type byte of the value.
    pub kind: u8,
}

/// The result of reading on in a file.
pub enum Next<T> {
    /// The result of the caller's function for a record.
    Taken(T),
    Large(LargeKey),
    End,
}

/// A file being read.
pub struct Reader<R> {
    input: R,
    /// Bytes of the file after the window, not read yet.
    behind: u64,
    window: Vec<u8>,
    /// How much of the window has been used.
    passed: usize,
    /// Where the window begins in the file.
    window_at: u64,
    version: u32,
    checksum: crc64::Running,
    is_checked: bool,
    db: u64,
    writer: FileAuthor,
    is_in_search_record: bool,
    templates: Templates,
    /// The last hash with a template, encoded without it.
    plain_hash: Vec<u8>,
}

impl<R: Read> Reader<R> {
    /// Like [`Reader::begin_of`], for a file of a known version.
    #[cfg(any(test, feature = "testing"))]
    pub fn begin(input: R, bytes: u64, is_checked: bool) -> Result<Reader<R>, ReadError> {
        Reader::begin_of(Versions::Known, input, bytes, is_checked)
    }

    /// Starts to read a file of `bytes` bytes, whose version must be one of `versions`.
    pub fn begin_of(
        versions: Versions,
        input: R,
        bytes: u64,
        is_checked: bool,
    ) -> Result<Reader<R>, ReadError> {
        let mut reader = Reader {
            input,
            behind: bytes,
            window: Vec::new(),
            passed: 0,
            window_at: 0,
            version: 0,
            checksum: Default::default(),
            is_checked,
            db: 0,
            writer: FileAuthor::default(),
            is_in_search_record: false,
            templates: Templates::default(),
            plain_hash: Vec::new(),
        };
        reader.fill()?;
        let unlike = || ReadError::Signature(read_error::guess(&reader.window));
        let head: [u8; 9] = *reader.window.first_chunk().ok_or_else(unlike)?;
        let (digits, family) = if let Some(digits) = head.strip_prefix(MAGIC) {
            (digits, 1..VERSION_VALKEY)
        } else if let Some(digits) = head.strip_prefix(MAGIC_OF_VALKEY) {
            (digits, VERSION_VALKEY..u16::MAX)
        } else {
            return Err(unlike());
        };
        let version = std::str::from_utf8(digits).ok();
        let version: u16 = version.and_then(|digits| digits.parse().ok()).unwrap_or(0);
        reader.version = version.into();
        reader.writer.version = version;
        reader.pass(head.len());
        if !family.contains(&version) || !versions.include(version) {
            // In all versions so far, the first note names the server that wrote the file.
            let _ = reader.next_small(|_| ());
            return Err(ReadError::Version {
                version: version.into(),
                writer: reader.writer,
            });
        }
        Ok(reader)
    }

    /// Passes the next record to `take`. `None` after the last one, if the checksum is right.
    pub fn next<T>(&mut self, take: impl FnOnce(Record<'_>) -> T) -> Result<Option<T>, ReadError> {
        Ok(match self.next_of(Mode::Whole, take)? {
            Next::Taken(taken) => Some(taken),
            Next::End => None,
            Next::Large(_) => unreachable!("all values are read whole"),
        })
    }

    /// Like [`Reader::next`], but stops before the value of a [`LargeKey`]. The caller must then read the value with
    /// [`piece_reader::read`].
    pub fn next_small<T>(
        &mut self,
        take: impl FnOnce(Record<'_>) -> T,
    ) -> Result<Next<T>, ReadError> {
        self.next_of(Mode::Small, take)
    }

    fn next_of<T>(
        &mut self,
        mode: Mode,
        take: impl FnOnce(Record<'_>) -> T,
    ) -> Result<Next<T>, ReadError> {
        loop {
            let bytes = &self.window[self.passed..];
            let mut cursor = Cursor::partial(bytes, self.behind);
            let mut db = self.db;
            let parsed = match self.is_in_search_record {
                true => search_record::next(&mut cursor).map(Parsed::Search),
                false => parse(&mut cursor, &mut db, self.version, &self.templates, mode),
            };
            let len = bytes.len() - cursor.remaining();
            let at = self.window_at + self.passed as u64;
            match parsed {
                Ok(Parsed::Record(record)) => {
                    if let Record::Note(note, value) = &record {
                        self.writer.learn(note, value);
                    }
                    let taken = take(record);
                    self.db = db;
                    self.pass(len);
                    return Ok(Next::Taken(taken));
                }
                Ok(Parsed::Templated(key)) => {
                    let plain = &mut self.plain_hash;
                    plain.clear();
                    if let Value::Hash(pairs) = &key.value {
                        let pairs = pairs.iter().map(|(name, value)| (&name[..], &value[..]));
                        value::write_hash(plain, pairs, HashForm::Table, Compression::Off);
                    }
                    let (kind, encoded) = (plain[0], &plain[1..]);
                    let taken = take(Record::Key(Key {
                        kind,
                        encoded,
                        ..key
                    }));
                    self.pass(len);
                    return Ok(Next::Taken(taken));
                }
                Ok(Parsed::Template(template)) => {
                    let added = self.templates.add(template);
                    added.map_err(|error| ReadError::Damaged { at, error })?;
                    self.pass(len);
                }
                Ok(Parsed::Search((name, value))) => {
                    let taken = take(Record::Note(name.into(), value));
                    self.is_in_search_record = search_record::goes_on(name);
                    self.pass(len);
                    return Ok(Next::Taken(taken));
                }
                Ok(Parsed::Large(key)) => {
                    self.pass(len);
                    return Ok(Next::Large(key));
                }
                Ok(Parsed::Hint) => {
                    self.db = db;
                    self.pass(len);
                }
                Ok(Parsed::End) => {
                    self.pass(len);
                    self.check_end()?;
                    return Ok(Next::End);
                }
                Ok(Parsed::Unknown(opcode, key)) => {
                    self.writer.refused_key = key.map(|key| (db, key.into_owned()));
                    return Err(ReadError::Unknown {
                        at,
                        opcode,
                        writer: std::mem::take(&mut self.writer),
                    });
                }
                Ok(Parsed::Module(id, key)) => {
                    return Err(ReadError::Module {
                        name: module::name(id),
                        key: key.map(Cow::into_owned),
                    });
                }
                Ok(Parsed::Function(error)) => return Err(ReadError::Function(error)),
                Err(DecodeError::Module(id)) => {
                    let name = module::name(id);
                    return Err(ReadError::Module { name, key: None });
                }
                Err(DecodeError::Incomplete) => self.fill()?,
                Err(error) => return Err(ReadError::Damaged { at, error }),
            }
        }
    }

    /// Reads a part of a large value. `parse` is called again from the same place, with more bytes, for as long as it
    /// finds them incomplete.
    pub(super) fn part<T>(
        &mut self,
        mut parse: impl FnMut(&mut Cursor<'_>) -> Result<T, DecodeError>,
    ) -> Result<T, ReadError> {
        loop {
            let bytes = &self.window[self.passed..];
            let mut cursor = Cursor::partial(bytes, self.behind);
            match parse(&mut cursor) {
                Ok(parsed) => {
                    self.pass(bytes.len() - cursor.remaining());
                    return Ok(parsed);
                }
                Err(DecodeError::Incomplete) => self.fill()?,
                Err(error) => return Err(self.damaged(error)),
            }
        }
    }

    /// The error for damage at the present position.
    pub(super) fn damaged(&self, error: DecodeError) -> ReadError {
        let at = self.position();
        ReadError::Damaged { at, error }
    }

    /// Where the next record begins.
    pub fn position(&self) -> u64 {
        self.window_at + self.passed as u64
    }

    fn check_end(&mut self) -> Result<(), ReadError> {
        if self.version < VERSION_CHECKED {
            return Ok(());
        }
        while self.window.len() - self.passed < 8 && self.behind > 0 {
            self.fill()?;
        }
        let at = self.position();
        let trailer: &[u8; 8] =
            self.window[self.passed..]
                .first_chunk()
                .ok_or(ReadError::Damaged {
                    at,
                    error: DecodeError::Corrupt("the file ends before its checksum"),
                })?;
        let expected = u64::from_le_bytes(*trailer);
        let found = std::mem::take(&mut self.checksum).end();
        if self.is_checked && expected != 0 && expected != found {
            return Err(ReadError::Checksum { expected, found });
        }
        self.passed += size_of::<u64>();
        Ok(())
    }

    /// Marks `len` more bytes of the window as used.
    fn pass(&mut self, len: usize) {
        let passed = &self.window[self.passed..self.passed + len];
        if self.is_checked {
            self.checksum.add(passed);
        }
        self.passed += len;
    }

    /// Reads more of the file. The unused part of the window at least doubles, so a long record is parsed only a few times.
    fn fill(&mut self) -> Result<(), ReadError> {
        self.window.drain(..self.passed);
        self.window_at += self.passed as u64;
        self.passed = 0;
        let wanted = self.window.len().max(WINDOW_BYTES) as u64;
        let wanted = wanted.min(self.behind);
        let read = self
            .input
            .by_ref()
            .take(wanted)
            .read_to_end(&mut self.window)
            .map_err(ReadError::Io)?;
        // A short read means that the file has shrunk, and ends here.
        self.behind = if read as u64 == wanted {
            self.behind - wanted
        } else {
            0
        };
        Ok(())
    }
}

enum Parsed<'a> {
    Record(Record<'a>),
    Large(LargeKey),
    Template(Template),
    /// A hash with a template. Its `encoded` is not set.
    Templated(Key<'a>),
    Search(search_record::Note<'a>),
    /// A record that can be ignored.
    Hint,
    End,
    /// The opcode or type byte, and the key if the record is known to have one.
    Unknown(u8, Option<Cow<'a, [u8]>>),
    /// The ID of the module's type, and the key.
    Module(u64, Option<Cow<'a, [u8]>>),
    Function(&'static str),
}

fn parse<'a>(
    cursor: &mut Cursor<'a>,
    db: &mut u64,
    version: u32,
    templates: &'a Templates,
    mode: Mode,
) -> Result<Parsed<'a>, DecodeError> {
    let (mut expires_at_ms, mut last_use) = (None, Use::Unknown);
    let is_of_valkey = version >= VERSION_VALKEY.into();
    loop {
        let mut behind_opcode = cursor.clone();
        let opcode = behind_opcode.byte()?;
        match opcode {
            EXPIRES_MS => {
                *cursor = behind_opcode;
                let at_ms = i64::from_le_bytes(cursor.array()?);
                expires_at_ms = Some(u64::try_from(at_ms).unwrap_or(0));
            }
            EXPIRES_S => {
                *cursor = behind_opcode;
                let at_s = i32::from_le_bytes(cursor.array()?);
                expires_at_ms = Some(u64::try_from(at_s).unwrap_or(0) * 1000);
            }
            IDLE => {
                *cursor = behind_opcode;
                last_use = Use::Idle(length::read_plain(cursor)?);
            }
            FREQUENCY => {
                *cursor = behind_opcode;
                last_use = Use::Frequency(cursor.byte()?);
            }
            SELECT_DB => {
                *cursor = behind_opcode;
                *db = length::read_plain(cursor)?;
                return Ok(Parsed::Hint);
            }
            RESIZE_DB | SLOT_INFO => {
                *cursor = behind_opcode;
                let numbers = if opcode == RESIZE_DB { 2 } else { 3 };
                for _ in 0..numbers {
                    length::read_plain(cursor)?;
                }
                return Ok(Parsed::Hint);
            }
            AUX => {
                *cursor = behind_opcode;
                let (name, value) = (string::read(cursor)?, string::read(cursor)?);
                // KeyDB writes a note for each key, after its expiry.
                if expires_at_ms.is_none() && last_use == Use::Unknown {
                    return Ok(Parsed::Record(Record::Note(name, value)));
                }
            }
            function::OPCODE => {
                *cursor = behind_opcode;
                return Ok(Parsed::Record(Record::Function(string::read(cursor)?)));
            }
            function::OPCODE_OLD => {
                return Ok(Parsed::Function(
                    "Pre-release function format not supported.",
                ));
            }
            module::AUX => {
                *cursor = behind_opcode.clone();
                return match module::skip_empty_aux(cursor) {
                    Err(DecodeError::Module(_)) => {
                        *cursor = behind_opcode;
                        search_record::begin(cursor).map(Parsed::Search)
                    }
                    skipped => skipped.map(|()| Parsed::Hint),
                };
            }
            SLOT_IMPORT if is_of_valkey => {
                *cursor = behind_opcode;
                return parse_import(cursor).map(Parsed::Record);
            }
            module::KEY_META => {
                *cursor = behind_opcode;
                module::skip_key_meta(cursor)?;
            }
            END => {
                *cursor = behind_opcode;
                return Ok(Parsed::End);
            }
            _ if format::unsupported_data(opcode, version as u16).is_some() => {
                return match parse_key_name(cursor) {
                    Err(DecodeError::Incomplete) => Err(DecodeError::Incomplete),
                    name => Ok(Parsed::Unknown(opcode, name.ok())),
                };
            }
            // Release candidates of Redis 7.4 used this type byte for another form.
            HASH_TIMED_VALKEY if !is_of_valkey => return Ok(Parsed::Unknown(opcode, None)),
            // Valkey gives these type bytes meanings of its own. In version 80 only EagleDB writes them, with those of Redis.
            23.. if version > VERSION_VALKEY.into() => return Ok(Parsed::Unknown(opcode, None)),
            template::OPCODE => {
                *cursor = behind_opcode;
                return Template::read(cursor).map(Parsed::Template);
            }
            kind @ template::PACKED..=template::PLAIN_BY_ID => {
                *cursor = behind_opcode;
                return Ok(Parsed::Templated(Key {
                    db: *db,
                    key: string::read(cursor)?,
                    expires_at_ms,
                    last_use,
                    value: Value::Hash(templates.read_hash(kind, cursor)?),
                    kind,
                    encoded: &[],
                }));
            }
            kind => {
                *cursor = behind_opcode;
                return parse_key(cursor, kind, *db, expires_at_ms, last_use, mode);
            }
        }
    }
}

/// Reads only the name of the key whose record comes next. In all types, the name follows the type byte.
#[cold]
fn parse_key_name<'a>(cursor: &mut Cursor<'a>) -> Result<Cow<'a, [u8]>, DecodeError> {
    loop {
        match cursor.byte()? {
            format::BLESSED => {}
            EXPIRES_MS => _ = cursor.take(8)?,
            EXPIRES_S => _ = cursor.take(4)?,
            IDLE => _ = length::read_plain(cursor)?,
            FREQUENCY => _ = cursor.byte()?,
            module::KEY_META => module::skip_key_meta(cursor)?,
            ..format::BLESSED => return string::read(cursor),
            _ => return Err(DecodeError::Corrupt("a record without a key")),
        }
    }
}

/// The name of the note that stands for a slot import in progress. Its value is `name first-last+first-last+`.
pub const IMPORT_NOTE: &[u8] = b"slot-import";

/// Reads the name of an import, and its ranges of slots.
fn parse_import<'a>(cursor: &mut Cursor<'a>) -> Result<Record<'a>, DecodeError> {
    let mut value = string::read(cursor)?.into_owned();
    value.push(b' ');
    for _ in 0..length::read_count(cursor, 2)? {
        let (first, last) = (length::read_plain(cursor)?, length::read_plain(cursor)?);
        value.extend_from_slice(format!("{first}-{last}+").as_bytes());
    }
    Ok(Record::Note(IMPORT_NOTE.into(), value.into()))
}

/// Reads a key and its value, which follow the type byte `kind`.
fn parse_key<'a>(
    cursor: &mut Cursor<'a>,
    kind: u8,
    db: u64,
    expires_at_ms: Option<u64>,
    last_use: Use,
    mode: Mode,
) -> Result<Parsed<'a>, DecodeError> {
    let key = string::read(cursor)?;
    let mut at_value = cursor.clone();
    let whole_bytes_max = piece_reader::whole_bytes_max(kind).filter(|_| mode == Mode::Small);
    if let Some(bytes_max) = whole_bytes_max {
        cursor.limit_unpacked(bytes_max as u64);
    }
    let value = if module::TYPES.contains(&kind) {
        let id = length::read_plain(&mut cursor.clone())?;
        let is_registered = kind == module::VALUE && ModuleType::reading(id).is_some();
        match mode {
            Mode::Whole if is_registered => ModuleValue::read(cursor).map(Value::Module),
            // Read in pieces, the value is decoded only once.
            Mode::Small if is_registered => Err(TOO_LARGE),
            _ => return Ok(Parsed::Module(id, Some(key))),
        }
    } else {
        match stream::Form::of(kind) {
            Some(form) => {
                stream::read_counting(cursor, form).map(|image| Value::Stream(image, None))
            }
            None => match Value::read_as(kind, cursor) {
                // Only the reader of pieces loads producers.
                Ok(Value::Stream(_, Some(_))) if mode == Mode::Small => Err(TOO_LARGE),
                read => read,
            },
        }
    };
    match value {
        Ok(value) => Ok(Parsed::Record(Record::Key(Key {
            db,
            key,
            expires_at_ms,
            last_use,
            value,
            kind,
            encoded: at_value.take((at_value.remaining() - cursor.remaining()) as u64)?,
        }))),
        Err(error)
            if error == TOO_LARGE
                || error == DecodeError::Incomplete
                    && whole_bytes_max
                        .is_some_and(|bytes_max| at_value.remaining() >= bytes_max) =>
        {
            *cursor = at_value;
            Ok(Parsed::Large(LargeKey {
                db,
                key: key.into_owned(),
                expires_at_ms,
                last_use,
                kind,
            }))
        }
        Err(DecodeError::EmptyCollection) => Ok(Parsed::Record(Record::Empty { db, key })),
        Err(DecodeError::UnsupportedType(kind)) => Ok(Parsed::Unknown(kind, None)),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests;
