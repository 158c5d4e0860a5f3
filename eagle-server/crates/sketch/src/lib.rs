//! Bloom filters, cuckoo filters, count-min sketches, top-K sketches and t-digests: their stored forms, commands and fields in files.
//!
//! Each value is an array of [`Bytes`], which `eagle-core/FORMAT.md` specifies. A command reads it, writes its reply, and returns an
//! [`Edit`] for the caller to store. Nothing here reads a clock or draws a random number, so replicas reach the same bytes.
//!
//! The reads that run without a lock may see words of different states. They must end, and not panic, whatever the words are.

#![forbid(unsafe_code)]

mod call;
mod defaults;
mod draft;
mod fields;
mod hash;
#[cfg(test)]
mod tests;

pub mod bloom;
pub mod count_min;
pub mod cuckoo;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod t_digest;
pub mod top_k;

pub use call::{Call, Change, Command, Error, Found, Outcome, Replicated, Server};
pub use defaults::{BloomDefaults, CuckooDefaults, Defaults};
pub use draft::{Bytes, Edit};
pub use fields::{Field, Input};

use std::ops::Range;

/// The greatest length of a value.
pub const BYTES_MAX: u64 = 16 << 30;

/// The most bytes in a reply to SCANDUMP.
const DUMP_BYTES_MAX: u64 = 16 << 20;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Bloom,
    ValkeyBloom,
    Cuckoo,
    CountMin,
    TopK,
    TDigest,
}

/// A filter as the arguments of LOADCHUNK.
pub struct Chunks {
    /// The data for position 1.
    pub header: Vec<u8>,
    /// The places of the tables in the value. Positions count through all of them, and a chunk lies within one.
    pub tables: Vec<Range<u64>>,
}

impl Kind {
    /// The fields of a value in RDB files and DUMP payloads.
    pub fn fields(self, value: &dyn Bytes) -> Vec<Field> {
        match self {
            Kind::Bloom => bloom::files::fields(value),
            Kind::ValkeyBloom => bloom::files::valkey_fields(value),
            Kind::Cuckoo => cuckoo::files::fields(value),
            Kind::CountMin => count_min::files::fields(value),
            Kind::TopK => top_k::files::fields(value),
            Kind::TDigest => t_digest::files::fields(value),
        }
    }

    /// Reads and checks the fields of a value, and stores it in pieces.
    pub fn load<I: Input>(self, input: &mut I) -> Result<(), I::Fault> {
        match self {
            Kind::Bloom => bloom::files::load(input),
            Kind::ValkeyBloom => bloom::files::load_valkey(input),
            Kind::Cuckoo => cuckoo::files::load(input),
            Kind::CountMin => count_min::files::load(input),
            Kind::TopK => top_k::files::load(input),
            Kind::TDigest => t_digest::files::load(input),
        }
    }

    /// A value as the arguments of LOADCHUNK, if its type has that command.
    pub fn chunks(self, value: &dyn Bytes) -> Option<Chunks> {
        match self {
            Kind::Bloom => Some(bloom::files::chunks(value)),
            Kind::Cuckoo => Some(cuckoo::files::chunks(value)),
            _ => None,
        }
    }

    /// The parts of a value that describe the rest. With these in place and zeros elsewhere, a value is valid.
    pub fn frame(self, value: &dyn Bytes) -> Vec<Range<u64>> {
        let header_bytes = match self {
            Kind::Bloom | Kind::ValkeyBloom => return bloom::Chain::read(self, value).frame(value),
            Kind::Cuckoo => cuckoo::HEADER_BYTES,
            Kind::CountMin => return count_min::CountMin::read(value).frame(),
            Kind::TopK => top_k::HEADER_BYTES,
            Kind::TDigest => t_digest::HEADER_BYTES,
        };
        std::iter::once(0..header_bytes).collect()
    }

    /// Where the last part of a value begins, which is valid only as a whole or as zeros.
    pub fn indivisible_from(self, value: &dyn Bytes) -> u64 {
        match self {
            Kind::TopK => top_k::TopK::read(value).heap_at(),
            _ => value.bytes(),
        }
    }

    /// Visits the position of each word outside the [frame](Kind::frame) that the adding of an item may have changed. Only Bloom
    /// filters and count-min sketches can tell.
    pub fn words_of_item(self, value: &dyn Bytes, item: &[u8], visit: &mut dyn FnMut(u64)) {
        match self {
            Kind::Bloom | Kind::ValkeyBloom => {
                bloom::Chain::read(self, value).words_of(value, item, visit)
            }
            Kind::CountMin => count_min::CountMin::read(value)
                .words_of(item)
                .for_each(visit),
            _ => {}
        }
    }
}

impl Chunks {
    /// The place of the bytes from an offset to the end of its table.
    fn rest_from(&self, mut offset: u64) -> Option<Range<u64>> {
        for table in &self.tables {
            if offset < table.end - table.start {
                return Some(table.start + offset..table.end);
            }
            offset -= table.end - table.start;
        }
        None
    }

    /// The next position and the data that SCANDUMP replies for a position; `None` at the end.
    fn scan(self, value: &dyn Bytes, position: i64) -> Option<(u64, Vec<u8>)> {
        let Some(offset) = u64::try_from(position).ok()?.checked_sub(1) else {
            return Some((1, self.header));
        };
        let rest = self.rest_from(offset)?;
        let data = value.read(rest.start..rest.end.min(rest.start + DUMP_BYTES_MAX));
        Some((offset + 1 + data.len() as u64, data))
    }
}
