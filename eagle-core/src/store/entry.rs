//! The types in which the store describes keys and values to its callers.

use std::borrow::Cow;

use crate::pmem::{Offset, Pool};
use crate::text::integer::{decimal_len, parse_i64};

/// One of the seven types that have a code of their own in the pool. Later types are not among them: a [`ValueType`]
/// stands for any type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    String,
    Hash,
    List,
    Set,
    Zset,
    Stream,
    Array,
}

impl Kind {
    /// All types, in the order of their numbers.
    pub const ALL: [Kind; 7] = [
        Kind::String,
        Kind::Hash,
        Kind::List,
        Kind::Set,
        Kind::Zset,
        Kind::Stream,
        Kind::Array,
    ];

    /// The word that `TYPE` replies.
    pub const fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::Hash => "hash",
            Kind::List => "list",
            Kind::Set => "set",
            Kind::Zset => "zset",
            Kind::Stream => "stream",
            Kind::Array => "array",
        }
    }
}

/// The three bits of a blob that say which type its value has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TypeCode {
    String = 0,
    Hash = 1,
    List = 2,
    Set = 3,
    Zset = 4,
    Stream = 5,
    Array = 6,
    /// Any later type. The first byte of the value is its subtype.
    Extended = 7,
}

impl TypeCode {
    /// The code in the low three bits.
    #[inline]
    pub(super) fn from_bits(bits: u8) -> TypeCode {
        match bits & 7 {
            0 => TypeCode::String,
            1 => TypeCode::Hash,
            2 => TypeCode::List,
            3 => TypeCode::Set,
            4 => TypeCode::Zset,
            5 => TypeCode::Stream,
            6 => TypeCode::Array,
            _ => TypeCode::Extended,
        }
    }

    /// The type that the code stands for, unless it is an extended one.
    #[inline]
    pub(super) fn kind(self) -> Option<Kind> {
        Kind::ALL.get(self as usize).copied()
    }
}

/// The type of a value: one of the seven of [`Kind`], or an extended type. Each type has a constant here, such as
/// [`ValueType::HASH`]. A `match` on them needs a last arm, so a new type breaks no caller.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ValueType {
    code: u8,
    /// Zero unless the type is an extended one.
    subtype: u8,
}

impl ValueType {
    /// The type with this code, which is not the extended one.
    #[inline]
    pub(super) const fn of_code(code: TypeCode) -> ValueType {
        ValueType {
            code: code as u8,
            subtype: 0,
        }
    }

    /// The extended type with this subtype.
    pub(super) const fn extended(subtype: u8) -> ValueType {
        ValueType {
            code: TypeCode::Extended as u8,
            subtype,
        }
    }

    /// The subtype, if this is an extended type.
    pub(super) const fn subtype(self) -> Option<u8> {
        match self.code == TypeCode::Extended as u8 {
            true => Some(self.subtype),
            false => None,
        }
    }

    /// The same type as a [`Kind`]; `None` for an extended type.
    #[inline]
    pub fn kind(self) -> Option<Kind> {
        TypeCode::from_bits(self.code).kind()
    }
}

impl From<Kind> for ValueType {
    #[inline]
    fn from(kind: Kind) -> ValueType {
        ValueType::of_code(TypeCode::from_bits(kind as u8))
    }
}

/// The representation of a value, as `OBJECT ENCODING` names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// A string that is a 64-bit integer.
    Int,
    /// A string of at most 44 bytes.
    Embstr,
    /// A longer string, or one that was modified in place.
    Raw,
    /// A small collection, packed and replaced whole.
    Listpack,
    /// A large hash or set: a table of its own.
    Hashtable,
    /// A small hash whose fields may expire, packed.
    ListpackEx,
    /// A large hash whose fields may expire. Clients see it as [`Encoding::Hashtable`].
    HashtableEx,
    /// A small set of integers, sorted and replaced whole.
    Intset,
    /// A large sorted set: a table of members and a tree of their order.
    Skiplist,
    /// A list; a large one is a tree of packed chunks.
    Quicklist,
    /// A stream.
    Stream,
    /// A long string in chunks, since parts of it were changed. Clients see it as `raw`.
    Chunked,
    /// An array: a tree of packed chunks by index.
    Sparse,
}

impl Encoding {
    /// How an extended value is stored: in its entry, or apart from it behind a marked header, as an array is. Callers
    /// see [`Encoding::Raw`] for both.
    pub(super) const EXTENDED_PACKED: Encoding = Encoding::Listpack;
    pub(super) const EXTENDED_APART: Encoding = Encoding::Sparse;

    /// How a packed list is stored since format 6. [`Encoding::Listpack`] stands for the earlier form. Callers see
    /// [`Encoding::Quicklist`] for both.
    pub(super) const TAGGED_LIST: Encoding = Encoding::Intset;

    /// How a dense sorted set is stored. Callers see [`Encoding::Skiplist`].
    pub(super) const DENSE_ZSET: Encoding = Encoding::Intset;

    /// In the pool, these two encodings mark a string as compressed. Callers never see them: they get [`Encoding::Raw`] and
    /// [`Encoding::Embstr`] instead.
    pub(super) const COMPRESSED_RAW: Encoding = Encoding::Listpack;
    pub(super) const COMPRESSED_EMBSTR: Encoding = Encoding::Intset;

    /// With the kind of a sorted set, this marks a member whose name is compressed. No entry has that form.
    pub(super) const COMPRESSED_NAME: Encoding = Encoding::Int;

    /// These mark a value of another type as compressed. The first stands for [`Encoding::Listpack`]. The second stands for
    /// [`Encoding::Intset`], and the third, in a hash, for [`Encoding::Hashtable`].
    pub(super) const COMPRESSED_PACKED: Encoding = Encoding::Raw;
    pub(super) const COMPRESSED_INTSET: Encoding = Encoding::Embstr;
    pub(super) const COMPRESSED_TABLE: Encoding = Encoding::Embstr;

    /// Returns the encoding that is stored in the pool for a compressed value whose original encoding is `self`.
    pub(super) fn compressed(self) -> Encoding {
        match self {
            Encoding::Embstr => Encoding::COMPRESSED_EMBSTR,
            Encoding::Listpack => Encoding::COMPRESSED_PACKED,
            Encoding::Intset => Encoding::COMPRESSED_INTSET,
            Encoding::Hashtable => Encoding::COMPRESSED_TABLE,
            _ => Encoding::COMPRESSED_RAW,
        }
    }

    /// The number that stands for the representation on the medium.
    pub(super) fn code(self) -> u8 {
        match self {
            Encoding::Raw => 0,
            Encoding::Embstr => 1,
            Encoding::Int => 2,
            Encoding::Listpack => 3,
            Encoding::Hashtable => 4,
            Encoding::Intset | Encoding::ListpackEx => 5,
            Encoding::Skiplist | Encoding::Quicklist | Encoding::Stream | Encoding::Chunked => 6,
            Encoding::HashtableEx | Encoding::Sparse => 6,
        }
    }

    /// The representation of a number in a value of this type; an unknown one reads as `raw`.
    pub(super) fn from_code(of: TypeCode, code: u8) -> Encoding {
        match (code, of) {
            (1, _) => Encoding::Embstr,
            (2, _) => Encoding::Int,
            (3, _) => Encoding::Listpack,
            (4, _) => Encoding::Hashtable,
            (5, TypeCode::Hash) => Encoding::ListpackEx,
            (5, _) => Encoding::Intset,
            (6, TypeCode::Hash) => Encoding::HashtableEx,
            (6, TypeCode::Zset) => Encoding::Skiplist,
            (6, TypeCode::List) => Encoding::Quicklist,
            (6, TypeCode::Stream) => Encoding::Stream,
            (6, TypeCode::String) => Encoding::Chunked,
            (6, TypeCode::Array) => Encoding::Sparse,
            (6, TypeCode::Extended) => Encoding::EXTENDED_APART,
            _ => Encoding::Raw,
        }
    }

    /// The word `OBJECT ENCODING` answers.
    pub fn name(self) -> &'static str {
        match self {
            Encoding::Int => "int",
            Encoding::Embstr => "embstr",
            Encoding::Raw | Encoding::Chunked => "raw",
            Encoding::Listpack => "listpack",
            Encoding::Hashtable | Encoding::HashtableEx => "hashtable",
            Encoding::ListpackEx => "listpackex",
            Encoding::Intset => "intset",
            Encoding::Skiplist => "skiplist",
            Encoding::Quicklist => "quicklist",
            Encoding::Stream => "stream",
            Encoding::Sparse => "sliced-array",
        }
    }
}

/// What becomes of a key's expiry when its value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// The old expiry stays (`SET ... KEEPTTL`, and every command that modifies a value).
    Keep,
    /// The key does not expire.
    Clear,
    /// The key expires at this Unix time, in milliseconds.
    At(u64),
}

/// What becomes of the expiry of a hash's field when its value is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldTtl {
    /// The field does not expire (`HSET`).
    Clear,
    /// The old expiry stays (`HINCRBY`, `HSETEX ... KEEPTTL`).
    Keep,
    /// The field expires at this Unix time, in milliseconds; not zero.
    At(u64),
}

/// A field of a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashField<'a> {
    /// The field's name.
    pub name: &'a [u8],
    /// Its value.
    pub value: &'a [u8],
    /// Unix time in milliseconds at which the field expires, if it does; not zero.
    pub ttl_at: Option<u64>,
}

impl HashField<'_> {
    /// Whether the field has expired.
    #[inline]
    pub fn expired(&self, now_ms: u64) -> bool {
        self.ttl_at.is_some_and(|at| now_ms > at)
    }
}

/// How a string is to be stored, which `OBJECT ENCODING` shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StringForm {
    /// As `SET` does: `int` if the bytes are a canonical integer, else by length.
    Auto,
    /// By length (`embstr` or `raw`), never `int`.
    Plain,
    /// Always `raw`, as after `APPEND`, `SETRANGE`, `SETBIT`.
    Raw,
}

/// A string value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Text<'a> {
    /// Stored as a number; its text is the canonical decimal form.
    Int(i64),
    /// Stored as bytes.
    Bytes(&'a [u8]),
}

impl<'a> Text<'a> {
    /// The value as bytes; `buffer` holds the digits of an integer.
    pub fn as_bytes<'b>(&self, buffer: &'b mut itoa::Buffer) -> &'b [u8]
    where
        'a: 'b,
    {
        match *self {
            Text::Int(n) => buffer.format(n).as_bytes(),
            Text::Bytes(bytes) => bytes,
        }
    }

    /// The number that the text is the canonical form of, if there is one.
    #[inline]
    pub fn integer(&self) -> Option<i64> {
        match *self {
            Text::Int(number) => Some(number),
            Text::Bytes(bytes) => parse_i64(bytes),
        }
    }

    /// The same text in one form: a number if it can be one.
    #[inline]
    pub fn canonical(self) -> Text<'a> {
        self.integer().map_or(self, Text::Int)
    }

    /// The value as bytes, which only the digits of an integer are copied for.
    pub fn to_cow(&self) -> Cow<'a, [u8]> {
        match *self {
            Text::Int(number) => Cow::Owned(itoa::Buffer::new().format(number).into()),
            Text::Bytes(bytes) => Cow::Borrowed(bytes),
        }
    }

    /// Length in bytes of the text.
    pub fn len(&self) -> usize {
        match *self {
            Text::Int(n) => decimal_len(n),
            Text::Bytes(bytes) => bytes.len(),
        }
    }

    /// Whether the text has no bytes.
    pub fn is_empty(&self) -> bool {
        matches!(self, Text::Bytes(b""))
    }

    /// An owned copy of the text.
    #[cfg(any(test, feature = "testing"))]
    pub fn to_vec(&self) -> Vec<u8> {
        self.as_bytes(&mut itoa::Buffer::new()).to_vec()
    }
}

/// A string as a view answers it: as it lies in the pool, or copied together from chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StringValue<'a> {
    /// One piece.
    Text(Text<'a>),
    /// A contiguous copy of a string that the pool stores in chunks or in compressed form.
    Joined(Vec<u8>),
}

impl<'a> StringValue<'a> {
    /// The text.
    #[inline]
    #[cfg(any(test, feature = "testing"))]
    pub fn text(&self) -> Text<'_> {
        match self {
            StringValue::Text(text) => *text,
            StringValue::Joined(bytes) => Text::Bytes(bytes),
        }
    }

    /// Length in bytes of the text.
    #[cfg(any(test, feature = "testing"))]
    pub fn len(&self) -> usize {
        self.text().len()
    }

    /// Whether the text has no bytes.
    #[cfg(any(test, feature = "testing"))]
    pub fn is_empty(&self) -> bool {
        self.text().is_empty()
    }

    /// The value as bytes, which only the digits of an integer are copied for.
    pub fn into_cow(self) -> Cow<'a, [u8]> {
        match self {
            StringValue::Text(text) => text.to_cow(),
            StringValue::Joined(bytes) => Cow::Owned(bytes),
        }
    }

    /// The bytes, owned.
    pub fn into_vec(self) -> Vec<u8> {
        self.into_cow().into_owned()
    }

    /// An owned copy of the bytes.
    #[cfg(any(test, feature = "testing"))]
    pub fn to_vec(&self) -> Vec<u8> {
        self.text().to_vec()
    }
}

/// The access clock of an entry. Few callers want it, and to look beside the pool may miss the cache.
#[derive(Clone, Copy)]
pub(super) struct UnreadClock<'a> {
    /// It is borrowed no longer than the guard under which the entry was found.
    pub(super) pool: &'a Pool,
    pub(super) at: Offset,
    pub(super) stored: u32,
}

impl UnreadClock<'_> {
    #[inline]
    pub(super) fn read(self) -> u32 {
        self.pool.clock(self.at, self.stored).unwrap_or(self.stored)
    }
}

impl std::fmt::Debug for UnreadClock<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.read().fmt(f)
    }
}

/// A key, and what is known about its value without reading it.
#[derive(Clone, Copy, Debug)]
pub struct KeyInfo<'a> {
    /// Byte offset of the entry's blob.
    pub(super) blob_at: u64,
    pub(super) key: &'a [u8],
    pub(super) value_type: ValueType,
    pub(super) encoding: Encoding,
    pub(super) ttl_at: Option<u64>,
    pub(super) clock: UnreadClock<'a>,
    pub(super) bytes: u64,
    /// The value lies outside the entry, in blocks of its own.
    pub(super) is_apart: bool,
}

impl<'a> KeyInfo<'a> {
    /// The key.
    pub fn key(&self) -> &'a [u8] {
        self.key
    }

    /// The type of the value.
    #[inline]
    pub fn value_type(&self) -> ValueType {
        self.value_type
    }

    /// The type of the value, for programs that know only the seven types of [`Kind`]. Others call
    /// [`KeyInfo::value_type`].
    ///
    /// # Panics
    ///
    /// If the value has an extended type: any `Kind` would pass it off as a value of another type.
    #[inline]
    #[track_caller]
    pub fn kind(&self) -> Kind {
        let kind = self.value_type.kind();
        kind.expect("an extended value has no Kind: use KeyInfo::value_type")
    }

    /// The representation of the value. It is [`Encoding::Raw`] for every extended value, as for a module's value in
    /// Redis, so it does not say which type the value has.
    pub fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// Unix time in milliseconds at which the key expires, if it does.
    pub fn ttl_at(&self) -> Option<u64> {
        self.ttl_at
    }

    /// The 24-bit access clock (LRU or LFU, the caller's meaning), as the last write,
    /// [`View::touch`](super::View::touch) or [`View::note_uses`](super::View::note_uses) has set it.
    pub fn clock(&self) -> u32 {
        self.clock.read()
    }

    /// Returns true if the value is stored in blocks of its own, outside the key's entry.
    #[inline]
    pub fn is_apart(&self) -> bool {
        self.is_apart
    }

    /// Whether the value may be large: it is not stored in the entry, or the entry itself is long.
    #[inline]
    pub fn may_be_large(&self) -> bool {
        const LONG_BYTES_MIN: u64 = 16 << 10;
        self.is_apart || self.bytes >= LONG_BYTES_MIN
    }

    /// Bytes of the pool that the entry itself takes, with what its block has beyond it (a large collection's table not
    /// included).
    pub fn bytes(&self) -> u64 {
        Pool::size_class(self.bytes as usize) as u64
    }
}
