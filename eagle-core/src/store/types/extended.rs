//! What all extended types share: the subtype in the blob, and the mark in the header.
//!
//! ```text
//!   packed   entry blob   u8 subtype | the type's bytes
//!   apart    entry blob   u8 subtype | u64 byte offset of the header
//!            header       word | word | trash link | 5 + 256 x subtype | further words
//! ```
//!
//! The subtype is in the blob so that TYPE and SCAN read nothing else, and in the header because the trash has only
//! the header.

use smallvec::SmallVec;

use super::Type;
use crate::store::blocks::{Blob, PoolWriter, Reader};
use crate::store::change::{Change, Place};
use crate::store::dash::WordsMut;
use crate::store::entry::{Encoding, Ttl, TypeCode, ValueType};
use crate::store::error::StoreError;
use crate::store::root::{SUBTYPE_NAME_BYTES, SUBTYPES};
use crate::store::trash::EXTENDED_MARK;
use crate::store::view::View;

// Each extended type of the table has a subtype of its own, and a name that fits the root area.
const _: () = {
    let (mut rest, mut is_taken) = (super::TABLE, [false; SUBTYPES]);
    while let [entry, others @ ..] = rest {
        if let Some(subtype) = entry.id.subtype() {
            assert!(subtype != 0 && !is_taken[subtype as usize]);
            assert!(!entry.name.is_empty() && entry.name.len() <= SUBTYPE_NAME_BYTES);
            is_taken[subtype as usize] = true;
        }
        rest = others;
    }
};

/// An extended value without its subtype.
#[derive(Clone, Copy, Debug)]
pub(super) enum Body<'a> {
    /// The bytes in the blob. They never change, so they may be read without a lock.
    Packed(&'a [u8]),
    /// Byte offset of the header, which [`alloc_header`] has made.
    Apart(u64),
}

impl<'a> Body<'a> {
    /// The value in a blob that is known to hold an extended one.
    pub(super) fn of(reader: &Reader<'a>, blob: &Blob) -> Body<'a> {
        match blob.is_apart() {
            true => Body::Apart(blob.value_word(reader)),
            false => Body::Packed(blob.packed(reader)),
        }
    }

    /// The value in a blob, which must have the type `id`.
    pub(super) fn read(
        reader: &Reader<'a>,
        blob: &Blob,
        id: ValueType,
    ) -> Result<Body<'a>, StoreError> {
        match blob.value_type(reader) == id {
            true => Ok(Body::of(reader, blob)),
            false => Err(StoreError::WrongType),
        }
    }
}

/// A fresh header for a value of the type `id`. The type's `first` words are at the offsets 0 and 8, its `further` ones
/// from 32 on.
pub(super) fn alloc_header(
    writer: &mut PoolWriter<'_, '_>,
    id: ValueType,
    first: [u64; 2],
    further: &[u64],
) -> Result<u64, StoreError> {
    let mark = EXTENDED_MARK | u64::from(subtype(id)) << 8;
    writer.alloc_words(&[&first, &[0, mark], further].concat())
}

fn subtype(id: ValueType) -> u8 {
    id.subtype().expect("the type is an extended one")
}

impl Change<'_, '_> {
    /// Replaces whatever is at a place by a value of the extended type `id`.
    pub(super) fn put_extended(
        &mut self,
        place: &Place<'_>,
        id: ValueType,
        body: Body<'_>,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        let Type { name, .. } = super::find(id).expect("the type is in the table");
        self.keyspace
            .note_subtype(self.writer.guard, subtype(id), name)?;
        let mut value = SmallVec::<u8, 512>::from([subtype(id)]);
        let encoding = match body {
            Body::Packed(bytes) => {
                value.extend_from_slice_copy(bytes);
                Encoding::EXTENDED_PACKED
            }
            Body::Apart(header) => {
                value.extend_from_slice_copy(&header.to_le_bytes());
                Encoding::EXTENDED_APART
            }
        };
        self.put_value(place, (TypeCode::Extended, encoding), &value, ttl)
    }
}

impl<'a> View<'a> {
    /// The value of the extended type `id` at `key`.
    pub(super) fn extended(
        &self,
        db: u8,
        key: &[u8],
        id: ValueType,
    ) -> Result<Option<Body<'a>>, StoreError> {
        let slot = self.slot_of(key);
        let read = self.read(slot, |reader| {
            let here = self.lookup(reader, db, slot, key);
            here.inspect(|here| self.note_read(reader, db, key, &here.blob))
                .map(|here| Body::read(reader, &here.blob, id))
                .transpose()
        });
        read.0
    }
}
