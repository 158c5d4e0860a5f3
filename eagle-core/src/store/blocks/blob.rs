//! The blob: a key (or field) with its value, in one block.
//!
//! ```text
//!   u64  63..44 value bytes | 43..32 key bytes | 31 wide | 30 room | 29..27 encoding | 26..24 kind | 23..0 clock
//!   u64  value bytes << 32 | key bytes          only if `wide`; then the lengths above are zero
//!   u64  expiry, Unix time in milliseconds      only if `room`
//!        key, value
//! ```
//!
//! A string's value that is an integer is zeros up to a multiple of eight, then eight bytes: a word by itself, which a
//! later number replaces where it stands. (Layout version 1 had no zeros there; such a number is replaced with its blob.)
//!
//! An extended value (kind 7) begins with its subtype, one byte. The type's own bytes follow, or the offset of a header.
//!
//! A member without a value (of a set) has one of two other headers. The record says which blobs have the first
//! ([`is_short`]), so that these are read by way of it ([`Blob::of`]); it is for keys of at most 255 bytes:
//!
//! ```text
//!   u8   key bytes
//!        key
//!
//!   u32  31 wide: 1 | 30 room: 0 | 29..27 encoding: 7 | 26..24 zero | 23..0 key bytes
//!        key
//! ```
//!
//! A blob never changes once a record refers to it, with three exceptions that are words by themselves: the
//! clock, the expiry, and an integer. Whether the expiry counts is not said here but in the record ([`Meta`]), so that
//! setting and clearing it are each one store too. Large blobs have room for an expiry from the start: giving one to
//! a value of megabytes must not copy it.
//!
//! The clock is that of the last write. Later uses are noted beside the pool ([`Blob::note_use`]).

use super::{PoolWriter, Reader};
use crate::pmem::Offset;
use crate::store::dash::layout::Record;
use crate::store::encoding::compressed::Compressed;
use crate::store::entry::{Encoding, KeyInfo, TypeCode, UnreadClock, ValueType};
use crate::store::error::StoreError;
use crate::text::same::is_same;

/// Key and value lengths up to these fit the first word.
const KEY_NARROW_MAX: usize = (1 << 12) - 1;
const VALUE_NARROW_MAX: usize = (1 << 20) - 1;

/// Values at least this long get room for an expiry even if they have none.
const ROOM_VALUE_MIN: usize = 512;

const CLOCK_MASK: u64 = (1 << 24) - 1;
const ROOM: u64 = 1 << 30;
const WIDE: u64 = 1 << 31;
/// With [`WIDE`]: the lean header.
const LEAN: u64 = 7 << 27;

/// Bytes of an integer.
const INT_BYTES: usize = 8;

/// Longer keys do not fit the lean header.
const KEY_LEAN_MAX: usize = (1 << 24) - 1;
/// Longer keys do not fit the short header.
const KEY_SHORT_MAX: usize = u8::MAX as usize;

/// Meta bit of a member's record: the blob's header is the short one.
const SHORT: u8 = 1 << 4;

/// The meta bits of a record: `0` has an expiry, `1..4` kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) struct Meta {
    pub(in crate::store) code: TypeCode,
    pub(in crate::store) has_ttl: bool,
}

impl Meta {
    /// The bits.
    pub(in crate::store) fn bits(self) -> u8 {
        u8::from(self.has_ttl) | (self.code as u8) << 1
    }
}

/// The meta bit of a record whose entry has an expiry.
pub(in crate::store) const HAS_TTL: u8 = 1;

/// Whether the entry of a record has an expiry; needs no look at the blob.
#[inline]
pub(in crate::store) fn has_ttl(record: Record) -> bool {
    record.meta() & HAS_TTL != 0
}

/// Whether the blob of a record has the short header.
#[inline]
fn is_short(record: Record) -> bool {
    record.meta() & SHORT != 0
}

/// A blob, its header read.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Blob {
    at: u64,
    header: u64,
    key_len: usize,
    value_len: usize,
    key_at: u64,
}

impl Blob {
    /// Reads the header of a record's blob.
    #[inline]
    pub(in crate::store) fn of(reader: &Reader<'_>, record: Record) -> Blob {
        let at = record.blob();
        if is_short(record) {
            return Blob {
                at,
                header: WIDE | LEAN,
                key_len: (reader.load_header(at) & KEY_SHORT_MAX as u64) as usize,
                value_len: 0,
                key_at: at + 1,
            };
        }
        Blob::read(reader, at)
    }

    /// Reads the header of the blob at byte offset `at`, which must not be a short one. Entries never have a short
    /// header, nor have members that are not found through a record.
    #[inline]
    pub(in crate::store) fn read(reader: &Reader<'_>, at: u64) -> Blob {
        let header = reader.load_header(at);
        let mut key_at = at + 8;
        let (key_len, value_len) = if header & WIDE == 0 {
            (
                (header >> 32) as usize & KEY_NARROW_MAX,
                (header >> 44) as usize,
            )
        } else if header & LEAN == LEAN {
            return Blob {
                at,
                header,
                key_len: (header & CLOCK_MASK) as usize,
                value_len: 0,
                key_at: at + 4,
            };
        } else {
            let lengths = reader.load_header(key_at);
            key_at += 8;
            (lengths as u32 as usize, (lengths >> 32) as usize)
        };
        if header & ROOM != 0 {
            key_at += 8;
        }
        Blob {
            at,
            header,
            key_len,
            value_len,
            key_at,
        }
    }

    /// About how long the entry is that begins with this word; any length if it has the wide header.
    #[inline]
    pub(in crate::store) fn bytes_by_header(header: u64) -> u64 {
        let words = 1 + u64::from(header & ROOM != 0);
        8 * words + (header >> 32 & KEY_NARROW_MAX as u64) + (header >> 44)
    }

    /// Whether the entry that begins with this word has its value in blocks of its own.
    #[inline]
    pub(in crate::store) fn refers_on(header: u64) -> bool {
        let code = (header >> 27) as u8 & 7;
        code == Encoding::Hashtable.code() || code == Encoding::Quicklist.code()
    }

    /// The key.
    #[inline]
    pub(in crate::store) fn key<'a>(&self, reader: &Reader<'a>) -> &'a [u8] {
        reader.bytes(self.key_at, self.key_len)
    }

    /// Byte offset and length of the key.
    pub(in crate::store) fn key_place(&self) -> (u64, usize) {
        (self.key_at, self.key_len)
    }

    pub(super) fn value_len(&self) -> usize {
        self.value_len
    }

    /// Whether the blob has this kind and encoding.
    #[inline]
    pub(super) fn is_form(&self, code: TypeCode, encoding: Encoding) -> bool {
        (self.header >> 24) as u8 & 0x3f == code as u8 | encoding.code() << 3
    }

    /// Whether the key is `key`.
    #[inline]
    pub(in crate::store) fn key_is(&self, reader: &Reader<'_>, key: &[u8]) -> bool {
        self.key_len == key.len() && is_same(self.key(reader), key)
    }

    /// The blob of a record, if its key is `key`.
    #[inline]
    pub(in crate::store) fn of_key(
        reader: &Reader<'_>,
        record: Record,
        key: &[u8],
    ) -> Option<Blob> {
        let blob = Blob::of(reader, record);
        blob.key_is(reader, key).then_some(blob)
    }

    /// The bytes of the value.
    #[inline]
    pub(in crate::store) fn value<'a>(&self, reader: &Reader<'a>) -> &'a [u8] {
        reader.bytes(self.key_at + self.key_len as u64, self.value_len)
    }

    /// Returns the value of this entry if it is compressed. An extended value's subtype is not part of the result.
    #[inline]
    pub(in crate::store) fn compressed<'a>(&self, reader: &Reader<'a>) -> Option<Compressed<'a>> {
        (self.compressed_string(reader)).or_else(|| self.compressed_collection(reader))
    }

    /// Like [`Blob::compressed`], for all types but strings.
    #[inline]
    pub(in crate::store) fn compressed_collection<'a>(
        &self,
        reader: &Reader<'a>,
    ) -> Option<Compressed<'a>> {
        self.is_compressed_collection()
            .then(|| Compressed(self.body(reader)))
    }

    #[inline]
    pub(in crate::store) fn is_compressed_collection(&self) -> bool {
        (self.header >> 27) as u8 & 7 <= Encoding::COMPRESSED_INTSET.code()
            && self.code() != TypeCode::String
    }

    /// Whether the value is a [dense](crate::store::types::zset::dense) sorted set.
    #[inline]
    pub(in crate::store) fn is_dense(&self) -> bool {
        self.code() == TypeCode::Zset && self.encoding() == Encoding::DENSE_ZSET
    }

    /// The number of the value's dictionary, if the value has a form that only compression gives. It is 0 if there is no dictionary.
    pub(in crate::store) fn dictionary(&self, reader: &Reader<'_>) -> Option<u8> {
        (self.compressed(reader).map(Compressed::number)).or(self.is_dense().then_some(0))
    }

    /// The stored value, without the subtype of an extended one.
    #[inline]
    pub(in crate::store) fn body<'a>(&self, reader: &Reader<'a>) -> &'a [u8] {
        &self.value(reader)[usize::from(self.code() == TypeCode::Extended)..]
    }

    /// The [body](Blob::body) of a packed collection, which is decompressed if necessary.
    #[inline]
    pub(in crate::store) fn packed<'a>(&self, reader: &Reader<'a>) -> &'a [u8] {
        let body = self.body(reader);
        match self.is_compressed_collection() {
            true => reader.expanded(Compressed(body)),
            false => body,
        }
    }

    /// The encoding that the value has when it is not compressed.
    #[inline]
    pub(in crate::store) fn plain_encoding(&self) -> Encoding {
        match (self.code(), self.encoding()) {
            (TypeCode::String, Encoding::COMPRESSED_RAW) => Encoding::Raw,
            (TypeCode::String, Encoding::COMPRESSED_EMBSTR) => Encoding::Embstr,
            (TypeCode::String, encoding) => encoding,
            (TypeCode::Hash, Encoding::COMPRESSED_TABLE) => Encoding::Hashtable,
            (TypeCode::Zset, Encoding::DENSE_ZSET) => Encoding::Skiplist,
            (_, Encoding::COMPRESSED_PACKED) => Encoding::Listpack,
            (_, Encoding::COMPRESSED_INTSET) => Encoding::Intset,
            (_, encoding) => encoding,
        }
    }

    /// Like [`Blob::compressed`], for strings only.
    #[inline]
    pub(in crate::store) fn compressed_string<'a>(
        &self,
        reader: &Reader<'a>,
    ) -> Option<Compressed<'a>> {
        let is_one = self.code() == TypeCode::String
            && matches!(
                self.encoding(),
                Encoding::COMPRESSED_RAW | Encoding::COMPRESSED_EMBSTR
            );
        is_one.then(|| Compressed(self.value(reader)))
    }

    /// The last eight bytes of the value as a word: the offset of a header.
    #[inline]
    pub(in crate::store) fn value_word(&self, reader: &Reader<'_>) -> u64 {
        let word = self.value(reader).last_chunk();
        word.map_or(0, |word| u64::from_le_bytes(*word))
    }

    /// The value as an integer, if it is a string that is one.
    #[inline]
    pub(in crate::store) fn int(&self, reader: &Reader<'_>) -> i64 {
        match self.int_word() {
            Some(at) => reader.load_header(at) as i64,
            None => self
                .value(reader)
                .last_chunk()
                .map_or(0, |bytes| i64::from_le_bytes(*bytes)),
        }
    }

    /// Byte offset of the word that such a value is, if it is one.
    #[inline]
    pub(in crate::store) fn int_word(&self) -> Option<u64> {
        let end = self.key_at + (self.key_len + self.value_len) as u64;
        (self.value_len >= INT_BYTES && end.is_multiple_of(8)).then(|| end - INT_BYTES as u64)
    }

    /// The code of the value's type.
    #[inline]
    pub(in crate::store) fn code(&self) -> TypeCode {
        TypeCode::from_bits((self.header >> 24) as u8)
    }

    /// The type of the value.
    #[inline]
    pub(in crate::store) fn value_type(&self, reader: &Reader<'_>) -> ValueType {
        match self.code() {
            TypeCode::Extended => self.extended_type(reader),
            code => ValueType::of_code(code),
        }
    }

    /// The type of an extended value. A damaged one without any byte has the subtype zero, which no type has.
    #[cold]
    fn extended_type(self, reader: &Reader<'_>) -> ValueType {
        ValueType::extended(self.value(reader).first().copied().unwrap_or(0))
    }

    /// Whether the value lies in blocks of its own. Then [`Blob::value_word`] is the offset of its header.
    #[inline]
    pub(in crate::store) fn is_apart(&self) -> bool {
        Blob::refers_on(self.header)
    }

    /// Byte offset of the blob.
    pub(in crate::store) fn at(&self) -> u64 {
        self.at
    }

    /// The representation of the value.
    #[inline]
    pub(in crate::store) fn encoding(&self) -> Encoding {
        Encoding::from_code(self.code(), (self.header >> 27) as u8 & 7)
    }

    /// The access clock of an entry, 24 bits.
    #[inline]
    pub(in crate::store) fn clock(&self, reader: &Reader<'_>) -> u32 {
        self.unread_clock(reader).read()
    }

    #[inline]
    fn unread_clock<'a>(&self, reader: &Reader<'a>) -> UnreadClock<'a> {
        UnreadClock {
            pool: reader.pool,
            at: Offset::from_raw(self.at),
            stored: (self.header & CLOCK_MASK) as u32,
        }
    }

    /// The meta bits of this blob's record.
    pub(in crate::store) fn meta(&self, has_ttl: bool) -> Meta {
        Meta {
            code: self.code(),
            has_ttl,
        }
    }

    /// The blob's length in bytes, header included.
    pub(in crate::store) fn len(&self) -> u64 {
        self.key_at - self.at + (self.key_len + self.value_len) as u64
    }

    /// Byte offset of the word for the expiry, if there is room for one.
    pub(in crate::store) fn ttl_word(&self) -> Option<u64> {
        (self.header & ROOM != 0).then(|| self.key_at - 8)
    }

    /// The expiry, if the record says that it counts.
    #[inline]
    pub(in crate::store) fn ttl_at(&self, reader: &Reader<'_>, record: Record) -> Option<u64> {
        if !has_ttl(record) {
            return None;
        }
        self.ttl_word().map(|at| reader.load_header(at))
    }

    /// Stores the access clock in the pool.
    #[inline]
    pub(in crate::store) fn set_clock(&self, reader: &Reader<'_>, clock: u32) {
        let header = self.header & !CLOCK_MASK | u64::from(clock) & CLOCK_MASK;
        if header != self.header {
            reader.store_hint(self.at, header);
        }
        reader.pool.clear_clock(Offset::from_raw(self.at));
    }

    /// Notes beside the pool the access clock that `next` makes of the present one.
    #[inline]
    pub(in crate::store) fn note_use(&self, reader: &Reader<'_>, next: impl FnOnce(u32) -> u32) {
        let before = self.clock(reader);
        let clock = next(before) & CLOCK_MASK as u32;
        // Threads that read the same key would else pass its cache line back and forth.
        if clock != before {
            let stored = (self.header & CLOCK_MASK) as u32;
            reader
                .pool
                .set_clock(Offset::from_raw(self.at), stored, clock);
        }
    }

    /// Writes the entry's current access time into `copy`, which is a copy of this blob's bytes. Call this only for the entry of a key. The
    /// blob of a collection's member stores other data in the bytes that would be overwritten.
    pub(in crate::store) fn pass_clock(&self, reader: &Reader<'_>, copy: &mut [u8]) {
        copy[..3].copy_from_slice(&self.clock(reader).to_le_bytes()[..3]);
    }
}

/// Describes the entry of a record to callers.
#[inline]
pub(in crate::store) fn entry_of<'a>(
    reader: &Reader<'a>,
    record: Record,
    blob: &Blob,
) -> KeyInfo<'a> {
    KeyInfo {
        blob_at: blob.at,
        key: blob.key(reader),
        value_type: blob.value_type(reader),
        encoding: match blob.code() {
            TypeCode::Extended => Encoding::Raw,
            // `OBJECT ENCODING` shows every list as a quicklist.
            TypeCode::List => Encoding::Quicklist,
            _ => match blob.plain_encoding() {
                Encoding::Chunked => Encoding::Raw,
                Encoding::HashtableEx => Encoding::Hashtable,
                encoding => encoding,
            },
        },
        ttl_at: blob.ttl_at(reader, record),
        clock: blob.unread_clock(reader),
        bytes: blob.len(),
        is_apart: blob.is_apart(),
    }
}

/// Writes the blob of a member without a value, with the smallest header that fits, and makes its record.
pub(in crate::store) fn write_lean(
    writer: &mut PoolWriter<'_, '_>,
    key: &[u8],
) -> Result<Record, StoreError> {
    if let Ok(len) = u8::try_from(key.len()) {
        let at = writer.alloc(1 + key.len())?;
        writer.fill_pieces(at, [&[len], key]);
        return Ok(Record::new(at, SHORT));
    }
    if key.len() > KEY_LEAN_MAX {
        let draft = Draft {
            code: TypeCode::String,
            encoding: Encoding::Raw,
            clock: 0,
            ttl_at: None,
            key,
            value: b"",
        };
        return draft.write(writer);
    }
    let at = writer.alloc(4 + key.len())?;
    let header = (WIDE | LEAN | key.len() as u64) as u32;
    writer.fill(at, &header.to_le_bytes());
    writer.fill(at + 4, key);
    Ok(Record::new(at, 0))
}

/// A blob to be written.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Draft<'d> {
    pub(in crate::store) code: TypeCode,
    pub(in crate::store) encoding: Encoding,
    pub(in crate::store) clock: u32,
    pub(in crate::store) ttl_at: Option<u64>,
    pub(in crate::store) key: &'d [u8],
    /// For an integer, only the last eight bytes count.
    pub(in crate::store) value: &'d [u8],
}

impl Draft<'_> {
    /// The length of the blob for a value that is no integer.
    pub(in crate::store) fn bytes_for(key_len: usize, value_len: usize, has_ttl: bool) -> usize {
        let wide = key_len > KEY_NARROW_MAX || value_len > VALUE_NARROW_MAX;
        let room = has_ttl || value_len >= ROOM_VALUE_MIN;
        8 * (1 + usize::from(wide) + usize::from(room)) + key_len + value_len
    }

    /// Writes the blob to a fresh block and makes the record for it.
    #[inline]
    pub(in crate::store) fn write(
        &self,
        writer: &mut PoolWriter<'_, '_>,
    ) -> Result<Record, StoreError> {
        let (zeros, value) = match self.encoding {
            Encoding::Int if self.code == TypeCode::String => {
                let zeros = self.key.len().wrapping_neg() % 8;
                let number = self.value.len().saturating_sub(INT_BYTES);
                (&[0; 7][..zeros], &self.value[number..])
            }
            _ => (&[][..], self.value),
        };
        let (key_len, value_len) = (self.key.len(), zeros.len() + value.len());
        let (Ok(key_len_u32), Ok(value_len_u32)) =
            (u32::try_from(key_len), u32::try_from(value_len))
        else {
            return Err(StoreError::OutOfSpace);
        };
        let wide = key_len > KEY_NARROW_MAX || value_len > VALUE_NARROW_MAX;
        let room = self.ttl_at.is_some() || value_len >= ROOM_VALUE_MIN;
        let mut first = u64::from(self.clock) & CLOCK_MASK
            | (self.code as u64) << 24
            | u64::from(self.encoding.code()) << 27;
        if room {
            first |= ROOM;
        }
        let mut lengths = [0; 8];
        if wide {
            first |= WIDE;
            let word = u64::from(key_len_u32) | u64::from(value_len_u32) << 32;
            lengths = word.to_le_bytes();
        } else {
            first |= (key_len as u64) << 32 | (value_len as u64) << 44;
        }
        let ttl = self.ttl_at.unwrap_or(0).to_le_bytes();
        let lengths = &lengths[..8 * usize::from(wide)];
        let ttl = &ttl[..8 * usize::from(room)];
        let at = writer.alloc_filled(8 + lengths.len() + ttl.len() + key_len + value_len)?;
        let head = first.to_le_bytes();
        if lengths.len() + ttl.len() + zeros.len() == 0 {
            writer.fill_pieces(at, [&head, self.key, value]);
        } else {
            writer.fill_pieces(at, [&head, lengths, ttl, self.key, zeros, value]);
        }
        Ok(Record::new(
            at,
            Meta {
                code: self.code,
                has_ttl: self.ttl_at.is_some(),
            }
            .bits(),
        ))
    }
}
