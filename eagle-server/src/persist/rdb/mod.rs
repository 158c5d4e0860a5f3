//! RDB encodings as pure functions over byte slices: read every version up to 10, write 10.
//!
//! Layers, lowest first: `cursor` (bounded reading), `length`, `lzf`, `packed_string`, `string`, `double`
//! (primitives), `listpack`, `ziplist`, `zipmap`, `intset` (packed blobs inside strings), `value` (a whole value
//! after its type byte), `dump` (the format of DUMP and RESTORE). Beside them, `keyspace` encodes keys and stores
//! decoded values, and `writer` and `reader` handle whole files.

pub mod array;
pub mod crc64;
pub mod cursor;
pub mod double;
pub mod dump;
pub mod element;
pub mod error;
pub mod function;
pub mod integer;
pub mod intset;
pub mod keyspace;
pub mod length;
pub mod list;
pub mod listpack;
pub mod lzf;
pub mod packed_string;
pub mod read_error;
pub mod reader;
pub mod stream;
pub mod string;
pub mod timed_hash;
pub mod value;
pub mod writer;
pub mod ziplist;
pub mod zipmap;
mod zset;

pub use error::DecodeError;
pub use string::Compression;
pub use value::{HashForm, PackedHashLimits, Value};

/// The version written, that of Redis 7.0, for all values that it can represent.
pub const VERSION: u16 = 10;

/// The version written for values that 7.0 cannot represent: hashes with expiring fields.
pub const VERSION_TIMED: u16 = 12;

/// The version of Valkey 9. It is version 11 and a type of its own for hashes with expiring fields; it is only read.
pub const VERSION_VALKEY: u16 = 80;
