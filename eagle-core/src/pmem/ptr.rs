//! Offsets: how data in the pool refers to other data in the pool.
//!
//! The pool is mapped at another address in every process, so no address is ever written to the medium (architecture,
//! invariant 2). A *stored* offset is a multiple of eight and below 8 TiB. So its granule number fits the 40 bits that
//! a slot word of a table has for it.

use std::fmt;

/// Bytes per granule, the unit of stored offsets.
pub const GRANULE: u64 = 8;

/// Bits of a granule number.
pub const GRANULE_BITS: u32 = 40;

/// A byte position in the pool; 0 is null.
///
/// Blocks begin at multiples of [`GRANULE`]; positions inside a block may be any byte.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[repr(transparent)]
pub struct Offset(u64);

impl Offset {
    /// Refers to nothing.
    pub const NULL: Offset = Offset(0);

    /// The position `raw` bytes from the start of the pool. Any value is accepted here; the
    /// pool checks bounds at each access.
    #[inline]
    pub const fn from_raw(raw: u64) -> Offset {
        Offset(raw)
    }

    /// Bytes from the start of the pool.
    #[inline]
    pub const fn raw(self) -> u64 {
        self.0
    }

    /// Whether this refers to nothing.
    #[inline]
    pub const fn is_null(self) -> bool {
        self.0 == 0
    }

    /// The position `bytes` further on.
    #[inline]
    #[must_use]
    pub const fn plus(self, bytes: u64) -> Offset {
        Offset(self.0 + bytes)
    }
}

impl fmt::Debug for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "@{:#x}", self.0)
    }
}
