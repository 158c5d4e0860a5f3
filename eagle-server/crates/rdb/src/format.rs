//! RDB versions: which types the reader of a file, a payload or a replication stream knows.
//!
//! | version | readers | new in this version |
//! |---|---|---|
//! | 10 | Redis 7.0 | |
//! | 11 | Redis 7.2, Valkey 7.2 to 8.1 | packed sets, the active time of consumers |
//! | 12 | Redis 7.4 to 8.4 | hashes with expiring fields |
//! | 13 | Redis 8.6 | idempotent producers of streams, metadata of keys |
//! | 14 | Redis 8.8 | entries given back by XNACK, arrays |
//! | 15 | Redis 8.10 | hashes that share a template of field names |
//! | 16, 17 | Redis 8.12 | only data that are refused by name |
//! | 80 | Valkey 9 | hashes with expiring fields, in another form; none of the features of 12 to 79 |
//! | 81 | Valkey 9.2 | only data that are refused by name |

use super::array::ARRAY;
use super::template;
use super::timed_hash::{HASH_LISTPACK_TIMED, HASH_TIMED, HASH_TIMED_VALKEY};
use super::value::{SET_LISTPACK, STREAM_3, STREAM_4, STREAM_5};
use super::{
    VERSION, VERSION_ACTIVE, VERSION_MAX, VERSION_READ_MAX, VERSION_TIMED, VERSION_VALKEY,
    VERSION_VALKEY_READ_MAX,
};

/// The format to write for a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// The RDB version.
    pub version: u16,
    /// The reader knows no later version, so data that this version cannot express is left out. If false, such data is
    /// written in the form of a later version.
    pub is_limit: bool,
}

impl Format {
    /// For files and payloads that are kept: no key and no expiry is left out.
    pub const fn whole(version: u16) -> Format {
        Format {
            version,
            is_limit: false,
        }
    }

    /// For a server that reads this version and no later one.
    pub const fn limited(version: u16) -> Format {
        Format {
            version,
            is_limit: true,
        }
    }

    /// Whether a server of this version reads files and payloads of version `other`.
    pub fn reads(self, other: u16) -> bool {
        match self.version {
            VERSION_VALKEY => other <= VERSION_ACTIVE || other == VERSION_VALKEY,
            own => other <= own,
        }
    }

    /// Whether a server of this version knows a type byte.
    pub fn knows(self, kind: u8) -> bool {
        self.reads(version_of(kind))
    }

    /// Whether fields of hashes keep their expiry.
    pub fn keeps_field_expiry(self) -> bool {
        !self.is_limit || self.version >= VERSION_TIMED
    }

    /// Whether streams keep their idempotent producers.
    pub fn keeps_producers(self) -> bool {
        !self.is_limit || self.knows(STREAM_4)
    }

    /// The reason to leave out a value with this type byte; `None` if it can be written.
    pub fn lack_of(self, kind: u8) -> Option<Lack> {
        (self.is_limit && !self.knows(kind)).then(|| Lack::of(kind))
    }

    /// The first bytes of a file.
    pub fn signature(self) -> String {
        match self.version {
            VERSION_VALKEY => format!("VALKEY{VERSION_VALKEY:03}"),
            version => format!("REDIS{version:04}"),
        }
    }

    /// The name and value of the AUX field that identifies a server of this version as the writer of a file.
    pub fn author(self) -> (&'static str, &'static str) {
        match self.version {
            VERSION_VALKEY => ("valkey-ver", "9.1.2"),
            VERSION_MAX => ("redis-ver", "8.8.0"),
            VERSION_TIMED => ("redis-ver", "8.0.6"),
            VERSION_ACTIVE => ("redis-ver", "7.2.4"),
            _ => ("redis-ver", "7.0.15"),
        }
    }
}

/// The first version that has this type byte, but at least [`VERSION`].
pub(super) fn version_of(kind: u8) -> u16 {
    match kind {
        SET_LISTPACK | STREAM_3 => VERSION_ACTIVE,
        HASH_TIMED | HASH_LISTPACK_TIMED => VERSION_TIMED,
        STREAM_4 => 13,
        STREAM_5 | ARRAY => 14,
        template::PACKED..=template::PLAIN_BY_ID => 15,
        HASH_TIMED_VALKEY => VERSION_VALKEY,
        _ => VERSION,
    }
}

/// The opcode of Redis 8.12 that marks the next key as protected from eviction.
pub(super) const BLESSED: u8 = 241;

/// The data that a type byte or opcode stands for in this version, if a later server has them and EagleDB has not.
pub fn unsupported_data(byte: u8, version: u16) -> Option<&'static str> {
    unsupported_with_remedy(byte, version).map(|(data, _)| data)
}

/// Like [`unsupported_data`], and what the operator can do about these data at the old server.
pub(super) fn unsupported_with_remedy(
    byte: u8,
    version: u16,
) -> Option<(&'static str, &'static str)> {
    Some(match (version, byte) {
        (VERSION_VALKEY.., 23) => (
            "path hashes",
            "copy their fields into plain hashes, and delete them",
        ),
        (VERSION_VALKEY.., 242) => ("commands amid a snapshot", "write a snapshot with SAVE"),
        (VERSION_VALKEY.., _) => return None,
        (15, 33) | (16.., 36) => ("GCRA rate limiters", "delete them"),
        (16.., 33) => ("compressed bitmaps", "store each as a string, or delete it"),
        (16.., 34 | 35) => (
            "sets with expiring members",
            "write each such set again without expiry times, or delete it",
        ),
        (16.., BLESSED) => (
            "keys that BLESS protects from eviction",
            "list them with BLESS SCAN, and remove the marks with BLESS CLEAR",
        ),
        _ => return None,
    })
}

/// Which versions are read (directive `rdb-version-check`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Versions {
    /// The versions of Redis up to 8.12, and of Valkey up to 9.2.
    Known,
    /// Later versions too, as long as the data has only known types and records.
    Any,
}

impl Versions {
    pub fn include(self, version: u16) -> bool {
        self == Versions::Any
            || matches!(version, 0..=VERSION_READ_MAX | VERSION_VALKEY..=VERSION_VALKEY_READ_MAX)
    }
}

/// A feature that a reader does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// The expiry of hash fields. The hash can be sent without it.
    FieldExpiry,
    /// The state that XNACK gives a pending entry. The stream can be sent without it.
    GivenBack,
    /// Values of this type cannot be sent at all.
    Type(&'static str),
}

impl Lack {
    pub const ARRAYS: Lack = Lack::Type("arrays");
    /// Unlike the values of a missing type, a stream can be sent without its producers.
    pub const PRODUCERS: Lack = Lack::Type("idempotent producers");

    /// Whether a key that needs the feature cannot be sent at all.
    pub fn omits_key(self) -> bool {
        matches!(self, Lack::Type(_)) && self != Lack::PRODUCERS
    }

    /// The feature that a reader lacks if it knows neither this type byte nor another form of the value.
    pub(super) fn of(kind: u8) -> Lack {
        match kind {
            HASH_TIMED | HASH_LISTPACK_TIMED | HASH_TIMED_VALKEY => Lack::FieldExpiry,
            ARRAY => Lack::ARRAYS,
            _ => Lack::Type("values of later versions"),
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Lack::FieldExpiry => "the expiry of hash fields",
            Lack::GivenBack => "XNACK",
            Lack::Type(name) => name,
        }
    }
}

/// The record of the keys and writes that were left out of a snapshot or a replication stream.
#[derive(Debug, Default)]
pub struct LeftOut {
    lacks: Vec<Lack>,
    count: u64,
}

impl LeftOut {
    /// How many keys or writes were left out, as a whole or in part.
    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn lacks(&self) -> &[Lack] {
        &self.lacks
    }

    /// Counts a key or write that was left out. Each lack is logged the first time.
    pub fn note(&mut self, lack: Lack, format: Format) {
        self.count += 1;
        if self.lacks.contains(&lack) {
            return;
        }
        self.lacks.push(lack);
        let outcome = match lack {
            Lack::FieldExpiry => "It gets the fields, and their deletion when they expire",
            Lack::GivenBack => "There such entries stay with their consumer",
            Lack::PRODUCERS => "It gets the entries, but cannot recognise a repeated message",
            Lack::Type(_) => "It does not get these keys",
        };
        tracing::warn!(
            "Left out for a replica that reads RDB version {}: {}. {outcome}. If it could not be asked for its version, and is a \
             later Redis, set repl-oldest-redis. If it has the module, set repl-modules",
            format.version,
            lack.name()
        );
    }
}
