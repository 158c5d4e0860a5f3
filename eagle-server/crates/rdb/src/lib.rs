//! RDB encodings as pure functions over byte slices. All versions of Redis up to 8.12 and of Valkey up to 9.2 are read.
//! `format` says which version is written for which reader.
//!
//! Layers, lowest first: `cursor` (bounded reading), `length`, `lzf`, `packed_string`, `string`, `double`
//! (primitives), `listpack`, `ziplist`, `zipmap`, `intset` (packed blobs inside strings), `value` (a whole value
//! after its type byte), `dump` (the format of DUMP and RESTORE), `convert` (from one version to another).
//!
//! `keyspace` encodes keys and stores decoded values. `writer` and `reader` handle whole files, and `piece_writer`,
//! `piece_reader` and `stream_reader` handle the large values in them. `module_type`, `module_fields` and `module_value`
//! serve the data types that Redis has in modules.

#![forbid(unsafe_code)]

pub mod array;
pub mod convert;
pub mod crc64;
pub mod cursor;
pub mod double;
pub mod dump;
pub mod element;
pub mod error;
pub mod format;
pub mod function;
pub mod integer;
pub mod intset;
pub mod keyspace;
pub mod length;
pub mod list;
pub mod listpack;
mod long_string;
pub mod lzf;
mod module;
pub mod module_fields;
pub mod module_type;
pub mod module_value;
mod older_stream;
pub mod packed_string;
pub mod piece_reader;
pub mod piece_writer;
pub mod pieces;
pub mod producers;
pub mod read_error;
pub mod reader;
pub mod search_record;
pub mod stream;
pub mod stream_reader;
pub mod string;
mod template;
pub mod timed_hash;
pub mod value;
pub mod writer;
pub mod ziplist;
pub mod zipmap;
mod zset;

pub use error::DecodeError;
pub use format::{Format, Lack, LeftOut, Versions};
pub use string::Compression;
#[cfg(any(test, feature = "testing"))]
pub use value::PackedHashLimits;
pub use value::{HashForm, Value};

/// The version of Redis 7.0, the oldest that is written.
pub const VERSION: u16 = 10;

/// The version of Redis 7.2, the first with the active time of consumers, and the last that both families read.
pub const VERSION_ACTIVE: u16 = 11;

/// The version of Redis 7.4, the first with expiring fields of hashes.
pub const VERSION_TIMED: u16 = 12;

/// The newest version of Redis that is written, that of 8.8.
pub const VERSION_MAX: u16 = 14;

/// The newest versions whose records are known: those of Redis 8.12 and Valkey 9.2.
const VERSION_READ_MAX: u16 = 17;
const VERSION_VALKEY_READ_MAX: u16 = 81;

/// The version of Valkey 9. It is version 11, plus a type byte of its own for hashes with expiring fields.
pub const VERSION_VALKEY: u16 = 80;
