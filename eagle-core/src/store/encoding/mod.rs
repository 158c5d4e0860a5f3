//! Packed forms: small collections as one run of bytes.

pub(super) mod compressed;
pub(super) mod grams;
pub(super) mod intset;
pub(super) mod number;
pub(super) mod packed;
pub(super) mod packed_set;
pub(super) mod packed_timed;
pub(super) mod packed_zset;
pub(super) mod run;
pub(super) mod score;
pub(super) mod splice;
pub(super) mod stash;
pub(super) use eagle_varint as varint;

/// When a new collection is packed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::store) enum PackedIf {
    /// It has few elements, none of which is long.
    Small,
    /// It has few elements: as Redis takes over what comes packed.
    Few,
}

/// Even of few elements nothing larger is packed: a packed collection is replaced whole.
pub(in crate::store) const PACKED_BYTES_MAX: usize = 64 << 10;

/// Most packed collections have no more elements than this. A list of them with so much room need not grow.
pub(in crate::store) const PACKED_LEN_USUAL: usize = 16;
