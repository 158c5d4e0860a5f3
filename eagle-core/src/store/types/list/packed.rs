//! A small list: the number of its elements and one run, in the blob of its key. A change replaces the blob.

use smallvec::SmallVec;

use super::{End, Large};
use crate::store::blocks::{Blob, Reader};
use crate::store::change::{Change, Contents, Place};
use crate::store::encoding::compressed::Content;
use crate::store::encoding::run::{self, ElementRun, element_bytes};
use crate::store::encoding::varint;
use crate::store::entry::{Encoding, Text, Ttl, TypeCode};
use crate::store::error::StoreError;

/// Bytes of elements up to which a list is packed.
const RUN_BYTES_MAX: usize = 512;

/// The same for a list of one element, as a queue is whose consumers keep up. Its next change is seldom a copy.
const LONE_BYTES_MAX: usize = 8192;

/// A packed list.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Packed<'a> {
    pub(super) len: usize,
    pub(super) run: ElementRun<'a>,
}

impl<'a> Packed<'a> {
    /// The list without elements.
    pub(super) fn empty() -> Packed<'a> {
        let (len, run) = (0, ElementRun::new(b""));
        Packed { len, run }
    }

    /// The list in an entry's blob.
    #[inline]
    pub(super) fn read(reader: &Reader<'a>, blob: &Blob) -> Packed<'a> {
        let mut bytes = blob.packed(reader);
        if blob.plain_encoding() == Encoding::TAGGED_LIST {
            let len = varint::take(&mut bytes).unwrap_or(0) as usize;
            let run = ElementRun::new(bytes);
            return Packed { len, run };
        }
        let run = ElementRun::untagged(bytes);
        let len = run.count();
        Packed { len, run }
    }
}

impl Change<'_, '_> {
    /// Replaces whatever is at a place by a list of these elements.
    pub(in crate::store) fn put_list(
        &mut self,
        place: &Place<'_>,
        elements: &[&[u8]],
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        let none = ElementRun::new(b"");
        let new = elements.iter().copied().map(run::element);
        self.put_joined(place, elements.len(), (none, new, none), End::Tail, ttl)
    }

    /// Replaces whatever is at a place by a list of `len` elements: two runs, and new ones between them. If it is too large
    /// to be packed, it is laid out to grow at the end `growing`. No elements: removes the key.
    pub(super) fn put_joined<'e>(
        &mut self,
        place: &Place<'_>,
        len: usize,
        (before, new, after): (
            ElementRun<'e>,
            impl Iterator<Item = Text<'e>> + Clone,
            ElementRun<'e>,
        ),
        growing: End,
        ttl: Ttl,
    ) -> Result<(), StoreError> {
        if len == 0 {
            return self.remove(place, Contents::Discard).map(drop);
        }
        if let Some(value) = pack(len, before, new.clone(), after) {
            return self.put_value(place, (TypeCode::List, Encoding::TAGGED_LIST), &value, ttl);
        }
        let limits = self.keyspace.settings().list_limits();
        let elements = before.chain(new).chain(after);
        let compressing = self.compressing(Content::ListChunk, place.live().is_none());
        let large = Large::of(&mut self.writer, elements, growing, &limits, compressing)?;
        let value = large.header.to_le_bytes();
        self.put_value(place, (TypeCode::List, Encoding::Quicklist), &value, ttl)
    }
}

/// The value of the packed list of these `len` elements; `None` if they are too many bytes.
#[inline]
fn pack<'e>(
    len: usize,
    before: ElementRun<'_>,
    new: impl Iterator<Item = Text<'e>>,
    after: ElementRun<'_>,
) -> Option<SmallVec<u8, { 2 * RUN_BYTES_MAX }>> {
    let bytes_max = if len == 1 {
        LONE_BYTES_MAX
    } else {
        RUN_BYTES_MAX
    };
    let (before, after) = (before.to_tagged(), after.to_tagged());
    let mut room = bytes_max.checked_sub(before.len() + after.len())?;
    let mut value = SmallVec::new();
    // An element has two bytes at least, so the varint of a number that fits has two at most.
    const { assert!(RUN_BYTES_MAX / 2 < 1 << 14) };
    match len {
        ..0x80 => value.push(len as u8),
        _ => value.extend([len as u8 | 0x80, (len >> 7) as u8]),
    }
    value.extend_from_slice_copy(&before);
    for element in new {
        room = room.checked_sub(element_bytes(element))?;
        run::push(&mut value, element);
    }
    value.extend_from_slice_copy(&after);
    Some(value)
}
